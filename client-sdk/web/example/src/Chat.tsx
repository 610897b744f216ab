import { useRoom } from "@roomcast/client/react";
import { Composer } from "./Composer.tsx";
import { Avatar, Problems, Time } from "./parts.tsx";
import { client } from "./roomcast.ts";
import type { User } from "./users.ts";

const PAGE = 30;

export function Chat({ me, room }: { me: User; room: string }) {
  const { events, signals, ready, hasOlder, loadOlder, loadingOlder, gap, error } = useRoom(client, room, { last: PAGE });
  const messages = events.filter((event) => event.name === "message");
  const typing = signals.filter(({ name, sender }) => name === "typing" && sender?.identity !== me.id).map(({ sender }) => sender?.data?.name);
  return (
    <main className="card chat">
      <h2>Team chat</h2>
      <Problems gap={gap} error={error} />
      <div className="scroller">
        <div role="log">
          {hasOlder && <button className="older" disabled={loadingOlder} onClick={() => loadOlder(PAGE)}>Show older messages</button>}
          {!messages.length && !error && <p className="empty">{ready ? "No messages yet." : "Loading…"}</p>}
          {messages.map(({ id, sender, at, data }) => {
            const name = sender?.data?.name ?? "Server";
            return (
              <article key={id} className="row">
                <Avatar name={name} />
                <div>
                  <b>{name}</b> <Time at={at} />
                  <p>{data}</p>
                </div>
              </article>
            );
          })}
        </div>
      </div>
      <small className="typing">{typing.length > 0 && `${typing.join(" and ")} ${typing.length > 1 ? "are" : "is"} typing…`}</small>
      <Composer room={room} />
    </main>
  );
}
