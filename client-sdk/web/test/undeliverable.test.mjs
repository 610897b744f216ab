// Feeds generated events, sender data and history pages to real clients. SEEDS=100 searches for longer.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { io } from "socket.io-client";
import { becomes, concurrently, follow, range, startFixture, unique, until } from "./fixture.mjs";

const { cluster, user, fill, hasMembers } = await startFixture();
const url = `http://127.0.0.1:${cluster.nodes[0].port}`;
const SEEDS = Number(process.env.SEEDS ?? 3);
const NAMES = ["n", "*", "left", "presence", "__disconnect_final", ...["session", "disconnect", "reconnect", "gap", "left"].map((name) => `roomcast:${name}`)];
const ODD_VALUES = [null, "a.1.0", "\ud83c", { "$serde_json::private::RawValue": 1 }, { _placeholder: "true" }, { offset: null, reason: "taken_over" }];

const nested = (levels) => range(0, levels).reduce((inner) => [inner], 1);

/** An unmodified client. `log` has the offset of each event, and of each gap after a "!". */
async function stock(t, room, { auth, isLenient, ...options } = {}) {
  const token = cluster.token({ sub: unique("reader") });
  const socket = io(url, { forceNew: true, transports: ["websocket"], reconnectionDelay: 10, reconnectionDelayMax: 50, auth: { token, ...auth }, ...options });
  t.after(() => socket.close());
  if (isLenient) Object.assign(socket.io.decoder.opts, { maxPayloadElements: 5000, maxBinaryDepth: 5000 });
  const log = [];
  socket.onAny((name, ...args) => log.push(name === "roomcast:gap" && args[0]?.reason === "undeliverable" ? `!${args[0].offset}` : args.at(-1)));
  await socket.emitWithAck("join", room);
  return { socket, log };
}

/** Reads all pages, and repeats a request whose response has broken the connection. */
async function readHistory({ socket }, room) {
  const result = { offsets: [], complete: true };
  for (let after, more = true, failures = 0; more; ) {
    await until(() => socket.connected);
    const page = await socket.emitWithAck("history", room, { after }).catch(() => assert.ok(failures++ < 10, "a page blocks its reader"));
    if (!page) continue;
    result.offsets.push(...page.events.map(({ offset }) => offset));
    result.complete &&= page.complete;
    ({ offset: after, more } = page);
  }
  return result;
}

/** Runs `roomcast client`, which uses the Rust client, and collects the offsets that it prints. */
function rust(t, room) {
  const file = `${cluster.dir}/${unique("token")}`;
  writeFileSync(file, cluster.token({ sub: unique("reader") }));
  const child = spawn(cluster.binary, ["client", "--url", url, "--client-token-file", file, "--json", "--follow", room], { stdio: ["ignore", "pipe", "ignore"], env: {} });
  t.after(() => child.kill());
  const offsets = [];
  createInterface(child.stdout).on("line", (line) => offsets.push(JSON.parse(line).meta.offset));
  return offsets;
}

/** Publishes one event, and returns its offset and whether it is well within the parser's limits. */
async function publishRandom(t, room, pick) {
  const [count, depth, senderDepth] = [pick([1, 1, 97, 98, 99, 300]), pick([0, 0, 95, 96, 98]), pick([0, 0, 95, 97, 98, 125])];
  const args = [nested(depth), pick(ODD_VALUES), ...range(2, count)].slice(0, count + pick([0, 1]));
  if (pick([false, true])) return [(await cluster.publish(room, pick(NAMES), 0, { args })).offset, args.length <= 97];
  const isBinary = pick([false, true]);
  const token = cluster.token({ sub: unique("sender"), data: nested(senderDepth) });
  const socket = io(url, { forceNew: true, transports: ["websocket"], auth: { token } });
  t.after(() => socket.close());
  const reply = await socket.emitWithAck("publish", room, "n", ...args, ...(isBinary ? [Buffer.from("photo")] : []));
  assert.ok(reply.ok || reply.error.code === "invalid");
  // Only the server can publish what some library cannot receive.
  const binary = isBinary && { args: [...args, { _placeholder: true, num: 0 }], attachments: [btoa("photo")] };
  const { offset } = reply.ok ? reply : await cluster.publish(room, "n", 0, { args, ...binary });
  return [offset, args.length < 97 && (!isBinary || Math.max(depth, senderDepth) <= 95)];
}

concurrently("generated events", () => {
  for (const seed of range(1, SEEDS + 1)) {
    it(`block no reader, with seed ${seed}`, async (t) => {
      let state = seed * 7919;
      const pick = (choices) => choices[(state = (state * 48271) % 2147483647) % choices.length];
      const room = unique();
      const kinds = [{}, { auth: { meta: true } }, { auth: { subscriber: "jobs", ack: "received" } }, { transports: ["polling"] }];
      const strict = await Promise.all(kinds.map((options) => stock(t, room, options)));
      const lenient = await stock(t, room, { isLenient: true, auth: { meta: true } });
      const [web, printed] = [await follow((await user(t)).client, room), rust(t, room)];
      await hasMembers(room, kinds.length + 3);

      const isPlain = new Map();
      while (isPlain.size < 30) isPlain.set(...(await publishRandom(t, room, pick)));
      const all = [...isPlain.keys()];
      const published = (log) => [...new Set(log)].filter((offset) => isPlain.has(offset.replace("!", "")));

      await becomes(() => [published(lenient.log), web.events.map(({ id }) => id), printed], [all, all, all]);
      assert.deepEqual([web.gaps, web.errors], [[], []]);
      assert.deepEqual(await readHistory(lenient, room), { offsets: all, complete: true });
      for (const { log, socket } of strict) {
        await becomes(() => published(log).map((offset) => offset.replace("!", "")), all);
        assert.deepEqual(log.filter((offset) => offset[0] === "!" && isPlain.get(offset.slice(1))), []);
        assert.ok(!log.some((offset) => offset[0] === "!") || socket.recovered);
      }
      for (const reader of [strict[1], await stock(t, room, { auth: { meta: true } })]) {
        const { offsets, complete } = await readHistory(reader, room);
        assert.deepEqual(all.filter((offset) => !offsets.includes(offset) && (complete || isPlain.get(offset))), []);
      }
    });
  }
});

concurrently("an event that a flaky link can carry", () => {
  const LARGE = "x".repeat(150_000);

  it("arrives after twenty connections have broken within it", async (t) => {
    const [{ client, proxy }, room] = [await user(t), unique()];
    const { log } = await follow(client, room);
    proxy.budgets.push(...range(0, 20).map(() => 50_000));
    proxy.cut();
    await fill(room, [1, LARGE, 2]);
    await becomes(() => log, [1, LARGE, 2]);
    assert.deepEqual(proxy.budgets, []);
  });

  it("is among the last events, although no connection lasts for all of them", async (t) => {
    const [{ client, proxy }, room] = [await user(t), unique()];
    const events = range(0, 12).map((number) => number + LARGE.slice(0, 30_000));
    await fill(room, events);
    proxy.budgets.push(...range(0, 30).map(() => 200_000));
    proxy.cut();
    assert.deepEqual((await follow(client, room, { last: 12 })).log, events);
    assert.ok(proxy.budgets.length, "the read has ended only on an intact link");
  });

  it("is in the history of many rooms after one connection has broken within it", async (t) => {
    const [{ client, proxy }, rooms] = [await user(t), range(0, 60).map(() => unique())];
    await cluster.publish(rooms[0], "n", LARGE.slice(0, 20_000), { rooms });
    proxy.budgets.push(200_000);
    assert.deepEqual((await follow(client, rooms, { last: 5 })).log, [LARGE.slice(0, 20_000)]);
  });
});

// `maxPayload` stands for any limit that the node cannot know.
concurrently("an event that is too large for its reader", () => {
  const [LIMITED, LARGE] = [{ maxPayload: 100_000 }, "x".repeat(150_000)];

  it("is a gap for a subscriber, which `explain` and a metric report", async (t) => {
    const room = unique();
    const [{ socket, log }, other] = [await stock(t, room, { ...LIMITED, auth: { subscriber: "jobs", ack: "received" } }), await stock(t, room)];
    const offsets = [];
    for (const value of [1, LARGE, 2]) offsets.push((await cluster.publish(room, "n", value)).offset);
    await becomes(() => [[...new Set(log)].slice(-3), other.log], [offsets.with(1, `!${offsets[1]}`), offsets]);
    for (const query of [`socket=${socket.id}`, `socket=${socket.id}&offset=${offsets[1]}`]) {
      const { verdict } = await cluster.api(`explain?${query}`);
      assert.match(verdict, query.includes("offset") ? /did not receive the event: its client/ : RegExp(`event at offset ${offsets[1]}`));
    }
    const metrics = await fetch(`http://${cluster.nodes[0].api}/metrics`, { headers: { authorization: `Bearer ${cluster.apiToken}` } });
    assert.match(await metrics.text(), /^roomcast_events_undeliverable_total [1-9]/m);
  });

  it("is a gap for a subscription, which gets all other events", async (t) => {
    const room = unique();
    const { log } = await follow((await user(t, { socket: LIMITED })).client, room);
    await fill(room, [1, LARGE, 2]);
    await becomes(() => log, [1, "gap", 2]);
  });

  // The node ends an ordinary session, and sends a subscriber a notice.
  for (const [session, auth] of [["an ordinary session", {}], ["a subscriber", { subscriber: "jobs", ack: "received" }]]) {
    it(`is a gap for the client of ${session} if it is private`, async (t) => {
      const log = [];
      const ada = await user(t, { auth, socket: LIMITED, onEvent: ({ data }) => log.push(data), onGap: ({ rooms }) => log.push(rooms) });
      const { id } = await ada.connect();
      await fill(id, [1, LARGE]);
      await until(() => log.length > 1);
      await fill((await ada.reaches("connected")).id, [2]);
      await becomes(() => log, [1, [id], 2]);
    });
  }

  it("does not keep a subscription from reading the history, nor does a page that is too large", async (t) => {
    const [room, medium] = [unique(), range(0, 4).map((number) => `${number}`.repeat(40_000))];
    await fill(room, [1, LARGE, ...medium]);
    const { log } = await follow((await user(t, { socket: LIMITED })).client, room, { last: 10 });
    assert.deepEqual(log, ["gap", 1, ...medium]);
  });

  it("is not blamed on the events of other rooms, which a client requests together each time", async (t) => {
    const rooms = range(0, 5).map(() => unique());
    for (const [index, room] of rooms.entries()) await fill(room, [index === 3 ? LARGE : LARGE.slice(0, 20_000)]);
    const { socket } = await stock(t, rooms[0], LIMITED);
    let pages;
    for (let failures = 0; !pages; ) {
      await until(() => socket.connected);
      pages = await Promise.all(rooms.map((room) => socket.emitWithAck("history", room))).catch(() => void assert.ok(failures++ < 10, "a page blocks its reader"));
    }
    assert.deepEqual(pages.map(({ events }) => events.length), [1, 1, 1, 0, 1]);
  });

  it("arrives from the history after the limit has ended", async (t) => {
    const room = unique();
    const reader = await stock(t, room, LIMITED);
    const first = reader.socket.id;
    const { offset } = await cluster.publish(room, "n", LARGE);
    await until(() => reader.socket.connected && reader.socket.id !== first);
    assert.deepEqual(await readHistory(reader, room), { offsets: [], complete: false });
    reader.socket.io.opts.maxPayload = 0;
    const reconnected = new Promise((resolve) => reader.socket.once("connect", resolve));
    reader.socket.io.engine.close();
    await reconnected;
    for (let reads = 0; !(await readHistory(reader, room)).offsets.includes(offset); reads++) {
      assert.ok(reads < 120, "the event stays hidden");
      await sleep(1000);
    }
  });

  it("is a gap on the room's last page after many deletions", async (t) => {
    const [{ client }, room] = [await user(t, { socket: LIMITED }), unique()];
    await fill(room, [1]);
    for (const spam of range(0, 30)) await cluster.api("delete-event", { offset: (await cluster.publish(room, "n", spam)).offset });
    await fill(room, [LARGE, 2]);
    for (const read of range(0, 6)) {
      const { log, unsubscribe } = await follow(client, room, { last: 10 });
      assert.deepEqual(log, ["gap", 1, 2], `read ${read} has delivered ${log}`);
      unsubscribe();
    }
  });

  it("is a gap on the room's last page, also if the node omits it at once", async (t) => {
    const [{ client }, room] = [await user(t, { socket: LIMITED }), unique()];
    await fill(room, [1, 2, 3, LARGE, 4]);
    // The first read shrinks the pages, and each later one doubles them.
    for (const read of range(0, 6)) {
      const { log, unsubscribe } = await follow(client, room, { last: 10 });
      assert.deepEqual(log, ["gap", 1, 2, 3, 4], `read ${read} has delivered ${log}`);
      unsubscribe();
    }
  });
});
