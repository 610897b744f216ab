// Runs random programs against the reference deployment, and compares what the clients saw with the rooms' history.
//
// SEED selects the programs, PROGRAMS is their number, and up to PARALLEL of them run at a time.
// The seed does not determine the timing, so REPLAY=N runs program N in place of every other.
//
// search/programs.mjs: generates and shrinks programs.
// search/world.mjs: the cluster that all programs share.
// search/run.mjs: executes one program.
// search/page.mjs: one client, and the record of what it saw.
// search/ledger.mjs: the publishes and the history of one program.
// search/oracle.mjs: the rules for subscriptions and room stores.
// search/counter.mjs: a subscription whose rooms change, and its rules.
// search/access.mjs: claims and room tokens that change, and the server's joins and leaves.
// search/moderation.mjs: deletions.
// search/load.mjs: publishes that continue through an outage, and their recovery.
// search/direct.mjs: events for the whole namespace and for one socket.
// search/eventually.mjs: the rules that may take time to become true.
import assert from "node:assert/strict";
import { test } from "node:test";
import { describe, generate, shrink } from "./search/programs.mjs";
import { run } from "./search/run.mjs";
import { startWorld } from "./search/world.mjs";

const PROGRAMS_DEFAULT = 80;
/** A search of the default size fails if one of these never happened. */
const REQUIRED = ["events", "gaps", "kills", "login renewals", "lost sessions", "older events", "recoveries", "room tokens", "signals", "stored starts",
  "sessions that start in rooms", "changes during a connect", "changed lists of rooms", "deletions", "subscriptions ended by forbidden",
  "changes of room tokens", "publishes before leaving a room with a token", "direct events", "gaps in direct events", "subscriptions ended by a handler",
  "outages under load beyond the timeout", "recoveries under load"];

function setting(name, fallback) {
  const text = process.env[name];
  assert.match(text || "1", /^[1-9]\d*$/, `${name} must be a positive integer`);
  return text ? Number(text) : fallback;
}
const [seed, programs, parallel, replay] = [setting("SEED", 1), setting("PROGRAMS", PROGRAMS_DEFAULT), setting("PARALLEL", 64), setting("REPLAY")];

// The test runner also fails this test for an unhandled rejection.
test(`${programs} random programs of seed ${seed} agree with the history`, async (context) => {
  const world = await startWorld();
  context.after(world.stop);
  const failures = [];
  let started = 0;
  await Promise.all(Array.from({ length: parallel }, async () => {
    while (started < programs && !failures.length) {
      if (++started % 200 === 0) console.log(`started ${started} programs`);
      const number = replay ?? started;
      const failure = await run(world, generate(seed, number));
      world.count(failure ? "programs failed" : "programs passed");
      if (!failure) continue;
      failures.push(failure);
      console.log(`Program ${number} of seed ${seed} failed: ${failure.error.message}\nReplay: make web-search SEED=${seed} REPLAY=${number} PROGRAMS=20`);
    }
  }));
  console.log(Object.entries(world.counters).sort().map(([name, count]) => `${name}: ${count}`).join("\n"));

  if (failures.length) {
    const { program, trace, error } = await shrink(failures[0], (candidate) => run(world, candidate));
    console.log(`The shortest failing program:\n${describe(program)}\nIts trace:\n${trace.join("\n")}`);
    throw error;
  }
  if (!replay && programs >= PROGRAMS_DEFAULT) assert.deepEqual(REQUIRED.filter((name) => !world.counters[name]), []);
});
