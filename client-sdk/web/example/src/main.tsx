import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App.tsx";
import { Login } from "./Login.tsx";
import { findUser } from "./users.ts";
import "./style.css";

const me = findUser(new URLSearchParams(location.search).get("user"));

createRoot(document.getElementById("root")!).render(<StrictMode>{me ? <App me={me} /> : <Login />}</StrictMode>);
