// Runs programs concurrently until one differs, and shrinks that program.
import fc from "fast-check";
import { firstDifference } from "./compare.mjs";
import { Deployment } from "./deployment.mjs";
import { programs, without } from "./programs.mjs";
import { Run } from "./run.mjs";
import { play } from "./steps.mjs";

/** A short patience speeds up shrinking. The result is confirmed with the full patience. */
const SHRINK_PATIENCE_MS = 500;
/** Replaced servers close in the background. Each one still uses backend streams, of which a node allows 64. */
const CLOSING_MAX = 8;

/** A target and its oracle. A failed program can leave state, so the servers are replaced after it. */
class Lane {
  closing = [];

  constructor(target) {
    this.target = target;
  }

  /** Returns a description of the first difference, if there is one. */
  async check(program, patienceMs) {
    this.deployments ??= await Promise.all([true, false].map((isOracle) => new Deployment(this.target, isOracle).start()));
    const oracle = new Run(this.deployments[0], program, patienceMs), actual = new Run(this.deployments[1], program, patienceMs, oracle);
    const difference = await play(oracle, actual, program.steps).catch((error) => (
      oracle.failure ? `the oracle failed: ${oracle.failure}` : `${error.message}\n${firstDifference(oracle, actual)}`));
    oracle.stop();
    actual.stop();
    if (difference) await this.close(CLOSING_MAX);
    return difference;
  }

  async close(unfinished = 0) {
    this.closing.push(Promise.all(this.deployments?.map((deployment) => deployment.close()) ?? []));
    this.deployments = undefined;
    while (this.closing.length > unfinished) await this.closing.shift();
  }
}

async function shrink(lane, arbitrary, original, { shrinkMs, patienceMs }) {
  const deadline = Date.now() + shrinkMs, failed = [], known = new Map([[JSON.stringify(original.program), false]]);
  await fc.check(fc.asyncProperty(arbitrary, async (program) => {
    const key = JSON.stringify(program);
    if (!known.has(key) && Date.now() < deadline) {
      known.set(key, !await lane.check(program, SHRINK_PATIENCE_MS));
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
export async function search(target, settings) {
  const { count, replay, patienceMs } = settings;
  const arbitrary = programs(settings.rarity).map((program) => without(settings.without, program));
  const lanes = Array.from({ length: settings.lanes }, () => new Lane(target));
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
    await Promise.all(lanes.map((lane) => lane.close()));
  }
}
