// A new session becomes recoverable only after its `connection` handlers have joined their rooms.
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { Connected__Output } from "../protocol/roomcast/v1/Connected.js";
import type { Admissions } from "./admissions.js";
import type { Connection } from "./connection.js";
import type { Connections } from "./connections.js";
import type { Call } from "./link.js";

/** A handler can run for its socket's whole life, such as a loop that emits. Its lookups have ended long before this time. */
const SETUP_MS_MAX = 10_000;
/** The promise of a plain function cannot be awaited (see `Activity.observe`). */
const POLL_MS = 10;

/** Replies to `Connected`. While the setup continues, the reply is `later`, which delays neither CONNECT nor the client's events. */
export async function handleConnected(admissions: Admissions, connections: Connections, call: Call, connected: Connected__Output): Promise<void> {
  const done = await admissions.connected(call, connected), connection = connections.get(connected.socket?.id ?? "");
  const { number, reply } = call, { namespace } = connected, { uplink } = connections;
  const isBound = !done.unread && !done.reconnect;
  if (isBound && connection?.isRecoverable && !connected.recovered && !connected.known) {
    // Socket.IO calls the handlers in the next tick, and `await socket.join()` ends in this turn too.
    await nextTurn();
    // Operations precede the replies on the stream, unless their namespace waits for a retry.
    if (connection.handlers.connecting.isRunning || uplink.operations.isHeld(namespace)) {
      connection.setup ??= handlersEnded(connection)
        .then(() => uplink.operations.isHeld(namespace) ? uplink.committed(namespace) : undefined)
        .finally(() => { connection.setup = undefined; });
    }
  }
  // A node repeats the call after a new stream or an upgrade.
  const setup = isBound ? connection?.setup : undefined;
  reply({ done: { ...setup ? { later: {} } : done, call: number } });
  if (!setup) return;
  await setup;
  reply({ lateAnswer: { call: number, answer: {} } });
}

async function handlersEnded(connection: Connection): Promise<void> {
  const { handlers: { connecting }, placedAt } = connection;
  while (connecting.isRunningSince(placedAt) && connection.isConnected && Date.now() < placedAt + SETUP_MS_MAX) await sleep(POLL_MS);
}
