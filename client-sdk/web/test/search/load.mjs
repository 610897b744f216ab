// Publishes at a steady rate through an outage, and checks that the publishes succeed again while the load continues.
import { eventually, soon } from "./eventually.mjs";
import { needsToken } from "./oracle.mjs";

/** Several publishes start in each round trip, so a client that sends one at a time never catches up. */
const [INTERVAL_MS, ROUND_TRIP_MS] = [50, 150];
/** Further faults can prolong the outage, and the client rejects more than 1,000 pending publishes. */
const UNFINISHED_MAX = 150;
/** A client that still fails most publishes does not reach so many successes in a row. */
const STREAK = 15;
/** After so many slow controls in a row, the machine is too busy for the program's timeout. */
const SLOW_CONTROLS = 3;

/** Whether a single publish, to a room without a backlog, needs more than half of the timeout. */
async function isSlow({ program }, page, room) {
  const [start, links] = [performance.now(), page.isConnected && page.reconnects.length];
  await page.publish([room]);
  return page.isConnected && page.reconnects.length === links && performance.now() - start > program.timeout / 2;
}

export async function underLoad(run, tab, outageMs, outage) {
  const [room, controlRoom] = run.rooms.filter((name) => !needsToken(name));
  const unfinished = new Set();
  let [isOver, streak, slowControls] = [false, 0, 0];
  const timer = setInterval(() => {
    if (unfinished.size >= UNFINISHED_MAX || tab.page.isClosed) return;
    const isLater = isOver;
    const call = tab.page.publish([room]).then((outcome) => (streak = isLater && outcome === "resolved" ? streak + 1 : 0), run.fail);
    unfinished.add(call);
    call.then(() => unfinished.delete(call));
  }, INTERVAL_MS);
  try {
    tab.proxy.roundTripMs = ROUND_TRIP_MS;
    await outage();
    isOver = true;
    run.count(`outages under load ${outageMs > run.program.timeout ? "beyond" : "within"} the timeout`);
    await eventually(async () => {
      if (streak >= STREAK) return run.count("recoveries under load");
      if (tab.page.isClosed) return;
      slowControls = (await isSlow(run, tab.page, controlRoom)) ? slowControls + 1 : 0;
      soon(slowControls >= SLOW_CONTROLS, `the publishes of ${tab.page.name} do not recover`);
      run.count("recoveries that a slow machine has left unchecked");
    });
  } finally {
    clearInterval(timer);
    tab.proxy.roundTripMs = run.program.roundTripMs;
  }
  await Promise.all(unfinished);
}
