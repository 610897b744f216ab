// Runs one program at a time on a target and on its oracle.
import { firstDifference } from "./compare.mjs";
import { Deployment } from "./deployment.mjs";
import { Run } from "./run.mjs";
import { play } from "./steps.mjs";

/** Replaced servers close in the background. Each one still uses backend streams, of which a node allows 64. */
const CLOSING_MAX = 8;

/** A target and its oracle. A failed program can leave state, so the servers are replaced after it. */
export class Lane {
  /** A short patience speeds up shrinking. The result is confirmed with the full patience. */
  shrinkPatienceMs = 500;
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
