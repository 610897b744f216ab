// The check of the nodes' version, against scripted servers. Needs no nodes.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Client } from "@roomcast/client";
import { ServerClient } from "@roomcast/client/server";
import { Transport } from "engine.io-client";

const OLD = [[undefined, /runs Roomcast 0\.4 or earlier; expected: 0\.5 or later\. Upgrade the nodes/], ["0.3", /runs Roomcast 0\.3; expected/]];
const META = { at: 1, offset: null, rooms: [], origin: "server" };
const sessionOf = (version) => ["roomcast:session", { id: "id", pid: "pid", recovered: false, version }, META];

/** A client of a server whose first event is `first`. `seen` has the server's connects and events. */
function clientOf(t, first) {
  const seen = [];
  class Scripted extends Transport {
    get name() { return "websocket"; }
    doClose() {}
    doOpen() {
      this.onOpen();
      this.respond('0{"sid":"s","upgrades":[],"pingInterval":60000,"pingTimeout":60000,"maxPayload":100000}');
    }
    write(packets) {
      this.writable = false;
      for (const { data = "" } of packets) {
        const [, type, id, json] = /^(\d?)(\d*)(.*)/.exec(data);
        if (type === "0") seen.push("connect") && this.respond('40{"sid":"id"}', `42${JSON.stringify(first)}`);
        if (type === "2") seen.push(JSON.parse(json)[0]) && this.respond(`43${id}[{"ok":true,"offset":"e.1.0"}]`);
      }
      setTimeout(() => Object.assign(this, { writable: true }).emit("drain"));
    }
    respond(...packets) {
      setTimeout(() => packets.forEach((packet) => this.onData(packet)));
    }
  }
  const client = new Client("http://127.0.0.1:1", { socket: { transports: [Scripted] }, onError() {} });
  t.after(() => client.close());
  return { client, seen };
}

for (const [what, first, message] of [
  ...OLD.map(([version, message]) => [`version ${version}`, sessionOf(version), message]),
  ["no session", ["chat", { version: "0.5" }, META], OLD[0][1]],
]) {
  it(`a client fails before its first request at a server with ${what}`, async (t) => {
    const { client, seen } = clientOf(t, first);
    await assert.rejects(client.publish("room", "n", 1), { code: "version_mismatch", message });
    assert.deepEqual([client.state.get().status, seen], ["failed", ["connect"]]);
  });
}

/** A `ServerClient` whose requests get these responses in turn. */
function serverClientOf(...responses) {
  return { responses, server: new ServerClient({ url: "http://127.0.0.1:1", fetch: async () => responses.shift() }) };
}

const json = (version, body, status = 200) => Response.json(body, { status, headers: version ? { "roomcast-version": version } : {} });
const published = (version) => json(version, { ok: true, outcomes: [{ ok: true, offset: "e.1.0" }] });
const rejected = (version, code) => json(version, { ok: false, error: { code, message: "" } }, 400);

for (const [version, message] of OLD) {
  const mismatch = { code: "version_mismatch", message };

  it(`a write that a node of version ${version} has applied succeeds, and nothing is sent after it`, async (t) => {
    const logged = t.mock.method(console, "error", () => {});
    const { server, responses } = serverClientOf(published(version), published(version));
    await server.publish("room", "n", 1);
    await assert.rejects(server.publish("room", "n", 2), mismatch);
    assert.deepEqual([responses.length, logged.mock.calls.map(({ arguments: [{ code }] }) => code)], [1, ["version_mismatch"]]);
  });

  it(`a rejection, a read and a stream of a node of version ${version} fail`, async () => {
    const stream = new Response("", { headers: { "content-type": "text/event-stream", ...version && { "roomcast-version": version } } });
    await assert.rejects(serverClientOf(rejected(version, "invalid")).server.publish("room", "n", 1), mismatch);
    await assert.rejects(serverClientOf(json(version, { ok: true, events: [] })).server.history("room"), mismatch);
    await assert.rejects(serverClientOf(stream).server.follow("room").next(), mismatch);
  });
}

it("a mismatch does not hide an unknown outcome", async () => {
  const { server } = serverClientOf(rejected(undefined, "timeout"));
  await assert.rejects(server.publish("room", "n", 1), { code: "unknown_outcome", message: OLD[0][1] });
});

for (const version of ["0.5", "0.10", "1.0"]) {
  it(`a node of version ${version} is accepted, also after a proxy's errors`, async (t) => {
    const { client, seen } = clientOf(t, sessionOf(version));
    await client.publish("room", "n", 1);
    const pages = [new Response("<html>", { status: 502 }), json(undefined, { message: "Bad Gateway" }, 503)];
    const { server, responses } = serverClientOf(new Response("<html>"), ...pages, published(version), published(version));
    await assert.rejects(server.publish("room", "n", 0), { code: "invalid" });
    for (const value of [1, 2]) await server.publish("room", "n", value);
    assert.deepEqual([seen, responses], [["connect", "publish"], []]);
  });
}
