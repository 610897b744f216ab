import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App.tsx";
import { Login } from "./Login.tsx";
import { Session } from "./session.tsx";
import { type Account, findAccount } from "./users.ts";
import "./style.css";

/** The URL names the account, so that each tab can have another user. */
function Root() {
  const [account, setAccount] = useState(() => findAccount(new URLSearchParams(location.search)));
  function change(next?: Account) {
    history.replaceState(null, "", next ? `/?user=${next.me.id}&org=${next.org}` : "/");
    setAccount(next);
  }
  return account ? <Session account={account}><App onChange={change} /></Session> : <Login onSignIn={change} />;
}

createRoot(document.getElementById("root")!).render(<StrictMode><Root /></StrictMode>);
