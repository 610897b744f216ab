import { post } from "./api.ts";
import { Avatar } from "./parts.tsx";
import { showError, Toast } from "./Toast.tsx";
import { type Account, isAdmin, ORGS, usersOf } from "./users.ts";

export function Login({ onSignIn }: { onSignIn: (account: Account) => void }) {
  const signIn = (account: Account) => post("login", account).then(() => onSignIn(account), showError);
  return (
    <main className="card dialog">
      <h1>Team room</h1>
      <p className="muted">Choose a user. Then open another tab and choose a colleague.</p>
      {ORGS.map((org) => (
        <section key={org}>
          <h2>{org}</h2>
          {usersOf(org).map((me) => (
            <button key={me.id} name={`${me.id}-${org}`} className="row" onClick={() => signIn({ me, org })}>
              <Avatar name={me.name} /> {me.name} {isAdmin({ me, org }) && <small>Administrator</small>}
            </button>
          ))}
        </section>
      ))}
      <Toast />
    </main>
  );
}
