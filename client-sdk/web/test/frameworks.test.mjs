// The React hooks, and the stores under Vue and Svelte.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Client } from "@roomcast/client";
import { useConnection, usePresence, useRoom, useSubscription } from "@roomcast/client/react";
import { JSDOM } from "jsdom";
import { createElement as h, StrictMode, useEffect, useMemo } from "react";
import { renderToString } from "react-dom/server";
import { derived } from "svelte/store";
import { becomes, concurrently, dataOf, fail, range, serially, startFixture, unique, until } from "./fixture.mjs";

const { user, fill, hasMembers } = await startFixture();

// The renderers look for a DOM when they are loaded.
const { window } = new JSDOM();
for (const name of ["window", "document", "navigator", "Element", "SVGElement"]) globalThis[name] ??= window[name];
const { flushSync } = await import("react-dom");
const { createRoot, hydrateRoot } = await import("react-dom/client");
const vue = await import("vue");

function Chat({ client, room, renders }) {
  const state = useRoom(client, room && [room], { last: 5 });
  const { users } = usePresence(client, room);
  const { status } = useConnection(client);
  renders?.push({ room, ...state });
  return h("p", null, `${state.error?.code ?? status} [${dataOf(state)}] ${users.length}`);
}

function Inbox({ client, room, ...options }) {
  useSubscription(client, room, { onGap: fail, ...options });
  return null;
}

/** Renders in Strict Mode, or hydrates `html`. A warning from React fails the test. */
function mount(t, element, html = "") {
  const warnings = t.mock.method(console, "error");
  const container = Object.assign(document.createElement("div"), { innerHTML: html });
  const root = html ? hydrateRoot(container, h(StrictMode, null, element), { onRecoverableError: console.error }) : createRoot(container);
  const render = (next) => flushSync(() => root.render(h(StrictMode, null, next)));
  if (!html) render(element);
  t.after(() => root.unmount());
  async function shows(text) {
    await becomes(() => container.textContent, text);
    assert.equal(warnings.mock.callCount(), 0);
  }
  return { render, shows };
}

serially("React", () => {
  for (const state of ["an idle", "a connected"]) {
    it(`uses one connection and at most one join per hook in Strict Mode, with ${state} client`, async (t) => {
      const [{ client, connect, wire, sent }, room] = [await user(t), unique()];
      if (state === "a connected") await connect();
      await fill(room, [1]);
      const { render, shows } = mount(t, h(Chat, { client, room }));
      await shows("connected [1] 1");
      render(h(Chat, { client, room }));
      await client.publish(room, "n", 2);
      await shows("connected [1,2] 1");
      assert.deepEqual([wire.connections, ...["join", "history", "leave"].map((name) => sent(name).length)], [1, state === "an idle" ? 0 : 2, 1, 0]);
      render(null);
      await hasMembers(room, 0);
    });
  }

  it("works with a client from useMemo that an effect's cleanup closes", async (t) => {
    const [ada, bob, room, log] = [await user(t), await user(t), unique(), []];
    function App({ account }) {
      const client = useMemo(() => new Client(account.proxy.url, account.settings), [account]);
      useEffect(() => () => client.close(), [client]);
      useSubscription(client, room, { last: 1, onEvent: ({ data }) => log.push(data), onGap: fail });
      return h(Chat, { client, room });
    }
    await fill(room, [1]);
    const { render, shows } = mount(t, null);
    for (const account of [ada, bob]) {
      render(h(App, { account }));
      await shows("connected [1] 1");
      await until(() => log.length);
      assert.deepEqual([log.splice(0), account.wire.connections, account.errors], [[1], 1, []]);
    }
    render(null);
    await until(() => !ada.proxy.pairs.size && !bob.proxy.pairs.size);
  });

  it("shows the next user nothing of a user whose component was mounted again after close", async (t) => {
    const team = unique("team");
    const [claims, room] = [{ teams: [team] }, `team:${team}`];
    const { client } = await user(t, { claims });
    function App() {
      useEffect(() => () => client.setStatus(null), []);
      return h(Chat, { client, room });
    }
    await fill(room, [1]);
    const { render, shows } = mount(t, h(App));
    await shows("connected [1] 1");
    client.close();
    await shows("closed [] 0");
    render(h(App, { key: "signing out" }));
    await shows("connected [1] 1");
    Object.assign(claims, { sub: unique("next"), teams: [] });
    render(h(App, { key: "next" }));
    await shows("forbidden [] 0");
    // The clean-up would otherwise connect the client after the test has closed it.
    render(null);
  });

  it("never renders the events of the previous room", async (t) => {
    const [{ client }, a, b, renders] = [await user(t), unique(), unique(), []];
    await fill(a, range(0, 6));
    await fill(b, [9]);
    const { render, shows } = mount(t, null);
    for (const [room, text] of [[null, "idle [] 0"], [b, "connected [9] 1"], ["secret", "forbidden [] 0"], [a, "connected [1,2,3,4,5] 1"]]) {
      render(h(Chat, { client, room, renders }));
      await shows(text);
    }
    await renders.at(-1).loadOlder();
    await shows("connected [0,1,2,3,4,5] 1");
    assert.ok(renders.every(({ room, events }) => events.every(({ rooms }) => rooms[0] === room)));
    await hasMembers(b, 0);
  });

  it("calls the latest handler without subscribing again", async (t) => {
    const [{ client, connect, sent }, a, b, log] = [await user(t), unique(), unique(), []];
    await connect();
    const { render } = mount(t, null);
    for (const [index, room] of [[a, b], [b, a]].entries()) {
      render(h(Inbox, { client, room, onEvent: ({ data }) => log.push([index, data]) }));
      await client.publish(a, "n", index);
      await until(() => log[index]);
    }
    assert.deepEqual([log, sent("join").length], [[[0, 0], [1, 1]], 2]);
  });

  it("skips no event when the list of rooms changes", async (t) => {
    const [{ client, connect }, kept, log] = [await user(t), unique(), []];
    await connect();
    const { render } = mount(t, null);
    const others = range(0, 10).map(() => unique());
    for (const [index, other] of others.entries()) {
      render(h(Inbox, { client, room: [kept, other], onEvent: ({ data }) => log.push(data) }));
      if (index) await fill(kept, [index]);
      else await client.publish(kept, "n", 0);
    }
    await becomes(() => log, range(0, 10));
  });

  it("renders on the server without a connection, and hydrates with a connected client", async (t) => {
    const [server, browser, room] = [await user(t), await user(t), unique()];
    const page = ({ client }) => h("main", null, h(Chat, { client, room }), h(Inbox, { client, room, onEvent() {} }));
    const html = renderToString(page(server));
    assert.equal(html, "<main><p>idle [] 0</p></main>");
    await browser.client.publish(room, "n", 1);
    await mount(t, page(browser), html).shows("connected [1] 1");
    assert.deepEqual([server.wire.connections, server.client.state.get().status], [0, "idle"]);
  });
});

concurrently("other frameworks", () => {
  it("Vue renders a store, with the client and the data in reactive objects", async (t) => {
    const [{ client }, room, container] = [await user(t), unique(), document.createElement("div")];
    const model = vue.reactive({ client, draft: [1, 2] });
    await model.client.publish(room, "n", model.draft);
    const app = vue.createApp({
      setup() {
        const [store, state] = [vue.reactive(model.client.room(room, { last: 1 })), vue.ref()];
        vue.onScopeDispose(store.subscribe((value) => (state.value = value)));
        return () => dataOf(state.value).join(";");
      },
    });
    app.mount(container);
    await becomes(() => container.textContent, "1,2");
    await fill(room, [3]);
    await becomes(() => container.textContent, "1,2;3");
    app.unmount();
    await hasMembers(room, 0);
  });

  it("Svelte derives a value from all stores", async (t) => {
    const [{ client }, room, texts] = [await user(t), unique(), []];
    const stores = [client.state, client.room(room), client.presence(room)];
    const stop = derived(stores, ([{ status }, list, { users }]) => `${status} [${dataOf(list)}] ${users.length}`).subscribe((text) => texts.push(text));
    assert.deepEqual(texts, ["idle [] 0"]);
    await client.publish(room, "n", 1);
    await becomes(() => texts.at(-1), "connected [1] 1");
    stop();
    await hasMembers(room, 0);
  });
});
