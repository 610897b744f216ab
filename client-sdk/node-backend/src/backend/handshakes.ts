// The handshakes of other processes' sockets. The nodes do not replicate them, so the processes ask each other.
import type { Socket } from "socket.io";
import { read } from "../own.js";
import { within } from "../sending.js";
import { encode } from "../text.js";
import { chunks } from "./batches.js";
import type { Connections } from "./connections.js";
import { ExpiringMap } from "./expiring.js";
import type { Operations } from "./operations.js";

type Handshake = Socket["handshake"];
/** A socket's ID, and the generation of its connection. */
export type SocketKey = [id: string, generation: number];

/** The event with which a process asks. */
export const HANDSHAKES = "roomcast:handshakes";
/** A process that is blocked delays `fetchSockets` by this time. */
const TIMEOUT_MS = 1000;
/** With a few kilobytes of headers each, the response stays far below the limit of an acknowledgement. */
const SOCKETS_MAX = 250;
/** Applications fetch the same room for each client that joins it. A middleware's later change shows after twice this time. */
const CACHE_MS = 10_000;

export class Handshakes {
  /** JSON, so that each caller gets its own copy. */
  private readonly known = new ExpiringMap<string>(CACHE_MS);

  constructor(private readonly operations: Operations, private readonly connections: Connections) {}

  /** Returns a fetched handshake, or else one with empty values. */
  of(key: SocketKey): Handshake {
    const empty = { headers: {}, time: "", address: "", xdomain: false, secure: false, issued: 0, url: "", query: {}, auth: {} };
    return { ...empty, ...JSON.parse(this.known.get(key.join()) ?? "{}") as object };
  }

  async fetch(namespace: string, keys: SocketKey[]): Promise<void> {
    for (const some of chunks(keys.filter((key) => !this.known.get(key.join())), SOCKETS_MAX)) {
      const tell = { event: encode([HANDSHAKES, some]), withAck: true, timeoutMs: TIMEOUT_MS };
      const request = this.operations.request({ namespace, tell }, "once");
      // The node's own timeout comes first, and still returns the responses of the other processes.
      if (!await within(2 * TIMEOUT_MS, request)) return;
      const { answers } = await request;
      for (const answer of answers?.answers ?? []) {
        const [found] = read(answer) as [Record<string, unknown>?];
        for (const [key, json] of Object.entries(found ?? {})) if (typeof json === "string") this.known.set(key, json);
      }
      if (!answers || answers.missing.length) return;
    }
  }

  /** Returns the response to another process. */
  lookUp(namespace: string, keys: SocketKey[]): Record<string, string> {
    return Object.fromEntries(keys.flatMap(([id, generation]) => {
      const connection = this.connections.get(id);
      const isMeant = connection?.namespace === namespace && connection.generation === generation;
      return isMeant && connection.socket ? [[[id, generation].join(), serialise(connection.socket.handshake)]] : [];
    }));
  }
}

/** Middlewares add members, such as the circular `sessionStore` of express-session. A member that is not JSON is left out. */
function serialise(handshake: Handshake): string {
  return JSON.stringify(Object.fromEntries(Object.entries(handshake).filter(([name, value]) => {
    try {
      return name !== "sessionStore" && Boolean(JSON.stringify(value));
    } catch {
      return false;
    }
  })));
}
