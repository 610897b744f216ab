// Generates programs about the life of an application: how its processes start, fail and stop.
import fc from "fast-check";
import { list, oneIn, pick, record, step, weighted } from "../programs.mjs";
import { OUTAGES, SETUP, STOPS, TIMERS } from "./process.mjs";

export function programs(hasDrains) {
  const calls = Object.keys(SETUP);
  const outage = record({ kind: pick(...Object.keys(OUTAGES)), attempts: pick(1, 2) });
  const start = {
    order: fc.shuffledSubarray(calls, { minLength: calls.length }), pausesAfter: fc.subarray(calls), outage: oneIn(3, outage),
  };
  return record({
    users: pick(1, 2, 3),
    recovery: weighted([1, pick(undefined)], [2, pick(true)]),
    adopt: oneIn(3),
    timer: pick(undefined, ...Object.keys(TIMERS)),
    isConnectionAsync: oneIn(2),
    slowHandler: oneIn(3, pick("async", "waitUntil", "callback", "middleware")),
    start: record(start),
    steps: list(weighted(
      [2, step("reconnect", { outage: oneIn(2, outage) })],
      [5, step("deploy", { stop: pick(...Object.keys(STOPS)), isRolling: oneIn(2), ...start })],
      [2, step("crash", start)],
      [1, step("relisten")],
      [hasDrains ? 8 : 0, step("drain", { of: pick("client", "backend") })],
    ), 3, 1),
  });
}
