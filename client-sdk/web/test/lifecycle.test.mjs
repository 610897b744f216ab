// Calls from inside callbacks, and what remains after close.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { it } from "node:test";
import { promisify } from "node:util";
import { becomes, concurrently, fail, failsWith, follow, NO_RECOVERY, record, startFixture, unique, until } from "./fixture.mjs";

const { cluster, user, fill, hasMembers } = await startFixture();

/** Each scene makes the client call `hook` in one kind of callback. `start` creates the client, and `use` notes how to unsubscribe. */
const scenes = {
  "onEvent for a live event": async ({ start, hook, use, room }) => {
    await use(record((await start()).client, room, { onEvent: hook })).ready;
    await fill(room, [1, 2]);
  },
  "onEvent for an earlier event": async ({ start, hook, use, room }) => {
    await fill(room, [1, 2]);
    use(record((await start()).client, room, { last: 2, onEvent: hook }));
  },
  onSignal: async ({ start, hook, use, room }) => {
    await use(record((await start()).client, room, { onSignal: hook })).ready;
    await cluster.publish(room, "n", 1, { class: "transient", key: undefined });
  },
  onGap: async ({ start, hook, use, room }) => {
    await fill(room, [1]);
    const { client } = await start({ storage: { getItem: () => "damaged", setItem() {} } });
    use(record(client, room, { persist: "inbox", last: 1, onGap: hook }));
  },
  validate: async ({ start, hook, use, room }) => {
    await fill(room, [1, 2]);
    use(record((await start({ validate: () => hook() ?? true })).client, room, { last: 2 }));
  },
  "a subscription's onError": async ({ start, hook, use, room }) => use(record((await start()).client, [room, "secret"], { onError: hook })),
  "the client's onError": async ({ start, hook, use, room }) => {
    use(record((await start({ onError: hook, storage: { getItem: fail } })).client, room, { persist: "inbox" }));
  },
  "the client's onEvent": async ({ start, hook, use, room }) => {
    const { client } = await start({ onEvent: hook });
    await use(record(client, room)).ready;
    await fill(client.state.get().id, [1]);
  },
  getToken: async ({ start, hook, use, room }) => use(record((await start({ getToken: () => hook() ?? cluster.token({ sub: room }) })).client, room)),
  "a room's listener during a gap": async ({ start, hook, use, room }) => {
    const [{ client, proxy }, live] = [await start(NO_RECOVERY), unique("live:")];
    const store = client.room([room, live]);
    let hadSignal = false;
    const unsubscribe = store.subscribe(({ signals }) => {
      if (!signals.length) return hadSignal && hook();
      if (!hadSignal) proxy.cut();
      hadSignal = true;
    });
    use({ unsubscribe });
    await until(() => store.get().ready);
    await cluster.publish(room, "n", 1, { class: "transient", key: undefined });
  },
};
for (const kind of ["room", "presence"]) {
  scenes[`a listener of ${kind}`] = async ({ start, hook, use, room }) => {
    use({ unsubscribe: (await start()).client[kind](room).subscribe(({ ready }) => ready && hook()) });
  };
}
for (const state of ["connecting", "connected", "reconnecting"]) {
  scenes[`a listener of the state ${state}`] = async ({ start, hook, use, room }) => {
    const { client, proxy } = await start(NO_RECOVERY);
    client.state.subscribe(({ status }) => status === state && hook());
    const { ready } = use(record(client, room));
    if (state === "reconnecting") await ready.then(proxy.cut);
  };
}

concurrently("re-entrancy", () => {
  for (const [name, scene] of Object.entries(scenes)) {
    for (const actions of [["close"], ["unsubscribe"], ["subscribe"], ["close", "subscribe"], ["unsubscribe", "subscribe"]]) {
      it(`${actions.join(" and ")} inside ${name}`, async (t) => {
        const room = unique();
        let ada, outer, inner, calls;
        const steps = { close: () => ada.client.close(), unsubscribe: () => outer.unsubscribe(), subscribe: () => (inner = record(ada.client, room)) };
        function hook() {
          if (calls) return;
          calls = [...outer.log ?? []];
          for (const action of actions) steps[action]();
        }
        await scene({ room, hook, start: async (options) => (ada = await user(t, options)), use: (subscription) => (outer = subscription) });
        await until(() => calls);
        if (!inner) await hasMembers(room, 0);
        if (actions.at(-1) === "close") {
          assert.equal(ada.client.state.get().status, "idle");
          await until(() => !ada.proxy.pairs.size);
        }

        inner ??= record(ada.client, room);
        await ada.client.publish(room, "n", "end");
        await becomes(() => inner.log.filter((value) => typeof value === "string"), ["end"]);
        if (actions[0] !== "subscribe") assert.deepEqual(outer.log ?? [], calls);
        assert.deepEqual([ada.errors, ada.client.state.get().status], [[], "connected"]);
      });
    }
  }

  it("a handler can wait for its own publish", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    await fill(room, [0]);
    const { log } = await follow(client, room, { last: 1, onEvent: ({ data }) => data < 3 && client.publish(room, "n", data + 1) });
    await becomes(() => log, [0, 1, 2, 3]);
  });

  it("a listener can restart a failed client", async (t) => {
    const tokens = [cluster.token({ sub: "ada", aud: "other" }), cluster.token({ sub: "ada" })];
    const { client, connect } = await user(t, { getToken: () => tokens.shift() });
    client.state.subscribe(({ status }) => {
      if (status !== "failed") return;
      client.close();
      client.connect();
    });
    await connect();
  });
});

concurrently("close", () => {
  it("aborts getToken, and ends all uses without reporting an error", async (t) => {
    let signal;
    const { client, errors } = await user(t, { getToken: (request) => new Promise(() => ({ signal } = request)) });
    const seen = record(client, "a");
    const pending = [seen.ready, seen.loadOlder(), client.publish("a", "n"), client.call("n")].map((promise) => failsWith(promise, "closed"));
    await until(() => signal);
    client.close();
    await Promise.all(pending);
    assert.deepEqual([signal.aborted, errors, seen.errors], [true, [], []]);
  });

  it("lets a Node.js process exit, in every state", async (t) => {
    const { proxy } = await user(t);
    proxy.isOffline = true;
    const program = `
      import { Client } from "@roomcast/client";
      const [url, offline, login, grant] = process.argv.slice(1);
      // A remaining long timer would only delay the exit, so it must never fire.
      const { setTimeout: original } = globalThis;
      globalThis.setTimeout = (action, ms, ...args) => original(action, ms > 2000 ? 1e9 : ms, ...args);
      const reaches = (store, test) => new Promise((resolve) => store.subscribe((state) => test(state) && resolve()));
      for (const [address, wait, options] of [
        [url, () => {}],
        [url, () => new Promise(setImmediate)],
        [url, () => new Promise(setImmediate), { getToken: () => new Promise(() => {}) }],
        [url, (client) => reaches(client.room("dm"), ({ ready }) => ready)],
        [url, (client) => reaches(client.presence("open:a"), ({ ready }) => ready)],
        [offline, (client) => reaches(client.state, ({ error }) => error), { socket: { reconnectionDelay: 5000 } }],
      ]) {
        const client = new Client(address, { getToken: ({ room }) => (room ? grant : login), ...options });
        client.setStatus("busy");
        await wait(client);
        client.publish("open:a", "n").catch(() => {});
        client.close();
      }`;
    const args = [cluster.nodes[0].url, proxy.url, cluster.token({ sub: "ada" }), cluster.token({ sub: "ada", room_grant: { room: "dm" } })];
    const options = { cwd: new URL(".", import.meta.url), timeout: 60_000 };
    assert.equal((await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, ...args], options)).stderr, "");
  });
});
