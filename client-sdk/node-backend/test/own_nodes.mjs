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

/** Starts a cluster, and stops the previous one. `tokens` and `policy` are the contents of an API token file and a policy file. */
export async function ownNodes(count, flags = [], tokens = undefined, policy = undefined) {
  latest?.stop();
  const cluster = latest = await Cluster.create({ members: count });
  const backup = join(cluster.dir, "backup"), processes = [];
  if (tokens) flags = [...flags, "--api-token-file", cluster.write("tokens", tokens)];
  if (policy) flags = [...flags, "--policy-file", cluster.write("policy.toml", policy)];
  if (!flags.includes("--backend-policies")) flags = [...flags, "--backend-policies", "/*=wait"];
  if (!flags.includes("--mode")) flags = [...flags, "--mode", "development"];
  cluster.command = [binary(), "serve", ...flags];
  const [nodes, clients] = ["api", "client"].map((address) => cluster.nodes.map((node) => node[address]));
  const start = (i) => {
    const ready = cluster.nodes[i].start();
    processes[i] = cluster.nodes[i].process;
    return ready;
  };
  const kill = (i) => cluster.nodes[i].kill();
  const each = (action) => Promise.all(cluster.nodes.map((node, i) => action(i, node)));
  await each(start);
  return {
    nodes, clients, processes, start, kill, port: clients[0].split(":")[1],
    backup: () => run("backup", "--api", nodes[0], "--to", backup),
    /** With `--split`, the nodes become the new cell of a split. */
    async restore(...flags) {
      await each(kill);
      const name = randomUUID();
      await each((_, { dataDir }) => rmSync(dataDir, { recursive: true }));
      await each((_, { identity }) => run("restore", "--from", backup, "--new-cluster", name, ...flags, ...identity));
      await each(start);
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
      await each(start);
    },
  };
}
