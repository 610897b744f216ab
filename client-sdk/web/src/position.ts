import type { Connection } from "./connection.js";
import { RoomcastError } from "./errors.js";
import type { PositionStorage } from "./types.js";
import { compare, isSameEpoch } from "./wire.js";

/**
 * Opens the stored position of one user's subscription. It needs a connection that has fetched its token.
 * The position is missing at the first use, and empty if the storage cannot be read.
 */
export function openPosition({ url, options, token, report }: Connection, name: string, rooms: string[]): [position: string | undefined, save: (offset: string) => void] {
  const user = options.user ?? token?.sub ?? options.auth?.identity;
  if (user == null) throw new RoomcastError("invalid", "persist needs a token with sub, or the option user");
  const key = `roomcast:${JSON.stringify([url, user, name, rooms])}`;
  /** The value that this subscription has last read or written. */
  let known: string | undefined = "";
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
  const save = (offset: string) => use((storage) => {
    const stored = storage.getItem(key);
    const isAheadElsewhere = stored && stored !== known && isSameEpoch(stored, offset) && compare(stored, offset) > 0;
    if (!isAheadElsewhere) storage.setItem(key, (known = offset));
  });
  use((storage) => (known = storage.getItem(key) ?? undefined));
  return [known, save];
}
