// Proxies that break WebSockets, wrong addresses, and the debug log.
import assert from "node:assert/strict";
import { it } from "node:test";
import { becomes, concurrently, follow, startFixture, unique, until } from "./fixture.mjs";
import { WEBSOCKET_FAULTS } from "./support/proxy.mjs";

const { cluster, user, fill } = await startFixture();
const DEFAULT_TRANSPORTS = { socket: { reconnectionDelay: 10, reconnectionDelayMax: 50 } };

/** The fixture's clients choose their transport. */
async function plainUser(t, options) {
  const ada = await user(t, options);
  Object.assign(ada.settings, DEFAULT_TRANSPORTS);
  return ada;
}

concurrently("a client behind a proxy", () => {
  for (const fault of WEBSOCKET_FAULTS) {
    it(`uses long-polling if the proxy ${fault}, and keeps it`, async (t) => {
      const [log, room] = [[], unique()];
      const ada = await plainUser(t, { debug: (line) => log.push(line) });
      ada.proxy.webSocketFault = fault;
      const seen = await follow(ada.client, room);
      assert.doesNotMatch(log.join(), /does not respond|timeout/);
      log.length = 0;
      const attempts = () => log.filter((line) => line.includes("connecting"));
      await ada.offline(() => Promise.all([fill(room, [1]), until(() => attempts().length > 2)]));
      await becomes(() => seen.log, [1]);
      assert.doesNotMatch(attempts().join(), /WebSocket/);
    });
  }
});

concurrently("a client", () => {
  for (const [what, url, problem] of [
    ["a closed port", async (t) => (await user(t)).proxy, /websocket error|xhr poll error/],
    ["the API port", () => ({ url: `http://${cluster.nodes[0].api}` }), /HTTP 40[14]/],
  ]) {
    it(`reports ${what} once, with the address`, async (t) => {
      const [target, log] = [await url(t), []];
      target.close?.();
      const ada = await plainUser(t, { url: target.url, namespace: "/chat?secret=1", debug: (line) => log.push(line) });
      ada.client.connect();
      await until(() => log.length > 16);
      assert.equal(ada.errors.length, 1);
      assert.ok(ada.errors[0].message.startsWith(`cannot connect to ${target.url}/chat: `), ada.errors[0].message);
      assert.match(ada.errors[0].message, problem);
    });
  }

  it("logs its sessions, requests and events, but no token or data", async (t) => {
    const [log, room, token] = [[], unique(), cluster.token({ sub: unique("user") })];
    const ada = await user(t, { getToken: () => token, debug: (line) => log.push(line) });
    await ada.connect();
    const seen = await follow(ada.client, room);
    const { id } = await ada.client.publish(room, "chat", "private");
    await until(() => seen.log.length);
    const session = `session ${ada.client.state.get().id} started (new)`;
    for (const line of [session, `join ${room}: ok`, "publish: ok", `received "chat" at ${id} for [${room}]`]) {
      assert.ok(log.includes(`roomcast: ${line}`), `${line} is missing in ${log}`);
    }
    assert.ok(log.every((line) => !line.includes("private") && !line.includes(token)));
  });
});
