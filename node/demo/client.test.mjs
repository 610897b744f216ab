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
await import("./roomcast.min.js");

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

test("it connects to a namespace of another server", () => {
  const socket = io("http://other:4000/chat", { auth: { token: "t" } });
  assert.match(wires[0].url, /^ws:\/\/other:4000\/socket\.io\//);
  wires[0].open('/chat,{"sid":"s"}');
  assert.deepEqual(wires[0].sent, ['40/chat,{"token":"t"}']);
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

test("onAny and the callback of emit run in the order of the packets", () => {
  const { socket } = connect();
  const calls = [];
  socket.onAny((...event) => calls.push(event));
  wires[0].open('{"sid":"s"}');
  for (const room of ["lobby", "lost"]) socket.emit("join", room, (reply) => calls.push(reply));
  assert.equal(wires[0].sent[1], '420["join","lobby"]');
  wires[0].say('42["chat",1]', '430["joined"]', '42["other",2,3]');
  socket.disconnect();
  assert.deepEqual(calls, [["chat", 1], "joined", ["other", 2, 3]]);
});

test("without reconnection, a failed attempt is not repeated and is not a rejection", async (t) => {
  const { socket, told } = connect({ reconnection: false });
  t.after(() => socket.disconnect());
  wires[0].close();
  await soon();
  assert.deepEqual([told[0][0], socket.active, wires.length], ["connect_error", true, 1]);
});

test("@roomcast/client gets the size limit, resumes its session, and gets a rejection's code", async (t) => {
  const client = new globalThis.Roomcast.Client("/", { onError() {}, timeout: 5000, socket: { reconnectionDelay: 0 } });
  t.after(() => client.close());
  const handshake = async (index) => {
    for (let attempt = 0; attempt < 500 && !wires[index]; attempt++) await soon();
    wires[index].say('0{"pingInterval":25000,"pingTimeout":20000,"maxPayload":200}');
  };
  client.connect();
  await handshake(0);
  wires[0].say('40{"sid":"s","pid":"p"}', '42["roomcast:session",{"id":"s","pid":"p","version":"0.5"},{"at":1,"resume":"z.1.0","rooms":[]}]');
  await assert.rejects(client.publish("lobby", "chat", "x".repeat(200)), { code: "too_large" });
  wires[0].close();
  await handshake(1);
  assert.equal(wires[0].sent.length, 1, "a DISCONNECT packet would end the session");
  assert.match(wires[1].sent[0], /"pid":"p","offset":"z.1.0"/);
  wires[1].say('44{"message":"no","data":{"code":"token_invalid"}}');
  await assert.rejects(client.publish("lobby", "chat"), { code: "token_invalid" });
});

test("the client reconnects when a draining node asks it to", async () => {
  const { socket } = connect();
  wires[0].open('{"sid":"s"}');
  wires[0].say('0{"sid":"e","pingInterval":0,"pingTimeout":0}');
  assert.equal(socket.connected, false);
  assert.deepEqual(wires[0].sent, ["40{}"]);
  await soon();
  assert.equal(wires.length, 2);
  socket.disconnect();
});
