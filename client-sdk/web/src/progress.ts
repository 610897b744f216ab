import type { Positions } from "./position.js";
import { isAfter } from "./wire.js";

/** How often an event also saves the positions of the other rooms. An old position can cause a needless gap, but no repetition. */
const SAVE_ALL_MS = 5000;

/** How far a subscription has come in each of its rooms. It outlasts a change of the rooms. */
export class Progress {
  /** The rooms of a gap that the application has not handled yet. */
  readonly gaps = new Set<string>();
  /** `loadOlder` returns the events before this offset. */
  oldest?: string;
  /** Ends after the handlers that are running. */
  delivery?: Promise<void>;
  /** All of a room's events up to its offset are handled. A new room has no offset. */
  #offsets = new Map<string, string | undefined>();
  #stored?: Positions;
  #savedAt = 0;

  /** Forgets all other rooms. */
  select(rooms: string[]): void {
    this.#offsets = new Map(rooms.map((room) => [room, this.#offsets.get(room)]));
    for (const room of this.gaps) if (!this.#offsets.has(room)) this.gaps.delete(room);
  }

  /** Saves the offsets from now on. A new room continues at its stored position. */
  persist(stored: Positions): void {
    this.#stored = stored;
    for (const [room, offset] of this.#offsets) {
      const saved = stored.load(room);
      this.#offsets.set(room, offset ?? saved);
    }
  }

  /** Saves all rooms. A room without a position starts with a gap, because its `last` events may then omit an unhandled one. */
  saveAll(): void {
    for (const [room, offset] of this.#offsets) this.#stored?.save(room, offset ?? "");
  }

  of(room: string): string | undefined {
    return this.#offsets.get(room);
  }

  forget(room: string): void {
    this.#offsets.set(room, undefined);
  }

  /** Moves the rooms to an offset, unless they are further. `changed` has those with an event there. */
  advance(rooms: string[], offset: string, changed = rooms): void {
    const savesAll = performance.now() - this.#savedAt > SAVE_ALL_MS;
    if (savesAll) this.#savedAt = performance.now();
    // Most rooms have the same offset, which is compared once.
    let passed: string | undefined;
    for (const room of rooms) {
      const known = this.#offsets.get(room);
      if (known && known !== passed && isAfter(known, offset)) continue;
      passed = known;
      // A room can be removed during its event's handler, and still needs that position.
      if (this.#offsets.has(room)) this.#offsets.set(room, offset);
      if (savesAll || changed === rooms || changed.includes(room)) this.#stored?.save(room, offset);
    }
  }
}
