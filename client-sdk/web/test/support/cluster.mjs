// A cluster in production mode, from the binary in ROOMCAST_BIN.
import { createHmac, randomBytes, randomUUID } from "node:crypto";
import http from "node:http";
import https from "node:https";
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
    flags: [],
    settings: { jwt_secret_file: cluster.write("jwt-secret", secret) },
    policy,
    algorithm: "HS256",
    sign: (text) => createHmac("sha256", secret).update(text).digest(),
  };
}

/** `flags` apply to all nodes. `settings` and `policy` form the document. The gateways are the last items of `nodes`. */
export async function startCluster({ policy, settings, members = 1, gateways = 0, flags = [], mode = "production", isReference = false }) {
  const cluster = await Cluster.create({ members, gateways }), { nodes } = cluster;
  const [secret, apiToken] = [0, 1].map(() => randomBytes(32).toString("hex"));
  const setup = (isReference ? writeReference : writeSimple)(cluster, policy, secret), { ca } = cluster;
  const tokens = cluster.write("api-tokens", `tests publish,read,sockets,operate ${apiToken}\n`);
  cluster.settings = { api_token_file: tokens, jwt_audience: AUDIENCE, ...setup.settings, ...settings };
  Object.assign(cluster, { mode, policy: setup.policy, command: [binary(), "serve", ...setup.flags, ...flags] });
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
    /** Starts the nodes after a restore, which leaves them without a document. */
    start: () => cluster.start(),
    apply: (change) => cluster.apply(change),
    publish: (rooms, event, data, fields) => api("publish", { rooms: [rooms].flat(), event, args: [data], key: randomUUID(), ...fields }),
    /** Signs a token that expires after `seconds`. A node accepts it for 30 more seconds, so `seconds` can be negative. */
    token(claims, seconds = 3600) {
      const iat = Math.floor(Date.now() / 1000);
      const parts = [{ alg: setup.algorithm }, { aud: AUDIENCE, iat, exp: iat + seconds, ...claims }];
      const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
      return `${signed}.${setup.sign(signed).toString("base64url")}`;
    },
  };
}
