import { usePresence } from "@roomcast/client/react";
import { post } from "./api.ts";
import { Avatar, Problems } from "./parts.tsx";
import { useSession } from "./session.tsx";
import { showError } from "./Toast.tsx";
import { identityIn, isAdmin, usersOf } from "./users.ts";

const STATUSES = ["Busy", "In a meeting", "At lunch"];

export function People({ room }: { room: string }) {
  const session = useSession();
  const { client, me, org } = session;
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
        {usersOf(org).map((person) => {
          const user = users.find(({ identity }) => identity === identityIn(org, person.id));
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
              {person !== me && <button name="nudge" onClick={() => post("nudge", session, person.id).catch(showError)}>Nudge</button>}
              {person !== me && isAdmin(session) && <button name="kick" onClick={() => post("kick", session, person.id).catch(showError)}>Kick</button>}
            </li>
          );
        })}
      </ul>
    </section>
  );
}
