import { post } from "./api.ts";
import { Avatar } from "./parts.tsx";
import { showError, Toast } from "./Toast.tsx";
import { ORGS, type User, usersOf } from "./users.ts";

export function Login() {
  const signIn = (user: User) => post("login", user).then(() => location.assign(`/?user=${user.id}`), showError);
  return (
    <main className="card dialog">
      <h1>Team room</h1>
      <p className="muted">Choose a user. Then open another tab and choose a colleague.</p>
      {ORGS.map((org) => (
        <section key={org}>
          <h2>{org}</h2>
          {usersOf(org).map((user) => (
            <button key={user.id} className="row" onClick={() => signIn(user)}>
              <Avatar name={user.name} /> {user.name} {user.isAdmin && <small>Administrator</small>}
            </button>
          ))}
        </section>
      ))}
      <Toast />
    </main>
  );
}
