// Starts node processes on loopback, for every JavaScript test and benchmark. They are killed when this process exits.
import { execFileSync, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {import("node:child_process").ChildProcess} ChildProcess */
/** @typedef {string | number | string[] | Record<string, string>} Setting */

const HOST = "127.0.0.1";
/** The blocks of ports are those of cluster-tests/src/ports.rs, so that all languages can test at once. */
const BLOCK = 20, LOWEST = 11_000, HIGHEST = 29_000;
const SECRET = "only-for-test-clusters-on-loopback";
/** An unoptimised node on a busy machine can take many seconds. */
const READY_WITHIN_MS = 60_000;

/** @type {Set<Cluster>} */
const running = new Set();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
process.on("exit", () => running.forEach((cluster) => cluster.stop()));

/** The binary under test. */
export function binary() {
  if (!process.env.ROOMCAST_BIN) throw new Error("set ROOMCAST_BIN to the path of the roomcast binary");
  return process.env.ROOMCAST_BIN;
}

/**
 * Returns a value in TOML, which writes strings, numbers and arrays as JSON does.
 * @param {Setting} value
 * @returns {string}
 */
function toml(value) {
  if (typeof value !== "object" || Array.isArray(value)) return JSON.stringify(value);
  return `{ ${Object.entries(value).map(([key, item]) => `${toml(key)} = ${toml(item)}`).join(", ")} }`;
}

/** @param {number} port */
async function listen(port) {
  const server = createServer().listen(port, HOST).unref();
  await once(server, "listening");
  return server;
}

/** Returns 19 ports that stay free while a node is down. A listener marks their block as taken until this process exits. */
export async function claimPorts() {
  for (let attempt = 0; attempt < 100; attempt++) {
    const base = LOWEST + BLOCK * randomInt((HIGHEST - LOWEST) / BLOCK);
    const ports = Array.from({ length: BLOCK - 1 }, (_, index) => base + 1 + index);
    try {
      await listen(base);
      for (const port of ports) await once((await listen(port)).close(), "close");
      return ports;
    } catch {
      // Another process has this block.
    }
  }
  throw new Error("no free block of ports");
}

export class Cluster {
  /** The program and the flags of all nodes. Each node adds its own. @type {string[]} */
  command = [];
  /** The mode of its nodes and its document. @type {"production" | "development"} */
  mode = "production";
  /** The keys of its document. Paths are relative to `dir`. @type {Record<string, Setting | undefined>} */
  settings = {};
  /** The text that follows those keys in its document. */
  policy = "";
  /** Further environment variables of its processes. @type {Record<string, string>} */
  env = {};
  /** The gateways are the last items. @type {Node[]} */
  nodes = [];
  /** Ports of its block that no node uses. @type {number[]} */
  sparePorts = [];
  /** The certificate of the CA, if the client ports use TLS. @type {string | undefined} */
  ca;
  dir = mkdtempSync(join(tmpdir(), "roomcast-test-"));
  /** @type {ChildProcess[]} */
  #children = [];

  /** Assigns the addresses, and starts nothing. */
  static async create({ members = 3, gateways = 0 } = {}) {
    const ports = await claimPorts(), cluster = new Cluster();
    running.add(cluster);
    if (3 * (members + gateways) > ports.length) throw new Error("a block has too few ports for these nodes");
    for (let index = 0; index < members + gateways; index++) {
      cluster.nodes.push(new Node(cluster, index + 1, index >= members, ports.splice(0, 3)));
    }
    cluster.sparePorts = ports;
    return cluster;
  }

  /** The output of all its processes. */
  get log() {
    return readFileSync(join(this.dir, "log"), "utf8");
  }

  /** The peer addresses of its members. */
  get seeds() {
    return this.nodes.filter((node) => !node.isGateway).map(({ listed }) => listed).join();
  }

  /**
   * Replaces a private file in one step, because nodes reload their certificates. Returns its path.
   * @param {string} name
   * @param {string | Uint8Array} content
   */
  write(name, content) {
    writeFileSync(join(this.dir, "new"), content, { mode: 0o600 });
    renameSync(join(this.dir, "new"), join(this.dir, name));
    return join(this.dir, name);
  }

  /**
   * Creates a CA, and one certificate for all nodes in `NAME.crt` and `NAME.key`. Returns the CA's certificate.
   * @param {string} name
   */
  issue(name) {
    /** @type {(stem: string, ...more: string[]) => unknown} */
    const create = (stem, ...more) => execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
      "-days", "365", "-subj", `/CN=${stem}`, "-keyout", `${stem}.key`, "-out", `${stem}.crt`, ...more], { cwd: this.dir, stdio: "pipe" });
    create(`${name}-ca`);
    create(name, "-CA", `${name}-ca.crt`, "-CAkey", `${name}-ca.key`, "-addext", "basicConstraints=CA:FALSE", "-addext", `subjectAltName=IP:${HOST}`);
    return readFileSync(join(this.dir, `${name}-ca.crt`), "utf8");
  }

  /**
   * Starts a process that ends with the cluster.
   * @param {string[]} command
   * @param {Record<string, string>} variables
   * @param {"pipe"} [stdio] Gives the caller the process's input and output, which then stays out of the log.
   */
  spawn([program, ...args], variables = {}, stdio = undefined) {
    const log = openSync(join(this.dir, "log"), "a");
    const child = spawn(program, args, { env: { ...process.env, ...this.env, ...variables }, stdio: stdio ?? ["ignore", log, log] });
    closeSync(log);
    this.#children.push(child);
    return Object.assign(child, { exited: once(child, "exit") });
  }

  /** Starts all nodes, and applies the document, which an empty or restored cluster lacks. Resolves when the nodes are ready. */
  async start() {
    await Promise.all([...this.nodes.map((node) => node.start()), this.apply({ creates: true })]);
  }

  /** Writes the document, and returns its path. */
  writeDocument() {
    const keys = Object.entries(this.settings).map(([key, value]) => (value === undefined ? "" : `${key} = ${toml(value)}\n`));
    return this.write("cluster.toml", keys.join("") + this.policy);
  }

  /**
   * Runs `roomcast apply`, which also reads the files that the document names. Resolves with its output when the document is in
   * effect on all nodes.
   * @param {object} change
   * @param {Cluster["settings"]} [change.settings] Replaces these keys. `undefined` removes a key.
   * @param {string} [change.policy] Replaces the policy.
   * @param {boolean} [change.creates] Lets empty nodes bootstrap the cluster.
   */
  async apply({ settings = {}, policy = this.policy, creates = false } = {}) {
    this.settings = { ...this.settings, ...settings };
    this.policy = policy;
    const flags = ["--seeds", this.seeds, "--mode", this.mode, "--yes", "--confirm", ...(creates ? ["--create"] : [])];
    const child = this.spawn([binary(), "apply", this.writeDocument(), ...flags], { ROOMCAST_SECRET: SECRET, ...this.env }, "pipe");
    let output = "";
    for (const stream of [child.stdout, child.stderr]) stream?.setEncoding("utf8").on("data", (text) => (output += text));
    const [code] = await once(child, "close");
    if (code === 0) return output;
    const log = running.has(this) ? this.log.slice(-4000) : "";
    throw new Error(`roomcast apply exited with code ${code}:\n${output}\nthe end of the log:\n${log}`);
  }

  /** Kills its processes, and deletes its files. */
  stop() {
    running.delete(this);
    for (const child of this.#children) child.kill("SIGKILL");
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
  }
}

class Node {
  /** Its latest process. @type {ReturnType<Cluster["spawn"]> | undefined} */
  process;
  /** Further flags of this node alone. @type {string[]} */
  flags = [];
  #cluster;

  /**
   * @param {Cluster} cluster
   * @param {number} id
   * @param {boolean} isGateway
   * @param {number[]} ports
   */
  constructor(cluster, id, isGateway, [port, api, peer]) {
    this.#cluster = cluster;
    this.id = id;
    this.isGateway = isGateway;
    this.port = port;
    this.client = `${HOST}:${port}`;
    this.url = `http://${this.client}`;
    this.api = `${HOST}:${api}`;
    this.peer = `${HOST}:${peer}`;
    /** Its address in the list of members. A test can put a proxy there. */
    this.listed = this.peer;
    this.dataDir = join(cluster.dir, `data-${id}`);
  }

  /**
   * The flags that `serve` and `restore` share.
   * @returns {string[]}
   */
  get identity() {
    const members = this.#cluster.nodes.filter((node) => !node.isGateway);
    const role = this.isGateway
      ? ["--role", "gateway", "--seeds", this.#cluster.seeds]
      : ["--node-id", `${this.id}`, "--data-dir", this.dataDir, "--initial-cluster", members.map(({ id, listed }) => `${id}=${listed}`).join()];
    return [...role, "--peer-addr", this.peer];
  }

  /** Resolves when the node is ready, for which its cluster needs a document. */
  async start() {
    const cluster = this.#cluster;
    const line = [...cluster.command, "--mode", cluster.mode, ...this.identity, ...this.flags, "--client-addr", this.client, "--api-addr", this.api];
    const child = cluster.spawn(line, { ROOMCAST_SECRET: SECRET, ...cluster.env });
    this.process = child;
    const isReady = () => new Promise((resolve) => {
      const { ca } = cluster;
      const request = ca ? https.get(`https://${this.client}/readyz`, { ca, agent: false }) : http.get(`${this.url}/readyz`, { agent: false });
      request.on("error", () => resolve(false)).on("response", (response) => resolve(response.resume().statusCode === 200));
    });
    for (const deadline = Date.now() + READY_WITHIN_MS; !await isReady(); await sleep(25)) {
      if (child.exitCode !== null || Date.now() > deadline) {
        const reason = child.exitCode === null ? "is not ready" : `exited with code ${child.exitCode}`;
        throw new Error(`node ${this.id} ${reason}; the end of the log:\n${cluster.log.slice(-4000)}`);
      }
    }
  }

  /**
   * Resolves when the node has exited.
   * @param {NodeJS.Signals} signal
   */
  async kill(signal = "SIGKILL") {
    this.process?.kill(signal);
    return this.process?.exited;
  }
}
