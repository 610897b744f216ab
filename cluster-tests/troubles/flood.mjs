// The thread of overload.mjs. It reports when every node has rejected a publish, and ends after any message.
import { Buffer } from "node:buffer";
import { once, setMaxListeners } from "node:events";
import { request } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { HEADERS } from "./api.mjs";

/** Each node gets 1.2 MB at a time. That is twice its part of the three seconds for which publishes may wait. */
const CALLERS_PER_NODE = 40, EVENT_BYTES = 30_000;
/** A rejected caller pauses for this time on average. The callers then still offer several times the bandwidth, with little CPU time. */
const REJECTED_PAUSE_MS = 2000;
/** This bounds the flood if the cluster keeps up with it, so that it cannot starve other tests. */
const ACCEPTED_PAUSE_MS = 500;

const { apis, namespace } = workerData, rejecting = new Set();
const body = Buffer.from(JSON.stringify({ namespace, rooms: ["flood"], event: "flood", args: ["x".repeat(EVENT_BYTES)] }));
const flooding = new globalThis.AbortController(), { signal } = flooding;
setMaxListeners(apis.length * CALLERS_PER_NODE, signal);

/** `fetch` would need several times the CPU time. */
async function publish(api) {
  const sent = request(`http://${api}/v1/publish`, { method: "POST", headers: HEADERS }).on("error", () => {});
  const [response] = await once(sent.end(body), "response");
  return json(response);
}

async function flood(api) {
  while (!signal.aborted) {
    const { error } = await publish(api).catch((cause) => ({ error: cause }));
    const isNews = error?.code === "overloaded" && !error.reason && !rejecting.has(api);
    if (isNews && rejecting.add(api).size === apis.length) parentPort.postMessage("overloaded");
    await sleep(error ? 2 * REJECTED_PAUSE_MS * Math.random() : ACCEPTED_PAUSE_MS, undefined, { signal }).catch(() => {});
  }
}

parentPort.once("message", () => flooding.abort());
await Promise.all(apis.flatMap((api) => Array.from({ length: CALLERS_PER_NODE }, () => flood(api))));
