import { BATCH_BYTES_MAX } from "../sending.js";

/** The most room names in one join, leave or request. */
export const NAMES_MAX = 1000;

/** Splits a list into batches within a weight. A heavier item gets a batch of its own. */
export function batches<T>(items: readonly T[], weigh: (item: T) => number, max = BATCH_BYTES_MAX): T[][] {
  const all: T[][] = [];
  let batch: T[] = [], total = Infinity;
  for (const item of items) {
    const weight = weigh(item);
    if (total + weight > max) {
      all.push(batch = []);
      total = 0;
    }
    batch.push(item);
    total += weight;
  }
  return all;
}

export function chunks<T>(items: readonly T[], size: number): T[][] {
  return batches(items, () => 1, size);
}
