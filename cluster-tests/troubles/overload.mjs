// Overloads a cluster with one namespace's publishes. The Raft log is the bottleneck, so the machine's speed does not matter.
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { until } from "./api.mjs";

/** With half of this, the batches in flight delay a quiet namespace by more than a second. */
const LINK_BYTES_PER_SECOND = 512 * 1024;

/** Runs `action` while every node rejects publishes to the namespace as `overloaded`. `limitLinks` is the result of `links`. */
export async function whileOverloaded({ nodes, limitLinks }, namespace, action) {
  limitLinks(LINK_BYTES_PER_SECOND);
  // In the test's own thread, the flood would starve the clients and the proxies of a busy machine.
  const workerData = { apis: nodes.map(({ api }) => api), namespace };
  const flood = new Worker(new URL("flood.mjs", import.meta.url), { workerData, execArgv: [] }), ended = once(flood, "exit");
  let isOverloaded = false;
  flood.once("message", () => { isOverloaded = true; });
  try {
    await until("every node is overloaded", () => isOverloaded);
    await action();
  } finally {
    flood.postMessage("stop");
    limitLinks(Infinity);
    await ended;
  }
}
