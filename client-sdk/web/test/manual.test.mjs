// Runs the README's own code blocks.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import * as browser from "@roomcast/client";
import { useRoom } from "@roomcast/client/react";
import * as react from "react";
import { becomes, serially, startFixture, unique, until } from "./fixture.mjs";
import { load, mount } from "./support/manual.mjs";

const { cluster, user } = await startFixture();
const { createElement: h, useEffect } = react;

const README = new URL("../README.md", import.meta.url);
const modules = { "@roomcast/client": browser, react };

serially("useClient", () => {
  /** Renders a component that uses the hook with the README's `getToken`, and a child that calls `use`. */
  async function page(t, use) {
    const { proxy } = await user(t);
    const sub = unique("user");
    const fetch = async (url) => {
      const room = new URL(url, proxy.url).searchParams.get("room");
      return new Response(cluster.token(room ? { sub, room_grant: { room, allow: "history" } } : { sub }));
    };
    const { getToken } = load(README, "client.ts", { fetch }, { modules, marker: "append", suffix: "export { getToken };" });
    const { useClient } = load(README, "use-client.ts", { fetch }, { modules });
    const tab = { proxy };
    function Child({ client }) {
      tab.client = client;
      tab.value = use(client);
      return null;
    }
    const App = () => h(Child, { client: useClient(proxy.url, sub, { getToken }) });
    tab.render = mount(t, h(App));
    t.after(() => tab.client.close());
    await becomes(() => tab.client.state.get().status, "connected");
    return tab;
  }

  it("connects with a token route that returns text", (t) => page(t, (client) => useRoom(client, "open:lobby")));

  it("gets room tokens", async (t) => {
    const tab = await page(t, (client) => useRoom(client, "private", { last: 1 }));
    await becomes(() => [tab.value.ready, tab.value.error?.code], [true, undefined]);
  });

  for (const [name, cleanUp] of Object.entries({
    setStatus: (client) => client.setStatus(null),
    publish: (client) => void client.publish("open:lobby", "left").catch(() => {}),
  })) {
    it(`leaves no session after a child's clean-up has called ${name}`, async (t) => {
      const tab = await page(t, (client) => useEffect(() => (client.connect(), () => cleanUp(client)), [client]));
      tab.render(null);
      await new Promise(setImmediate);
      assert.equal(tab.client.state.get().status, "idle");
      await until(() => !tab.proxy.pairs.size);
    });
  }
});

it("the README links only to the manual, which the release archive contains", () => {
  const targets = readFileSync(README, "utf8").match(/(?<=\]\()[^)]+/g);
  assert.deepEqual(targets.filter((target) => !/^(#|https:|\.\.\/\.\.\/docs\/)/.test(target)), []);
});
