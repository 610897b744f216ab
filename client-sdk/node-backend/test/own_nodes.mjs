// A cluster that a test starts itself, from the binary in ROOMCAST_BIN.
import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { promisify } from "node:util";
import { freePort, until } from "./world.mjs";

const binary = process.env.ROOMCAST_BIN;
const run = (...args) => promisify(execFile)(binary, args);
const root = mkdtempSync(join(tmpdir(), "roomcast-test-")), children = [];

// The nodes outlive their test, so that its servers can close gracefully.
const killAll = () => { for (const child of children.splice(0)) child.kill("SIGKILL"); };
if (process.argv[1].endsWith(".test.mjs")) after(killAll);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
process.on("exit", () => {
  killAll();
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

/** The two ways back to an earlier state, each with the cluster's methods that save and restore it. */
export const ROLLBACKS = [["a restore", "backup", "restore"], ["a start from copies of disks", "copyDisks", "putCopiesBack"]];

/** Starts a cluster, and stops the previous one. `tokens` is the content of an API token file. */
export async function ownNodes(count, flags = [], tokens = undefined) {
  if (!binary) throw new Error("set ROOMCAST_BIN to the path of the roomcast binary");
  killAll();
  const addresses = await Promise.all(Array.from({ length: 3 * count }, async () => `127.0.0.1:${await freePort()}`));
  const [nodes, clients, peers] = [0, 1, 2].map(() => addresses.splice(0, count));
  let name = randomUUID();
  const backup = join(root, `${name}.backup`), processes = [];
  if (tokens) {
    writeFileSync(join(root, "tokens"), tokens, { mode: 0o600 });
    flags = [...flags, "--api-token-file", join(root, "tokens")];
  }
  if (!flags.includes("--backend-policies")) flags = [...flags, "--backend-policies", "/*=wait"];
  if (!flags.includes("--mode")) flags = [...flags, "--mode", "development"];
  const identity = (i) => ["--node-id", `${i + 1}`, "--data-dir", join(root, `${name}-${i}`), "--peer-addr", peers[i],
    "--initial-cluster", peers.map((peer, j) => `${j + 1}=${peer}`).join()];
  const start = (i) => {
    children.push(processes[i] = spawn(binary, ["serve", ...identity(i), "--api-addr", nodes[i],
      "--client-addr", clients[i], ...flags], { stdio: "ignore" }));
    return until(() => globalThis.fetch(`http://${clients[i]}/readyz`).then(({ ok }) => ok, () => false));
  };
  const kill = (i) => processes[i].kill("SIGKILL") && once(processes[i], "exit");
  const each = (action) => Promise.all(nodes.map((_, i) => action(i)));
  await each(start);
  return {
    nodes, clients, processes, start, kill, port: clients[0].split(":")[1],
    backup: () => run("backup", "--api", nodes[0], "--to", backup),
    async restore() {
      await each(kill);
      name = randomUUID();
      await each((i) => run("restore", "--from", backup, "--new-cluster", name, ...identity(i)));
      await each(start);
    },
    /** Copies the disks of paused nodes, so that their clients stay connected. */
    async copyDisks() {
      await each((i) => processes[i].kill("SIGSTOP"));
      await each((i) => cpSync(join(root, `${name}-${i}`), join(root, `${name}-copy-${i}`), { recursive: true }));
      await each((i) => processes[i].kill("SIGCONT"));
    },
    async putCopiesBack() {
      await each(kill);
      name = `${name}-copy`;
      await each(start);
    },
  };
}
