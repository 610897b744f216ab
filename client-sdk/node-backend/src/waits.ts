// Warns of operations that wait for the cluster. They have not failed, so they do not go to `onError`.

export interface Wait {
  readonly namespace: string;
  /** The value of `performance.now()` at the start of the wait. */
  readonly since: number;
  /** The last failure, if there was one. */
  readonly reason: string | undefined;
}

/** A leader election or a failover to another node takes less time, and needs no attention. */
const LONG_MS = 5000;
/** A wait that continues is repeated this rarely, so that an outage of hours does not flood the server log. */
const REMINDER_MS = 60_000;
const CHECK_MS = 500;

/** Emits at most one warning per `LONG_MS`, however many namespaces wait. */
export class WaitReporter {
  private readonly reported = new WeakSet<Wait>();
  private reportedAt = -Infinity;
  private timer: NodeJS.Timeout | undefined;

  /** `outage` returns the reason why no node can be reached, which is newer than the reason of any wait. */
  constructor(private readonly waits: () => Wait[], private readonly outage: () => string | undefined) {}

  /** Checks the waits until there are none. */
  watch(): void {
    this.timer ??= setInterval(() => { this.check(); }, CHECK_MS).unref();
  }

  private check(): void {
    const now = performance.now(), all = this.waits();
    if (!all.length) {
      clearInterval(this.timer);
      this.timer = undefined;
    }
    const long = all.filter(({ since }) => now - since >= LONG_MS);
    const fresh = long.find((wait) => !this.reported.has(wait)), named = fresh ?? long[0];
    if (!named || now - this.reportedAt < (fresh ? LONG_MS : REMINDER_MS)) return;
    this.reportedAt = now;
    for (const wait of long) this.reported.add(wait);
    const seconds = String(Math.floor((now - named.since) / 1000));
    const others = long.length > 1 ? `; ${String(long.length)} namespaces are waiting in total` : "";
    const subject = named.namespace ? `operations in the namespace ${JSON.stringify(named.namespace)}` : "the process's own operations";
    const text = `roomcast: ${subject} have waited for ${seconds} seconds`;
    const reason = this.outage() ?? named.reason ?? "no node has responded";
    process.emitWarning(`${text} (${reason})${others}`, { type: "RoomcastWarning", code: "ROOMCAST_WAITING" });
  }
}
