// A mock of the application's server, which runs inside Vite. It has no passwords: it trusts `?user=` in each request.
import { randomInt } from "node:crypto";
import type { PreviewServer, ViteDevServer } from "vite";
import { findAccount, identityIn, isAdmin, ORGS, usersOf } from "../src/users.ts";
import { openRoomcast, signToken } from "./roomcast.ts";

type Roomcast = ReturnType<typeof openRoomcast>;

const kicked = new Set<string>();

/** Returns the status and the body of the response. */
async function handle(cluster: Roomcast, method: string, { pathname, searchParams }: URL): Promise<[number, unknown?]> {
  const route = `${method} ${pathname}`;
  const account = findAccount(searchParams);
  if (!account) return [401];
  const { me, org } = account;
  const roomcast = cluster.of(`/org-${org}`);
  const target = searchParams.get("target") ?? "";
  if (route === "GET /token") return [200, kicked.has(identityIn(org, me.id)) ? null : await signToken(account)];
  if (route === "POST /login") {
    kicked.delete(identityIn(org, me.id));
    return [204];
  }
  if (kicked.has(identityIn(org, me.id))) return [403];
  if (route === "POST /delete") {
    const message = await roomcast.event(target);
    if (message?.name !== "message") return [404];
    if (message.sender?.identity !== identityIn(org, me.id) && !isAdmin(account)) return [403];
    await roomcast.deleteEvent(message.id);
    return [204];
  }
  if (!usersOf(org).some(({ id }) => id === target)) return [403];
  if (route === "POST /nudge") {
    await roomcast.publish(`inbox:${identityIn(org, target)}`, "notice", `${me.name} nudged you.`);
    return [204];
  }
  if (route === "POST /kick" && isAdmin(account)) {
    // A revocation covers only the existing tokens, so the user must not get a new one.
    kicked.add(identityIn(org, target));
    await roomcast.revoke({ identity: identityIn(org, target) });
    return [204];
  }
  return [403];
}

function measure(roomcast: Roomcast, gauge: string, min: number, max: number): void {
  for (const org of ORGS) roomcast.of(`/org-${org}`).publish(`gauge:${gauge}`, "gauge", randomInt(min, max)).catch(console.error);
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
