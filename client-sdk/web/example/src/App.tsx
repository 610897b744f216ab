import { useConnection } from "@roomcast/client/react";
import { Channels, GENERAL } from "./Channels.tsx";
import { Gauge } from "./Gauge.tsx";
import { Inbox } from "./Inbox.tsx";
import { People } from "./People.tsx";
import { useSession } from "./session.tsx";
import { Toast } from "./Toast.tsx";
import type { Account } from "./users.ts";

const SIGN_OUT_REASONS: Record<string, string> = {
  token_revoked: "An administrator has ended your session.",
  token_missing: "Your session has ended.",
};

export function App({ onChange }: { onChange: (account?: Account) => void }) {
  const { client, identity, me, org } = useSession();
  const { status, error } = useConnection(client);
  if (status === "failed") {
    const reason = error && SIGN_OUT_REASONS[error.code];
    return (
      <main className="card dialog" role="alert">
        <h1>{reason ? "You were signed out" : "Cannot connect"}</h1>
        <p className="muted">{reason ?? error?.message}</p>
        <button className="primary" onClick={() => onChange()}>Sign in again</button>
      </main>
    );
  }
  return (
    <div className={`app ${status}`}>
      <header>
        <h1>{org}</h1>
        <span className="connection" role="status">{status}</span>
        <span className="muted">{me.name}</span>
        {me.orgs.filter((other) => other !== org).map((other) => (
          <button key={other} name="switch" onClick={() => onChange({ me, org: other })}>Switch to <span>{other}</span></button>
        ))}
        <button name="sign-out" onClick={() => onChange()}>Sign out</button>
      </header>
      <Channels />
      <aside>
        <Gauge label="CPU" room="gauge:cpu" />
        <Gauge label="Disk" room="gauge:disk" />
        <People room={GENERAL} />
        <Inbox room={`inbox:${identity}`} />
      </aside>
      {status !== "reconnecting" && <Toast />}
    </div>
  );
}
