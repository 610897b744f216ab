// The check of the nodes' version, against a scripted API port. Needs no nodes.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { createServer } from "node:http2";
import { test } from "node:test";
import protobuf from "protobufjs";
import { Server } from "socket.io";
import { createAdapter, Emitter, useRoomcast } from "../dist/esm/index.js";
import { descriptors } from "../dist/esm/protocol/descriptors.js";
import { until } from "./world.mjs";

const root = protobuf.Root.fromJSON(descriptors);
const RESPONSES = {
  Serve: ["ToBackend", { welcome: { backendId: "b", limits: { eventBytesMax: 1000, roomNameBytesMax: 100 } } }],
  PublishBatch: ["PublishBatchResponse", { outcomes: [{ published: { offset: "e.1.0" } }] }],
  History: ["HistoryResponse", { offset: "e.1.0" }],
  Follow: ["Followed", { offset: "e.1.0" }],
};
const OLD = [[undefined, /runs Roomcast 0\.4 or earlier .* needs 0\.5 or later; upgrade the nodes/], ["0.3", /runs Roomcast 0\.3, but/]];
const FORBIDDEN = { "grpc-status": 7, "grpc-message": "no", "roomcast-code": "forbidden" };
/** What a proxy sends in place of a node. */
const PAGES = [{ ":status": 502, "content-type": "text/html" }, { "content-type": "text/html" }, { "grpc-status": 14 }];

/** `script` returns the headers for a method. The response is successful unless they have a status or another content type. */
async function port(t, script) {
  const calls = [], errors = [];
  const server = createServer().on("session", (session) => t.after(() => session.destroy())).on("stream", (stream, { ":path": path }) => {
    const method = path.split("/").at(-1), headers = script(method), [type, message] = RESPONSES[method];
    calls.push(method);
    stream.on("error", () => undefined).resume();
    const isFailure = "grpc-status" in headers || "content-type" in headers;
    stream.respond({ "content-type": "application/grpc", ...headers }, { endStream: isFailure, waitForTrailers: !isFailure });
    if (isFailure) return;
    const body = root.lookupType(type).encode(message).finish();
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": 0 }));
    stream[["Serve", "Follow"].includes(method) ? "write" : "end"](Buffer.concat([Buffer.from([0, 0, 0, 0, body.length]), body]));
  }).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return { calls, errors, options: { nodes: [`127.0.0.1:${server.address().port}`], onError: (error) => errors.push(error) } };
}

const stating = (version) => version ? { "roomcast-version": version } : {};

function backend(t, options) {
  const io = new Server(), roomcast = useRoomcast(io, { ...options, namespaces: ["/"] });
  t.after(() => io.close());
  return { io, roomcast };
}

for (const [version, message] of OLD) {
  for (const rejection of [{}, FORBIDDEN]) {
    const node = `a node of version ${version} that ${rejection === FORBIDDEN ? "rejects" : "accepts"} it`;

    test(`useRoomcast stops at ${node}`, async (t) => {
      const { calls, errors, options } = await port(t, () => ({ ...stating(version), ...rejection }));
      const { io, roomcast } = backend(t, options);
      io.emit("early");
      await assert.rejects(roomcast.start(), { code: "version_mismatch", message });
      await assert.rejects(io.fetchSockets(), { code: "version_mismatch" });
      io.emit("late");
      await until(() => errors.length === 3);
      assert.deepEqual(errors.map(({ code, event }) => [code, event]), [undefined, "early", "late"].map((event) => ["version_mismatch", event]));
      assert.deepEqual(calls, ["Serve"]);
    });

    test(`an emitter sends one request to ${node}, and fails only what was not applied`, async (t) => {
      const { calls, errors, options } = await port(t, () => ({ ...stating(version), ...rejection }));
      const emitter = new Emitter(options);
      for (const event of ["first", "second"]) {
        emitter.emit(event);
        await emitter.close();
      }
      assert.deepEqual(errors.map(({ event }) => event), rejection === FORBIDDEN ? ["first", "second"] : ["second"]);
      for (const error of errors) assert.match(`${error.code} ${error.message}`, new RegExp(`^version_mismatch .*${message.source}`));
      assert.deepEqual(calls, ["PublishBatch"]);
    });
  }
}

test("a mismatch does not hide an unknown outcome", async (t) => {
  const { errors, options } = await port(t, () => ({ "grpc-status": 4, "roomcast-code": "timeout" }));
  const emitter = new Emitter(options);
  emitter.emit("first");
  await emitter.close();
  assert.deepEqual(errors.map(({ code, message }) => [code, OLD[0][1].test(message)]), [["unknown_outcome", true]]);
});

for (const method of ["History", "Follow"]) {
  test(`an adapter stops if the node of its ${method} is too old`, async (t) => {
    const { calls, errors, options } = await port(t, (called) => stating(called === method ? undefined : "0.5"));
    const io = new Server(http.createServer(), { adapter: createAdapter({ ...options, channel: "/channel" }) });
    t.after(() => io.close());
    await until(() => errors.length);
    io.emit("late");
    await until(() => errors.length === 2);
    assert.deepEqual(errors.map(({ code, event }) => [code, event]), [["version_mismatch", undefined], ["version_mismatch", "late"]]);
    if (method === "History") assert.deepEqual(calls, ["History"]);
  });
}

for (const version of ["0.5", "0.10", "1.0"]) {
  test(`a node of version ${version} is accepted, also after a proxy's errors`, async (t) => {
    const pages = { Serve: [...PAGES], PublishBatch: [...PAGES] };
    const { calls, errors, options } = await port(t, (method) => pages[method].shift() ?? stating(version));
    const emitter = new Emitter(options), { io, roomcast } = backend(t, options);
    // The scripted node confirms no registration, so only the stream's Welcome shows that it is accepted.
    void roomcast.start();
    await until(() => io.sockets.adapter.uplink.link.welcome);
    for (const event of ["first", "second"]) {
      emitter.emit(event);
      await emitter.close();
    }
    assert.deepEqual([errors, calls.length], [[], 2 * PAGES.length + 3]);
  });
}
