import { useConnection } from "@roomcast/client/react";
import { Chat } from "./Chat.tsx";
import { Gauge } from "./Gauge.tsx";
import { Inbox } from "./Inbox.tsx";
import { People } from "./People.tsx";
import { client } from "./roomcast.ts";
import { Toast } from "./Toast.tsx";
import type { User } from "./users.ts";

const SIGN_OUT_REASONS: Record<string, string> = {
  token_revoked: "An administrator has ended your session.",
  token_missing: "Your session has ended.",
};

export function App({ me }: { me: User }) {
  const { status, error } = useConnection(client);
  if (status === "failed") {
    const reason = error && SIGN_OUT_REASONS[error.code];
    return (
      <main className="card dialog" role="alert">
        <h1>{reason ? "You were signed out" : "Cannot connect"}</h1>
        <p className="muted">{reason ?? error?.message}</p>
        <a className="primary" href="/">Sign in again</a>
      </main>
    );
  }
  return (
    <div className={`app ${status}`}>
      <header>
        <h1>{me.org}</h1>
        <span className="connection" role="status">{status}</span>
        <a href="/" title="Switch user">{me.name}</a>
      </header>
      <Chat me={me} room={`chat:${me.org}`} />
      <aside>
        <Gauge label="CPU" room={`gauge:${me.org}:cpu`} />
        <Gauge label="Disk" room={`gauge:${me.org}:disk`} />
        <People me={me} room={`chat:${me.org}`} />
        <Inbox room={`inbox:${me.org}:${me.id}`} />
      </aside>
      {status !== "reconnecting" && <Toast />}
    </div>
  );
}
