// `@roomcast/client/server` in Cloudflare's runtime, without Node.js compatibility.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text as readText } from "node:stream/consumers";
import { after, it } from "node:test";
import { build } from "esbuild";
import { jwtVerify } from "jose";
import { Miniflare } from "miniflare";
import { becomes, follow, range, serially, startFixture, unique, until } from "./fixture.mjs";
import { AUDIENCE } from "./support/cluster.mjs";

const { cluster, user, history } = await startFixture();

/** Passes requests on to the node, but never responds to the first one with the text "stall". */
const stalled = new Set();
const relay = createServer(async (request, response) => {
  const body = await readText(request);
  const headers = { authorization: request.headers.authorization, "content-type": "application/json" };
  const reply = await fetch(`http://${cluster.nodes[0].api}${request.url}`, { method: "POST", headers, body });
  const [name] = body.match(/stall\d+/) ?? [];
  if (name && !stalled.has(name)) stalled.add(name);
  else response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(await reply.text());
});
await once(relay.listen(0, "127.0.0.1"), "listening");
after(() => relay.close().closeAllConnections());

// The clients are global, so that simultaneous requests share their batches. Nothing listens on the first port.
const contents = `
import { Answers, ServerClient, TokenSigner } from "./server/index.js";
const server = new ServerClient(${JSON.stringify({ url: ["http://127.0.0.1:1", `http://${cluster.nodes[0].api}`], token: cluster.apiToken })});
const relayed = new ServerClient(${JSON.stringify({ url: `http://127.0.0.1:${relay.address().port}`, token: cluster.apiToken, timeout: 600_000 })});
const signer = new TokenSigner(${JSON.stringify({ secret: cluster.secret, audience: AUDIENCE })});
const answers = new Answers(server.of("/answers"));
const actions = {
  token: () => signer.user("ada"),
  publish: (room, data) => server.publish(room, "n", data),
  sign: (privateKey) => new TokenSigner({ privateKey, audience: "tests" }).user("ada"),
  publishToNone: () => new ServerClient({ url: "http://127.0.0.1:1", timeout: 600_000 }).publish("a", "n").catch(({ code }) => code),
  relay: (room, data) => relayed.publish(room, "n", data),
  async abandon(room, data, count) {
    for (let number = 0; number < count; number++) relayed.publish(number ? "other" : room, "n", data);
    while (!(await server.history(room)).events.length) await scheduler.wait(10);
    return null;
  },
  async follow(room, after) {
    for await (const { data } of server.follow(room, { after })) return data;
  },
  async answer(id, chunks) {
    await answers.record(id, ReadableStream.from(chunks), { answerId: "q" }).done;
    return Array.fromAsync(await answers.resume(id, { answerId: "q" }));
  },
};
export default {
  async fetch(request) {
    const [name, ...args] = await request.json();
    return Response.json(await actions[name](...args));
  },
};`;
const { outputFiles: [{ text: script }] } = await build({ stdin: { contents, resolveDir: "dist" }, bundle: true, write: false, format: "esm", platform: "neutral" });

// Before 2024-10-14, a promise that another request resolves continues in that request. Before 2024-11-11, `fetch` rejects `cache`.
for (const compatibilityDate of ["2024-09-23", "2026-04-01"]) {
  serially(`a worker of ${compatibilityDate}`, () => {
    // With `cf`, Miniflare would download sample data.
    const worker = new Miniflare({ script, modules: true, compatibilityDate, host: "127.0.0.1", cf: false });
    after(() => worker.dispose());

    async function call(...request) {
      const response = await worker.dispatchFetch("http://worker/", { method: "POST", body: JSON.stringify(request) });
      const text = await response.text();
      assert.ok(response.ok, text);
      return JSON.parse(text);
    }

    it("signs tokens, and publishes for simultaneous requests", async (t) => {
      const [ada, room] = [await user(t, { getToken: () => call("token") }), unique()];
      const { log } = await follow(ada.client, room);
      await Promise.all(range(0, 100).map((number) => call("publish", room, number)));
      await becomes(() => log.toSorted((a, b) => a - b), range(0, 100));
    });

    it("signs with the older key formats of OpenSSL", async () => {
      for (const [type, options, format] of [["rsa", { modulusLength: 2048 }, "pkcs1"], ["ec", { namedCurve: "P-256" }, "sec1"]]) {
        const { privateKey, publicKey } = generateKeyPairSync(type, options);
        await jwtVerify(await call("sign", privateKey.export({ type: format, format: "pem" })), publicKey);
      }
    });

    it("publishes after a request has ended with a batch in flight and a full queue", async () => {
      const [room, data] = [unique(), unique("stall")];
      await call("abandon", room, data, 10_000);
      await until(() => stalled.has(data));
      await call("relay", room, "next");
      assert.deepEqual(await history(room), [data, "next"]);
    });

    it("stops waiting for a cluster that is down", async () => assert.equal(await call("publishToNone"), "unknown_outcome"));

    it("follows a room", async () => {
      const room = unique();
      const { id } = await call("publish", room, 1);
      assert.equal((await Promise.all([call("follow", room, id), call("publish", room, 2)]))[0], 2);
    });

    it("records and resumes an answer", async () => {
      const chunks = [{ type: "start" }, { type: "finish" }];
      assert.deepEqual(await call("answer", unique("chat"), chunks), [{ type: "start", messageId: "q" }, { type: "finish" }]);
    });
  });
}
