// One node for the directed tests of a file, and clients that record what happens to them.
import assert from "node:assert/strict";
import { after, describe } from "node:test";
import { Client } from "@roomcast/client";
import { NodeWebSocket } from "engine.io-client";
import { startCluster, until } from "./support/cluster.mjs";
import { startProxy } from "./support/proxy.mjs";

export { until };

export const POLICY = `["/".guests]
"open:*" = "join publish history presence sender"
["/"]
"open:*" = "join publish history presence sender"
"live:*" = "join publish"
"team:{teams}" = "join history presence"
"{socket}" = "publish sender"
`;

/** The options of a client that loses its session with every connection. */
export const NO_RECOVERY = { auth: { recovery: false } };

let names = 0;
export const unique = (prefix = "open:") => `${prefix}${++names}`;
export const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index);
export const dataOf = ({ events }) => events.map(({ data }) => data);
export const codesOf = ({ errors }) => errors.map(({ code }) => code);
export const failsWith = (promise, code) => assert.rejects(promise, { name: "RoomcastError", code });
export const concurrently = (name, tests) => describe(name, { concurrency: 8, timeout: 300_000 }, tests);
/** For tests that change a global or the node. */
export const serially = (name, tests) => describe(name, { timeout: 300_000 }, tests);

export function fail() {
  throw new Error("an intended failure");
}

export function gate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}

/** Waits for a value, and otherwise shows the difference. */
export async function becomes(get, expected) {
  await until(() => JSON.stringify(get()) === JSON.stringify(expected)).catch(() => {});
  assert.deepEqual(get(), expected);
}

export function memoryStorage() {
  const items = new Map();
  return { items, getItem: (key) => items.get(key) ?? null, setItem: (key, value) => items.set(key, value) };
}

/** Subscribes, and records the calls. `log` has each event's data, and "gap" for each gap. */
export function record(client, rooms, options = {}) {
  const seen = { log: [], events: [], gaps: [], signals: [], errors: [] };
  const handler = (name, list, toLog) => ({
    [name](value) {
      list.push(value);
      if (toLog) seen.log.push(toLog(value));
      return options[name]?.(value);
    },
  });
  const subscription = client.subscribe(rooms, {
    ...options,
    ...handler("onEvent", seen.events, ({ data }) => data),
    ...handler("onGap", seen.gaps, () => "gap"),
    ...handler("onSignal", seen.signals),
    ...handler("onError", seen.errors),
  });
  // `ready` is a getter.
  return Object.defineProperties(seen, Object.getOwnPropertyDescriptors(subscription));
}

export async function follow(client, rooms, options) {
  const seen = record(client, rooms, options);
  await seen.ready;
  return seen;
}

/** Listens to a store until it is loaded or has failed, and keeps listening. */
export async function watch(store) {
  const states = [];
  const stop = store.subscribe((state) => states.push(state));
  await until(() => store.get().ready || store.get().error);
  return { ...store, states, stop };
}

/** The start of an event with an acknowledgement ID, in any namespace. */
const REQUEST = /^2(\/[^,]+,)?\d+\[/;

/** A WebSocket transport that records requests and acknowledgements. `firstReply` acknowledges the first request before the node does. */
const recordingTransport = (wire, firstReply) => class extends NodeWebSocket {
  doOpen() {
    wire.connections++;
    return super.doOpen();
  }
  write(packets) {
    for (const { data } of packets) if (REQUEST.test(data)) wire.requests.push({ at: performance.now(), args: JSON.parse(data.replace(REQUEST, "[")) });
    if (firstReply && wire.requests.length === 1) queueMicrotask(() => this.onData(`430${JSON.stringify([firstReply])}`));
    super.write(packets);
  }
  onData(data) {
    if (wire.held && data.startsWith("4")) return wire.held.push(() => this.onData(data));
    if (/^43\d+\[/.test(data)) wire.replies.push(JSON.parse(data.replace(/^\d+/, ""))[0]);
    super.onData(data);
  }
};

export async function startFixture({ policy = POLICY, flags = [], ...document } = {}) {
  const cluster = await startCluster({ ...document, policy, flags: ["--groups", "1", ...flags] });
  after(cluster.stop);

  /** Creates an idle client with its own proxy. Both end with the test. */
  async function user(t, { sub = unique("user"), claims, namespace = "", url, socket, firstReply, ...options } = {}) {
    const proxy = await startProxy(cluster.nodes);
    const errors = [];
    const wire = { connections: 0, requests: [], replies: [] };
    const settings = {
      getToken: () => cluster.token({ sub, ...claims }),
      onError: (error) => errors.push(error),
      socket: { transports: [recordingTransport(wire, firstReply)], reconnectionDelay: 10, reconnectionDelayMax: 50, ...socket },
      ...options,
    };
    const client = new Client((url ?? proxy.url) + namespace, settings);
    t.after(() => {
      client.close();
      proxy.close();
    });
    const reaches = async (status) => {
      await becomes(() => client.state.get().status, status);
      return client.state.get();
    };
    return {
      client, sub, proxy, errors, wire, settings, reaches,
      /** Returns the arguments of each request with this name. */
      sent: (name) => wire.requests.filter(({ args }) => args[0] === name).map(({ args }) => args.slice(1)),
      connect() {
        client.connect();
        return reaches("connected");
      },
      /** Runs an action after the node has created the session, and before the client learns of it. */
      async duringConnect(action) {
        const held = (wire.held = []);
        await until(() => held.length);
        await action();
        wire.held = undefined;
        for (const deliver of held) deliver();
      },
      async offline(action) {
        proxy.isOffline = true;
        proxy.cut();
        await reaches("reconnecting");
        await action?.();
        proxy.isOffline = false;
      },
    };
  }

  /** Publishes one event for each value, in order. */
  async function fill(room, values) {
    for (let start = 0; start < values.length; start += 250) {
      const publishes = values.slice(start, start + 250).map((value) => ({ rooms: [room], event: "n", args: [value], key: unique("key") }));
      const { outcomes } = await cluster.api("publish-batch", { publishes });
      assert.deepEqual(outcomes.filter(({ ok }) => !ok), []);
    }
  }

  const history = async (room) => (await cluster.api(`history?room=${room}`)).events.map(({ args }) => args[0]);
  const hasMembers = (room, count) => until(async () => (await cluster.api(`members?room=${room}&away=true`)).count === count);
  return { cluster, user, fill, history, hasMembers };
}
