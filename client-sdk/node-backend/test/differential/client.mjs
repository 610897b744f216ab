// An unmodified Socket.IO client that records what it receives.
import { io } from "socket.io-client";
import { reasonOf, tagOf, valuesOf } from "./values.mjs";

const TRANSPORTS = { websocket: ["websocket"], polling: ["polling"], upgrade: ["polling", "websocket"] };

export class Client {
  attempt = 0;
  recoverable = false;
  upgrading = false;
  /** The client's socket, the server's socket, and their ID. */
  socket; remote; id;

  constructor(run, plan, index) {
    Object.assign(this, { run, plan, index });
  }

  record(stream, ...values) {
    this.run.record(`client ${this.index}${stream ?? ""}`, ...values);
  }

  /** Connects to the next address, and recovers the session if possible. A plain server simulates the server `home`. */
  async connect(home) {
    const { run, index } = this, { urls, name } = run.deployment, attempt = ++this.attempt;
    this.home = home ?? (index + attempt) % run.target.servers;
    const url = urls[(index + attempt) % urls.length] + name;
    if (!this.recoverable) this.create(url);
    this.socket.io.uri = url;
    this.socket.auth = { client: index, attempt, recovering: this.recoverable };
    this.outcome = undefined;
    this.upgrading = this.plan.transport === "upgrade";
    this.socket.connect();
    this.socket.io.engine.once("upgrade", () => this.confirmUpgrade());
    await run.until(`the connect of client ${index}`, () => this.outcome);
    if (this.outcome === "connected") await run.passes(`connection ${index}.${attempt}`);
  }

  /** The server has completed the upgrade once it has responded on the new transport. */
  confirmUpgrade() {
    this.socket.emit("barrier", () => {
      this.upgrading = false;
      this.run.changed();
    });
  }

  create(url) {
    const socket = this.socket = io(url, {
      forceNew: true, autoConnect: false, reconnection: false, timeout: false, query: { client: this.index },
      transports: TRANSPORTS[this.plan.transport ?? "websocket"], agent: this.run.deployment.agent,
    });
    socket.on("connect", () => {
      this.outcome = "connected";
      this.record(this.run.target.differs("connectFirst") ? " connects" : "", "connect", { recovered: socket.recovered, sameId: socket.id === this.previousId });
      this.previousId = socket.id;
    });
    socket.on("connect_error", (error) => {
      this.outcome = "rejected";
      this.upgrading = false;
      this.record("", "connect_error", error.message, error.data);
      socket.io.engine.off("upgrade");
      socket.off().disconnect();
    });
    socket.on("disconnect", (reason) => this.record("", "disconnect", reasonOf(reason)));
    socket.onAny((...event) => this.receive(...event));
  }

  receive(name, ...args) {
    if (name === "barrier") return this.run.pass(`client ${this.index} ${args[0]}`);
    if (this.run.target.recovery && typeof args.at(-1) === "string") args.pop();
    const { id, stream, reply } = tagOf(args), ack = args.at(-1);
    this.record(stream, name, ...args);
    if (typeof ack !== "function" || reply === "never") return;
    if (reply) this.socket.emit("note", { id: `before ${id}` });
    ack([this.index, ...String(name).startsWith("large") ? [] : args.slice(0, -2)], "second");
    if (reply) this.socket.emit("note", { id: `after ${id}` });
  }

  send(id, { name = "event", value, noAck, rejected, ops, stream }) {
    this.run.handlers.set(id, ops);
    const ack = noAck ? [] : [(...args) => this.record(stream, "ack", id, ...args)];
    this.socket.emit(name, ...valuesOf(value), { id, rejected, stream }, ...ack);
  }

  /** Discards all further data, as a broken network does. */
  stopReceiving() {
    this.socket.io.engine.off("data");
  }

  cut() {
    const { engine } = this.socket.io;
    if (engine.transport.ws) engine.transport.ws.terminate();
    else engine.close();
  }
}
