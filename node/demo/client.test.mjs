// The client that stands in for the official one, against literal frames.

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

let wires;

class Wire {
  sent = [];

  constructor(url) {
    this.url = String(url);
    wires.push(this);
  }

  send(text) {
    this.sent.push(text);
  }

  close() {
    this.onclose?.();
  }

  say(...packets) {
    for (const data of packets) this.onmessage({ data });
  }

  open(connect) {
    this.say('0{"sid":"e","pingInterval":25000,"pingTimeout":20000}');
    this.say(`40${connect}`);
  }
}

globalThis.WebSocket = Wire;
globalThis.location = { href: "http://host:3000/?nick=ada" };
await import("./client.js");

beforeEach(() => {
  wires = [];
});

// A socket that comes back at once, and what it told.
function connect(options = {}) {
  const socket = io("/", { reconnectionDelay: 0, reconnectionDelayMax: 0, ...options });
  const told = [];
  for (const event of ["connect", "disconnect", "connect_error", "chat"])
    socket.on(event, (...args) => told.push([event, ...args]));
  return { socket, told };
}

const soon = () => new Promise((done) => setTimeout(done, 20));

test("another server, and an auth that is asked for at every connect", async () => {
  let asked = 0;
  const auth = (then) => setTimeout(then, 0, { token: `t${(asked += 1)}` });
  const socket = io("http://other:4000/chat", { reconnectionDelay: 0, auth });
  assert.match(wires[0].url, /^ws:\/\/other:4000\/socket\.io\//);
  wires[0].say('0{"sid":"e","pingInterval":25000,"pingTimeout":20000}');
  await soon();
  wires[0].close();
  await soon();
  wires[1].say('0{"sid":"e","pingInterval":25000,"pingTimeout":20000}');
  await soon();
  assert.deepEqual([wires[0].sent, wires[1].sent], [['40/chat,{"token":"t1"}'], ['40/chat,{"token":"t2"}']]);
  socket.disconnect();
});

test("it comes back with its pid and the offset of its last event", async () => {
  const { socket, told } = connect({ auth: { identity: "ada" } });
  assert.equal(wires[0].url, "ws://host:3000/socket.io/?EIO=4&transport=websocket&recovery=1");
  wires[0].open('{"sid":"s","pid":"p"}');
  wires[0].say("2", '42["chat","hello","z.1.0"]', '427["chat","asked"]');
  assert.deepEqual(wires[0].sent, ['40{"identity":"ada"}', "3"]);
  wires[0].close();
  await soon();
  wires[1].open('{"sid":"s","pid":"p"}');
  assert.deepEqual(wires[1].sent, ['40{"identity":"ada","pid":"p","offset":"z.1.0"}']);
  assert.equal(socket.recovered, true);
  socket.disconnect();
  assert.deepEqual(told, [
    ["connect"],
    ["chat", "hello", "z.1.0"],
    ["chat", "asked"],
    ["disconnect", "transport close"],
    ["connect"],
    ["disconnect", "io client disconnect"],
  ]);
  await soon();
  assert.equal(wires.length, 2, "it does not come back");
});

test("a question waits for a connection, and fails with the one that it was sent on", async () => {
  const { socket } = connect();
  const early = socket.timeout(1000).emitWithAck("join", "lobby");
  wires[0].open('{"sid":"s"}');
  assert.equal(wires[0].sent[1], '420["join","lobby"]');
  wires[0].say('430[{"ok":true}]');
  assert.deepEqual(await early, { ok: true });
  const lost = assert.rejects(socket.timeout(1000).emitWithAck("join", "b"), /disconnected/);
  wires[0].close();
  await lost;
  await assert.rejects(socket.timeout(1).emitWithAck("join", "c"), /timed out/);
  await soon();
  wires[1].open('{"sid":"s"}');
  assert.equal(wires[1].sent.length, 1, "nobody waits for it any more");
  socket.disconnect();
});

test("a packet with binary values arrives with placeholders", async () => {
  const { socket, told } = connect();
  wires[0].open('{"sid":"s"}');
  const page = socket.timeout(1000).emitWithAck("history", "lobby");
  const placeholder = { _placeholder: true, num: 0 };
  const [json, bytes] = [JSON.stringify(placeholder), new ArrayBuffer(1)];
  wires[0].say(`451-["chat",${json}]`, bytes, `461-0[${json}]`, bytes);
  assert.deepEqual([told.at(-1), await page], [["chat", placeholder], placeholder]);
  socket.disconnect();
});

test("a refusal is final", async () => {
  const { socket, told } = connect();
  wires[0].say('0{"pingInterval":1,"pingTimeout":1000}', '44{"message":"Invalid namespace"}');
  assert.equal(told[0][1].message, "Invalid namespace");
  await soon();
  assert.deepEqual([socket.active, wires.length], [false, 1]);
});
