import type { Connection } from "./connection.js";
import { RoomcastError } from "./errors.js";
import type { PositionStorage } from "./types.js";
import { isAfter } from "./wire.js";

/** The stored positions of one user's subscription. */
export interface Positions {
  /** A room's position is missing at its first use, and empty if the storage cannot be read. */
  load(room: string): string | undefined;
  /** An empty offset only marks a room that has no position. */
  save(room: string, offset: string): void;
}

/** Needs a connection that has fetched its token. */
export function openPositions({ url, options, token, report }: Connection, name: string, rooms: string[]): Positions {
  const user = options.user ?? token?.sub ?? options.auth?.identity;
  if (user == null || user === "") throw new RoomcastError("invalid", "persist needs a token with sub, or the option user");
  const keyOf = (names: string[]) => `roomcast:${JSON.stringify([url, user, name, names])}`;
  /** The values that this subscription has last read or written. */
  const known = new Map<string, string | undefined>();
  let isFailing = false;

  const use = (action: (storage: PositionStorage) => unknown) => {
    try {
      action(options.storage ?? localStorage);
      isFailing = false;
    } catch (cause) {
      if (!isFailing) report(new RoomcastError("storage_failed", "the storage for persist has failed", cause));
      isFailing = true;
    }
  };

  // A browser can still hold one position for the whole list, as version 0.3 has stored it. Each room continues from there.
  let shared: string | null | undefined;
  if (rooms.length > 1) use((storage) => {
    if (!(shared = storage.getItem(keyOf(rooms)))) return;
    for (const room of rooms) storage.setItem(keyOf([room]), shared);
    storage.setItem(keyOf(rooms), "");
  });

  return {
    load(room) {
      known.set(room, "");
      use((storage) => known.set(room, storage.getItem(keyOf([room])) ?? undefined));
      return shared || known.get(room);
    },
    save: (room, offset) => use((storage) => {
      const stored = storage.getItem(keyOf([room]));
      const isAheadElsewhere = stored && (!offset || (stored !== known.get(room) && isAfter(stored, offset)));
      if (isAheadElsewhere || stored === offset) return;
      storage.setItem(keyOf([room]), offset);
      known.set(room, offset);
    }),
  };
}
