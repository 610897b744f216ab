// Three nodes and one application, with a single address for the clients and a single address for the application.
import { proxy } from "../../client-sdk/node-backend/test/proxy.mjs";
import { Cluster } from "../launchers/launcher.mjs";
import { until } from "../troubles/api.mjs";
import { FLAGS as SMALL_MEMORY } from "../troubles/full.mjs";
import { links } from "../troubles/links.mjs";
import { database } from "./database.mjs";
import { io } from "./packages.mjs";

/** With this delay, a busy client always has events in flight. */
const CLIENT_DELAY_MS = 25;

export class Deployment {
  sockets = [];
  #cluster;
  #streamNode;

  /** A deployment for troubles is started at once. */
  static async create(kind, isForTroubles) {
    const it = new Deployment(), cluster = await Cluster.create();
    it.#cluster = cluster;
    it.kind = kind;
    it.db = await database();
    it.nodes = cluster.nodes.map((node) => Object.assign(node, { isUp: true }));
    it.front = await proxy(() => it.firstNode?.client, CLIENT_DELAY_MS);
    it.api = await proxy(() => {
      it.#streamNode = it.firstNode;
      return it.#streamNode?.api;
    });
    it.hooks = await proxy(() => `127.0.0.1:${it.application?.port ?? cluster.sparePorts[0]}`);
    cluster.command = [...kind.node, "--groups", "1"];
    cluster.mode = "development";
    cluster.settings = kind.settings(it.hooks.address);
    cluster.env = { DATABASE_PORT: it.db.port };
    if (!isForTroubles) return it;
    it.limitLinks = await links(cluster);
    cluster.env.WITH_QUIET = "1";
    cluster.command.push(...SMALL_MEMORY);
    await cluster.start();
    if (kind.application) await it.startApplication();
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
    return this.#cluster.log;
  }

  /** Starts the nodes for the first time, and applies the document. */
  startCluster() {
    return this.#cluster.start();
  }

  async startNode(node) {
    await node.start();
    node.isUp = true;
  }

  /** Takes a node out of the load balancers, and sends it a signal. Resolves when it has exited. */
  signal(node, signal) {
    node.isUp = false;
    return node.kill(signal);
  }

  /** Starts a process of the application, and returns the previous one. */
  async startApplication() {
    const previous = this.application;
    this.application = await this.#spawn({ NODE_API: this.api.address });
    return previous;
  }

  /** Starts and returns another application, which has only the namespace `/quiet`. */
  startNeighbour() {
    return this.#spawn({ NODE_API: this.firstNode.api, ONLY_QUIET: "1" });
  }

  async #spawn(env) {
    const port = this.#cluster.sparePorts.pop(), started = this.#cluster.spawn(this.kind.application, { PORT: port, ...env });
    await until("the application is ready", () => this.db.count(`ready ${port}`));
    return Object.assign(started, { port });
  }

  /** Returns an unmodified client. `seen` has everything that it received. */
  client(name, node = undefined, { namespace = "/", ...options } = {}) {
    const socket = io(`http://${node ? node.client : this.front.address}${namespace}`, {
      auth: { name }, query: { name }, forceNew: true, transports: ["websocket"], reconnectionDelayMax: 1000, ...options,
    });
    socket.seen = [];
    socket.io.on("packet", (packet) => socket.seen.push(packet));
    this.sockets.push(socket);
    return socket;
  }

  stop() {
    this.#cluster.stop();
  }
}
