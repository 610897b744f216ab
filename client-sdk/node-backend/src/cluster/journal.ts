import { Follower, reaches, sameLog } from "../follower.js";
import { within } from "../sending.js";
import type { Channel } from "./channel.js";
import { Decoder } from "./codec.js";
import type { ChannelRecord, Entry } from "./records.js";

/** Recoveries that start within this time share a journal. */
const SHARED_MS = 10_000;
const READ_MS_MAX = 30_000;
/** A node limits its concurrent requests. */
const LOOKUPS_MAX = 8;

/** Whether a record can matter to a client that recovers. */
function isRelevant({ message, local, ended, lost, incomplete }: ChannelRecord): boolean {
  return Boolean(local ?? ended ?? lost ?? incomplete ?? (message?.data && "opts" in message.data));
}

/** The channel's recent records, up to the present. It is extended into the past on demand. */
export class Journal {
  readonly createdAt = Date.now();
  users = 0;
  broken = false;
  private entries: Entry[] = [];
  /** The journal is complete after this offset. */
  private start: string;
  /** Records up to this offset are known to have expired. */
  private expired = "";
  private reading = Promise.resolve();
  private readonly newestByRoom = new Map<string, Entry>();
  /** The last lookup of each concurrent sequence. */
  private readonly lookups: Promise<unknown>[] = Array.from({ length: LOOKUPS_MAX }, () => Promise.resolve());

  constructor(private readonly channel: Channel) {
    this.start = channel.position;
  }

  append(entry: Entry): void {
    if (isRelevant(entry.record)) this.entries.push(entry);
    this.index(entry);
  }

  /** The newest record of a room. */
  async newest(room: string): Promise<Entry | undefined> {
    if (!this.newestByRoom.has(room)) {
      const lookup = Promise.resolve(this.lookups.shift()).then(async () => {
        const entry = this.newestByRoom.get(room) ?? await this.channel.read(room, "newest");
        if (entry) this.index(entry);
      });
      this.lookups.push(lookup);
      await lookup;
    }
    return this.newestByRoom.get(room);
  }

  /** The records after an offset, or undefined if some are missing. */
  after(offset: string): Entry[] | undefined {
    if (this.broken || !sameLog(offset, this.start) || !reaches(offset, this.start)) return undefined;
    let low = 0;
    for (let high = this.entries.length; low < high;) {
      const middle = (low + high) >> 1;
      if (reaches(offset, (this.entries[middle] as Entry).offset)) low = middle + 1;
      else high = middle;
    }
    const entries = this.entries.slice(low);
    return entries.some(({ record }) => record.incomplete) ? undefined : entries;
  }

  /** Reads back to an offset, as far as the records are retained. */
  extend(offset: string): Promise<void> {
    return this.reading = this.reading.then(() => this.read(offset));
  }

  private index(entry: Entry): void {
    for (const room of entry.rooms) {
      if (reaches(entry.offset, this.newestByRoom.get(room)?.offset ?? "")) this.newestByRoom.set(room, entry);
    }
  }

  private async read(after: string): Promise<void> {
    const end = this.start, decoder = new Decoder(), found: Entry[] = [];
    if (this.channel.closed || !sameLog(after, end) || reaches(after, end) || !reaches(after, this.expired)) return;
    let follower: Follower | undefined;
    await within(READ_MS_MAX, new Promise<void>((resolve) => {
      follower = new Follower(this.channel.nodes, this.channel.namespace, after, ({ offset, event }, gap) => {
        const record = reaches(end, offset) ? decoder.add(event?.event) : undefined;
        if (event && record) found.push({ record, offset, at: event.at, rooms: event.rooms });
        if (!gap && !reaches(offset, end)) return;
        if (gap) this.expired = offset;
        else this.prepend(after, found);
        follower?.close();
        resolve();
      }, this.channel.giveUp);
    }));
    follower?.close();
  }

  private prepend(start: string, entries: Entry[]): void {
    this.start = start;
    this.entries = entries.filter(({ record }) => isRelevant(record)).concat(this.entries);
    for (const entry of entries) this.index(entry);
  }
}

/** Lets concurrent recoveries read the log once, because all clients of a dead server return at the same time. */
export class Journals {
  private readonly open = new Set<Journal>();

  constructor(private readonly channel: Channel) {
    channel.on("entry", (entry) => { for (const journal of this.open) journal.append(entry); });
    channel.on("gap", () => { for (const journal of this.open) journal.broken = true; });
  }

  acquire(): Journal {
    const shared = [...this.open].find(({ broken, createdAt }) => !broken && Date.now() - createdAt < SHARED_MS);
    const journal = shared ?? new Journal(this.channel);
    this.open.add(journal);
    journal.users++;
    return journal;
  }

  release(journal: Journal): void {
    if (!--journal.users) this.open.delete(journal);
  }
}
