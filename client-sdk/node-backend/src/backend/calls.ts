import { RoomcastError } from "../errors.js";
import { ACK, toEvent, type Packet } from "../text.js";
import type { Connection } from "./connection.js";
import type { Call } from "./link.js";
import type { Uplink } from "./uplink.js";

/** The longest time for which a node waits for a client's acknowledgement at protocol level 1. */
export const ACK_WAIT_MS = 50_000;
/** The most acknowledgements that such a node awaits for one socket. */
const OPEN_MAX = 256;

/** Acknowledgements for a socket without a channel, in a cluster below feature level 5. */
export class CallAcks {
  private readonly open = new Map<number, Call>();
  private lastId = 0;

  constructor(private readonly uplink: Uplink, private readonly connection: Connection) {}

  /** Returns the ID with which the application acknowledges a call's event. */
  expect(call: Call): number {
    const [oldest] = this.open.size < OPEN_MAX ? [] : this.open.keys();
    if (oldest !== undefined) this.open.delete(oldest);
    this.open.set(++this.lastId, call);
    return this.lastId;
  }

  acknowledge({ id = 0, data: args, attachments }: Packet): void {
    const call = this.open.get(id), { operations } = this.uplink;
    this.open.delete(id);
    if (!call) this.connection.fail(new RoomcastError("overloaded", `more than ${String(OPEN_MAX)} open acknowledgements need feature level 5`));
    else if (this.uplink.accepts(this.connection.namespace, { name: call.message.event?.event?.name ?? "", args, attachments }, this.connection.fail)) {
      operations.afterCommit(this.connection.namespace, () => {
        call.reply({ lateAnswer: { call: call.number, answer: { args, attachments, after: operations.offset(this.connection.namespace) } } });
      });
    }
  }

  /** Emits an event, and passes the client's acknowledgement to the application. */
  ask(packet: Packet, timeout = ACK_WAIT_MS): void {
    const { connection, uplink } = this, { namespace, target, fail } = connection, event = toEvent(packet);
    if (!uplink.accepts(namespace, event, fail)) return;
    const timeoutMs = Math.max(1, Math.min(timeout, ACK_WAIT_MS));
    uplink.operations.submit({ namespace, ask: { target, event, timeoutMs } }, "once", ({ answers, error }) => {
      const [answer] = answers?.answers ?? [];
      if (answer) connection.receive(ACK, answer.args || "[]", answer.attachments, packet.id);
      else if (error) fail(new RoomcastError(error.code, error.message, event.name, error.retryAfterMs));
    });
  }
}
