// Generates and shrinks programs. Every step is valid in every state, so any step can be removed.
import fc from "fast-check";
import { WEBSOCKET_FAULTS } from "../support/proxy.mjs";

/** No round of shrinking starts after this time. */
const SHRINK_MS = 60_000;

/** The policy in world.mjs defines the kinds. */
export const ROOMS = ["plain:a", "plain:b", "chat:c", "joined", "token:a", "token:b", "live"];

const pick = fc.constantFrom;
const weighted = (...choices) => fc.oneof(...choices.map(([weight, arbitrary]) => ({ weight, arbitrary })));
const oneIn = (count) => fc.nat(count - 1).map((value) => value === 0);

/** An index into the program's rooms. Each program has few rooms, so that its steps meet. */
const room = pick(0, 0, 0, 1, 1, 2, 3);
const rooms = fc.uniqueArray(room, { minLength: 1, maxLength: 3 });
/** The indexes of the rooms of access.mjs. */
const [TEAM, ORDER] = [4, 5];
const targets = fc.uniqueArray(weighted([4, room], [1, pick(TEAM, ORDER)]), { minLength: 1, maxLength: 3 });
const guardedRooms = pick([TEAM], [TEAM], [ORDER], [TEAM, 0], [TEAM, 0], [ORDER, 0], [TEAM, ORDER, 1]);
const last = pick(0, 0, 0, 1, 3, 10, 600);
const which = fc.nat(11);

/** A history page has 500 events or 256 KiB, and a subscription queues 1,024 events. */
const batch = fc.record({
  targets: fc.array(targets, { minLength: 1, maxLength: 3 }),
  size: weighted(
    [180, fc.record({ count: fc.integer({ min: 1, max: 8 }) })],
    [5, pick({ count: 8, bytes: 70_000 })],
    [1, pick({ count: 560 }, { count: 1200 }, { count: 2000 })],
  ),
});

const subscription = {
  rooms, last,
  persist: pick(undefined, undefined, "x", "x", "y"),
  handler: pick("sync", "sync", "slow", "slow", "throwing", "rejecting", "unsubscribing"),
  gapFailures: pick(0, 0, 1, 2),
};

/** `pause` is the time before the next step. With 0, that step follows synchronously. */
const step = (name, fields) => fc.record({ name: pick(name), tab: pick(0, 0, 0, 1), ...fields, pause: pick(0, 0, 1, 5, 20, 100, 300, 700) });

const guard = step("guard", { rooms: guardedRooms });

const anyStep = weighted(
  [10, step("subscribe", subscription)],
  [4, step("store", { rooms, last, eventsMax: pick(1, 3, 8, 1000), throws: oneIn(4) })],
  [4, step("presence", { room, throws: oneIn(4) })],
  [8, step("changeRooms", { rooms })],
  [6, step("unsubscribe", { which, again: oneIn(2) })],
  [10, step("publish", { rooms: weighted([6, rooms], [1, pick([TEAM], [TEAM, 0])]), count: pick(1, 1, 2, 6, 30), hasKeys: oneIn(4), abortAfter: weighted([3, pick(undefined)], [1, pick(0, 3, 100)]) })],
  [3, step("publishAndLeave", { which, count: pick(1, 2, 6), isAway: oneIn(2) })],
  [10, step("backend", { batch })],
  [4, step("direct", { isAway: oneIn(2) })],
  [3, step("signal", { rooms })],
  [6, step("loadOlder", { which, count: pick(1, 2, 5, 700) })],
  [3, step("status", { status: pick(null, "busy", { mood: 1 }) })],
  [4, step("reload", { rooms, crashes: oneIn(2), switchesUser: oneIn(4), batch })],
  [4, step("cut")],
  [4, step("mute", { ms: pick(30, 200, 800) })],
  [2, step("flaky", { budgets: fc.array(fc.integer({ min: 1, max: 100_000 }), { minLength: 2, maxLength: 10 }), batch })],
  [3, step("outage", { ms: pick(100, 1000, 4500), batch })],
  [2, step("outageUnderLoad", { ms: pick(1000, 5000, 5000) })],
  [4, step("loseSession", { batch })],
  [3, step("changeInConnect", { which, again: oneIn(2), batch })],
  [2, step("failTokens", { ms: pick(300, 300, 3500, 9000), only: pick("login", "room", undefined), batch })],
  [4, guard],
  [3, step("grant", { batch })],
  [3, step("withdraw", { batch, isAway: oneIn(3) })],
  [3, step("blip", { rooms: pick([TEAM], [TEAM, 0]), batch, ms: pick(0, 300, 1500, 1500) })],
  [3, step("changeGrants", { batch })],
  [3, step("assign", { batch })],
  [5, step("remove", { rooms: pick([ORDER], [TEAM], [TEAM, ORDER], [TEAM, ORDER]), batch, isAway: oneIn(3) })],
  [5, step("moderate", { count: pick(0, 1, 4), victims: fc.array(fc.nat(5), { maxLength: 3 }), scrolls: oneIn(2) })],
  [1, step("kill")],
  [2, step("settle")],
);

const program = fc.record({
  isBrief: oneIn(4),
  hasShortLogins: oneIn(3),
  hasShortGrants: oneIn(2),
  isOneUser: oneIn(3),
  tokenDelay: pick(0, 0, 10, 150),
  timeout: pick(120_000, 120_000, 120_000, 700, 3000),
  transports: weighted([5, pick(["websocket"])], [3, pick(["websocket", "polling"], ["polling"], ["polling", "websocket"])]),
  // With a fault, the client chooses its transports.
  webSocketFault: weighted([9, pick(undefined)], [1, pick(...WEBSOCKET_FAULTS)]),
  roundTripMs: pick(0, 0, 0, 0, 20, 100),
  startsInTeam: pick(true, true, false),
  moderatedLast: pick(1, 2, 50),
  persistsCounter: oneIn(2),
  firstNode: fc.nat(3),
  rooms: fc.shuffledSubarray(ROOMS, { minLength: 4, maxLength: 4 }),
  steps: fc.tuple(step("backend", { batch }), step("subscribe", subscription), guard, fc.array(anyStep, { minLength: 8, maxLength: 36, size: "max" }))
    .map((parts) => parts.flat()),
  awaitsResumes: pick(true, true, false),
});

export function generate(seed, number) {
  const [generated] = fc.sample(program, { seed: Math.imul(seed, 1_000_003) + number, numRuns: 1, unbiased: true });
  return { isMinified: number % 2 === 0, ...generated };
}

export const describe = ({ steps, ...settings }) => [settings, ...steps].map((line) => JSON.stringify(line)).join("\n");

/** Removes steps while the program still fails. A run takes seconds, and fast-check would try only one candidate at a time. */
export async function shrink(failure, run) {
  for (const deadline = performance.now() + SHRINK_MS; performance.now() < deadline; ) {
    const { steps } = failure.program;
    const sizes = new Set([2, 3, 5, 10, 20].map((parts) => Math.ceil(steps.length / parts)));
    const candidates = [...sizes].flatMap((size) => steps.flatMap((_, at) => (at % size ? [] : [steps.toSpliced(at, size)])));
    const shorter = (await Promise.all(candidates.map((steps) => run({ ...failure.program, steps })))).filter(Boolean);
    if (!shorter.length) break;
    [failure] = shorter.sort((a, b) => a.program.steps.length - b.program.steps.length);
  }
  return failure;
}
