// Fills a namespace's share of the cluster's memory, and frees it again.
import assert from "node:assert/strict";
import { post, until } from "./api.mjs";

/** The nodes need the lowest limit. About a hundred events then fill their state. */
export const FLAGS = ["--memory-limit", "128MiB"];

/** Another customer. The namespace's share shrinks when this one grows, and returns when it is purged. */
const BALLAST = "/ballast";
/** A room costs far more memory than its name's bytes. */
const ROOMS_PER_EVENT = 1000;
/** A burst can count as a full state until the cluster has measured itself again, which takes about a second. */
const SETTLED_MS = 2000;

/** Runs `action` while the namespace rejects every event with `memory_full`. It works once per cluster. */
export async function whileFull({ nodes: [node] }, namespace, action) {
  let rooms = 0, acceptedAt = Date.now();
  const publish = (to, count) => post(node, "publish", { namespace: to, event: "fill", rooms: Array.from({ length: count }, () => `${rooms++}`) });
  // The namespace reaches its limit first. The ballast then takes more memory, so that not even the smallest event fits.
  await until("the memory is full", async () => {
    for (const to of [namespace, namespace, BALLAST]) {
      if ((await publish(to, ROOMS_PER_EVENT)).error?.reason !== "memory_full") acceptedAt = Date.now();
    }
    return Date.now() > acceptedAt + SETTLED_MS;
  }, 120_000);
  const assertFull = async () => assert.equal((await publish(namespace, 1)).error?.reason, "memory_full");
  await assertFull();
  await action();
  await assertFull();
  for (const route of ["close-namespaces", "purge-namespaces"]) {
    await until(`${route} has succeeded`, async () => (await post(node, route, { namespaces: [BALLAST] })).ok);
  }
  await until("the namespace has memory again", async () => (await publish(namespace, ROOMS_PER_EVENT)).ok);
}
