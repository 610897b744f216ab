// Reads sockets from the replicated state.
import { setTimeout as sleep } from "node:timers/promises";
import { status, type ServiceError } from "@grpc/grpc-js";
import { OUTSIDE_TOKEN, RoomcastError } from "../errors.js";
import type { FetchSocketsRequest } from "../protocol/roomcast/v1/FetchSocketsRequest.js";
import type { FetchSocketsResponse__Output as Page } from "../protocol/roomcast/v1/FetchSocketsResponse.js";
import type { RemoteSocket__Output } from "../protocol/roomcast/v1/RemoteSocket.js";
import type { Target } from "../protocol/roomcast/v1/Target.js";
import { privateRoom, visible } from "../rooms.js";
import { retryAfterOf, retryPause, within } from "../sending.js";
import type { Application } from "./application.js";
import { chunks } from "./batches.js";
import type { SocketKey } from "./handshakes.js";
import { NAMES_MAX } from "./membership.js";
import type { Uplink } from "./uplink.js";

const DEADLINE_MS = 5000, RETRY_PAUSE_MS = 50;
/** Errors that a retry cannot fix. */
const PERMANENT = new Set([status.INVALID_ARGUMENT, status.UNAUTHENTICATED, status.PERMISSION_DENIED]);

type Listed = RemoteSocket__Output & { location: Page["locations"][number] | undefined };

/** Returns the connected sockets of other processes, in the form that Socket.IO expects of an adapter. */
export function remoteSockets(
  application: Application, namespace: string, target: Required<Target>, withHandshakes = false,
): Promise<{ id: string }[]> {
  const reading = readRemote(application, namespace, target, withHandshakes);
  application.reads.add(reading);
  return reading.finally(() => application.reads.delete(reading));
}

async function readRemote(application: Application, namespace: string, target: Required<Target>, withHandshakes: boolean): Promise<{ id: string }[]> {
  const { uplink, connections, admissions, handshakes } = application, except = new Set(target.except);
  // An operation without effect. After it, our node has everything that any process had committed before.
  const nobody = [privateRoom("")];
  await within(DEADLINE_MS, uplink.operations.request({ namespace, socketsLeave: { target: { rooms: nobody }, rooms: nobody } }, "background"));
  const all = await listSockets(uplink, namespace, target.rooms);
  if (uplink.isClosed) uplink.report(new RoomcastError("closed", "fetchSockets lacks the sockets of other processes: the server is closed"));
  const listed = all.filter(({ connected, rooms }) => connected && !rooms.some((room) => except.has(room)));
  const keyOf = ({ id, location }: Listed): SocketKey => [id, location?.connection ?? 0];
  const ownOf = ({ id, location }: Listed) => {
    const own = connections.get(id);
    return own && own.generation >= (location?.connection ?? 0) ? own : undefined;
  };
  const isRemote = (socket: Listed) => {
    const { id, location } = socket, isOnDeadNode = location && uplink.hasChannels && uplink.routes.isDead(location.nodeId);
    return !admissions.entering.has(id) && !ownOf(socket) && !connections.hasEnded(id, location?.connection) && !isOnDeadNode;
  };
  if (withHandshakes) await handshakes.fetch(namespace, listed.filter(isRemote).map(keyOf));
  return listed.flatMap((socket): { id: string }[] => {
    const { id, rooms, data } = socket, own = admissions.entering.has(id) ? undefined : ownOf(socket);
    // Without a channel, `socket.rooms` lacks the changes of other services.
    if (!isRemote(socket)) return own?.socket && own.isConnected && !own.channel ? [own.socket] : [];
    const details = { id, rooms: visible(rooms), data: data ? JSON.parse(data) as unknown : {}, handshake: handshakes.of(keyOf(socket)) };
    return [details];
  });
}

/** Lists the sessions in any of the rooms, or all sessions. Returns what it has if the server closes meanwhile. */
export async function listSockets(uplink: Uplink, namespace: string, anyOf: string[]): Promise<Listed[]> {
  const found = new Map<string, Listed>();
  for (const rooms of anyOf.length ? chunks(anyOf, NAMES_MAX) : [[]]) {
    let after = "";
    do {
      const page = await readPage(uplink, { namespace, target: { rooms, all: !anyOf.length }, after });
      page?.sockets.forEach((socket, index) => found.set(socket.id, { ...socket, location: page.locations[index] }));
      after = page?.next ?? "";
    } while (after);
  }
  return [...found.values()];
}

/** Asks the node of the current stream, until one responds or the server closes. */
async function readPage(uplink: Uplink, request: FetchSocketsRequest): Promise<Page | undefined> {
  for (let attempt = 0, retryAt = 0; !uplink.isClosed; attempt++) {
    if (attempt) await sleep(RETRY_PAUSE_MS);
    const { node } = uplink.link;
    if (!node || performance.now() < retryAt) continue;
    const { api } = node;
    const [error, page] = await new Promise<[ServiceError | null, Page?]>((resolve) => {
      const call = api.FetchSockets(request, node.metadata, { deadline: Date.now() + DEADLINE_MS }, (...outcome) => {
        clearInterval(watching);
        resolve(outcome);
      });
      const watching = setInterval(() => { if (uplink.link.node !== node) call.cancel(); }, RETRY_PAUSE_MS);
    });
    if (page) return page;
    // The namespace has no connected sockets in this cell. `disconnect` handlers read them during a split, so this must not throw.
    if (error?.metadata.get("roomcast-code")[0] === "namespace_moving") break;
    // The application does not serve the namespace. The Admin UI reads every namespace, and does not catch an error.
    if (error?.message.includes(OUTSIDE_TOKEN)) break;
    if (error && PERMANENT.has(error.code)) throw error;
    // Behind a load balancer, this connection can lead to a hung node while the stream is healthy.
    if (error?.code === status.DEADLINE_EXCEEDED && uplink.link.node?.api === api) node.reconnect();
    retryAt = performance.now() + retryPause(0, retryAfterOf(error));
  }
  return undefined;
}
