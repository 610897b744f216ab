import { naming, report, RoomcastError } from "../errors.js";
import type { Outcome } from "../lane.js";
import type { Outbox } from "../outbox.js";
import { within } from "../sending.js";
import { Backlog, type BacklogOptions } from "./backlog.js";
import { toJob } from "./codec.js";
import type { Message } from "./records.js";

const POLL_MS = 100;

/** Copies an emitter's operations to the channel of the adapter servers. */
export class Relay {
  /** A full channel limits only the copies. */
  private readonly backlog: Backlog;

  constructor(private readonly outbox: Outbox, private readonly channel: string, private readonly options: BacklogOptions) {
    this.backlog = new Backlog(options, () => outbox.isStalled(channel));
  }

  send(nsp: string, message: () => Message, event?: { name: string; bytes: number }): void {
    if (event && !this.backlog.admit(nsp, { event: event.name, consequence: "the adapter servers do not get it" })) return;
    const settled = event && this.backlog.add(nsp, event.bytes);
    const done = (outcome: Outcome) => {
      settled?.();
      if (outcome instanceof RoomcastError) report(this.options, naming(outcome, event?.name));
    };
    try {
      this.outbox.push(toJob(this.channel, { nsp, message: message() }, done));
    } catch (error) {
      done(new RoomcastError("invalid", `its arguments cannot be serialised: ${String(error)}`));
    }
  }

  /** Waits for the copies so far, but not while the channel is overloaded or full, which any namespace can cause. */
  async flushUnlessOverloaded(): Promise<void> {
    const flushed = this.outbox.flush(this.channel);
    while (!this.outbox.isOverloaded(this.channel)) if (await within(POLL_MS, flushed)) return;
  }
}
