import { report, RoomcastError, type ErrorOptions } from "../errors.js";
import type { Caller } from "./caller.js";

export interface BacklogOptions extends ErrorOptions {
  /**
   * How much may wait for an unavailable cluster before further events are rejected. The default is 64 MiB. Joins, leaves and
   * disconnects are always queued.
   */
  queueBytesMax?: number | undefined;
}

const QUEUE_BYTES_MAX = 64 * 1024 * 1024;
/** An estimate of the memory that a queued item takes in addition to its payload. */
const ITEM_BYTES = 256;

/** Counts the bytes that wait for the cluster. The limit applies only while calls fail, so that a burst loses nothing. */
export class Backlog {
  private bytes = 0;

  constructor(private readonly options: BacklogOptions, private readonly caller: Caller) {}

  /** Counts an item until the returned function is called. */
  add(bytes: number): () => void {
    this.bytes += bytes + ITEM_BYTES;
    return () => { this.bytes -= bytes + ITEM_BYTES; };
  }

  /** Returns false, and reports the event or the consequence, if nothing more may be queued. */
  admit({ event, consequence = "" }: { event?: string; consequence?: string }): boolean {
    const { queueBytesMax = QUEUE_BYTES_MAX } = this.options;
    if (!this.caller.retrying || this.bytes < queueBytesMax) return true;
    const reason = `the cluster is unavailable and the queue has reached queueBytesMax (${String(queueBytesMax)} bytes)`;
    report(this.options, new RoomcastError("queue_full", consequence ? `${consequence}: ${reason}` : reason, event));
    return false;
  }
}
