import assert from "node:assert/strict";
import { test } from "node:test";
import { application, client, heard, joined, sleep, stranger, until } from "./world.mjs";

test("an ordinary chat: middlewares, rooms, answers, at every node", async (t) => {
  await application(t, (io) => {
    io.use((socket, next) => {
      const { name } = socket.handshake.auth;
      socket.data.name = name;
      next(name ? undefined : Object.assign(new Error("who are you?"), { data: { code: 7 } }));
    });
    io.on("connection", (socket) => {
      socket.join("lobby");
      socket.on("line", (text, answer) => {
        io.to("lobby").emit("line", socket.data.name, text);
        answer("ok", socket.id);
      });
    });
  });
  const refused = stranger(t);
  const error = await new Promise((resolve) => { refused.once("connect_error", resolve); });
  assert.deepEqual([error.message, error.data], ["who are you?", { code: 7 }]);

  const people = await Promise.all(["ada", "grace", "edsger"].map((name) => client(t, "/", { auth: { name } })));
  const lines = people.map((person) => heard(person, "line"));
  await joined("/", "lobby", people);
  const answers = await Promise.all(people.map((person, i) => new Promise((resolve) => {
    person.emit("line", `hello ${i}`, (...answer) => resolve([...answer, lines[i].length > 0]));
  })));
  // The answer comes after what the handler has said before.
  assert.deepEqual(answers, people.map(({ id }) => ["ok", id, true]));
  await until(() => lines.every((all) => all.length === 3));
  assert.deepEqual(lines[1], lines[0], "all get the same order");
  assert.deepEqual(lines[2], lines[0], "all get the same order");
});

test("what a handler does keeps its order without await", async (t) => {
  await application(t, (io) => {
    io.of("/order").on("connection", (socket) => {
      socket.on("go", (count) => {
        socket.join("r");
        for (let i = 0; i < count; i++) io.of("/order").to("r").emit("n", i);
        socket.emit("own", count);
        socket.leave("r");
        io.of("/order").to("r").emit("n", "never");
      });
    });
  });
  const one = await client(t, "/order");
  const numbers = heard(one, "n"), own = heard(one, "own");
  one.emit("go", 2000);
  await until(() => own.length && numbers.length >= 2000);
  await sleep(50);
  assert.deepEqual(numbers, Array.from({ length: 2000 }, (_, i) => i));
});

test("answers late, never, and with binary; and the client's own", async (t) => {
  const order = [];
  const io = await application(t, (io) => {
    io.of("/answers").on("connection", (socket) => {
      socket.on("late", (ms, answer) => until(() => order.includes("echo")).then(() => setTimeout(answer, ms, ms)));
      socket.on("never", () => undefined);
      socket.on("echo", (...args) => args.pop()(...args));
    });
  });
  const one = await client(t, "/answers");
  one.emit("never", () => order.push("never"));
  one.emit("late", 300, () => order.push("late"));
  one.emit("echo", Buffer.from([1, 2]), { deep: [Buffer.from([3])] }, (bytes, { deep }) => {
    order.push("echo", [...bytes], [...deep[0]]);
  });
  await until(() => order.includes("late"));
  assert.deepEqual(order, ["echo", [1, 2], [3], "late"]);

  one.on("question", (bytes, answer) => answer([...bytes], Buffer.from("yes")));
  const [socket] = io.of("/answers").sockets.values();
  assert.equal(socket.id, one.id);
  const answer = await new Promise((resolve) => { socket.emit("question", Buffer.from([9]), (...all) => resolve(all)); });
  assert.deepEqual([answer[0], String(answer[1])], [[9], "yes"]);
  await assert.rejects(socket.timeout(100).emitWithAck("unheard"), /timed out/);
  assert.deepEqual(await io.of("/answers").timeout(20_000).emitWithAck("question", Buffer.from([5])), [[5]]);
});

test("two processes see each other's sockets, rooms and words", async (t) => {
  const set = (mark) => (io) => {
    io.of("/two").on("connection", (socket) => {
      socket.data.mark = mark;
      socket.on("where", (answer) => answer(mark, [...socket.rooms].length));
    });
    io.of("/two").on("hello", (text, answer) => answer(`${mark} ${text}`));
  };
  const first = (await application(t, set("first"))).of("/two"), second = (await application(t, set("second"))).of("/two");
  const people = await Promise.all(Array.from({ length: 12 }, () => client(t, "/two")));
  await until(() => first.sockets.size + second.sockets.size === 12);
  assert.ok(first.sockets.size > 0 && second.sockets.size > 0, "they share the load");
  await until(async () => (await first.fetchSockets()).filter(({ data }) => data.mark).length === 12);
  const all = await first.fetchSockets();
  assert.deepEqual(all.map(({ id }) => id).sort(), people.map(({ id }) => id).sort());
  assert.equal(all.filter(({ data }) => data.mark === "second").length, second.sockets.size);

  first.socketsJoin("everybody");
  await until(async () => (await second.in("everybody").fetchSockets()).length === 12);
  const rooms = await Promise.all(people.map((person) => person.emitWithAck("where")));
  assert.ok(rooms.every((count) => count === "first" || count === "second" || count), "answered");
  await until(() => [...second.sockets.values()].every((socket) => socket.rooms.has("everybody")));

  assert.deepEqual(await first.serverSideEmitWithAck("hello", "there"), ["second there"]);

  const told = people.map((person) => heard(person, "x"));
  second.to("everybody").except(people[0].id).emit("x", 1);
  await until(() => told.slice(1).every((all) => all.length === 1));
  assert.equal(told[0].length, 0);

  const gone = people.map((person) => heard(person, "disconnect"));
  second.in("everybody").disconnectSockets();
  await until(() => gone.every((all) => all.length === 1) && first.sockets.size + second.sockets.size === 0);
  assert.equal([gone[0][0]].flat()[0], "io server disconnect");
});

test("a socket belongs to the process that has admitted it", async (t) => {
  const admitted = [], connected = [];
  const set = (mark) => (io) => {
    io.of("/bound").use((socket, next) => {
      admitted.push(`${mark} ${socket.id}`);
      next();
    });
    io.of("/bound").on("connection", (socket) => connected.push(`${mark} ${socket.id}`));
  };
  await application(t, set("a"));
  await application(t, set("b"));
  // Polling first: most sessions move to another node when they upgrade.
  await Promise.all(Array.from({ length: 20 }, () => client(t, "/bound", { transports: ["polling", "websocket"] })));
  await until(() => connected.length === 20);
  await sleep(300);
  assert.deepEqual(connected.sort(), admitted.sort());
  assert.equal(admitted.length, 20);
});

test("namespaces by pattern, middlewares of the engine, disconnects", async (t) => {
  const reasons = [];
  await application(t, (io) => {
    io.engine.use((request, _, next) => {
      request.session = { user: request.headers["x-user"] };
      next();
    });
    io.of(/^\/game-\d+$/).on("connection", (socket) => {
      socket.emit("user", socket.request.session.user, socket.nsp.name);
      socket.on("disconnect", (reason) => reasons.push(reason));
      socket.on("leave", () => socket.disconnect());
    });
  });
  const options = { extraHeaders: { "x-user": "ada" } };
  const one = stranger(t, "/game-7", options);
  assert.deepEqual(await new Promise((resolve) => { one.on("user", (...all) => resolve(all)); }), ["ada", "/game-7"]);
  one.disconnect();
  await until(() => reasons.length === 1);
  const two = await client(t, "/game-8", options);
  two.emit("leave");
  await until(() => reasons.length === 2);
  assert.deepEqual(reasons, ["client namespace disconnect", "server namespace disconnect"]);
  await until(() => two.disconnected);
});
