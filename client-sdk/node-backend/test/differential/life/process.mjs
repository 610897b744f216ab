// One process of a chat application, simulated within the tester. After `exit`, it has no network and records nothing.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { Server } from "socket.io";
import { useRoomcast } from "../../../dist/esm/index.js";
import { proxy } from "../../proxy.mjs";
import { sleep, until } from "../../world.mjs";

export const INTERNAL = new Error("no connection to the session store at db-7");
const PAUSE_MS = 200, HANDLER_MS = 300, MIDDLEWARE_MS = 150, TICK_MS = 20;

export const SETUP = {
  useRoomcast(app) {
    const { cluster, program: { adopt } } = app.world;
    const onError = (error) => app.hasExited || error.message.includes(INTERNAL.message) || app.world.errors.push(error.message);
    if (cluster) app.roomcast = useRoomcast(app.io, { nodes: [app.network.address], name: app.name, adopt, onError });
  },
  use: (app) => app.namespace.use(async (socket, next) => app.fails("namespace", socket.request, socket) || next())
    .use((socket, next) => next(socket.handshake.auth.user === undefined ? new Error("unauthorized") : undefined)),
  handlers: (app) => app.namespace.on("connection", app.world.program.isConnectionAsync ? async (socket) => {
    app.serve(socket);
    await sleep(PAUSE_MS);
  } : (socket) => app.serve(socket)),
  attach: (app) => app.io.attach(app.http, { allowRequest: (request, decide) => app.fails("allowRequest", request, decide) || decide(null, true) })
    .engine.use((request, response, next) => app.fails("engine", request, response, next) || next()),
  listen: (app) => app.http.listen(0, "127.0.0.1"),
};

/** Each name starts with the guard that fails. */
export const OUTAGES = {
  "engine error": (_, next) => next(INTERNAL),
  "engine 503": (response) => Object.assign(response, { statusCode: 503 }).end(),
  "allowRequest error": (decide) => decide(String(INTERNAL), false),
  "namespace exception": () => { throw INTERNAL; },
  "namespace close": (socket) => socket.conn.close(),
};

/** What a signal handler awaits before it calls `process.exit`. A signal without a handler is the step `crash`. */
export const STOPS = {
  "io.close": ({ io }) => io.close(),
  "io.close with a callback": ({ io }) => new Promise((resolve) => io.close(resolve)),
  "two signals": ({ io }) => Promise.race([io.close(), sleep(TICK_MS).then(() => io.close())]),
  "http.close": ({ http }) => new Promise((resolve) => http.close(resolve)),
  "http.close, io.close": ({ io, http }) => http.close() && io.close(),
  "io.close, http.close": ({ io, http }) => io.close() && once(http.close(), "close"),
  "engine.close, http.close": ({ io, http }) => {
    io.engine.close();
    return once(http.close(), "close");
  },
};

/** The first `connection` starts one of these for all sockets. It ends when `tick` returns false. */
export const TIMERS = {
  interval(tick) { const timer = globalThis.setInterval(() => tick() || globalThis.clearInterval(timer), TICK_MS); },
  timeouts(tick) { setTimeout(async () => tick(await null) && TIMERS.timeouts(tick), TICK_MS); },
  async loop(tick) { do await sleep(TICK_MS); while (tick()); },
};

export class Process {
  name = randomUUID();
  http = createServer();
  hasExited = false;
  #lines;
  #failures = new Map();
  #outage;

  constructor(world) {
    this.world = world;
    // Socket.IO ends a connect whose middleware has thrown only by its timeout.
    const recovery = world.program.recovery && { connectionStateRecovery: { skipMiddlewares: false } };
    this.io = new Server({ serveClient: false, ...recovery, ...!world.cluster && { connectTimeout: 500 } });
    this.namespace = this.io.of(world.namespace);
  }

  async start({ order, pausesAfter = [], outage }) {
    this.network = await proxy(() => this.hasExited && !this.world.isClosed ? undefined : this.world.node("backend"));
    this.fail(outage);
    const hasRun = (index, ...calls) => calls.every((call) => order.indexOf(call) <= index);
    // Socket.IO also admits clients without checks if a reachable server pauses.
    const pauses = order.map((call, index) => pausesAfter.includes(call) && !hasRun(index, "attach", "listen"));
    for (const [index, call] of order.entries()) {
      SETUP[call](this);
      if (pauses[index]) await sleep(PAUSE_MS);
    }
    await until(() => this.http.listening);
  }

  /** Lets a guard fail for each client's next attempts. */
  fail(outage) {
    this.#outage = outage;
    this.#failures.clear();
  }

  fails(guard, { headers: { "x-client": client } }, ...args) {
    const failures = this.#failures.get(client) ?? 0;
    if (!this.#outage?.kind.startsWith(guard) || failures >= this.#outage.attempts) return false;
    this.#failures.set(client, failures + 1);
    OUTAGES[this.#outage.kind](...args);
    return true;
  }

  serve(socket) {
    const { program: { timer, slowHandler = "none" }, users } = this.world, user = users[socket.handshake.auth.user];
    if (timer && !this.#lines) {
      this.#lines = [];
      TIMERS[timer](() => {
        for (const line of this.#lines.splice(0)) this.namespace.emit("line", line);
        return !this.hasExited;
      });
    }
    const finish = (line) => {
      if (this.hasExited) return;
      user?.handled.push(line);
      if (timer) this.#lines.push(line);
      else this.namespace.emit("line", line);
    };
    const slowly = async (line) => finish(await sleep(HANDLER_MS) ?? line);
    if (slowHandler === "middleware") socket.use((_, next) => setTimeout(next, MIDDLEWARE_MS));
    socket.on("who", (ack) => ack(this.name)).on("line", {
      none: finish,
      middleware: finish,
      async: slowly,
      waitUntil: (line) => void (this.roomcast?.waitUntil(slowly(line)) ?? slowly(line)),
      callback: (line, ack) => void slowly(line).then(ack),
    }[slowHandler]);
  }

  exit() {
    this.hasExited = true;
    this.network.cut();
  }

  async close() {
    this.hasExited = true;
    this.namespace.local.disconnectSockets();
    await this.io.close();
    this.network.close();
  }
}
