// A namespace that the application's backend serves, here through a webhook.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { it } from "node:test";
import { concurrently, failsWith, startFixture, until } from "./fixture.mjs";

// The client chooses the response.
const server = createServer(async (request, response) => {
  const { auth, args } = await json(request);
  const reply = auth?.reply ?? args?.[0] ?? (auth ? { accept: true } : {});
  response.writeHead(200, { "content-type": "application/json", connection: "close" }).end(JSON.stringify(reply));
});
await once(server.listen(0, "127.0.0.1").unref(), "listening");
const url = `http://127.0.0.1:${server.address().port}`;
// The nodes have no embedded application, so that namespace's clients must retry.
const { user } = await startFixture({ mode: "development", settings: { webhooks: { "/app": url }, backends: { "/down": "embedded" } } });

concurrently("a backend", () => {
  for (const [code, data] of [["rejected"], ["unpaid", { code: "unpaid" }]]) {
    it(`rejects a client with ${code}`, async (t) => {
      const { client, reaches } = await user(t, { namespace: "/app", auth: { reply: { reject: { message: "no entry", data } } } });
      await failsWith(client.call("n"), code);
      assert.equal((await reaches("failed")).error.message, "no entry");
    });
  }

  it("acknowledges a call with any value, or with its own error", async (t) => {
    const { client } = await user(t, { namespace: "/app" });
    for (const value of [null, 0, "text", [1], { ok: false }]) assert.deepEqual(await client.call("n", { answer: [value] }), value);
    await failsWith(client.call("n", { error: { code: "sold_out", message: "none left" } }), "sold_out");
  });

  it("is awaited while it is missing", async (t) => {
    const { client, wire } = await user(t, { namespace: "/down" });
    client.connect();
    await until(() => wire.connections > 2);
    assert.deepEqual([client.state.get().status, client.state.get().error.code], ["connecting", "unavailable"]);
  });
});
