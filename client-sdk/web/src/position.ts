import type { Connection } from "./connection.js";
import { RoomcastError } from "./errors.js";
import type { PositionStorage } from "./types.js";
import { compare, isSameEpoch } from "./wire.js";

/** The stored position of one user's subscription. */
export class StoredPosition {
  readonly #connection: Connection;
  readonly #key: string;
  /** The value that this object has last read or written. */
  #known?: string;
  #isFailing = false;

  /** Needs a connection that has fetched its token. */
  constructor(connection: Connection, name: string, rooms: string[]) {
    const { url, options, token } = (this.#connection = connection);
    const user = options.user ?? token?.sub ?? options.auth?.identity;
    if (user == null) throw new RoomcastError("invalid", "persist needs a token with sub, or the option user");
    this.#key = `roomcast:${JSON.stringify([url, user, name, rooms])}`;
  }

  /** Returns nothing at the first use, and an empty text if the storage cannot be read. */
  load(): string | undefined {
    this.#known = "";
    this.#use((storage) => (this.#known = storage.getItem(this.#key) ?? undefined));
    return this.#known;
  }

  save(offset: string): void {
    this.#use((storage) => {
      const stored = storage.getItem(this.#key);
      const isAheadElsewhere = stored && stored !== this.#known && isSameEpoch(stored, offset) && compare(stored, offset) > 0;
      if (!isAheadElsewhere) storage.setItem(this.#key, (this.#known = offset));
    });
  }

  #use(action: (storage: PositionStorage) => unknown): void {
    try {
      action(this.#connection.options.storage ?? localStorage);
      this.#isFailing = false;
    } catch (cause) {
      if (!this.#isFailing) this.#connection.report(new RoomcastError("storage_failed", "the storage for persist has failed", cause));
      this.#isFailing = true;
    }
  }
}
