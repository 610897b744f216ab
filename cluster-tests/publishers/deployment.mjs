// Three nodes with API tokens, one application per publisher, and the clients that listen to them.
import { io } from "../backends/packages.mjs";
import { Cluster } from "../launchers/launcher.mjs";
import { OPERATOR_TOKEN, until } from "../troubles/api.mjs";
import { FLAGS as SMALL_MEMORY } from "../troubles/full.mjs";
import { links } from "../troubles/links.mjs";
import { Application } from "./application.mjs";

/** All publishers share two namespaces, so that one flood reaches them all. Python's managers need this prefix. */
export const BUSY = "/python-socketio/busy", QUIET = "/python-socketio/quiet";
const NAMESPACES = [BUSY, QUIET];
const TOKEN = "application-0123456789abcdef0123456789abcdef";

export class Deployment {
  /** The applications by the name of their publisher. */
  applications = new Map();
  #cluster;
  #sockets = [];

  async start(publishers, binary) {
    const cluster = this.#cluster = await Cluster.create();
    this.nodes = cluster.nodes;
    this.limitLinks = await links(cluster);
    const tokens = cluster.write("tokens", `operator all ${OPERATOR_TOKEN}\napplication publish,read ${TOKEN}\n`);
    cluster.command = [binary, "serve", "--groups", "1", ...SMALL_MEMORY];
    cluster.mode = "development";
    cluster.settings = { api_token_file: tokens };
    await cluster.start();

    const servers = new Set(publishers.flatMap(([, { listenersAt }]) => listenersAt ? [listenersAt] : []));
    await Promise.all([
      ...publishers.map(async ([name, { command }]) => this.applications.set(name, await this.#spawn(command))),
      ...[...servers].map((command) => this.#spawn(command, true)),
      ...NAMESPACES.map(async (namespace) => {
        const socket = await this.#connect(`${this.nodes[0].url}${namespace}`, true);
        await socket.emitWithAck("join", "listeners");
      }),
    ]);
  }

  /** Each server gets a client, because a Python manager that has never had one behaves like a worker's. */
  async #spawn(command, isListener = false) {
    const NODES = this.nodes.map(({ api }) => api).join(), CLIENT_URLS = this.nodes.map(({ client }) => `ws://${client}`).join();
    const child = this.#cluster.spawn(command, { NODES, CLIENT_URLS, TOKEN, NAMESPACES: NAMESPACES.join() }, "pipe");
    const application = new Application(child);
    await until("the application is ready", () => application.ports || child.exitCode !== null);
    if (!application.ports) throw new Error(`${command.join(" ")} has exited:\n${application.log.join("\n")}`);
    await Promise.all(application.ports.map((port) => this.#connect(`http://127.0.0.1:${port}`, isListener)));
    return application;
  }

  async #connect(url, isListener) {
    const socket = io(url, { forceNew: true, transports: ["websocket"], reconnectionDelayMax: 1000 });
    this.#sockets.push(socket);
    if (isListener) socket.onAny((name) => this.applications.forEach((application) => application.receive(name)));
    await until(`a client has connected to ${url}`, () => socket.connected);
    return socket;
  }

  stop() {
    for (const socket of this.#sockets) socket.disconnect();
    this.#cluster?.stop();
  }
}
