// Decides when a call stops waiting for a cluster that is down.

/** A restart of a single node usually takes less time. A request handler that awaits the call still responds in time. */
const UNREACHABLE_MS = 2000;

/** Follows the attempts of one call. */
export class Outage {
  /** Whether every address has been unreachable for so long that the call fails. It changes only between attempts. */
  isLasting = false;
  /** The addresses that were unreachable since the last attempt that reached any. */
  readonly #urls = new Set<string>();
  #since = 0;

  constructor(private readonly urlCount: number) {}

  /** Records an attempt. `unreachable` is its address, if no node was found there. */
  record({ unreachable }: { unreachable?: string | undefined }): void {
    if (!this.#urls.size) this.#since = performance.now();
    if (unreachable) this.#urls.add(unreachable);
    else this.#urls.clear();
    this.isLasting = this.#urls.size >= this.urlCount && performance.now() - this.#since >= UNREACHABLE_MS;
  }
}
