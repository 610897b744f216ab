// `@roomcast/client/server` in Node.js, against three members.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, it } from "node:test";
import { Client, RoomcastError } from "@roomcast/client";
import { Answers, ServerClient, TokenSigner } from "@roomcast/client/server";
import { build } from "esbuild";
import { becomes, concurrently, dataOf, failsWith, follow, POLICY, range, serially, unique, until } from "./fixture.mjs";
import { AUDIENCE, startCluster } from "./support/cluster.mjs";
import { startProxy } from "./support/proxy.mjs";

const settings = { retention_by_namespace: { "/brief": "1s" }, event_bytes_max: 100_000 };
const cluster = await startCluster({ policy: POLICY, members: 3, flags: ["--groups", "1"], settings });
after(cluster.stop);
const urls = cluster.nodes.map(({ api }) => `http://${api}`);
const signer = new TokenSigner({ secret: `${cluster.secret}\n`, audience: AUDIENCE });

/** Returns a client that records the URLs of its requests. */
function open(options) {
  const requests = [];
  const recording = (url, init) => requests.push(url) && fetch(url, init);
  return Object.assign(new ServerClient({ url: urls, token: cluster.apiToken, fetch: recording, ...options }), { requests });
}

function connect(t, getToken) {
  const client = new Client(`http://127.0.0.1:${cluster.nodes[0].port}`, { getToken, onError() {} });
  t.after(() => client.close());
  return client;
}

async function readAll(server, room) {
  const all = [];
  for (let page = { more: true }; page.more; ) all.push(...dataOf((page = await server.history(room, { after: page.next }))));
  return all;
}

/** Follows rooms until the test ends. */
function collect(t, server, rooms, options) {
  const [log, controller] = [[], new AbortController()];
  const ended = (async () => {
    for await (const { data } of server.follow(rooms, { ...options, signal: controller.signal })) log.push(data);
  })();
  t.after(() => {
    controller.abort();
    return ended;
  });
  return log;
}

async function listen(t, handle) {
  const server = createServer(handle);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

concurrently("a server client", () => {
  it("publishes simultaneous calls in few requests and in order, each with its own outcome", async () => {
    const [server, room] = [open(), unique()];
    const outcomes = await Promise.allSettled(range(0, 2500).map((number) => server.publish(room, "n", number === 7 ? "x".repeat(200_000) : number)));
    assert.deepEqual(outcomes.flatMap(({ reason }, index) => (reason ? [[index, reason.code, reason instanceof RoomcastError]] : [])), [[7, "too_large", true]]);
    assert.ok(server.requests.length < 10, `${server.requests.length} requests`);
    assert.deepEqual(await readAll(server, room), range(0, 2500).toSpliced(7, 1));
  });

  it("publishes once if a response is lost, and honours the caller's key", async () => {
    let requests = 0;
    const lossy = async (url, init) => {
      const response = await fetch(url, init);
      return requests++ ? response : new Response("Bad Gateway", { status: 502 });
    };
    const [server, room, key] = [open({ fetch: lossy }), unique(), unique("key")];
    await server.publish(room, "n", 1);
    assert.deepEqual(await server.publish(room, "n", 2, { key }), await server.publish(room, "n", 2, { key }));
    await failsWith(server.publish(room, "n", 3, { key }), "key_reused");
    assert.deepEqual(await readAll(server, room), [1, 2]);
  });

  it("reads addresses, tokens and IDs in the forms of variables, files and databases", async () => {
    const [room, token] = [unique(), Buffer.from(`${cluster.apiToken}\n`)];
    for (const [url, key] of [[urls.join(", "), 7], [new URL(urls[0]), 7n], [`${urls[1]}/\n`, "7"]]) await open({ url, token }).publish(room, "n", 1, { key, sender: { identity: key } });
    assert.deepEqual((await open().history(room)).events.map(({ sender }) => sender.identity), ["7"]);
    await Promise.all([open().renewTokens(7), open().revoke({ identity: 7 })]);
    for (const key of [2 ** 53, 0.5, NaN]) await failsWith(open().publish(room, "n", 1, { key }), "invalid");
  });

  it("rejects an event beyond the API's limit without a request", async () => {
    const server = open();
    await failsWith(server.publish("a", "n", "語".repeat(3_000_000)), "too_large");
    assert.deepEqual(server.requests, []);
  });

  it("does not publish again if the node has forgotten the key before the retry", async (t) => {
    const other = await startCluster({ policy: POLICY, flags: ["--groups", "1"], settings: { key_window: "1s" } });
    t.after(other.stop);
    const direct = open({ url: `http://${other.nodes[0].api}`, token: other.apiToken });
    let requests = 0;
    const lossy = async (url, init) => {
      const response = await fetch(url, init);
      if (requests++) return response;
      // This later key is forgotten no earlier than that of the first attempt.
      const probe = async () => (await direct.publish("probe", "n", 1, { key: "probe" })).id;
      const first = await probe();
      await until(async () => (await probe()) !== first);
      return new Response("Bad Gateway", { status: 502 });
    };
    await failsWith(open({ url: `http://${other.nodes[0].api}`, token: other.apiToken, fetch: lossy }).publish("a", "n", 1), "unknown_outcome");
    assert.deepEqual(await readAll(direct, "a"), [1]);
  });

  it("passes text and binary data to clients, the history and follow", async (t) => {
    const [server, room] = [open(), unique("open:ä &")];
    const live = await follow(connect(t, () => signer.user("reader")), room);
    const followed = collect(t, server, room, { after: (await server.history(room)).next });
    const data = { text: "a\nb\u2028\ud83d", bytes: Uint8Array.from(range(0, 20_000)) };
    const { id } = await server.publish(room, "file", data);
    await until(() => live.log.length && followed.length);
    const { events: [event] } = await server.history(room, { last: 1 });
    assert.deepEqual([event.data, followed[0], { ...live.log[0], bytes: new Uint8Array(live.log[0].bytes) }], [data, data, data]);
    assert.deepEqual({ ...event, data: 0, args: 0 }, { ...live.events[0], id, data: 0, args: 0 });
  });

  it("reports a gap to onGap, or else as an error", async (t) => {
    const [server, room, gaps] = [open().of("/brief"), unique(), []];
    const { next } = await server.history(room);
    await server.publish(room, "n", "expired");
    await until(async () => !(await server.history(room, { after: next })).complete);
    await failsWith(server.follow(room, { after: next }).next(), "gap");
    const log = collect(t, server, room, { after: next, onGap: (gap) => gaps.push(gap) });
    await until(async () => (await server.publish(room, "n", "later")) && log.length);
    assert.deepEqual([gaps[0], log[0]], [{ rooms: [room] }, "later"]);
  });

  it("lists members, renews tokens and revokes them", async (t) => {
    const [server, room, identity] = [open(), unique(), unique("user")];
    let role = "guest";
    const client = connect(t, () => role && signer.user(identity, { data: { role } }));
    await follow(client, room);
    assert.deepEqual(await server.members(room), [{ id: client.state.get().id, identity, data: { role }, state: "connected" }]);
    role = "admin";
    await server.renewTokens(identity);
    await until(async () => (await server.members(room))[0].data.role === "admin");
    role = null;
    await server.revoke({ identity });
    await becomes(() => client.state.get().error?.code, "token_revoked");
  });

  it("does not delay a namespace while another one waits", async () => {
    const stalling = (url, init) => (init.body.includes("/stalled") ? once(init.signal, "abort").then(() => Promise.reject(init.signal.reason)) : fetch(url, init));
    const server = open({ fetch: stalling, timeout: 5000 });
    const stalled = failsWith(server.of("/stalled").publish("a", "n"), "unknown_outcome").then(() => "stalled");
    assert.notEqual(await Promise.race([stalled, server.publish(unique(), "n")]), "stalled");
    await stalled;
  });

  it("names the cause of each failure, and says whether a write may have been applied", async (t) => {
    const closed = await startProxy([]);
    closed.close();
    const [broken, page] = [await listen(t, (request) => request.socket.destroy()), await listen(t, (_, response) => response.end("<html>"))];
    for (const [options, code, readCode, message] of [
      [{ token: "wrong" }, "unauthenticated", "unauthenticated", /token/],
      [{ url: closed.url, timeout: 500 }, "unavailable", "unavailable", /cannot reach http.*ECONNREFUSED/],
      [{ url: broken, timeout: 500 }, "unknown_outcome", "unavailable", /cannot reach http/],
      [{ url: page }, "invalid", "invalid", /expected: the API port/],
      [{ url: `http://127.0.0.1:${cluster.nodes[0].port}` }, "invalid", "invalid", /expected: the API port/],
    ]) {
      const server = open(options);
      await assert.rejects(server.publish("a", "n"), { code, message });
      await assert.rejects(server.revoke({ identity: "nobody" }), { code, message });
      await assert.rejects(server.history("a"), { code: readCode, message });
      if (readCode !== "unavailable") await assert.rejects(server.follow("a").next(), { code, message });
    }
  });

  it("keeps a rejection certain if the last retry starts just before the timeout", async () => {
    const headers = { "roomcast-version": "0.5" };
    const rejecting = (_url, { signal }) => new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      setTimeout(() => resolve(Response.json({ ok: false, error: { code: "overloaded", message: "busy" } }, { status: 503, headers })), 60);
    });
    // The first retry follows at once, because there is a second address.
    const server = open({ url: ["http://127.0.0.1:1", "http://127.0.0.1:2"], fetch: rejecting, timeout: 100 });
    await failsWith(server.revoke({ identity: "nobody" }), "overloaded");
    await failsWith(server.publish("a", "n"), "overloaded");
  });

  it("stops waiting for nodes that all refuse connections, unless a publish is to wait", async () => {
    const closed = await startProxy([]);
    closed.close();
    let isDown = true;
    const server = open({ timeout: 600_000, fetch: (url, init) => fetch(isDown ? closed.url : url, init) });
    const room = unique();
    const patient = server.publish(room, "n", "patient", { waitForCluster: true });
    // These publishes need two batches.
    const calls = [server.history(room), ...range(1001).map((number) => server.publish(room, "n", number))];
    await Promise.all(calls.map((call) => failsWith(call, "unavailable")));
    isDown = false;
    await patient;
    assert.deepEqual(await readAll(server, room), ["patient"]);
  });

  it("rejects a missing value before it can select every socket or another namespace", async () => {
    const server = open();
    for (const rooms of [[], "", undefined, [null]]) await failsWith(server.publish(rooms, "n"), "invalid");
    for (const data of [1n, new Blob([])]) await failsWith(server.publish("a", "n", data), "invalid");
    for (const call of [["a", undefined], ["a", "n", 1, { except: [undefined] }], ["a", "n", 1, { key: {} }]]) await failsWith(server.publish(...call), "invalid");
    for (const wrong of [() => server.of(undefined), () => open({ url: "127.0.0.1:4001" }), () => open({ url: [] }), () => open({ token: "app all x" })]) {
      assert.throws(wrong, { code: "invalid" });
    }
    assert.deepEqual(server.requests, []);
  });

  it("rejects a room name with half of a surrogate pair", async () => {
    const [server, cut] = [open(), "chat:party😀".slice(0, 11)];
    const answers = new Answers(server);
    for (const call of [
      () => server.publish(cut, "n"),
      () => server.publish("a", "n", 1, { except: [cut] }),
      () => server.history(cut),
      () => server.follow(cut),
      () => server.members(cut),
      () => signer.room("ada", cut),
      () => answers.record(cut, ReadableStream.from([])),
      () => answers.resume(cut),
    ]) await assert.rejects(async () => call(), { code: "invalid" }, String(call));
    assert.deepEqual(server.requests, []);
  });
});

concurrently("a signer", () => {
  it("signs claims and room tokens that the node accepts", async (t) => {
    const [team, room] = [unique("t"), unique("private:")];
    const client = connect(t, (wanted) => (wanted.room ? signer.room("ada", wanted.room, { allow: ["publish"] }) : signer.user("ada", { claims: { teams: [team] } })));
    const { log } = await follow(client, [`team:${team}`, room]);
    await client.publish(room, "n", 1);
    await becomes(() => log, [1]);
  });

  it("signs a room token that allows only small signals with one name", async (t) => {
    const [room, limits, errors] = [unique("private:"), { allow: ["signal"], events: ["typing"], bytesMax: 256 }, []];
    const getToken = (wanted) => (wanted.room ? signer.room("ada", room, limits) : signer.user("ada"));
    const [client, reader] = [new Client(cluster.nodes[0].url, { getToken, onError: ({ code }) => errors.push(code) }), connect(t, getToken)];
    t.after(() => client.close());
    const [{ signals }] = await Promise.all([follow(reader, room), follow(client, room)]);
    await failsWith(client.publish(room, "typing"), "forbidden");
    client.signal(room, "other");
    client.signal(room, "typing", "x".repeat(300));
    await becomes(() => errors.toSorted(), ["forbidden", "too_large"]);
    await until(() => client.signal(room, "typing", "short") ?? signals.length);
    assert.equal(signals[0].data, "short");
    await failsWith(signer.room("ada", room, { allow: ["publish"], bytes_max: 256 }), "invalid");
  });

  it("signs with a private key", async (t) => {
    const pem = { format: "pem" };
    const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256", publicKeyEncoding: { type: "spki", ...pem }, privateKeyEncoding: { type: "pkcs8", ...pem } });
    const other = await startCluster({ policy: POLICY, settings: { jwt_key_file: cluster.write("key.pem", publicKey) } });
    t.after(other.stop);
    const getToken = () => new TokenSigner({ privateKey, audience: AUDIENCE }).user("ada");
    const client = new Client(`http://127.0.0.1:${other.nodes[0].port}`, { getToken });
    await client.publish(unique(), "n").finally(() => client.close());
  });

  it("rejects a weak secret, a missing audience or identity, and reserved claims", async () => {
    for (const options of [{}, { secret: "short" }, { privateKey: "text" }, { secret: cluster.secret, audience: undefined }]) {
      assert.throws(() => new TokenSigner({ audience: AUDIENCE, ...options }), { code: "invalid" });
    }
    await failsWith(signer.user(undefined), "invalid");
    await failsWith(signer.user("ada", { claims: { sub: "admin" } }), "invalid");
    await failsWith(new TokenSigner({ secret: cluster.secret, algorithm: "ES256", audience: AUDIENCE }).user("ada"), "invalid");
  });
});

it("the server package adds nothing to a browser's bundle", async () => {
  const contents = 'export * from "./index.js"; export * from "./react.js";';
  const { metafile } = await build({ stdin: { contents, resolveDir: "dist" }, bundle: true, write: false, metafile: true, external: ["react"] });
  assert.deepEqual(Object.keys(metafile.inputs).filter((path) => /dist\/server|jose|asn1js|eventsource/.test(path)), []);
});

serially("through a killed node", () => {
  it("publishes and follows each event once and in order", async (t) => {
    const [server, room] = [open(), unique()];
    const log = collect(t, server, room, { after: (await server.history(room)).next });
    const calls = [];
    const publish = (count) => range(0, count).forEach(() => calls.push(server.publish(room, "n", calls.length)));
    for (const round of [1, 2]) {
      publish(100);
      await until(() => log.length === calls.length);
      publish(100);
      const node = cluster.nodes.find(({ api }) => server.requests.findLast((url) => round === 1 || url.includes("follow")).includes(api));
      await node.kill();
      publish(100);
      await Promise.all(calls);
      await node.start();
    }
    await becomes(() => log, range(0, 600));
  });
});
