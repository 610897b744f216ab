import { report, RoomcastError, type ErrorOptions } from "../errors.js";
import { exceedsShare } from "../sending.js";

export interface BacklogOptions extends ErrorOptions {
  /**
   * How much of one namespace may wait for the cluster before its further events are rejected. The default is 64 MiB. A
   * namespace gets less while others wait too, so that their total stays below twice this value. Joins, leaves and
   * disconnects are always queued.
   */
  queueBytesMax?: number | undefined;
}

const QUEUE_BYTES_MAX = 64 * 1024 * 1024;
/** An estimate of the memory that a queued item takes in addition to its payload. */
const ITEM_BYTES = 256;

/** Counts the bytes that wait for the cluster. The limit applies only while a namespace's calls fail, so that a burst loses nothing. */
export class Backlog {
  private bytes = 0;
  private readonly byNamespace = new Map<string, number>();

  constructor(private readonly options: BacklogOptions, private readonly isStalled: (namespace: string) => boolean) {}

  /** Counts an item until the returned function is called. */
  add(namespace: string, bytes: number): () => void {
    this.count(namespace, bytes + ITEM_BYTES);
    return () => { this.count(namespace, -bytes - ITEM_BYTES); };
  }

  private count(namespace: string, bytes: number): void {
    const own = (this.byNamespace.get(namespace) ?? 0) + bytes;
    this.bytes += bytes;
    if (own) this.byNamespace.set(namespace, own);
    else this.byNamespace.delete(namespace);
  }

  /** Returns false, and reports the event or the consequence, if nothing more may be queued. */
  admit(namespace: string, { event, consequence = "" }: { event?: string; consequence?: string }): boolean {
    const { queueBytesMax = QUEUE_BYTES_MAX } = this.options;
    if (!this.isStalled(namespace) || !exceedsShare(this.byNamespace.get(namespace) ?? 0, this.bytes, queueBytesMax)) return true;
    const reason = `the namespace ${JSON.stringify(namespace)} waits for the cluster, and has used its share of queueBytesMax (${String(queueBytesMax)} bytes)`;
    report(this.options, new RoomcastError("queue_full", consequence ? `${consequence}: ${reason}` : reason, event));
    return false;
  }
}
