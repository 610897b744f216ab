import { useState } from "react";
import { Chat } from "./Chat.tsx";
import { UNREAD_MAX, useUnread } from "./unread.ts";

export const GENERAL = "chat:general";
const ROOMS = [GENERAL, "chat:releases", "chat:random"];

export function Channels() {
  const [shown, setShown] = useState(GENERAL);
  const unread = useUnread(ROOMS, shown);
  return (
    <main className="card chat">
      <nav className="row" aria-label="Channels">
        {ROOMS.map((room) => {
          const [name, count] = [room.slice("chat:".length), unread[room]?.length ?? 0];
          return (
            <button key={room} name={name} aria-current={room === shown} onClick={() => setShown(room)}>
              #{name}{count > 0 && <span className="badge" title="Unread">{count < UNREAD_MAX ? count : `${UNREAD_MAX - 1}+`}</span>}
            </button>
          );
        })}
      </nav>
      <Chat key={shown} room={shown} />
    </main>
  );
}
