// The processes and clients of one program, on Roomcast or, without a cluster, on plain Socket.IO.
import { randomUUID } from "node:crypto";
import { io } from "socket.io-client";
import { proxy } from "../../proxy.mjs";
import { sleep } from "../../world.mjs";
import { INTERNAL, Process } from "./process.mjs";

/** With these values, each client always has an event on the wire. */
const DELAY_MS = 25, SEND_MS = 40;

export class World {
  namespace = `/life-${randomUUID()}`;
  processes = [];
  users = [];
  guests = [];
  /** What `onError` has reported, except for the outages. */
  errors = [];
  /** How many lines each user has sent. */
  sent = 0;
  /** The indexes of the nodes that the load balancers prefer. */
  nodeOf = { client: 0, backend: 1 };
  isClosed = false;

  constructor(program, patienceMs, cluster) {
    Object.assign(this, { program, patienceMs, cluster });
  }

  get current() { return this.processes.at(-1); }

  async open() {
    this.balancer = await proxy(() => {
      const port = this.processes.findLast(({ http, hasExited }) => http.listening && !hasExited)?.http.address().port;
      return this.cluster ? this.node("client") : port && `127.0.0.1:${port}`;
    }, this.cluster ? DELAY_MS : 0);
    for (let user = 0; user < this.program.users; user++) this.users.push(this.client({ user }));
  }

  node(role) {
    const { draining, clients, nodes } = this.cluster;
    if (this.nodeOf[role] === draining) this.nodeOf[role] = (draining + 1) % nodes.length;
    return (role === "client" ? clients : nodes)[this.nodeOf[role]];
  }

  client(auth) {
    const socket = io(`http://${this.balancer.address}${this.namespace}`, {
      forceNew: true, transports: ["websocket"], reconnectionDelay: 200, reconnectionDelayMax: 200, auth, extraHeaders: { "x-client": randomUUID() },
      // An HTTP server without Socket.IO never responds to an upgrade.
      ...!this.cluster && { timeout: 500 },
    });
    const client = { socket, handled: [], received: [], errors: [], wasConnected: false };
    socket.on("line", (line) => client.received.push(line)).on("connect", () => { client.wasConnected = true; });
    socket.on("connect_error", ({ message }) => { if (!socket.active || message.includes(INTERNAL.message)) client.errors.push(message); });
    return client;
  }

  /** Starts a process, while a client without credentials tries to connect. */
  start(plan) {
    this.guests.push(this.client({}));
    this.processes.push(new Process(this));
    return this.current.start(plan);
  }

  send() {
    const ack = this.program.slowHandler === "callback" ? [() => undefined] : [];
    for (const [index, { socket }] of this.users.entries()) socket.emit("line", `${index}:${this.sent}`, ...ack);
    this.sent++;
  }

  /** Socket.IO can lose the events of such a period, so the oracle's users send them afterwards. */
  async whileSending(action) {
    if (!this.cluster) return action();
    this.send();
    const timer = globalThis.setInterval(() => this.users.some(({ socket }) => socket.connected) && this.send(), SEND_MS);
    return action().finally(() => globalThis.clearInterval(timer));
  }

  /** Returns false if the patience runs out. */
  async eventually(holds) {
    for (const deadline = Date.now() + this.patienceMs; !await holds(); await sleep(25)) if (Date.now() > deadline) return false;
    return true;
  }

  /** Waits until the newest process serves each user, or the user has given up. */
  async settle() {
    await Promise.all(this.users.map((user) => this.eventually(async () => {
      const { socket } = user, isReady = socket.connected && socket.io.engine !== user.staleEngine;
      user.isServed = isReady && await socket.timeout(this.patienceMs).emitWithAck("who").catch(() => undefined) === this.current.name;
      return user.isServed || !socket.active;
    })));
    await this.eventually(() => this.guests.every(({ socket }) => socket.connected || !socket.active));
  }

  /** Makes `settle` wait for new connections. */
  expectReconnects() {
    for (const user of this.users) user.staleEngine = user.socket.io.engine;
  }

  /** Without recovery, a user is certain to receive only the last lines, which were sent after `settle`. */
  observe() {
    const isCertain = (line) => this.program.recovery || line.endsWith(`:${this.sent - 1}`);
    return {
      errors: this.errors,
      guests: this.guests.map(({ wasConnected, errors, received }) => ({ wasConnected, errors, received })),
      users: this.users.map(({ isServed, errors, handled, received }) => (
        { isServed, errors, handled: this.program.slowHandler ? handled.toSorted() : handled, received: received.filter(isCertain).sort() })),
    };
  }

  async close() {
    this.isClosed = true;
    for (const { socket } of [...this.users, ...this.guests]) socket.disconnect();
    this.balancer.close();
    await Promise.all(this.processes.map((app) => app.close()));
  }
}
