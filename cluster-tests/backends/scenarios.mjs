// The scenarios of docs/concepts/backends.md. They run in this order on one deployment, which each leaves healthy.
import assert from "node:assert/strict";
import { clearInterval, setInterval } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "./deployment.mjs";

/** The promised time in which an application leaves a hung node. */
const HUNG_NODE_MS = 15_000;
/** How long a scenario gives a mistake to happen. */
const OPPORTUNITY_MS = 1000;
/** Longer than a draining node waits for a quiet moment. */
const SLOW_HANDLER_MS = 2500;

let events = 0;

/** Waits until the application handles and acknowledges an event of a client. */
async function served(socket) {
  await until(`${socket.auth.name} is served`, async () => {
    const id = `probe-${events++}`;
    return socket.connected && await socket.timeout(2000).emitWithAck("work", id).catch(() => undefined) === id;
  });
  return socket;
}

/** Starts a handler. The returned function lets it continue, and waits until it has finished. */
async function startHandler({ db }, socket) {
  const id = `slow-${events++}`, release = db.hold(`work ${id}`);
  socket.emit("work", id);
  await until("the handler has started", () => db.count(`work ${id}`));
  return () => {
    release();
    return until("the started handler has finished", () => db.count(`finish ${id}`));
  };
}

/** Runs `action` while two clients send events, and checks that each event is handled once. */
async function losesNothing(it, action) {
  const sockets = await Promise.all(["busy-1", "busy-2"].map((name) => served(it.client(name)))), sent = [];
  const timer = setInterval(() => {
    // A client stays at most ten events ahead, so that a slow machine builds up no backlog.
    if (sent.filter((id) => !it.db.count(`finish ${id}`)).length >= 20) return;
    for (const socket of sockets) {
      sent.push(`${socket.auth.name}-${events++}`);
      socket.emit("work", sent.at(-1));
    }
  }, 40);
  try {
    await action();
  } finally {
    clearInterval(timer);
  }
  await Promise.all(sockets.map(served));
  assert.ok(sent.length >= 20);
  assert.deepEqual(sent.filter((id) => it.db.count(`finish ${id}`) !== 1), [], "events that were not handled exactly once");
}

/** Stops a process gracefully while a handler is running. */
async function stopDuringHandler(it, prepare) {
  const finish = await startHandler(it, await served(it.client("patient")));
  const { exited } = await prepare();
  await sleep(SLOW_HANDLER_MS);
  await finish();
  assert.deepEqual(await exited, [0, null]);
}

async function restartNode(it, node) {
  await stopDuringHandler(it, () => ({ exited: it.signal(node, "SIGTERM") }));
  await it.startNode(node);
}

/** Makes the application's node fail while the application works for a client of another node. */
async function failNode(it, signal) {
  const node = it.applicationNode, other = it.nodes.find((each) => each !== node);
  const socket = await served(it.client("bystander", other)), finish = await startHandler(it, socket);
  void it.signal(node, signal);
  await until("the application has left the node", () => it.applicationNode !== node, HUNG_NODE_MS);
  await served(it.client("newcomer", other));
  await finish();
  await served(socket);
  await it.signal(node, "SIGKILL");
  await it.startNode(node);
}

export const SCENARIOS = {
  async "The application starts"(it) {
    const release = it.db.hold("start");
    it.db.refuse("admit intruder");
    const starting = it.nodes.map((node) => it.startNode(node));
    if (it.kind.application) {
      await Promise.all(starting);
      starting.push(it.startApplication());
    }
    const [early, intruder] = [it.client("early"), it.client("intruder")];
    await until("the application is starting", () => it.db.count("start"));
    await sleep(OPPORTUNITY_MS);
    assert.deepEqual([early.seen, intruder.seen], [[], []]);
    release();
    await Promise.all(starting);
    await served(early);
    await until("the intruder is refused", () => !intruder.active);
  },

  async "The application refuses a client"(it) {
    it.db.refuse("admit banned");
    const socket = it.client("banned");
    await until("the client has given up", () => !socket.active);
    assert.deepEqual(socket.seen.map(({ data }) => data.message), ["not welcome"]);
  },

  async "An admission fails"(it) {
    it.db.fail("admit unlucky", 2);
    await served(it.client("unlucky"));
    assert.ok(it.db.count("admit unlucky") > 2);
  },

  async "A connect handler fails"(it) {
    const before = it.db.count("connect");
    it.db.fail("connect", 1);
    const socket = it.client("incomplete");
    await until("the handler has run", () => it.db.count("connect") >= before + (it.kind.keepsFailedSocket ? 1 : 2));
    await served(socket);
  },

  async "An event handler fails"(it) {
    const socket = await served(it.client("steady"));
    it.db.fail("work doomed", 1);
    socket.emit("work", "doomed", () => {});
    await until("the handler has failed", () => it.db.count("work doomed"));
    await served(socket);
  },

  async "A handler is slow"(it) {
    const release = it.db.hold("admit waiting"), waiting = it.client("waiting");
    await until("the admission has started", () => it.db.count("admit waiting"));
    const finish = await startHandler(it, await served(it.client("patient")));
    await served(it.client("quick"));
    await finish();
    release();
    await served(waiting);
  },

  "The application stops"(it) {
    return losesNothing(it, () => !it.kind.application ? restartNode(it, it.firstNode) : stopDuringHandler(it, async () => {
      const previous = await it.startApplication();
      previous.kill("SIGTERM");
      return previous;
    }));
  },

  "A node drains"(it) {
    // The busy clients and the application start on the first node, and move to the second.
    return losesNothing(it, async () => {
      for (const node of it.nodes.slice(0, 2)) await restartNode(it, node);
    });
  },

  "A node dies": (it) => failNode(it, "SIGKILL"),

  "A node hangs": (it) => failNode(it, "SIGSTOP"),
};
