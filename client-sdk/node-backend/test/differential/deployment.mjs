// Starts the servers of a target or of its oracle. A deployment has one namespace and runs one program at a time.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { Server } from "socket.io";
import { createAdapter, useRoomcast } from "../../dist/esm/index.js";
import { nodes, ports, until } from "../world.mjs";
import { admit, serve } from "./application.mjs";
import { ClosingAgent, delayingProxy } from "./network.mjs";
import { oracleAdapter } from "./oracle.mjs";

export class Deployment {
  name = `/differential-${randomUUID()}`;
  agent = new ClosingAgent({ keepAlive: true, timeout: 2000 });
  namespaces = [];
  urls = [];
  listeners = [];
  transports = new Set();
  /** The current run. */
  run;

  constructor(target, isOracle) {
    this.target = target;
    this.kind = isOracle ? "plain" : target.kind;
    this.delayed = !isOracle && target.delayed;
  }

  async start() {
    const count = this.kind === "plain" ? 1 : this.target.servers;
    for (let index = 0; index < count; index++) await this.startServer(index);
    if (this.kind === "backend") this.urls = ports;
    if (this.kind === "adapter") for (const { adapter } of this.namespaces) await until(async () => await adapter.serverCount() === count);
    return this;
  }

  async startServer(index) {
    const { target, kind } = this, onError = (error) => this.run?.reported(error);
    const options = { nodes: [...nodes.slice(index), ...nodes.slice(0, index)], onError };
    const io = new Server({
      serveClient: false,
      ...target.recovery && { connectionStateRecovery: { skipMiddlewares: !target.differs("recoveryMiddlewares") } },
      ...kind === "plain" && { adapter: oracleAdapter(target, onError) },
      ...kind === "adapter" && { adapter: createAdapter({ ...options, channel: this.name }) },
    });
    const roomcast = kind === "backend" && useRoomcast(io, options);
    const namespace = this.namespaces[index] = io.of(this.name);
    namespace.use((socket, next) => this.run.spawn(admit(this.run, socket, next)));
    namespace.on("connection", (socket) => serve(this.run, socket));
    namespace.on("barrier", (number) => this.run.pass(`server ${index} ${number}`));
    if (roomcast) return roomcast.start();
    const http = createServer({ keepAliveTimeout: 0 });
    io.attach(http).engine.on("connection", ({ transport }) => {
      this.transports.add(transport.once("close", () => this.transports.delete(transport)));
    });
    const port = await this.listen(http);
    this.urls.push(`http://127.0.0.1:${this.delayed ? await this.listen(delayingProxy(port)) : port}`);
  }

  async listen(server) {
    this.listeners.push(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    return server.address().port;
  }

  begin(run) {
    this.run = run;
    if (this.kind !== "plain" || !this.target.recovery) return;
    const [{ adapter }] = this.namespaces;
    adapter.sessions.clear();
    adapter.packets = [];
  }

  async close() {
    this.agent.destroy();
    for (const listener of this.listeners) listener.close().closeAllConnections?.();
    await Promise.all(this.namespaces.map(({ server }) => server.close()));
    // A closing transport would wait 30 seconds for its client's next poll, and keep the process alive.
    for (const transport of this.transports) transport.shouldClose?.();
  }
}
