import { useRoom } from "@roomcast/client/react";
import { Problems, Time } from "./parts.tsx";
import { useSession } from "./session.tsx";

export function Inbox({ room }: { room: string }) {
  const { events, ready, gap, error } = useRoom(useSession().client, room, { last: 50 });
  const notices = events.filter((event) => event.name === "notice").reverse();
  return (
    <section className="card inbox">
      <h2>Inbox</h2>
      <Problems gap={gap} error={error} />
      {ready && !notices.length && <p className="empty">Nudges arrive here, even while you are away.</p>}
      <ul>
        {notices.map(({ id, data, at }) => <li key={id} className="row"><p>{data}</p> <Time at={at} /></li>)}
      </ul>
    </section>
  );
}
