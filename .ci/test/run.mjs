// node run.mjs SUITE: runs the stages of a suite in stages.mjs, and prints their times, counts and skips.
// A failure does not stop the stages that do not depend on it.

import console from "node:console";
import { EventEmitter, once } from "node:events";
import { existsSync } from "node:fs";
import process from "node:process";

import { run } from "./child.mjs";
import { isForbidden, skipsIn } from "./results.mjs";
import { COVERED, SUITES } from "./stages.mjs";

/** @typedef {import("./stages.mjs").Stage} Stage */

/** The lines of a failed stage's output that are repeated before the summary. */
const TAIL_LINES = 60;
/**
 * Variables that the stages do not inherit. A filter must not shorten the run, Cargo counts the cores itself without
 * MAKEFLAGS, and this program applies STRICT.
 */
const CLEARED = ["ONLY", "PAGES", "PREBUILT", "TESTED", "LOG", "SEEDS", "PROGRAMS", "KINDS", "WRITE", "MAKEFLAGS", "MFLAGS", "STRICT"];

/** Runs a command, and prints the user and system time of it and of all processes that it waited for. */
const TIMED = ["bash", "-c", 'TIMEFORMAT="CPU time: %0U + %0S s"; time "$@"', "bash"];

const suite = process.argv[2];
const stages = SUITES[suite].flat();
const started = Date.now();
// A first build is faster without incremental compilation, and with huge pages for the compiler's allocator.
const hugePages = existsSync("/sys/kernel/mm/transparent_hugepage") ? { MALLOC_CONF: "thp:always" } : {};
const inherited = Object.entries({ CARGO_INCREMENTAL: "0", ...hugePages, ...process.env });
const env = Object.fromEntries(inherited.filter(([name]) => !CLEARED.includes(name)));
/** @type {Map<string, { word: "ok" | "FAILED" | "not run", output: string, seconds: number, cpu: number }>} */
const results = new Map();
const finished = new EventEmitter();

/** @param {number} seconds */
const clock = (seconds) => `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
const elapsed = () => clock(Math.round((Date.now() - started) / 1000));

/** @param {string} output */
function cpuSecondsIn(output) {
  const [, user = 0, system = 0] = [...output.matchAll(/CPU time: (\d+) \+ (\d+) s$/gm)].at(-1) ?? [];
  return Number(user) + Number(system);
}

/**
 * @param {Stage} stage
 * @param {boolean} isFirstLane
 */
async function runStage({ target, about, after = [], flags = [], niceness = 10 }, isFirstLane) {
  for (const other of after) if (!results.has(other)) await once(finished, other);
  if (after.every((other) => results.get(other)?.word === "ok")) {
    if (isFirstLane) console.log(`== ${elapsed()} make ${target}: ${about}`);
    const priority = isFirstLane ? [] : ["nice", "-n", String(niceness)];
    const done = [...after, ...COVERED].flatMap((other) => ["-o", other]);
    const command = [...priority, "make", "--no-print-directory", ...done, ...flags, target];
    const { ok, output, seconds } = await run([...TIMED, ...command], { env, echo: isFirstLane });
    const word = ok && !isForbidden(skipsIn(output), process.env.STRICT) ? "ok" : "FAILED";
    if (!ok && !isFirstLane) console.log(output);
    console.log(`== ${elapsed()} make ${target}: ${word} after ${clock(seconds)}`);
    results.set(target, { word, output, seconds, cpu: cpuSecondsIn(output) });
  } else {
    results.set(target, { word: "not run", output: "", seconds: 0, cpu: 0 });
  }
  finished.emit(target);
}

await Promise.all(
  SUITES[suite].map(async (lane, index) => {
    for (const stage of lane) await runStage(stage, index === 0);
  }),
);

const failed = [...results].filter(([, { word }]) => word === "FAILED");
for (const [target, { output }] of failed) {
  console.log(`\nThe end of \`make ${target}\`:\n${output.split("\n").slice(-TAIL_LINES).join("\n")}`);
}
console.log(`\nStages, with elapsed time and CPU time${SUITES[suite].length > 1 ? "; some ran at the same time" : ""}:`);
for (const { target, about } of stages) {
  const { word = "", seconds = 0, cpu = 0 } = results.get(target) ?? {};
  console.log(`  ${word.padEnd(7)} ${clock(seconds).padStart(5)} ${clock(cpu).padStart(6)}  ${target.padEnd(17)} ${about}`);
}
const output = [...results.values()].map((result) => result.output).join("\n");
const skips = skipsIn(output);
if (skips.length) console.log(`Tests that did not run:\n  ${skips.join("\n  ")}`);
for (const other of ["test", "test-all"]) {
  const omitted = SUITES[other].flat().filter((stage) => !stage.prepares && !stages.includes(stage));
  if (omitted.length) console.log(`Omitted here, and run by \`make ${other}\`:`);
  for (const { about } of omitted) console.log(`  - ${about}`);
}
const counts = [...output.matchAll(/^test result: \w+\. (\d+) passed; (\d+) failed; \d+ skipped/gm)];
const sum = (/** @type {number} */ group) => counts.reduce((total, count) => total + Number(count[group]), 0);
const verdict = failed.length ? "FAILED" : "passed";
console.log(`make ${suite}: ${verdict} in ${elapsed()}; ${sum(1)} Rust tests passed, ${sum(2)} failed; ${skips.length} skipped`);
process.exitCode = failed.length ? 1 : 0;
