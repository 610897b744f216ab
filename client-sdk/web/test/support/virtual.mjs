// A network and a node in virtual time, for outages of minutes. The node handles only joins, backward reads and publishes.
import FakeTimers from "@sinonjs/fake-timers";
import { Client } from "@roomcast/client";
import { Transport } from "engine.io-client";

/** The node's defaults. It delays a connection's requests beyond 200 per second. */
const [PING_MS, REQUEST_MS, LEADER_WAIT_MS] = [25_000, 5, 5000];

/**
 * What can fail for a while:
 * - `refused`: the connections close, and new ones fail at once.
 * - `dead`: the connections never carry a packet again, and new ones hang.
 * - `stalled`: all packets arrive after the outage.
 * - `leaderless`, `full`: the node rejects every publish, late or at once.
 * - `limited`: the node accepts two publishes per second.
 */
export const OUTAGES = ["refused", "dead", "stalled", "leaderless", "full", "limited"];

const rejection = (code, retry_after_ms) => ({ ok: false, error: { code, message: code, retry_after_ms } });
const offsetOf = (index) => `e.${index.toString(36)}.0`;

class Connection extends Transport {
  name = "websocket";
  /** The packets on their way in each direction. */
  #ways = { up: [], down: [] };
  #busyUntil = 0;
  #ping;

  doOpen() {
    const { world } = this.opts;
    world.connections.add(this);
    this.isDead = world.outage === "dead";
    if (world.outage === "refused") return void setTimeout(() => this.onError("refused"));
    this.#carry("down", 2 * world.roundTripMs, () => {
      this.onOpen();
      this.onData(`0${JSON.stringify({ sid: "s", upgrades: [], pingInterval: PING_MS, pingTimeout: world.pingTimeoutMs, maxPayload: 1e6 })}`);
      this.#ping = setInterval(() => this.#send("2"), PING_MS);
    });
  }

  doClose() {
    this.isDead = true;
    clearInterval(this.#ping);
    this.opts.world.connections.delete(this);
  }

  write(packets) {
    for (const { type, data } of packets) {
      if (type !== "message") continue;
      this.#busyUntil = Math.max(this.#busyUntil, performance.now()) + REQUEST_MS;
      this.#carry("up", this.#busyUntil - performance.now() + this.opts.world.roundTripMs / 2, () => this.#handle(data));
    }
    queueMicrotask(() => this.emit("drain"));
  }

  /** Delivers the packets that are due, in order. */
  flush() {
    if (this.opts.world.outage === "stalled") return;
    for (const way of Object.values(this.#ways)) while (!this.isDead && way[0]?.isDue) way.shift().deliver();
  }

  #carry(way, ms, deliver) {
    const packet = { deliver };
    this.#ways[way].push(packet);
    setTimeout(() => {
      packet.isDue = true;
      this.flush();
    }, ms);
  }

  #send(text, ms = 0) {
    this.#carry("down", ms + this.opts.world.roundTripMs / 2, () => this.onData(text));
  }

  #handle(text) {
    const { world } = this.opts;
    if (text.startsWith("0")) {
      const session = { id: "s", pid: "p", recovered: "pid" in JSON.parse(text.slice(1)), identity_hash: "ada", version: "0.5", rooms: [...world.rooms] };
      this.#send('40{"sid":"s"}');
      return this.#send(`42${JSON.stringify(["roomcast:session", session, { at: Date.now(), rooms: [], origin: "server" }])}`);
    }
    const [, id, json] = /^2(\d+)(.*)/.exec(text) ?? [];
    if (!id) return;
    const [name, ...args] = JSON.parse(json);
    const reply = world[name](...args);
    const respond = () => this.#send(`43${id}${JSON.stringify([reply])}`, world.transferMs(name, reply));
    if (reply.error?.code === "unavailable") setTimeout(respond, LEADER_WAIT_MS);
    else respond();
  }
}

class World {
  outage;
  connections = new Set();
  pingTimeoutMs = 20_000;
  rooms = new Set();
  /** The stored events, and the number of signals. */
  events = [];
  signals = 0;
  /** Whether the node always rejects a room's publishes as `overloaded`. */
  isFull = () => false;
  /** The time that a response occupies the link. */
  transferMs = () => 0;
  #offsets = new Map();
  #admitsAt = 0;

  constructor(clock, roundTripMs) {
    Object.assign(this, { roundTripMs, pass: (ms) => clock.tickAsync(ms) });
  }

  async fail(outage, ms) {
    this.outage = outage;
    for (const connection of [...this.connections]) {
      if (outage === "refused") connection.close();
      connection.isDead ||= outage === "dead";
    }
    await this.pass(ms);
    this.outage = undefined;
    for (const connection of this.connections) connection.flush();
  }

  join(room) {
    this.rooms.add(room);
    return { ok: true, offset: offsetOf(1_000_000) };
  }

  /** Every room has endless older events. */
  history(room, { before, limit }) {
    const first = parseInt(before.split(".")[1], 36) - limit;
    const events = Array.from({ length: limit }, (_, index) => ({ event: "n", args: [], offset: offsetOf(first + index), rooms: [room] }));
    return { ok: true, events, more: true, complete: true, offset: offsetOf(first) };
  }

  publish({ rooms, key, after_keys = [], volatile }, name, data) {
    const now = performance.now();
    if (this.outage === "limited") {
      if (now < this.#admitsAt) return rejection("rate_limited", this.#admitsAt - now);
      this.#admitsAt = now + 500;
    }
    if (volatile) return { ok: ++this.signals > 0 };
    if (this.outage === "leaderless") return rejection("unavailable", 1000);
    if (this.outage === "full" || rooms.some(this.isFull)) return rejection("overloaded", 1000);
    if (!this.#offsets.has(key)) {
      if (!after_keys.every((earlier) => this.#offsets.has(earlier))) return rejection("out_of_order");
      this.#offsets.set(key, offsetOf(this.events.push({ rooms, data })));
    }
    return { ok: true, offset: this.#offsets.get(key), after_keys_max: 64 };
  }
}

/** Returns a connected client with the default options. The test's clock advances only in `pass` and `fail`. */
export async function startVirtual(t, roundTripMs, options) {
  const clock = FakeTimers.install({ toFake: ["setTimeout", "clearTimeout", "setInterval", "clearInterval", "Date", "performance"] });
  let state = 1;
  // Node.js would record each call of a mock.
  const { random } = Math;
  Math.random = () => (state = (state * 48271) % 2147483647) / 2147483647;
  const world = new World(clock, roundTripMs);
  const client = new Client("http://127.0.0.1", { auth: { identity: "ada" }, onError() {}, socket: { transports: [Connection], world }, ...options });
  t.after(() => {
    client.close();
    clock.uninstall();
    Math.random = random;
  });
  client.connect();
  await world.pass(4 * roundTripMs + 100);
  return { client, world };
}
