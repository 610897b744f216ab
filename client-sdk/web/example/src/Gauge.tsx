import { useRoom } from "@roomcast/client/react";
import { Problems } from "./parts.tsx";
import { useSession } from "./session.tsx";

export function Gauge({ label, room }: { label: string; room: string }) {
  // Only the newest value matters, so a gap needs no warning.
  const { events, error } = useRoom(useSession().client, room, { last: 1 });
  const value = events.findLast((event) => event.name === "gauge")?.data;
  return (
    <section className="card gauge">
      <h2>{label}</h2>
      <b>{value === undefined ? "–" : `${value}%`}</b>
      <div className="bar"><div style={{ width: `${value ?? 0}%` }} /></div>
      <Problems error={error} />
    </section>
  );
}
