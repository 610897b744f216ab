// `io.close()`: ends this process's part without losing a client's event.
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { RoomcastError } from "../errors.js";
import { until, within } from "../sending.js";
import type { Admissions } from "./admissions.js";
import { Kind } from "./channel.js";
import type { Connection } from "./connection.js";
import type { Connections } from "./connections.js";
import type { Activity } from "./handlers.js";
import type { Phase } from "./phase.js";
import { disconnectQuietly } from "./quiet.js";
import type { Uplink } from "./uplink.js";

/** The default of the option `gracePeriodMs`. */
const GRACE_PERIOD_MS = 10_000;
/** How long a socket stays in this process for its handlers and open acknowledgements. */
const HANDLERS_MS = 3000;
/** How long a new client may take to upgrade to WebSocket. */
const UPGRADE_MS = 2000;
/** How long clients may take to leave after that. */
const LEAVE_MS = 9000;
/** How long the cluster may take for each of the other steps. */
const CLUSTER_MS = 5000;
/** How long handlers that return no promise may pause before their next emit. */
const LINGER_MS = 100;
export const SHUTTING_DOWN = "server shutting down";

/** The parts of a server that a stop drains. */
export interface Parts {
  readonly uplink: Uplink;
  readonly connections: Connections;
  readonly admissions: Admissions;
  readonly phase: Phase;
  /** The work of `waitUntil`. */
  readonly declaredWork: Activity;
}

export async function shutDown(parts: Parts, closeServer: () => void, gracePeriodMs = GRACE_PERIOD_MS): Promise<void> {
  const { uplink, connections, admissions, phase, declaredWork } = parts, hadClients = connections.all().length > 0, startedAt = Date.now();
  uplink.namespaces.drain();
  await within(hadClients ? CLUSTER_MS : 0, uplink.committed());
  if (!phase.adopts) await releaseClients(connections, admissions);
  phase.hasStopped = true;
  const deadline = Date.now() + HANDLERS_MS;
  const haveFinished = () => !connections.listeners.isRunningSince(startedAt) && !declaredWork.isRunning;
  const graceEnd = Date.now() + gracePeriodMs;
  await until(gracePeriodMs, () => haveFinished() && (Date.now() > deadline || connections.all().every((it) => !isBusy(it) || it.isEnding)));
  const isCutOff = !haveFinished();
  if (isCutOff) await reportUnfinished(uplink, gracePeriodMs);
  await until(CLUSTER_MS, () => !uplink.outgoing.busy.size);
  // These clients stay connected, so the events of their `disconnect` handlers would be untrue.
  for (const connection of connections.all()) {
    connection.storeData("background");
    disconnectQuietly(() => { connections.remove(connection, SHUTTING_DOWN); });
  }
  closeServer();
  const isIdle = () => !connections.reads.size && uplink.operations.isDrained;
  await until(CLUSTER_MS, isIdle);
  if (hadClients) await sleep(LINGER_MS).then(() => until(CLUSTER_MS, isIdle));
  await (phase.isPausing ? uplink.leave() : uplink.close());
  for (const connection of [...connections.entering.values()]) connection.closed("transport close");
  admissions.orphans.clear();
  // The `disconnect` listeners above have only just started. They finish after the uplink, so that none of their events leaves.
  await until(graceEnd - Date.now(), haveFinished);
  if (!isCutOff && !haveFinished()) await reportUnfinished(uplink, gracePeriodMs);
}

async function reportUnfinished(uplink: Uplink, gracePeriodMs: number): Promise<void> {
  uplink.report(new RoomcastError("timeout", `the server closes with unfinished handlers; gracePeriodMs is ${String(gracePeriodMs)}`));
  // The report is asynchronous, and the application may exit as soon as `io.close()` resolves.
  await setImmediate();
}

/** Asks each client to reconnect, and handles its events until it has left. */
async function releaseClients(connections: Connections, admissions: Admissions): Promise<void> {
  const asked = new Set<Connection>(), deadline = Date.now() + HANDLERS_MS;
  await until(HANDLERS_MS + LEAVE_MS, () => {
    const remaining = connections.all().filter(({ isEnding }) => !isEnding), isLate = Date.now() > deadline;
    for (const connection of remaining) {
      if (asked.has(connection) || ((isBusy(connection) || mayUpgrade(connection)) && !isLate)) continue;
      asked.add(connection);
      connection.channel?.push(Kind.RECONNECT);
    }
    return !remaining.length && (isLate || !admissions.orphans.size);
  });
}

function isBusy({ acksDue, handlers }: Connection): boolean {
  return acksDue > 0 || handlers.connecting.isRunning || handlers.middlewares.isRunning || handlers.listeners.isRunning;
}

/** Before its upgrade, a client queues events between requests. It discards them when its connection closes. */
function mayUpgrade({ transport, placedAt }: Connection): boolean {
  return transport.name !== "websocket" && Date.now() < placedAt + UPGRADE_MS;
}
