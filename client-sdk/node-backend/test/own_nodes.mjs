// A cluster that a test starts itself, from the binary in ROOMCAST_BIN.
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after } from "node:test";
import { promisify } from "node:util";
import { binary, Cluster } from "../../../cluster-tests/launchers/launcher.mjs";

const run = (...args) => promisify(execFile)(binary(), args);
let latest;

// The nodes outlive their test, so that its servers can close gracefully.
if (process.argv[1].endsWith(".test.mjs")) after(() => latest?.stop());

/** The two ways back to an earlier state, each with the cluster's methods that save and restore it. */
export const ROLLBACKS = [["a restore", "backup", "restore"], ["a start from copies of disks", "copyDisks", "putCopiesBack"]];

/** A policy that lets guests of `/chat` use one room. */
export const CHAT_POLICY = '["/chat".guests]\n"room" = "join publish"\n';

/** Without an owner, a namespace has the built-in handler while no application serves it. */
export const UNOWNED = { backends: undefined };

/**
 * Starts a cluster, and stops the previous one. `settings` and `policy` form its document, which by default gives all namespaces to
 * the API token `app`. `tokens` and `jwtSecret` are the contents of its files.
 */
export async function ownNodes(count, { flags = [], mode = "development", settings, policy = "", tokens, jwtSecret } = {}) {
  latest?.stop();
  const cluster = latest = await Cluster.create({ members: count });
  const backup = join(cluster.dir, "backup"), processes = [];
  const files = { api_token_file: tokens && cluster.write("tokens", tokens), jwt_secret_file: jwtSecret && cluster.write("jwt-secret", jwtSecret) };
  Object.assign(cluster, { mode, policy, command: [binary(), "serve", ...flags], settings: { backends: { "/*": "app" }, ...files, ...settings } });
  const [nodes, clients] = ["api", "client"].map((address) => cluster.nodes.map((node) => node[address]));
  const start = (i) => {
    const ready = cluster.nodes[i].start();
    processes[i] = cluster.nodes[i].process;
    return ready;
  };
  const kill = (i) => cluster.nodes[i].kill();
  const each = (action) => Promise.all(cluster.nodes.map((node, i) => action(i, node)));
  const startAll = () => Promise.all([each(start), cluster.apply({ creates: true })]);
  /** A rollback leaves no document. A single node would meanwhile apply an empty one, and give the clients to the built-in handler. */
  const startAfterRollback = () => {
    if (count === 1) cluster.nodes[0].flags = ["--document", cluster.writeDocument()];
    return startAll();
  };
  await startAll();
  return {
    apply: (change) => cluster.apply(change),
    nodes, clients, processes, start, kill, port: clients[0].split(":")[1],
    backup: () => run("backup", "--api", nodes[0], "--to", backup),
    /** With `--split`, the nodes become the new cell of a split. */
    async restore(...flags) {
      await each(kill);
      const name = randomUUID();
      await each((_, { dataDir }) => rmSync(dataDir, { recursive: true }));
      await each((_, { identity }) => run("restore", "--from", backup, "--new-cluster", name, ...flags, ...identity));
      await startAfterRollback();
    },
    /** Copies the disks of paused nodes, so that their clients stay connected. */
    async copyDisks() {
      await each((i) => processes[i].kill("SIGSTOP"));
      await each((_, { dataDir }) => cpSync(dataDir, `${dataDir}-copy`, { recursive: true }));
      await each((i) => processes[i].kill("SIGCONT"));
    },
    async putCopiesBack() {
      await each(kill);
      await each((_, node) => (node.dataDir += "-copy"));
      await startAfterRollback();
    },
  };
}
