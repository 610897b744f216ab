// Runs programs concurrently until one differs, and shrinks that program.
import fc from "fast-check";
import { without } from "./programs.mjs";

async function shrink(lane, arbitrary, original, { shrinkMs, patienceMs }) {
  const deadline = Date.now() + shrinkMs, failed = [], known = new Map([[JSON.stringify(original.program), false]]);
  await fc.check(fc.asyncProperty(arbitrary, async (program) => {
    const key = JSON.stringify(program);
    if (!known.has(key) && Date.now() < deadline) {
      known.set(key, !await lane.check(program, lane.shrinkPatienceMs));
      if (!known.get(key)) failed.push(program);
    }
    return known.get(key) ?? true;
  }), { seed: original.seed, numRuns: 1, unbiased: true });
  // A race does not show in every run, so the smallest programs get several attempts.
  for (const program of failed.slice(-5).reverse().flatMap((each) => [each, each, each])) {
    const difference = await lane.check(program, patienceMs);
    if (difference) return { ...original, program, difference };
  }
  return original;
}

/** Returns the first failure as `{ seed, program, difference }`. Program number n has the seed `seed + n`. */
export async function search(programs, createLane, settings) {
  const { count, replay, patienceMs } = settings;
  const arbitrary = programs.map((program) => without(settings.without, program));
  const lanes = Array.from({ length: settings.lanes }, createLane);
  let started = 0, failure;
  try {
    await Promise.all(lanes.map(async (lane) => {
      while (started < count && !failure) {
        const seed = settings.seed + started++, program = replay ?? fc.sample(arbitrary, { seed, numRuns: 1, unbiased: true })[0];
        const difference = await lane.check(program, patienceMs);
        if (difference) failure ??= { seed, program, difference };
      }
    }));
    return failure && !replay ? await shrink(lanes[0], arbitrary, failure, settings) : failure;
  } finally {
    await Promise.all(lanes.map((lane) => lane.close?.()));
  }
}
