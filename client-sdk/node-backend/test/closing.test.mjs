// What `io.close()` does with work that is in progress.
import assert from "node:assert/strict";
import { Agent } from "node:http";
import { test } from "node:test";
import { application, client, heard, sleep, stranger, survive, until } from "./world.mjs";

/** Restarts the application while a client sends every `stepMs`. Checks that each event is handled once and in order. */
async function restartWhileSending(t, { stepMs, middleware, options, clientOptions }) {
  const handled = [], sent = [];
  const start = () => application(t, (io) => io.on("connection", (socket) => {
    if (middleware) socket.use(middleware);
    socket.on("number", (number) => handled.push(number));
  }), options);
  const first = await start(), user = await client(t, "/", clientOptions);
  const sending = globalThis.setInterval(() => user.emit("number", sent.push(sent.length + 1)), stepMs);
  t.after(() => globalThis.clearInterval(sending));
  await until(() => handled.length);
  await first.close();
  await sleep(30);
  globalThis.clearInterval(sending);
  await start();
  await until(() => handled.includes(sent.length));
  assert.deepEqual(handled, sent);
}

test("a client that upgrades to WebSocket during a deploy loses no event", async (t) => {
  // On this slow network, the client always has events that wait for its previous POST.
  const agent = new class extends Agent {
    addRequest(request, options) {
      setTimeout(() => super.addRequest(request, options), request.hasHeader("upgrade") ? 400 : 50 * (request.method === "POST"));
    }
  }();
  await restartWhileSending(t, { stepMs: 5, clientOptions: { transports: ["polling", "websocket"], agent } });
});

for (const adopt of [false, true]) {
  test(`events in an asynchronous socket middleware are handled, adopt: ${adopt}`, async (t) => {
    const middleware = (_, next) => setTimeout(next, 50);
    await restartWhileSending(t, { stepMs: 10, middleware, options: { adopt }, clientOptions: { reconnectionDelay: 1000 } });
  });

  test(`an asynchronous disconnect listener finishes before the server has closed, adopt: ${adopt}`, async (t) => {
    let hasFinished = false;
    const server = await application(t, (io) => io.on("connection", (socket) => socket.on("disconnect", async () => {
      await sleep(1500);
      hasFinished = true;
    })), { adopt }, { connectionStateRecovery: {} });
    await client(t);
    await server.close();
    assert.ok(hasFinished);
  });

  test(`an asynchronous listener finishes before its socket ends, adopt: ${adopt}`, async (t) => {
    let hasStarted = false;
    const start = () => application(t, (io) => io.on("connection", (socket) => socket.on("save", async () => {
      hasStarted = true;
      await sleep(600);
      socket.data.isSaved = true;
      socket.join("saved");
      io.to("saved").emit("saved");
    })), { adopt }, { connectionStateRecovery: {} });
    const first = await start(), user = await client(t), { id } = user, saved = heard(user, "saved"), second = await start();
    user.emit("save");
    await until(() => hasStarted);
    await first.close();
    const socket = await until(() => second.sockets.sockets.get(id));
    assert.deepEqual([socket.data, socket.rooms.has("saved")], [{ isSaved: true }, true]);
    await until(() => saved.length);
  });
}

test("an asynchronous disconnect listener can still emit", async (t) => {
  let hasLeft = false;
  await application(t, (io) => io.of("/watchers").on("left", () => { hasLeft = true; }));
  const io = await application(t, (server) => server.of("/watchers") && server.of("/users").on("connection", (socket) => {
    socket.once("disconnect", async () => {
      await sleep(600);
      server.of("/watchers").serverSideEmit("left");
    });
  }));
  await client(t, "/users", { reconnection: false });
  await io.close();
  await until(() => hasLeft);
});

test("asynchronous listeners are listed, removed and called as usual", async (t) => {
  const io = await application(t, () => undefined, { namespaces: ["/"] }), user = await client(t), socket = io.sockets.sockets.get(user.id), calls = [];
  async function listener(value) {
    calls.push([this.id, value]);
  }
  socket.on("removed", listener).once("removed", listener).once("once", listener).on("end", (ack) => ack());
  assert.deepEqual(socket.listeners("removed"), [listener, listener]);
  socket.off("removed", listener).off("removed", listener);
  await user.emit("removed", 1).emit("once", 2).emit("once", 3).emitWithAck("end");
  assert.deepEqual([calls, socket.listenerCount("once")], [[[user.id, 2]], 0]);
});

test("an idle namespace does not cut off the acknowledgement of another", async (t) => {
  let acknowledge;
  const io = await application(t, (server) => server.on("connection", (socket) => socket.on("slow", (ack) => { acknowledge = ack; })));
  const user = await client(t), idle = user.io.socket("/idle");
  io.of("/idle");
  t.after(() => idle.disconnect());
  await until(() => idle.connected);
  const acknowledged = user.emitWithAck("slow");
  await until(() => acknowledge);
  const [result] = await Promise.all([acknowledged, io.close(), sleep(500).then(() => acknowledge("ok"))]);
  assert.equal(result, "ok");
});

test("a client in a middleware waits for the next process", async (t) => {
  let admit;
  const first = await application(t, (io) => io.use((_, next) => { admit = next; })), user = stranger(t);
  await until(() => admit);
  await Promise.all([first.close(), sleep(300).then(() => admit())]);
  await sleep(300);
  assert.equal(user.connected, false);
  await application(t, () => undefined, { namespaces: ["/"] });
  await until(() => user.connected);
});

test("what runs after the close is reported", async (t) => {
  const errors = [];
  let pass;
  const setUp = (io) => io.on("connection", (socket) => socket.use((_, next) => { pass = next; }));
  const io = await application(t, setUp, { onError: ({ message }) => errors.push(message) });
  (await client(t)).emit("stuck");
  await until(() => pass);
  await io.close();
  pass();
  await io.fetchSockets();
  await until(() => errors.length === 2);
  assert.match(errors.join(), /"stuck" is not handled.*fetchSockets lacks/);
});

test("the listener of a socket that ended before the close finishes", async (t) => {
  let state;
  const io = await application(t, (server) => server.on("connection", (socket) => socket.on("disconnect", async () => {
    state = "started";
    await sleep(600);
    state = "finished";
  })));
  (await client(t)).disconnect();
  await until(() => state);
  await io.close();
  assert.equal(state, "finished");
});

for (const place of ["on", "once", "connection"]) {
  test(`a close waits for the promise of a plain function, which a compiler makes of an async one: ${place}`, async (t) => {
    const steps = [], work = () => steps.push("started") && sleep(1500).then(() => steps.push("finished"));
    const io = await application(t, (io) => io.of("/compiled").on("connection", place === "connection" ? work : (socket) => { socket[place]("work", work); }));
    (await client(t, "/compiled")).emit("work");
    await until(() => steps.length);
    await io.close();
    assert.deepEqual(steps, ["started", "finished"]);
  });
}

test("a listener's rejection is unhandled exactly if the application does not handle it, and its query is not started", async (t) => {
  const failure = new Error("the listener has failed"), seen = survive(t, failure), then = t.mock.fn();
  await application(t, (io) => io.of("/rejections").on("connection", (socket) => {
    socket.on("query", () => ({ then })).on("unhandled", () => Promise.reject(failure)).on("last", (ack) => ack()).on("handled", () => {
      const shared = Promise.reject(failure);
      shared.catch(() => undefined);
      return shared;
    });
  }));
  const user = await client(t, "/rejections");
  await user.emit("query").emit("handled").emit("unhandled").emitWithAck("last");
  await until(() => seen.length);
  assert.deepEqual([seen, then.mock.callCount()], [["unhandledRejection"], 0]);
});
