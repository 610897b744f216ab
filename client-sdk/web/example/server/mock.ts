// A mock of the application's server, which runs inside Vite. It has no passwords: it trusts `?user=` in each request.
import { randomInt } from "node:crypto";
import type { PreviewServer, ViteDevServer } from "vite";
import { findUser, ORGS } from "../src/users.ts";
import { openRoomcast, signToken } from "./roomcast.ts";

type Roomcast = ReturnType<typeof openRoomcast>;

const kicked = new Set<string>();

/** Returns the status and the body of the response. */
async function handle(roomcast: Roomcast, method: string, { pathname, searchParams }: URL): Promise<[number, unknown?]> {
  const route = `${method} ${pathname}`;
  const user = findUser(searchParams.get("user"));
  const target = findUser(searchParams.get("target"));
  if (!user) return [401];
  if (route === "GET /token") return [200, kicked.has(user.id) ? null : await signToken(user)];
  if (route === "POST /login") {
    kicked.delete(user.id);
    return [204];
  }
  if (kicked.has(user.id) || target?.org !== user.org) return [403];
  if (route === "POST /nudge") {
    await roomcast.publish(`inbox:${target.org}:${target.id}`, "notice", `${user.name} nudged you.`);
    return [204];
  }
  if (route === "POST /kick" && user.isAdmin) {
    // A revocation covers only the existing tokens, so the user must not get a new one.
    kicked.add(target.id);
    await roomcast.revoke({ identity: target.id });
    return [204];
  }
  return [403];
}

function measure(roomcast: Roomcast, gauge: string, min: number, max: number): void {
  for (const org of ORGS) roomcast.publish(`gauge:${org}:${gauge}`, "gauge", randomInt(min, max)).catch(console.error);
}

export function mockServer({ middlewares, httpServer }: ViteDevServer | PreviewServer): void {
  const roomcast = openRoomcast();
  middlewares.use("/api", ({ method = "", url = "" }, response, next) => {
    const headers = { "content-type": "application/json", "cache-control": "no-store" };
    handle(roomcast, method, new URL(url, "http://localhost"))
      .then(([status, body]) => response.writeHead(status, headers).end(JSON.stringify(body)), next);
  });
  // The disk is measured only once, so a page always gets that value from retention.
  measure(roomcast, "disk", 60, 80);
  const timer = setInterval(measure, 2000, roomcast, "cpu", 20, 55);
  httpServer?.on("close", () => clearInterval(timer));
}
