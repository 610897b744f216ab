// Unread counts that outlast the page. They are sets of IDs, so a message counts once in several tabs, and a deletion can remove it.
import { useSubscription } from "@roomcast/client/react";
import { useEffect, useState } from "react";
import { useSession } from "./session.tsx";

export const UNREAD_MAX = 100;

/** Returns the IDs of each room's unread messages. The room `shown` has none. */
export function useUnread(rooms: string[], shown: string): Partial<Record<string, string[]>> {
  const { client, identity } = useSession();
  const key = `unread ${identity}`;
  const load = () => JSON.parse(localStorage.getItem(key) ?? "{}") as Partial<Record<string, string[]>>;
  const [unread, setUnread] = useState(load);

  function change(changed: readonly string[], update: (ids: string[]) => string[]) {
    const all = load();
    for (const room of changed) all[room] = room === shown ? [] : [...new Set(update(all[room] ?? []))].slice(-UNREAD_MAX);
    localStorage.setItem(key, JSON.stringify(all));
    setUnread(all);
  }

  useSubscription(client, rooms, {
    persist: "unread",
    onEvent: (event) => event.name === "message" && event.sender?.identity !== identity && change(event.rooms, (ids) => [...ids, event.id]),
    onDelete: (deletion) => change(deletion.rooms, (ids) => ids.filter((id) => id !== deletion.id)),
    onGap() {}, // The missing messages have expired, so they cannot be read any more.
  });
  useEffect(() => change([shown], () => []), [shown]);
  return { ...unread, [shown]: [] };
}
