// What an application's server does with Roomcast: it signs tokens, publishes events and revokes tokens.
import { createHmac, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { User } from "../src/users.ts";

const ATTEMPTS_MAX = 20;

function setting(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set; start the example with \`npm start\``);
  return value;
}

/** Any JWT library can do this. Other users see `data` as the sender and in the member list. */
export function signToken({ id, org, name }: User): string {
  const iat = Math.floor(Date.now() / 1000);
  const claims = { sub: id, org, data: { name }, aud: setting("JWT_AUDIENCE"), iat, exp: iat + Number(setting("JWT_SECONDS")) };
  const signed = [{ alg: "HS256" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", setting("JWT_SECRET")).update(signed).digest("base64url")}`;
}

/** Calls the HTTP API, and tries the next node after a temporary failure. */
async function call(route: string, body: object): Promise<void> {
  const nodes = setting("API_URLS").split(",");
  const headers = { authorization: `Bearer ${setting("API_TOKEN")}`, "content-type": "application/json" };
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const request = { method: "POST", headers, body: JSON.stringify(body), signal: AbortSignal.timeout(10_000) };
    const response = await fetch(`${nodes[attempt % nodes.length]}/v1/${route}`, request).catch(() => undefined);
    if (response?.ok) return;
    if (response && response.status < 500 && response.status !== 429) throw new Error(`${route}: ${await response.text()}`);
    await sleep(100 * attempt);
  }
  throw new Error(`${route}: no node is available`);
}

/** The key makes the retries safe. */
export const publish = (room: string, event: string, data: unknown) => call("publish", { rooms: [room], event, args: [data], key: randomUUID() });

export const revoke = ({ id }: User) => call("revoke", { identity: id });
