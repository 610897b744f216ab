// node rust.mjs PROGRAMS SET [FILTER]: runs a set of Rust tests (selection.mjs), including the ignored tests in it.
// PROGRAMS is a file with the JSON messages of `cargo test --no-run`. Each cluster test gets its own process.

import console from "node:console";
import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import process from "node:process";

import { run } from "./child.mjs";
import { isForbidden, rustResults } from "./results.mjs";
import { MAIN_CLUSTER_TESTS, SETS, startsCluster } from "./selection.mjs";

/** @typedef {import("./selection.mjs").Test & { executable: string, cwd: string }} Test */

/** A process that runs for this long is considered to hang. */
const PROCESS_MS_MAX = 20 * 60_000;
const PROGRAMS_AT_A_TIME = 2;
/** Integration tests start whole nodes. Unit tests mostly wait, so more of them run at a time. */
const INTEGRATION_THREADS = 2;

const { CLUSTER_THREADS = "4", UNIT_THREADS = "6", STRICT } = process.env;
const [file, set, filter = ""] = process.argv.slice(2);
const total = { passed: 0, failed: 0, skips: /** @type {string[]} */ ([]), failures: "" };

/** @param {string[]} command */
async function outputOf(...command) {
  const { ok, output } = await run(command);
  if (!ok) throw new Error(`${command[0]} cannot list its tests:\n${output}`);
  return output;
}

/** @returns {Promise<Test[]>} */
async function listTests() {
  const tests = [];
  for (const line of readFileSync(file, "utf8").trim().split("\n")) {
    const { executable, profile, target, manifest_path: manifest } = JSON.parse(line);
    if (!executable || !profile.test) continue;
    const list = async (/** @type {string[]} */ ...flags) =>
      (await outputOf(executable, "--list", ...flags)).match(/^\S+(?=: test$)/gm) ?? [];
    const ignored = await list("--ignored");
    // A test program prints the reasons only when it is asked to run the ignored tests by name.
    const printed = ignored.length ? await outputOf(executable, "--exact", ...ignored) : "";
    const lines = [...printed.matchAll(/^test (\S+) .*?\.\.\. ignored,? ?(.*)$/gm)];
    const reasons = new Map(lines.map(([, name, reason]) => [name, reason]));
    const common = { executable, cwd: dirname(manifest), program: target.name, isUnit: target.kind.includes("lib") };
    for (const name of await list()) tests.push({ ...common, name, reason: reasons.get(name) });
  }
  return tests;
}

/**
 * Runs tests of one program in one process.
 * @param {Test[]} tests
 */
async function runTogether(tests) {
  const [{ executable, cwd, program, isUnit }] = tests;
  const names = tests.map((test) => test.name);
  const threads = isUnit ? Math.ceil(Number(UNIT_THREADS) / PROGRAMS_AT_A_TIME) : INTEGRATION_THREADS;
  const env = { ...process.env };
  env.PATH += ":/usr/sbin:/sbin";
  if (tests.every((test) => test.reason === undefined)) env.TEST_NOT_IGNORED = "1";
  const command = [executable, "--include-ignored", `--test-threads=${threads}`, "--exact", ...names];
  const done = await run(command, { cwd, env, timeout: PROCESS_MS_MAX, killSignal: "SIGKILL" });
  const { passed, failed, skips } = rustResults(names, done);
  total.passed += passed;
  total.failed += failed.length;
  total.skips.push(...skips);
  const word = failed.length ? "FAILED" : passed ? "ok" : "skipped";
  const label = names.length === 1 ? names[0] : `${program}: ${passed} of ${names.length} tests passed`;
  console.log(`${word.padEnd(7)} ${String(done.seconds).padStart(4)} s  ${label}`);
  if (!failed.length) return;
  console.log(done.output.replace(/^test .* ok\n/gm, ""));
  // The nodes' logs are long, so the panic messages are repeated at the end.
  total.failures += `FAILED ${label}\n${done.output.match(/^.*panicked at.*(\n.*){0,4}/gm)?.join("\n") ?? ""}\n`;
}

/**
 * @param {Test[][]} jobs
 * @param {number} count How many run at a time.
 */
async function runAll(jobs, count) {
  if (!(count >= 1)) throw new Error("CLUSTER_THREADS is invalid; expected: a positive number");
  const queue = jobs.values();
  const work = async () => {
    for (const job of queue) await runTogether(job);
  };
  await Promise.all(Array.from({ length: count }, work));
}

const all = await listTests();
const unknown = MAIN_CLUSTER_TESTS.filter((name) => !all.some((test) => test.name === name));
if (unknown.length) throw new Error(`selection.mjs names tests that do not exist: ${unknown.join(", ")}`);
const selected = all.filter((test) => SETS[set](test) && test.name.includes(filter));
/** @type {Map<string, Test[]>} */
const programs = new Map();
const clusters = [];
for (const test of selected) {
  if (test.reason?.startsWith("needs Linux")) total.skips.push(`UNSUPPORTED: ${test.reason} (${test.name})`);
  else if (startsCluster(test)) clusters.push([test]);
  else programs.set(test.executable, [...(programs.get(test.executable) ?? []), test]);
}
await runAll([...programs.values()].sort((one, other) => other.length - one.length), PROGRAMS_AT_A_TIME);
await runAll(clusters, Number(CLUSTER_THREADS));

const ok = selected.length > 0 && !total.failed && !isForbidden(total.skips, STRICT);
if (!selected.length) console.log(`no test matches "${filter}"`);
console.log(total.failures + total.skips.join("\n"));
console.log(`test result: ${ok ? "ok" : "FAILED"}. ${total.passed} passed; ${total.failed} failed; ${total.skips.length} skipped`);
process.exitCode = ok ? 0 : 1;
