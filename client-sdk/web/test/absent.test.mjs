// Takes valid calls of both entry points, and removes, empties or nulls one value at a time. No one may then receive or do more than
// before, whether or not the call fails. SEED selects the calls, and ROUNDS is their number for each subject.
import assert from "node:assert/strict";
import { after, it } from "node:test";
import { Client } from "@roomcast/client";
import { Answers, ServerClient, TokenSigner } from "@roomcast/client/server";
import fc from "fast-check";
import { io } from "socket.io-client";
import { dataOf, memoryStorage, range, startFixture, unique, until, watch } from "./fixture.mjs";
import { AUDIENCE } from "./support/cluster.mjs";

const [SEED, ROUNDS] = [Number(process.env.SEED ?? 1), Number(process.env.ROUNDS ?? 1)];

const ROOT = "An absent namespace is `/`, as in Socket.IO.";
const NO_EXCEPTION = "Most events exclude no one, and a list of blocked users is usually empty.";
const NO_KEY = "Without the caller's key, a second call is a second event.";
const UNLIMITED = "A token without a limit has that of the policy.";
/** The changes that are meant to allow more, by subject. The test also fails for one that allows no more. */
const INTENDED = {
  "a server's publish": {
    "remove options.namespace": ROOT,
    "remove publish": "All options are optional.",
    "empty publish": "All options are optional.",
    "remove publish.except": NO_EXCEPTION,
    "empty publish.except": NO_EXCEPTION,
    "remove publish.key": NO_KEY,
    "null publish.key": "`null` is the documented way to publish without a key.",
    "remove publish.sender": "An event without a sender is the server's own.",
  },
  "a client's publish": {
    "remove publish": "All options are optional.",
    "empty publish": "All options are optional.",
    "remove publish.except": NO_EXCEPTION,
    "empty publish.except": NO_EXCEPTION,
    "remove publish.key": NO_KEY,
  },
  "a subscription": {
    "remove options.validate": "Without `validate`, every event passes.",
    "remove options.storage": "The default storage has other positions.",
    "empty options.storage": "A storage that fails causes the error `storage_failed` and a gap, after which `last` applies.",
    "remove options.user": "The default owner of the positions is the token's `sub`.",
    "remove subscribe.persist": "Without a stored position, a subscription starts with its `last` events.",
  },
  "a store": { "remove store.eventsMax": "The default is 1,000." },
  "a page of history": {
    "remove history": "A page starts with the oldest event, and has up to 500.",
    "empty history": "A page starts with the oldest event, and has up to 500.",
    "remove history.after": "A page starts with the oldest event.",
    "remove history.limit": "The default is 500.",
  },
  "a login token": {
    "remove token": "The default lifetime is 15 minutes.",
    "empty token": "The default lifetime is 15 minutes.",
    "remove token.seconds": "The default lifetime is 15 minutes.",
  },
  "a room token": {
    "remove token": ROOT,
    "empty token": ROOT,
    "remove token.namespace": ROOT,
    "remove token.events": UNLIMITED,
    "remove token.bytesMax": UNLIMITED,
    "remove token.volatile": UNLIMITED,
  },
  "a resumed answer": {
    "remove resume": "Without an ID, `resume` returns the chat's unfinished answer.",
    "empty resume": "Without an ID, `resume` returns the chat's unfinished answer.",
    "remove resume.answerId": "Without an ID, `resume` returns the chat's unfinished answer.",
  },
};

const [NAMESPACES, ROOMS] = [["/", "/shop"], ["open:a", "open:b", "open:c"]];
const rules = '"open:*" = ["join history presence sender", { allow = "publish", except = true }]\n"team:{teams}" = "join"\n';
const { cluster, user } = await startFixture({ policy: NAMESPACES.map((namespace) => `["${namespace}"]\n${rules}`).join("") });
const [{ url, api }] = cluster.nodes;
const options = () => ({ url: [`http://${api}`], token: cluster.apiToken, timeout: 60_000 });
const server = new ServerClient(options());

/** Connects an unmodified client, or rejects. */
function connect(namespace, token) {
  const socket = io(url + namespace, { forceNew: true, transports: ["websocket"], reconnection: false, auth: { token, meta: true } });
  return new Promise((resolve, reject) => socket.on("connect", () => resolve(socket)).on("connect_error", reject));
}

/** One socket for each namespace and each set of rooms. */
const observers = await Promise.all(NAMESPACES.flatMap((namespace) => range(0, 2 ** ROOMS.length).map(async (bits) => {
  const [rooms, log] = [ROOMS.filter((_, index) => bits & (1 << index)), []];
  const socket = await connect(namespace, cluster.token({ sub: unique("observer") }));
  socket.onAny((name, ...args) => name.startsWith("roomcast:") || log.push({ name, ...args.findLast((arg) => typeof arg === "object") }));
  for (const room of rooms) await socket.emitWithAck("join", room);
  return { name: `a socket of ${namespace} in [${rooms}]`, socket, log };
})));
after(() => observers.forEach(({ socket }) => socket.close()));

/** Describes what the observers have received since the previous call. */
async function receipts() {
  for (const namespace of NAMESPACES) await cluster.api("publish", { namespace, all: true, event: "end" });
  await until(() => observers.every(({ log }) => log.at(-1)?.name === "end"));
  return observers.flatMap(({ name, log }) =>
    log.splice(0).slice(0, -1).map(({ sender, rooms }, index) => `${name} gets event ${index} from ${sender?.identity ?? "the server"}${rooms.length ? "" : " to all"}`));
}

/** Runs an action with a new client, which it then closes. */
async function withClient(address, settings, action) {
  const client = new Client(address, settings);
  await action(client).finally(() => client.close());
}

/** Returns two new rooms with six events each. Each event's data names its room and its number. */
async function filledRooms() {
  const rooms = [unique(), unique()];
  const events = await Promise.all(range(0, 6).flatMap((number) => rooms.map((room) => server.publish(room, "n", `${room} ${number}`))));
  return { rooms, ids: events.map(({ id }) => id) };
}

/** Notes which of some requests a new socket may send in each namespace. */
async function probe(token, requests, effects) {
  for (const namespace of NAMESPACES) {
    const socket = await connect(namespace, token);
    for (const [name, ...request] of requests) if ((await socket.emitWithAck(...request)).ok) effects.push(`${name} in ${namespace}`);
    socket.close();
  }
}

const identity = { getToken: () => cluster.token({ sub: "ada" }), onError() {} };
const signing = () => ({ secret: cluster.secret, audience: AUDIENCE });
const targets = fc.shuffledSubarray(ROOMS, { minLength: 3 }).chain(([first, second, third]) =>
  fc.record({ rooms: fc.constantFrom(first, [first], [first, second]), except: fc.constant([third]) }));
/** The key of a value among the arguments that only the test uses. */
const UNCHANGED = Symbol();
const count = fc.integer({ min: 1, max: 3 });

/**
 * `choices` are generated. `prepare` turns them into a function that returns valid arguments.
 * `run` makes the call, and notes its effects. `observe` returns further effects, also after a failure.
 */
const SUBJECTS = {
  "a server's publish": {
    choices: targets,
    prepare: ({ rooms, except }) => () => ({
      options: { ...options(), namespace: "/shop" }, rooms, name: "n", data: "text", publish: { key: unique("key"), except, sender: { identity: "ada" } },
    }),
    async run({ options, rooms, name, data, publish }) {
      for (let call = 0; call < 2; call++) await new ServerClient(options).publish(rooms, name, data, publish);
    },
    observe: receipts,
  },
  "a server's other namespace": {
    choices: targets,
    prepare: ({ rooms }) => () => ({ namespace: "/shop", rooms }),
    run: ({ namespace, rooms }) => server.of(namespace).publish(rooms, "n"),
    observe: receipts,
  },
  "a client's publish": {
    choices: targets,
    prepare: ({ rooms, except }) => () => ({ address: `${url}/shop`, options: identity, rooms, name: "n", data: "text", publish: { key: unique("key"), except } }),
    run: ({ address, options, rooms, name, data, publish }) => withClient(address, options, async (client) => {
      for (let call = 0; call < 2; call++) await client.publish(rooms, name, data, publish);
    }),
    observe: receipts,
  },
  // A signal can be dropped, so its request counts.
  "a signal": {
    choices: targets,
    prepare: ({ rooms }) => () => ({ rooms, name: "n" }),
    async run({ rooms, name }, effects, t) {
      const ada = await user(t);
      await ada.connect();
      ada.client.signal(rooms, name);
      await ada.client.call("members", "open:a", { limit: 0 }).catch(() => {});
      for (const [target] of ada.sent("publish")) effects.push(...(target.rooms?.length ? target.rooms : ["all"]));
      await receipts();
    },
  },
  "a subscription": {
    choices: count,
    async prepare(handled) {
      const { rooms, ids } = await filledRooms();
      return () => {
        const storage = memoryStorage();
        for (const room of rooms) storage.setItem(`roomcast:${JSON.stringify([url, "kiosk", "inbox", [room]])}`, ids[handled]);
        return {
          options: { ...identity, user: "kiosk", storage: Object.create(storage), validate: ({ data }) => !data.endsWith(" 5") },
          rooms, subscribe: { last: 20, persist: "inbox", onGap() {} },
        };
      };
    },
    run: ({ options, rooms, subscribe }, effects) =>
      withClient(url, options, async (client) => client.subscribe(rooms, { ...subscribe, onEvent: ({ data }) => effects.push(data) }).ready),
  },
  "a store": {
    choices: count,
    async prepare(eventsMax) {
      const { rooms } = await filledRooms();
      return () => ({ rooms, store: { last: 10, eventsMax } });
    },
    run: ({ rooms, store }, effects) => withClient(url, identity, async (client) => effects.push(...dataOf((await watch(client.room(rooms, store))).get()))),
  },
  "the members of a room": {
    choices: fc.constantFrom(...ROOMS),
    prepare: (room) => () => ({ forServer: room, forClient: room }),
    async run({ forServer, forClient }, effects) {
      const note = (members) => effects.push(...members.map(({ identity }) => identity));
      await withClient(url, identity, async (client) => note((await watch(client.presence(forClient))).get().members));
      note(await server.members(forServer));
    },
  },
  "a page of history": {
    choices: count,
    async prepare(limit) {
      const { rooms: [room], ids } = await filledRooms();
      return () => ({ room, history: { after: ids[0], limit } });
    },
    run: async ({ room, history }, effects) => effects.push(...dataOf(await server.history(room, history))),
  },
  "an event stream": {
    choices: count,
    async prepare(handled) {
      const { rooms: [room], ids } = await filledRooms();
      return () => ({ rooms: [room], follow: { after: ids[handled] }, [UNCHANGED]: room });
    },
    // Without `after`, a stream starts at an unknown moment, so the end is published until it arrives.
    async run({ rooms, follow, [UNCHANGED]: room }, effects) {
      let isOver = false;
      const reading = (async () => {
        for await (const { name, data } of server.follow(rooms, follow)) {
          if (name === "last") return;
          effects.push(data);
        }
      })().finally(() => (isOver = true));
      const publish = () => cluster.publish("other", "n", "another room's event").then(() => cluster.publish(room, "last"));
      await Promise.all([reading, until(async () => isOver || void (await publish()))]);
    },
  },
  "a deletion": {
    choices: fc.nat(11),
    prepare: (index) => async () => ({ id: (await filledRooms()).ids[index] }),
    run: async ({ id }, effects) => effects.push(`found: ${!!(await server.event(id))}`, `deleted: ${await server.deleteEvent(id)}`),
  },
  "a renewal and a revocation": {
    choices: fc.constantFrom("identity", "token"),
    prepare: (field) => () => ({ identity: unique("user"), whose: { [field]: unique("revoked") } }),
    async run({ identity, whose }, effects) {
      const note = (name) => name.startsWith("roomcast:") && effects.push(`an observer gets ${name}`);
      for (const { socket } of observers) socket.onAny(note);
      await server.renewTokens(identity).then(() => server.revoke(whose)).then(() => effects.push("revoked"), () => {});
      await receipts();
      for (const { socket } of observers) socket.offAny(note);
    },
  },
  "a login token": {
    choices: fc.record({ team: fc.constantFrom("red", "blue"), seconds: fc.integer({ min: 60, max: 600 }) }),
    prepare: ({ team, seconds }) => () => ({ signer: signing(), identity: "ada", token: { seconds, id: "id", claims: { teams: [team] }, data: "name" } }),
    async run({ signer, identity, token }, effects) {
      const text = await new TokenSigner(signer).user(identity, token);
      const { aud, sub, jti, exp, iat } = JSON.parse(Buffer.from(text.split(".")[1], "base64url"));
      effects.push(`for ${aud} as ${sub}`, jti ? "revocable" : "not revocable", `lasts ${exp - iat} seconds`);
      await probe(text, ["red", "blue"].map((team) => [team, "join", `team:${team}`]), effects);
    },
  },
  "a room token": {
    choices: fc.record({ bytesMax: fc.integer({ min: 100, max: 900 }), allow: fc.constantFrom(["publish"], ["history", "publish"]) }),
    prepare: ({ bytesMax, allow }) => () => ({ identity: "ada", room: "dm:1", token: { namespace: "/shop", allow, events: ["n"], bytesMax, volatile: false } }),
    async run({ identity, room, token }, effects) {
      const text = await new TokenSigner(signing()).room(identity, room, token);
      await probe(cluster.token({ sub: "ada" }), ["dm:1", "dm:2"].flatMap((room) => [
        [`join ${room}`, "join", room, { token: text }],
        [`read ${room}`, "history", room],
        [`publish to ${room}`, "publish", room, "n"],
        [`publish another name to ${room}`, "publish", room, "other"],
        [`publish much to ${room}`, "publish", room, "n", "x".repeat(1000)],
        [`signal ${room}`, "publish", { rooms: [room], volatile: true }, "n"],
      ]), effects);
    },
  },
  "a resumed answer": {
    choices: fc.string({ minLength: 1 }),
    async prepare(text, t) {
      const [answers, chatId] = [new Answers(server.of("/answers")), unique("chat")];
      await answers.record(chatId, ReadableStream.from([`first ${text}`]), { answerId: "first" }).done;
      let second;
      const { done } = answers.record(chatId, new ReadableStream({ start: (controller) => (second = controller).enqueue("second") }), { answerId: "second" });
      t.after(() => second.close() ?? done);
      await until(async () => (await server.of("/answers").history(`answer:${chatId}`, { last: 1 })).events[0].data.answerId === "second");
      return () => ({ chatId, resume: { answerId: "first" } });
    },
    async run({ chatId, resume }, effects) {
      const reader = (await new Answers(server.of("/answers")).resume(chatId, resume))?.getReader();
      if (reader) effects.push((await reader.read()).value);
      await reader?.cancel();
    },
  },
};

const CHANGES = {
  remove: () => undefined,
  null: () => null,
  empty: (value) => (Array.isArray(value) ? [] : typeof value === "object" ? {} : ""),
};

const pathsOf = (value) => (typeof value === "object" ? Object.entries(value) : []).flatMap(([key, inner]) => [[key], ...pathsOf(inner).map((path) => [key, ...path])]);

/** Returns a copy with one changed value. */
function changed(value, [key, ...path], change) {
  return Object.assign(Array.isArray(value) ? [...value] : { ...value }, { [key]: path.length ? changed(value[key], path, change) : change(value[key]) });
}

for (const [subject, { choices, prepare, run, observe }] of Object.entries(SUBJECTS)) {
  it(`${subject} allows no more without a value, with seed ${SEED}`, { timeout: 600_000 }, async (t) => {
    // A client without `onError` logs its errors.
    t.mock.method(console, "error", () => {});
    async function effectsOf(args, failed) {
      const effects = [];
      await (async () => run(args, effects, t))().catch(failed);
      return [...effects, ...(await observe?.() ?? [])];
    }
    for (const choice of fc.sample(choices, { seed: SEED, numRuns: ROUNDS })) {
      const valid = await prepare(choice, t);
      const before = await effectsOf(await valid(), assert.ifError);
      assert.ok(before.length, "the valid call has no effect");
      const gains = {};
      for (const path of pathsOf(await valid())) {
        for (const [name, change] of Object.entries(CHANGES)) {
          const gained = (await effectsOf(changed(await valid(), path, change), () => {})).filter((effect) => !before.includes(effect));
          if (gained.length) gains[`${name} ${path.join(".")}`] = gained;
        }
      }
      const message = `after ${JSON.stringify(choice)}, these changes allow more: ${JSON.stringify(gains, null, 2)}`;
      assert.deepEqual(Object.keys(gains).sort(), Object.keys(INTENDED[subject] ?? {}).sort(), message);
    }
  });
}
