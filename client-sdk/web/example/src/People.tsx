import { usePresence } from "@roomcast/client/react";
import { post } from "./api.ts";
import { Avatar, Problems } from "./parts.tsx";
import { client } from "./roomcast.ts";
import { showError } from "./Toast.tsx";
import { type User, usersOf } from "./users.ts";

const STATUSES = ["Busy", "In a meeting", "At lunch"];

export function People({ me, room }: { me: User; room: string }) {
  const { users, error } = usePresence(client, room);
  return (
    <section className="card people">
      <div className="row">
        <h2>People</h2>
        <select aria-label="Your status" onChange={({ target }) => client.setStatus(target.value || null)}>
          <option value="">No status</option>
          {STATUSES.map((status) => <option key={status}>{status}</option>)}
        </select>
      </div>
      <Problems error={error} />
      <ul>
        {usersOf(me.org).map((person) => {
          const user = users.find(({ identity }) => identity === person.id);
          const tabs = user?.sockets.filter(({ state }) => state === "connected").length ?? 0;
          // A client can set any JSON value as its status.
          const status = STATUSES.find((known) => known === user?.status) ?? "Online";
          return (
            <li key={person.id} id={person.id} className="row" data-state={user?.state ?? "offline"}>
              <Avatar name={person.name} />
              <div>
                <p>{person.name}</p>
                <small>{tabs ? status : user ? "Away" : "Offline"}{tabs > 1 && ` · ${tabs} tabs`}</small>
              </div>
              {person !== me && <button name="nudge" onClick={() => post("nudge", me, person).catch(showError)}>Nudge</button>}
              {person !== me && me.isAdmin && <button name="kick" onClick={() => post("kick", me, person).catch(showError)}>Kick</button>}
            </li>
          );
        })}
      </ul>
    </section>
  );
}
