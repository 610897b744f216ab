// Runs random applications on plain Socket.IO and on Roomcast, and compares what clients and handlers observe.
//
//   TARGET       targets from differential/targets.mjs, such as `backend,adapters:recovery` (default: all)
//   PROGRAMS     the number of programs in total, divided among the targets
//   SEED         the seed of the first program
//   REPLAY       a program as a failure prints it; it runs once per target, or PROGRAMS times
//   RARITY       one in this many sizes and counts is near a limit
//   WITHOUT      operations, steps or fields to leave out while a known fault hides others, such as `ack,cut,bytes`
//   LANES        the number of programs that run concurrently
//   PATIENCE_MS  how long a program may make no progress
//   SHRINK_MS    how long a failure is shrunk
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { differences } from "./differential/differences.mjs";
import { Lane } from "./differential/lane.mjs";
import { programs } from "./differential/programs.mjs";
import { search } from "./differential/search.mjs";
import { select, targets } from "./differential/targets.mjs";
import { nodes, ports } from "./world.mjs";

if (!nodes.length) {
  const cluster = await (await import("./own_nodes.mjs")).ownNodes(3);
  nodes.push(...cluster.nodes);
  ports.push(...cluster.clients.map((address) => `http://${address}`));
}

const { TARGET, REPLAY } = process.env;
const number = (name, fallback) => Number(process.env[name] ?? fallback);
const selected = TARGET ? select(TARGET) : targets;
const settings = {
  count: Math.ceil(number("PROGRAMS", selected.length * (REPLAY ? 1 : 25)) / selected.length),
  replay: REPLAY && JSON.parse(REPLAY),
  rarity: number("RARITY", 300),
  without: process.env.WITHOUT?.split(",") ?? [],
  lanes: number("LANES", 6),
  patienceMs: number("PATIENCE_MS", 20_000),
  shrinkMs: number("SHRINK_MS", 30_000),
};

test("the README lists exactly the allowed differences", { skip: Boolean(TARGET) }, () => {
  const readme = readFileSync(new URL("../README.md", import.meta.url), "utf8");
  const section = readme.split(/^## /m).find((text) => text.startsWith("What is different"));
  const titles = [...section.matchAll(/^- (?:\*\*([^]+?)\*\*|.*)/gm)].map(([line, title = line]) => title.replace(/\s+/g, " "));
  assert.deepEqual(titles.sort(), Object.values(differences).map(({ title }) => title).sort());
});

for (const [index, target] of selected.entries()) {
  test(`${target.name} behaves as Socket.IO in ${settings.count} programs`, async () => {
    const failure = await search(programs(settings.rarity), () => new Lane(target), { ...settings, seed: number("SEED", 1) + index * settings.count });
    if (failure) assert.fail(`seed ${failure.seed}: ${failure.difference}\nTARGET=${target.name} REPLAY='${JSON.stringify(failure.program)}'`);
  });
}
