// Separates the rules that may take time to become true from those that must always hold.
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

const PATIENCE_MS = 60_000;

class NotYet extends Error {}

export function soon(condition, message) {
  if (!condition) throw new NotYet(message);
}

export const soonEqual = (actual, expected, subject) =>
  soon(isDeepStrictEqual(actual, expected), `${subject}: ${JSON.stringify(actual)}, expected ${JSON.stringify(expected)}`);

/** Repeats a check while it fails in `soon`. Any other failure is final. */
export async function eventually(check) {
  const deadline = performance.now() + PATIENCE_MS;
  for (let delay = 100; ; delay = Math.min(delay * 1.5, 500)) {
    try {
      return await check();
    } catch (error) {
      if (!(error instanceof NotYet) || performance.now() > deadline) throw error;
    }
    await sleep(delay);
  }
}
