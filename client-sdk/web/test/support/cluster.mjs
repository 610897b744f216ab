// A cluster in production mode, from the binary in ROOMCAST_BIN.
import { createHmac, randomBytes, randomUUID } from "node:crypto";
import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { binary, Cluster } from "../../../../cluster-tests/launchers/launcher.mjs";
import { writeReference } from "./reference.mjs";

export const AUDIENCE = "tests";

/** Returns the condition's first truthy result. */
export async function until(condition, ms = 60_000) {
  for (const deadline = performance.now() + ms; performance.now() < deadline; await sleep(10)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`not true within ${ms} ms: ${condition}`);
}

/** A configuration without TLS, whose tokens are signed with a secret. */
function writeSimple(cluster, policy, secret) {
  return {
    flags: ["--policy-file", cluster.write("policy.toml", policy), "--jwt-secret-file", cluster.write("jwt-secret", secret), "--jwt-audience", AUDIENCE,
      "--api-token-file", join(cluster.dir, "api-tokens")],
    audience: AUDIENCE,
    algorithm: "HS256",
    sign: (text) => createHmac("sha256", secret).update(text).digest(),
  };
}

/** `flags` apply to all nodes. The gateways are the last items of `nodes`. */
export async function startCluster({ policy, members = 1, gateways = 0, flags = [], isReference = false }) {
  const cluster = await Cluster.create({ members, gateways }), { nodes } = cluster;
  const [secret, apiToken] = [0, 1].map(() => randomBytes(32).toString("hex"));
  const setup = (isReference ? writeReference : writeSimple)(cluster, policy, secret), { ca } = cluster;
  cluster.write("api-tokens", `tests publish,read,sockets,operate ${apiToken}\n`);
  cluster.command = [binary(), "serve", ...setup.flags, ...flags];
  await cluster.start();

  /** Calls the HTTP API, and retries on the next node after a temporary failure. A call without a body is a GET. */
  function api(route, body) {
    let attempt = 0;
    const headers = { authorization: `Bearer ${apiToken}`, "content-type": "application/json" };
    return until(async () => {
      // `fetch` needs more CPU time, which limits the search.
      const response = await new Promise((resolve) => {
        const url = `${ca ? "https" : "http"}://${nodes[attempt++ % members].api}/v1/${route}`;
        (ca ? https : http).request(url, { method: body ? "POST" : "GET", headers, ca }, resolve)
          .on("error", () => resolve(null)).end(JSON.stringify(body));
      });
      const reply = response && await json(response).catch(() => null);
      if (!reply || response.statusCode === 429 || response.statusCode > 500) return null;
      if (response.statusCode >= 300) throw new Error(`${route}: ${JSON.stringify(reply)}`);
      return reply;
    });
  }

  return {
    binary: binary(), dir: cluster.dir, nodes, secret, apiToken, api, ca,
    stop: () => cluster.stop(),
    readLog: () => cluster.log,
    write: (name, text) => cluster.write(name, text),
    setPolicy: (text) => cluster.write("policy.toml", text),
    publish: (rooms, event, data, fields) => api("publish", { rooms: [rooms].flat(), event, args: [data], key: randomUUID(), ...fields }),
    /** Signs a token that expires after `seconds`. A node accepts it for 30 more seconds, so `seconds` can be negative. */
    token(claims, seconds = 3600) {
      const iat = Math.floor(Date.now() / 1000);
      const parts = [{ alg: setup.algorithm }, { aud: setup.audience, iat, exp: iat + seconds, ...claims }];
      const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
      return `${signed}.${setup.sign(signed).toString("base64url")}`;
    },
  };
}
