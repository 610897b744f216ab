// The reference deployment that all programs share, and the counters of what has happened in it.
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster, until } from "../support/cluster.mjs";

const DOWN_MS = 1500;
/** The time with all nodes between two kills. */
const HEALTHY_MS = 10_000;

/** The least time between the starts of two programs. */
const START_MS = 60;
const UTILIZATION_MAX = 0.95;

export const PERMISSIONS = "publish history presence sender";

/** A customer with more events loses some early. Only the largest batch exceeds it alone. */
export const RETENTION_COUNT = 1600;

// The production guide adds "chat:*", whose events a room rule retains. Rooms that begin with "token:" need a room token.
const policy = `"plain:*" = "join ${PERMISSIONS}"
"joined:{run}" = "joined ${PERMISSIONS}"
"live:*" = "join publish presence sender"
"team:{teams}" = "join ${PERMISSIONS}"
"order:*" = "history sender"
`;
const settings = { retention_by_namespace: { "/org-long*": "10m", "/org-brief*": "2s" }, retention_count: RETENTION_COUNT, resume_window: "3s" };

export async function startWorld() {
  const cluster = await startCluster({ policy, settings, members: 3, gateways: 1, isReference: true });
  const counters = {};
  const count = (name, amount = 1) => (counters[name] = (counters[name] ?? 0) + amount);
  let nextKill = 0;
  let restart;
  let admission = Promise.resolve();

  async function hasCapacity() {
    const before = performance.eventLoopUtilization();
    await Promise.all([sleep(START_MS), cluster.publish("probe", "probe")]);
    return performance.eventLoopUtilization(before).utilization < UTILIZATION_MAX;
  }

  return {
    cluster, counters, count,
    runs: 0,
    /** Waits until this process and the cluster have time for another program, so that a slow machine runs fewer at once. */
    admit: () => (admission = admission.then(() => until(hasCapacity, 300_000))),
    /** Kills and restarts a node, unless the previous kill is too recent. */
    kill(node) {
      if (performance.now() < nextKill) return;
      nextKill = Infinity;
      count("kills");
      if (node === cluster.nodes.at(-1)) count("kills of the gateway");
      restart = node.kill().then(() => sleep(DOWN_MS)).then(() => node.start()).then(() => (nextKill = performance.now() + HEALTHY_MS));
    },
    async stop() {
      nextKill = Infinity;
      await restart;
      const hasCrashed = cluster.nodes.some(({ process }) => process.exitCode !== null || process.signalCode);
      cluster.stop();
      if (hasCrashed) throw new Error("a node has exited without a kill");
    },
  };
}
