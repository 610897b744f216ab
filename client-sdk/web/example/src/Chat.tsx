import { useRoom } from "@roomcast/client/react";
import { post } from "./api.ts";
import { Composer } from "./Composer.tsx";
import { Avatar, Problems, Time } from "./parts.tsx";
import { useSession } from "./session.tsx";
import { showError } from "./Toast.tsx";
import { isAdmin } from "./users.ts";

const PAGE = 30;

export function Chat({ room }: { room: string }) {
  const session = useSession();
  const { client, identity } = session;
  const { events, signals, ready, hasOlder, loadOlder, loadingOlder, gap, error } = useRoom(client, room, { last: PAGE });
  const messages = events.filter((event) => event.name === "message");
  const typing = signals.filter(({ name, sender }) => name === "typing" && sender?.identity !== identity).map(({ sender }) => sender?.data?.name);
  return (
    <>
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
                {(sender?.identity === identity || isAdmin(session)) && (
                  <button name="delete" onClick={() => post("delete", session, id).catch(showError)}>Delete</button>
                )}
              </article>
            );
          })}
        </div>
      </div>
      <small className="typing">{typing.length > 0 && `${typing.join(" and ")} ${typing.length > 1 ? "are" : "is"} typing…`}</small>
      <Composer room={room} />
    </>
  );
}
