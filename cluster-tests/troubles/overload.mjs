// Overloads a cluster with one namespace's publishes. The Raft log is the bottleneck, so the machine's speed does not matter.
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { post, until } from "./api.mjs";

/** With half of this, the batches in flight delay a quiet namespace by more than a second. */
const LINK_BYTES_PER_SECOND = 512 * 1024;
/** Each node gets 1.2 MB at a time. That is twice its part of the three seconds for which publishes may wait. */
const CALLERS_PER_NODE = 40, EVENT_BYTES = 30_000;
/** A rejected caller pauses for this time on average. The callers then still offer several times the bandwidth, with little CPU time. */
const REJECTED_PAUSE_MS = 2000;
/** This bounds the flood if the cluster keeps up with it, so that it cannot starve other tests. */
const ACCEPTED_PAUSE_MS = 500;

/** Runs `action` while every node rejects publishes to the namespace as `overloaded`. `limitLinks` is the result of `links`. */
export async function whileOverloaded({ nodes, limitLinks }, namespace, action) {
  const event = { namespace, rooms: ["flood"], event: "flood", args: ["x".repeat(EVENT_BYTES)] }, rejecting = new Set();
  const flooding = new globalThis.AbortController(), { signal } = flooding;
  setMaxListeners(nodes.length * CALLERS_PER_NODE, signal);
  const flood = async (node) => {
    while (!signal.aborted) {
      const { error } = await post(node, "publish", event).catch((cause) => ({ error: cause }));
      if (error?.code === "overloaded" && !error.reason) rejecting.add(node);
      await sleep(error ? 2 * REJECTED_PAUSE_MS * Math.random() : ACCEPTED_PAUSE_MS, undefined, { signal }).catch(() => {});
    }
  };
  limitLinks(LINK_BYTES_PER_SECOND);
  const callers = nodes.flatMap((node) => Array.from({ length: CALLERS_PER_NODE }, () => flood(node)));
  try {
    await until("every node is overloaded", () => rejecting.size === nodes.length);
    await action();
  } finally {
    flooding.abort();
    limitLinks(Infinity);
    await Promise.all(callers);
  }
}
