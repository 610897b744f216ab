// Reads sessions from the replicated state.
import { setTimeout as sleep } from "node:timers/promises";
import { status, type ServiceError } from "@grpc/grpc-js";
import { OUTSIDE_TOKEN, RoomcastError } from "../errors.js";
import { MISMATCH } from "../mismatch.js";
import type { FetchSocketsRequest } from "../protocol/roomcast/v1/FetchSocketsRequest.js";
import type { FetchSocketsResponse__Output as Page } from "../protocol/roomcast/v1/FetchSocketsResponse.js";
import type { RemoteSocket__Output } from "../protocol/roomcast/v1/RemoteSocket.js";
import { retryAfterOf, retryPause } from "../sending.js";
import { chunks, NAMES_MAX } from "./batches.js";
import type { Uplink } from "./uplink.js";

export const DEADLINE_MS = 5000;
const RETRY_PAUSE_MS = 50;
/** Errors that a retry cannot fix. */
const PERMANENT = new Set([status.INVALID_ARGUMENT, status.UNAUTHENTICATED, status.PERMISSION_DENIED]);

/** The node has one location for each socket of a page. */
export type Listed = RemoteSocket__Output & { location: Page["locations"][number] };

/** Lists the sessions in any of the rooms, or all sessions. Returns what it has if the server closes meanwhile. */
export async function listSockets(uplink: Uplink, namespace: string, anyOf: string[]): Promise<Listed[]> {
  const found = new Map<string, Listed>();
  for (const rooms of anyOf.length ? chunks(anyOf, NAMES_MAX) : [[]]) {
    let after = "";
    do {
      const page = await readPage(uplink, { namespace, target: { rooms, all: !anyOf.length }, after });
      page?.sockets.forEach((socket, index) => found.set(socket.id, { ...socket, location: page.locations[index] as Listed["location"] }));
      after = page?.next ?? "";
    } while (after);
  }
  return [...found.values()];
}

/** Asks the node of the current stream, until one responds or the server closes. */
async function readPage(uplink: Uplink, request: FetchSocketsRequest): Promise<Page | undefined> {
  for (let attempt = 0, retryAt = 0; !uplink.isClosed; attempt++) {
    if (attempt) await sleep(RETRY_PAUSE_MS);
    if (uplink.mismatch) throw new RoomcastError(MISMATCH, uplink.mismatch);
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
