import type { Socket } from "socket.io";
import { engineSocketOf, type EngineSocket } from "../internals.js";
import type { Backlog } from "./backlog.js";

export interface Frames { frames: unknown[]; options: object | undefined }

/** The place of a broadcast that has not come back from the log yet. */
export interface Slot {
  namespace: string;
  /** Unset while the broadcast is pending. Empty if it failed. */
  content?: Frames;
  /** What was written between this broadcast and the next one. Unset once it was sent. */
  following: Frames[] | undefined;
  next?: Slot;
  /** Removes the slot and the writes that follow it from the backlog. */
  releases: (() => void)[];
}

const queues = new WeakMap<object, SendQueue>();

/** Keeps program order on one connection: while a broadcast is pending, later writes and a graceful close wait for it. */
export class SendQueue {
  private first: Slot | undefined;
  last: Slot | undefined;
  private closeRequested = false;
  private overflowed = false;
  private readonly write: EngineSocket["write"];
  private readonly close: EngineSocket["close"];

  static of(socket: Socket, backlog: Backlog): SendQueue {
    return queues.get(socket.conn) ?? new SendQueue(engineSocketOf(socket), backlog);
  }

  private constructor(private readonly connection: EngineSocket, private readonly backlog: Backlog) {
    queues.set(connection, this);
    this.write = connection.write.bind(connection);
    this.close = connection.close.bind(connection);
    connection.write = (...args) => {
      if (!this.last) return this.write(...args);
      if (connection.readyState === "open") this.hold(this.last, ...args);
      return connection;
    };
    connection.close = (discard) => {
      if (discard || !this.last) this.close(discard);
      else if (connection.readyState === "open") {
        // As after a real close, Engine.IO now ignores packets in both directions.
        connection.readyState = "closing";
        this.closeRequested = true;
      }
    };
  }

  /** Reserves the next place, unless the connection is closing. */
  reserve(namespace: string): Slot | undefined {
    if (this.connection.readyState !== "open") return undefined;
    const slot: Slot = { namespace, following: [], releases: [this.backlog.add(namespace, 0)] };
    if (this.last) this.last.next = slot;
    this.first ??= slot;
    return this.last = slot;
  }

  /** Fills a place, and sends everything up to the next pending broadcast. */
  fill(slot: Slot, content: Frames): void {
    slot.content = content;
    for (let head; (head = this.first)?.content;) {
      this.send(head.content);
      for (const frames of head.following ?? []) this.send(frames);
      for (const release of head.releases.splice(0)) release();
      this.first = head.next;
      // A socket may refer to this slot for its lifetime.
      Object.assign(head, { content: undefined, following: undefined, next: undefined });
    }
    if (this.first) return;
    this.last = undefined;
    if (!this.reopen()) return;
    this.closeRequested = false;
    this.close();
  }

  /** Sends ahead of the pending broadcasts, but not ahead of the slot `after` and the writes that follow that slot. */
  insert(content: Frames, after: Slot | undefined): void {
    if (after?.following) after.following.push(content);
    else this.send(content);
  }

  /** Queues a write after a slot. A full backlog closes the connection, because a single frame cannot be left out. */
  private hold(slot: Slot, frame: unknown, options?: object): void {
    if (this.overflowed) return;
    if (this.backlog.admit(slot.namespace, { consequence: "a client's connection was closed" })) {
      slot.releases.push(this.backlog.add(slot.namespace, typeof frame === "string" ? frame.length : (frame as Partial<Buffer>).byteLength ?? 0));
      this.insert({ frames: [frame], options }, slot);
      return;
    }
    this.overflowed = true;
    process.nextTick(() => {
      this.reopen();
      this.close(true);
    });
  }

  private send({ frames, options }: Frames): void {
    if (this.overflowed) return;
    const reopened = this.reopen();
    for (const frame of frames) this.write(frame, options);
    if (reopened && this.connection.readyState === "open") this.connection.readyState = "closing";
  }

  /** Undoes the state of a postponed close. Returns false if no close is postponed. */
  private reopen(): boolean {
    const isPostponed = this.closeRequested && this.connection.readyState === "closing";
    if (isPostponed) this.connection.readyState = "open";
    return isPostponed;
  }
}
