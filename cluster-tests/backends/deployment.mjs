// Three nodes and one application, with a single address for the clients and a single address for the application.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { proxy } from "../../client-sdk/node-backend/test/proxy.mjs";
import { database } from "./database.mjs";
import { io } from "./packages.mjs";
import { claimPorts } from "./ports.mjs";

/** With this delay, a busy client always has events in flight. */
const CLIENT_DELAY_MS = 25;

const children = new Set(), root = mkdtempSync(join(tmpdir(), "roomcast-backends-"));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

export async function until(what, holds, ms = 60_000) {
  for (const deadline = Date.now() + ms; !await holds(); await sleep(25)) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
  }
}

const at = (port) => `127.0.0.1:${port}`;
const responds = (port) => globalThis.fetch(`http://${at(port)}/readyz`).then(({ ok }) => ok, () => false);

export class Deployment {
  sockets = [];
  #children = [];
  #streamNode;
  #folder = mkdtempSync(join(root, "deployment-"));
  #log = openSync(join(this.#folder, "log"), "a");

  static async create(kind) {
    const it = new Deployment(), ports = await claimPorts();
    it.kind = kind;
    it.db = await database();
    it.nodes = [1, 2, 3].map((id) => ({ id, client: ports.pop(), api: ports.pop(), peer: ports.pop(), isUp: true }));
    it.sparePorts = ports;
    it.front = await proxy(() => at(it.firstNode.client), CLIENT_DELAY_MS);
    it.api = await proxy(() => {
      it.#streamNode = it.firstNode;
      return at(it.#streamNode.api);
    });
    it.hooks = await proxy(() => at(it.application?.port ?? ports[0]));
    return it;
  }

  /** The node to which the load balancers send new connections. */
  get firstNode() {
    return this.nodes.find(({ isUp }) => isUp);
  }

  /** The node of the application's stream. Webhooks and embedded handlers have no stream, so any node will do. */
  get applicationNode() {
    return this.#streamNode ?? this.firstNode;
  }

  get log() {
    return readFileSync(join(this.#folder, "log"), "utf8");
  }

  #spawn([command, ...args], variables = {}) {
    const env = { ...process.env, DATABASE_PORT: this.db.port, ...variables };
    const child = spawn(command, args.map(String), { env, stdio: ["ignore", this.#log, this.#log] });
    children.add(child);
    this.#children.push(child);
    return Object.assign(child, { exited: once(child, "exit") });
  }

  async startNode(node) {
    node.process = this.#spawn([...this.kind.node(this.hooks.address), "--mode", "development", "--groups", 1,
      "--node-id", node.id, "--data-dir", join(this.#folder, `node-${node.id}`), "--client-addr", at(node.client),
      "--api-addr", at(node.api), "--peer-addr", at(node.peer),
      "--initial-cluster", this.nodes.map(({ id, peer }) => `${id}=${at(peer)}`).join()]);
    await until(`node ${node.id} is ready`, () => responds(node.client));
    node.isUp = true;
  }

  /** Takes a node out of the load balancers, and sends it a signal. Resolves when it has exited. */
  signal(node, signal) {
    node.isUp = false;
    node.process.kill(signal);
    return node.process.exited;
  }

  /** Starts a process of the application, and returns the previous one. */
  async startApplication() {
    const previous = this.application, port = this.sparePorts.pop(), step = `ready ${port}`;
    const started = this.#spawn(this.kind.application, { PORT: port, NODE_API: this.api.address });
    await until("the application is ready", () => this.db.count(step));
    this.application = Object.assign(started, { port });
    return previous;
  }

  /** Returns an unmodified client. `seen` has everything that it received. */
  client(name, node = undefined, options = {}) {
    const socket = io(`http://${node ? at(node.client) : this.front.address}`, {
      auth: { name }, query: { name }, forceNew: true, transports: ["websocket"], reconnectionDelayMax: 1000, ...options,
    });
    socket.seen = [];
    socket.io.on("packet", (packet) => socket.seen.push(packet));
    this.sockets.push(socket);
    return socket;
  }

  stop() {
    for (const child of this.#children) child.kill("SIGKILL");
  }
}
