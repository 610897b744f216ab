// The state of one program on one deployment. A trace is a list of observations whose order Socket.IO determines.
import { Client } from "./client.mjs";
import { describe } from "./values.mjs";

export class Run {
  traces = new Map();
  /** The names of the events that `onError` has reported as too large. */
  tooLarge = new Set();
  /** The operations for each client event, by the event's ID. */
  handlers = new Map();
  /** The IDs of outstanding acknowledgements. */
  open = new Set();
  /** The namespace of the server that runs the current step's handlers, if only one server does. */
  active;
  running = 0;
  barriers = 0;
  unordered = false;
  failure;
  #passed = new Set();
  #decisions = new Map();
  #names = new Map();
  #waiters = new Set();

  /** `oracle` is the oracle's run, unless this run is the oracle's. */
  constructor(deployment, program, patienceMs, oracle) {
    Object.assign(this, { deployment, oracle, target: deployment.target });
    this.clients = program.clients.map((plan, index) => new Client(this, plan, index));
    this.timer = setTimeout(() => {
      if (this.#waiters.size) this.fail(`no progress; waiting for ${[...this.#waiters].map(({ what }) => what).join("; ")}`);
    }, patienceMs);
    deployment.begin(this);
  }

  client(number = 0) { return this.clients[number % this.clients.length]; }
  connected() { return this.clients.filter(({ socket }) => socket?.connected); }
  isQuiet() { return !this.open.size && !this.clients.some(({ upgrading }) => upgrading); }

  /** Socket IDs are random, so traces contain names. */
  name(client, id) {
    client.id = id;
    if (!this.#names.has(id)) this.#names.set(id, `socket ${client.index}.${client.attempt}`);
  }

  nameOf(id) { return this.#names.get(id) ?? id; }

  /** `ids` are the IDs of the rooms' owners. The log always lists those rooms, and so do other processes and recovered sockets. */
  rooms(rooms, ...ids) {
    const { target } = this, listsIds = target.differs("ownRoom") && (target.recovery || target.servers > 1);
    const names = [...rooms, ...listsIds ? ids : []].map((room) => (target.differs("roomNames") ? String(room) : room));
    return [...new Set(names)].map((room) => describe(this.nameOf(room)).replaceAll("\"", "'")).sort();
  }

  data(socket) { return Object.entries(socket.data).sort(); }

  /** Returns a fact that needs a view of all sockets. The oracle plays each step first and computes the fact. */
  decide(key, compute) {
    if (this.oracle) return this.oracle.#decisions.get(key);
    return this.#decisions.set(key, compute()).get(key);
  }

  record(trace, ...values) {
    if (this.failure) return;
    if (!this.traces.has(trace)) this.traces.set(trace, []);
    this.traces.get(trace).push(values.map(describe).join(" "));
    this.changed();
  }

  reported({ code, event }) {
    if (code === "too_large" && event?.startsWith("large")) this.tooLarge.add(event);
    if (event === undefined) this.record("onError", "error without an event");
    else this.record(`onError ${event}`, event, code);
  }

  spawn(handler) {
    this.running++;
    handler.catch((error) => this.fail(`a handler threw ${error.stack}`)).then(() => {
      this.running--;
      this.changed();
    });
  }

  pass(id) {
    this.open.delete(id);
    this.#passed.add(id);
    this.changed();
  }

  passes(id) { return this.until(`"${id}"`, () => this.#passed.has(id)); }

  until(what, condition) {
    return new Promise((resolve, reject) => {
      this.#waiters.add({ what, condition, resolve, reject });
      this.changed();
    });
  }

  changed() {
    if (!this.failure) this.timer.refresh();
    for (const waiter of this.#waiters) {
      if (this.failure) waiter.reject(new Error(this.failure));
      else if (waiter.condition()) waiter.resolve();
      else continue;
      this.#waiters.delete(waiter);
    }
  }

  fail(message) {
    this.failure ??= message;
    this.changed();
  }

  stop() {
    this.fail("stopped");
    clearTimeout(this.timer);
    for (const { socket } of this.clients) socket?.disconnect();
  }
}
