// Plays each step of a program on Socket.IO and on Roomcast, and compares the states in which both come to rest.
import assert from "node:assert/strict";
import { once } from "node:events";
import { isDeepStrictEqual } from "node:util";
import { SETUP, STOPS } from "./process.mjs";
import { World } from "./world.mjs";

async function stop(world, app, how) {
  let hasStopped = false;
  void STOPS[how](app).then(() => { hasStopped = true; });
  // A plain HTTP server waits until its WebSocket clients leave.
  if (!world.cluster) world.balancer.cut();
  assert.ok(await world.eventually(() => hasStopped), `${how} has not finished`);
}

const STEPS = {
  start: (world, plan) => world.start(plan),
  reconnect(world, { outage }) {
    world.current.fail(outage);
    world.expectReconnects();
    world.balancer.cut();
  },
  deploy: (world, step) => world.whileSending(async () => {
    const old = world.current;
    if (step.isRolling) await world.start(step);
    await stop(world, old, step.stop);
    old.exit();
    if (!step.isRolling) await world.start(step);
  }),
  async crash(world, step) {
    const { cluster, current, program } = world;
    if (!cluster || !program.adopt) world.expectReconnects();
    current.exit();
    if (!cluster) world.balancer.cut();
    // Events are in doubt until the nodes have noticed the crash.
    for (const node of cluster?.nodes ?? []) {
      const status = () => globalThis.fetch(`http://${node}/v1/status`).then((response) => response.json()).catch(() => ({}));
      await world.eventually(async () => !(await status()).backends?.some(({ name }) => name === current.name));
    }
    await world.whileSending(() => world.start(step));
  },
  relisten: (world) => world.whileSending(async () => {
    await stop(world, world.current, "http.close");
    await once(SETUP.listen(world.current), "listening");
  }),
  /** Socket.IO has no nodes, so the application must notice nothing. The lanes share the cluster, and take turns. */
  async drain(world, { of }) {
    const { cluster } = world;
    if (!cluster) return;
    await (cluster.drained = Promise.resolve(cluster.drained).then(async () => {
      const index = cluster.draining = world.nodeOf[of], node = cluster.processes[index];
      await world.whileSending(() => node.kill("SIGTERM") && once(node, "exit"));
      await cluster.start(index);
      cluster.draining = undefined;
    }));
  },
};

/** Lists the values that differ. */
function differences(expected, actual, path = "") {
  if (isDeepStrictEqual(expected, actual)) return [];
  if (typeof expected !== "object") return [`${path} is ${actual}`];
  if (!Array.isArray(expected) || typeof expected[0] === "object") {
    return Object.keys(expected).flatMap((key) => differences(expected[key], actual[key], `${path}/${key}`));
  }
  const missing = expected.filter((item) => !actual.includes(item));
  const extra = actual.filter((item, index) => !expected.includes(item) || actual.indexOf(item) < index);
  return [`${path}: ${JSON.stringify(missing.length || extra.length ? { missing, extra } : { order: actual })}`];
}

async function compare(oracle, actual) {
  await Promise.all([oracle.settle(), actual.settle()]);
  const { cluster } = actual, { drained, draining } = cluster, ids = () => actual.users.map(({ socket }) => socket.id), before = ids();
  actual.send();
  while (oracle.sent < actual.sent) oracle.send();
  const { users, sent } = oracle;
  assert.ok(await oracle.eventually(() => users.every(({ received }) => received.length >= sent * users.length)), "the oracle has lost lines");
  const found = () => differences(oracle.observe(), actual.observe());
  // A drain in another lane can end the sessions of users without recovery.
  const isDisturbed = () => (draining !== undefined || drained !== cluster.drained) && !isDeepStrictEqual(ids(), before);
  await actual.eventually(() => !found().length || isDisturbed());
  return found().length && isDisturbed() ? compare(oracle, actual) : found();
}

async function play(oracle, actual, step) {
  await Promise.all([oracle, actual].map((world) => STEPS[step.step](world, step)));
  const found = await compare(oracle, actual);
  assert.ok(!found.length, found.join("\n"));
}

export class Lane {
  shrinkPatienceMs = 6000;

  constructor(cluster) {
    this.cluster = cluster;
  }

  /** Returns a description of the first difference, if there is one. */
  async check(program, patienceMs) {
    const worlds = [undefined, this.cluster].map((cluster) => new World(program, patienceMs, cluster));
    let step;
    try {
      for (const world of worlds) await world.open();
      for (step of [{ step: "start", ...program.start }, ...program.steps]) await play(...worlds, step);
    } catch (error) {
      return `after ${JSON.stringify(step)}:\n${error.message}`;
    } finally {
      await Promise.all(worlds.map((world) => world.close()));
    }
  }
}
