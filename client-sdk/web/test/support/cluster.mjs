// A cluster in production mode, from the binary in ROOMCAST_BIN.
import { spawn } from "node:child_process";
import { createHmac, randomBytes, randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

export const AUDIENCE = "tests";

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** Returns the condition's first truthy result. */
export async function until(condition, ms = 60_000) {
  for (const deadline = performance.now() + ms; performance.now() < deadline; await sleep(10)) {
    const result = await condition();
    if (result) return result;
  }
  throw new Error(`not true within ${ms} ms: ${condition}`);
}

const listen = (port) => new Promise((resolve) => {
  const server = createServer().on("error", () => resolve(null)).listen(port, "127.0.0.1", () => resolve(server.unref()));
});

/** Reserves 19 ports below the ephemeral range, so that they stay free while a node is down. A listener marks the block as taken. */
export async function reservePorts() {
  for (let attempt = 0; attempt < 200; attempt++) {
    const base = 7000 + 20 * randomInt(100);
    const guard = await listen(base);
    if (!guard) continue;
    const ports = Array.from({ length: 19 }, (_, index) => base + 1 + index);
    const probes = await Promise.all(ports.map(listen));
    await Promise.all(probes.map((probe) => probe && once(probe.close(), "close")));
    if (probes.every(Boolean)) return ports;
    guard.close();
  }
  throw new Error("no free block of ports");
}

/** `flags` apply to all nodes. The gateways are the last items of `nodes`. */
export async function startCluster({ policy, members = 1, gateways = 0, flags = [] }) {
  const binary = process.env.ROOMCAST_BIN;
  if (!binary) throw new Error("set ROOMCAST_BIN to the path of the roomcast binary");
  const dir = mkdtempSync(join(tmpdir(), "roomcast-web-"));
  const [secret, apiToken] = [0, 1].map(() => randomBytes(32).toString("hex"));
  const write = (name, text) => {
    writeFileSync(join(dir, "new"), text, { mode: 0o600 });
    renameSync(join(dir, "new"), join(dir, name));
    return join(dir, name);
  };
  const common = ["--policy-file", write("policy.toml", policy), "--jwt-secret-file", write("jwt-secret", secret), "--jwt-audience", AUDIENCE,
    "--api-token-file", write("tokens", `tests publish,read,sockets,operate ${apiToken}\n`), ...flags];
  const ports = await reservePorts();
  const peers = Array.from({ length: members + gateways }, () => `127.0.0.1:${ports.pop()}`);
  const seeds = peers.slice(0, members);

  const nodes = peers.map((peer, index) => {
    const [port, api, log] = [ports.pop(), `127.0.0.1:${ports.pop()}`, write(`${index}.log`, "")];
    const identity = ["--peer-addr", peer, ...(index < members
      ? ["--node-id", `${index + 1}`, "--data-dir", join(dir, `data-${index}`), "--initial-cluster", seeds.map((seed, at) => `${at + 1}=${seed}`).join()]
      : ["--role", "gateway", "--seeds", seeds.join()])];
    const node = {
      port, api, identity, url: `http://127.0.0.1:${port}`,
      async start() {
        const args = ["serve", ...identity, "--client-addr", `127.0.0.1:${port}`, "--api-addr", api, ...common];
        node.process = spawn(binary, args, { stdio: ["ignore", "ignore", "pipe"] });
        node.process.stderr.on("data", (text) => node.process.killed || appendFileSync(log, text));
        await until(() => {
          if (node.process.exitCode !== null) throw new Error(`the node has exited:\n${readFileSync(log)}`);
          return fetch(`${node.url}/readyz`).then(({ ok }) => ok, () => false).then((ok) => ok || sleep(50));
        });
      },
      kill: async () => node.process.kill("SIGKILL") && once(node.process, "exit"),
    };
    return node;
  });

  function stop() {
    process.off("exit", stop);
    for (const node of nodes) node.process?.kill("SIGKILL");
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  }
  process.on("exit", stop);
  await Promise.all(nodes.map((node) => node.start()));

  /** Calls the HTTP API, and retries on the next node after a temporary failure. A call without a body is a GET. */
  function api(route, body) {
    let attempt = 0;
    const headers = { authorization: `Bearer ${apiToken}`, "content-type": "application/json" };
    return until(async () => {
      // `fetch` needs more CPU time, which limits the search.
      const response = await new Promise((resolve) => {
        request(`http://${nodes[attempt++ % members].api}/v1/${route}`, { method: body ? "POST" : "GET", headers }, resolve)
          .on("error", () => resolve(null)).end(JSON.stringify(body));
      });
      const reply = response && await json(response).catch(() => null);
      if (!reply || response.statusCode === 429 || response.statusCode > 500) return null;
      if (response.statusCode >= 300) throw new Error(`${route}: ${JSON.stringify(reply)}`);
      return reply;
    });
  }

  return {
    binary, dir, nodes, secret, apiToken, api, stop,
    setPolicy: (text) => write("policy.toml", text),
    publish: (rooms, event, data, fields) => api("publish", { rooms: [rooms].flat(), event, args: [data], key: randomUUID(), ...fields }),
    /** Signs a token that expires after `seconds`. A node accepts it for 30 more seconds, so `seconds` can be negative. */
    token(claims, seconds = 3600) {
      const iat = Math.floor(Date.now() / 1000);
      const parts = [{ alg: "HS256" }, { aud: AUDIENCE, iat, exp: iat + seconds, ...claims }];
      const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
      return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
    },
  };
}
