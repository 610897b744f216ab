import { setTimeout as sleep } from "node:timers/promises";
import type { Server } from "socket.io";
import { RoomcastError } from "../errors.js";
import { emitFromServer, namespacesOf } from "../internals.js";
import { read } from "../own.js";
import type { BackendEvent__Output } from "../protocol/roomcast/v1/BackendEvent.js";
import type { _roomcast_v1_Done_Answer as Answer } from "../protocol/roomcast/v1/Done.js";
import { eventBytes, RETRY_PAUSE_MS, retryPause, within } from "../sending.js";
import { encode, type NamedEvent } from "../text.js";
import type { Connections } from "./connections.js";
import { ExpiringMap } from "./expiring.js";
import { HANDSHAKES, type Handshakes, type SocketKey } from "./handshakes.js";
import type { Call } from "./link.js";
import type { Result } from "./operations.js";
import { isDropped } from "./quiet.js";
import type { Uplink } from "./uplink.js";

/** Tells the other processes that a session has expired. */
const ENDED = "roomcast:ended";
/** Asks the process of a recovered session's previous socket to acknowledge after that socket has ended. */
const RESUMED = "roomcast:resumed", PREDECESSOR_MS = 2000;
/** Asks the other processes to end the sockets of a dead node, and to acknowledge after that. */
const DIED = "roomcast:died", AGREEMENT_MS = 5000;
/** The acknowledgement of a process that does not have the namespace. */
const ABSENT = { args: "" };
const TIMEOUT_MS = 10_000;
/** The largest event or acknowledgement that fits into a message of the stream. */
const BYTES_MAX = 7 * 1024 * 1024;

type Callback = (error: Error | null, acks: unknown[]) => void;

/** Events between the processes of an application: `serverSideEmit`. */
export class Processes {
  /** The acknowledgements of recent events by key. A sender repeats an event after its node has died. */
  private readonly handled = new ExpiringMap<Promise<Answer | undefined>>(2 * TIMEOUT_MS);

  constructor(
    private readonly io: Server, private readonly uplink: Uplink, private readonly connections: Connections, private readonly handshakes: Handshakes,
  ) {}

  /** The last element of `packet` may be a callback. */
  send(namespace: string, packet: unknown[]): void {
    const callback = typeof packet.at(-1) === "function" ? packet.pop() as Callback : undefined;
    const event = encode(packet), { uplink } = this;
    if (isDropped(false)) {
      callback?.(null, []);
      return;
    }
    void this.deliver(namespace, event, callback !== undefined).then(({ answers, error }) => {
      const missing = answers?.missing.length, acks = answers?.answers.filter(({ args }) => args !== ABSENT.args) ?? [];
      const failure = error && new RoomcastError(error.code, error.message, event.name, error.retryAfterMs);
      const timeout = missing ? new Error(`timeout reached: missing ${String(missing)} responses`) : null;
      if (callback) callback(error?.code === "closed" ? null : failure ?? timeout, acks.map((ack) => read(ack)[0]));
      else if (failure) uplink.report(failure);
    });
  }

  /** Waits, for a limited time, until a session's earlier socket has handled its last events and has ended, in any process. */
  async predecessorEnded(namespace: string, id: string, generation: number): Promise<void> {
    const { uplink, connections } = this;
    const tell = { event: encode([RESUMED, id, generation]), withAck: true, timeoutMs: PREDECESSOR_MS };
    await within(PREDECESSOR_MS, connections.get(id) ? this.ended(namespace, id, generation) : uplink.operations.request({ namespace, tell }, "once"));
  }

  /** A node tells one process of an expired session, which may belong to another process. */
  expired(namespace: string, id: string): void {
    const connection = this.connections.get(id);
    if (connection) this.connections.end(connection, "ping timeout");
    else this.send(namespace, [ENDED, id]);
  }

  agreeOnDeath(route: number): Promise<unknown> {
    const { shared } = this.uplink.namespaces;
    return within(AGREEMENT_MS, Promise.all(shared.map((namespace) => this.deliver(namespace, encode([DIED, route]), true))));
  }

  private async ended(namespace: string, id: string, before: number): Promise<void> {
    const { uplink, connections } = this, connection = connections.get(id);
    if (connection && connection.generation < before && connection.readyState !== "closed") {
      // The session has resumed, so there is no need to wait for a node that is in doubt.
      if (!uplink.routes.isUp(connection.channel?.route)) connections.end(connection, "transport close");
      else await new Promise((resolve) => connection.once("close", resolve));
    }
    await connections.handlersRunning;
    await uplink.committed(namespace);
  }

  private async deliver(namespace: string, event: NamedEvent, withAck: boolean): Promise<Omit<Result, "number">> {
    if (eventBytes(event) > BYTES_MAX) return { error: { code: "too_large", message: "it has more than 7 MiB" } };
    const { uplink } = this, key = uplink.key();
    for (const deadline = Date.now() + TIMEOUT_MS; ;) {
      const result = await uplink.operations.request({ namespace, tell: { event, withAck, key, timeoutMs: TIMEOUT_MS } }, "once");
      const isInDoubt = result.error?.code === "lost" || Boolean(result.answers?.missing.length);
      const mayRepeat = result.error?.code === "overloaded" || isInDoubt;
      const pause = retryPause(RETRY_PAUSE_MS, result.error?.retryAfterMs);
      if (!mayRepeat || Date.now() + pause >= deadline) return result;
      await sleep(pause);
    }
  }

  receive({ number: call, reply }: Call, received: BackendEvent__Output): void {
    const acknowledged = this.handled.get(received.key) ?? new Promise((resolve) => {
      process.nextTick(() => { this.handle(received, resolve); });
    });
    if (received.key) this.handled.set(received.key, acknowledged);
    void acknowledged.then((answer) => { reply({ done: { call, answer } }); });
  }

  private handle({ namespace, from, event, wantsAnswer }: BackendEvent__Output, done: (ack?: Answer) => void): void {
    const { io, uplink, connections, handshakes } = this, nsp = uplink.isOwn(from) ? undefined : namespacesOf(io).get(namespace);
    if (event?.name === DIED && !uplink.isOwn(from)) {
      uplink.routes.giveUp(Number(read(event)[0]));
      void Promise.resolve(connections.handlersRunning).then(() => uplink.committed()).then(() => { done(ABSENT); });
      return;
    }
    if (!wantsAnswer || !nsp) done(ABSENT);
    if (!nsp || !event) return;
    const args = read(event);
    if (event.name === RESUMED) void this.ended(namespace, String(args[0]), Number(args[1])).then(() => { done(ABSENT); });
    else if (event.name === HANDSHAKES) {
      const found = encode(["", handshakes.lookUp(namespace, args[0] as SocketKey[])]);
      done(eventBytes(found) <= BYTES_MAX ? found : ABSENT);
    } else if (event.name === ENDED) connections.end(connections.get(String(args[0])), "ping timeout");
    else {
      const acknowledge = (value: unknown) => {
        const ack = encode(["", value]), fits = eventBytes(ack) <= BYTES_MAX;
        if (!fits) uplink.report(new RoomcastError("too_large", `the acknowledgement of ${JSON.stringify(event.name)} has more than 7 MiB`));
        done(fits ? ack : undefined);
      };
      emitFromServer(nsp, [event.name, ...args, ...(wantsAnswer ? [acknowledge] : [])]);
    }
  }
}
