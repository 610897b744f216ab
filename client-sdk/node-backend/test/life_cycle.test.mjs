// Starts, breaks and stops random applications on plain Socket.IO and on Roomcast, and compares the outcomes.
// The variables are those of differential.test.mjs. TARGET is `processes` or `drains`; only the latter also restarts nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Lane } from "./differential/life/lane.mjs";
import { INTERNAL } from "./differential/life/process.mjs";
import { programs } from "./differential/life/programs.mjs";
import { search } from "./differential/search.mjs";
import { ownNodes } from "./own_nodes.mjs";
import { survive } from "./world.mjs";

/** These seeds give short programs with a slow start, an outage, a crash with a shared timer, and both drains. */
const TARGETS = { processes: { count: 6, lanes: 6, seed: 90 }, drains: { count: 1, lanes: 1, seed: 1282 } };
const { TARGET, REPLAY, WITHOUT } = process.env;
const number = (name, fallback) => Number(process.env[name] ?? fallback);
assert.ok(!TARGET || TARGET in TARGETS, `unknown target ${TARGET}; expected: processes or drains`);
const cluster = await ownNodes(3);

for (const target of TARGET ? [TARGET] : Object.keys(TARGETS)) {
  const { count, lanes, seed } = TARGETS[target];
  const settings = {
    count: number("PROGRAMS", REPLAY ? 1 : count), lanes: number("LANES", lanes), seed: number("SEED", seed),
    replay: REPLAY && JSON.parse(REPLAY), without: WITHOUT?.split(",") ?? [],
    patienceMs: number("PATIENCE_MS", 30_000), shrinkMs: number("SHRINK_MS", 30_000),
  };
  test(`${target}: the life cycle is that of Socket.IO in ${settings.count} programs`, async (t) => {
    survive(t, INTERNAL);
    const failure = await search(programs(target === "drains"), () => new Lane(cluster), settings);
    if (failure) assert.fail(`seed ${failure.seed}: ${failure.difference}\nTARGET=${target} REPLAY='${JSON.stringify(failure.program)}'`);
  });
}
