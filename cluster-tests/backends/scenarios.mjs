// The scenarios of docs/concepts/backends.md. Those of a table run in this order on one deployment, which each leaves healthy.
import assert from "node:assert/strict";
import { clearInterval, setInterval } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../troubles/api.mjs";
import { whileFull } from "../troubles/full.mjs";
import { whileOverloaded } from "../troubles/overload.mjs";

/** The promised time in which an application leaves a hung node, and a margin for a busy machine. */
const HUNG_NODE_MS = 15_000 + 5000;
/** How long a scenario gives a mistake to happen. */
const OPPORTUNITY_MS = 1000;
/** Longer than a draining node waits for an acknowledgement. */
const SLOW_HANDLER_MS = 2500;

/** Longer than a node lets a publish wait before it rejects the publish. */
const OVERLOAD_MS = 4000;
/** A quiet namespace needs about a second for an event. A busy machine gets a wide margin. */
const QUIET_EVENT_MS = 15_000;

/** Even a slow machine handles such a client's last events before the client resumes. */
const UNHURRIED = { reconnectionDelay: 2000, reconnectionDelayMax: 2000, randomizationFactor: 0 };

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

/** Returns a client whose session is on the last node, and whose WebSocket is tunnelled through the first. */
async function tunnelled(it) {
  const release = it.db.hold("admit tunnelled"), transportOptions = { websocket: { port: it.front.address.split(":")[1] } };
  const socket = it.client("tunnelled", it.nodes.at(-1), { ...UNHURRIED, transports: ["polling", "websocket"], transportOptions });
  // A session cannot move during its admission.
  await until("the WebSocket is tunnelled", async () => {
    const metrics = await globalThis.fetch(`http://${it.firstNode.api}/metrics`);
    return /result="carried"} [1-9]/.test(await metrics.text());
  });
  socket.io.opts.transports = ["websocket"];
  release();
  return socket;
}

/** Runs `action` while clients send events. Each event must be handled once, and its broadcast must arrive once. */
async function losesNothing(it, sockets, action) {
  const observer = it.client("observer", it.nodes.at(-1)), arrivals = new Map(), pending = new Map();
  observer.on("done", (id) => {
    if (arrivals.has(id)) arrivals.set(id, arrivals.get(id) + 1);
    pending.delete(id);
  });
  await Promise.all([observer, ...sockets].map(served));
  const timer = setInterval(() => {
    for (const socket of sockets) {
      // A slow machine must not build up a backlog.
      if ([...pending.values()].filter((sender) => sender === socket).length >= 6) continue;
      const id = `${socket.auth.name}-${events++}`;
      arrivals.set(id, 0);
      pending.set(id, socket);
      socket.emit("work", id);
    }
  }, 40);
  try {
    await until("the clients are busy", () => arrivals.size >= 20);
    await action();
  } finally {
    clearInterval(timer);
  }
  await until("every broadcast has arrived", () => !pending.size).catch(() => {});
  const counts = [...arrivals].map(([id, arrived]) => ({ id, handled: it.db.count(`finish ${id}`), arrived }));
  assert.deepEqual(counts.filter(({ handled, arrived }) => handled !== 1 || arrived !== 1), []);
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

/** Returns a served client that sends events, and whose broadcasts an observer on another node receives. */
async function sender(it, namespace) {
  const clients = [it.client("sender", undefined, { namespace }), it.client("observer", it.nodes.at(-1), { namespace })];
  const [socket, observer] = await Promise.all(clients.map(served)), acknowledgements = new Map(), arrived = [];
  observer.on("done", (id) => acknowledgements.has(id) && arrived.push(id));
  const sent = {
    socket,
    arrived,
    /** Sends an event, and returns its ID. */
    send() {
      const id = `sent-${events++}`;
      acknowledgements.set(id, undefined);
      socket.emit("work", id, (acknowledgement) => acknowledgements.set(id, acknowledgement));
      return id;
    },
    async roundTrip(ms = undefined) {
      const id = sent.send();
      await until(`an event of ${namespace} is acknowledged and broadcast`, () => acknowledgements.get(id) === id && arrived.includes(id), ms);
    },
    /** How many of its events were acknowledged with an error, or have caused a call of `onError`. */
    failures: (code) => [...acknowledgements.values()].filter((each) => each?.ok === false).length + it.db.count(`onError ${code}`),
    /** Each broadcast must have arrived once and in order, unless its failure was reported with this code. */
    async verify(code) {
      await sent.roundTrip();
      const ids = [...acknowledgements.keys()], isConfirmed = (id) => acknowledgements.get(id)?.ok !== false;
      assert.deepEqual(ids.filter((id) => it.db.count(`finish ${id}`) !== 1), []);
      assert.deepEqual(arrived, [...new Set(arrived)]);
      assert.deepEqual(arrived.filter(isConfirmed), ids.filter((id) => isConfirmed(id) && arrived.includes(id)));
      const unreported = ids.filter((id) => isConfirmed(id) && !arrived.includes(id));
      assert.ok(unreported.length <= it.db.count(`onError ${code}`), `these broadcasts were lost silently: ${unreported}`);
    },
  };
  return sent;
}

export const SCENARIOS = {
  async "The application starts"(it) {
    const release = it.db.hold("start");
    it.db.refuse("admit intruder");
    const starting = [it.startCluster()];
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

  async "Another application starts"(it) {
    if (!it.kind.createsMain) return;
    const neighbour = await it.startNeighbour();
    it.db.refuse("admit stranger");
    // A node chooses a backend for each client, so a single client could miss the mistake.
    const [users, strangers] = ["user", "stranger"].map((name) => Array.from({ length: 8 }, () => it.client(name)));
    await until("the strangers have a response", () => strangers.every(({ seen }) => seen.length));
    assert.deepEqual(strangers.filter(({ active }) => active).length, 0, "a stranger was admitted");
    await Promise.all([...users, it.client("neighbour", undefined, { namespace: "/quiet" })].map(served));
    neighbour.kill("SIGTERM");
    await neighbour.exited;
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
    // A handler that can tell a recovered session from a new one may skip its setup.
    if (!it.kind.hidesRecovery) assert.ok(!socket.recovered);
  },

  async "An event handler fails"(it) {
    const socket = await served(it.client("steady"));
    it.db.fail("work doomed", 1);
    socket.emit("work", "doomed", () => {});
    await until("the handler has failed", () => it.db.count("work doomed"));
    await served(socket);
    assert.equal(it.db.count("admit steady"), 1);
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
    const deploy = () => stopDuringHandler(it, async () => {
      const previous = await it.startApplication();
      previous.kill("SIGTERM");
      return previous;
    });
    const sockets = ["ann", "bob"].map((name) => it.client(name, undefined, UNHURRIED));
    return losesNothing(it, sockets, it.kind.application ? deploy : () => restartNode(it, it.firstNode));
  },

  async "A node drains"(it) {
    // The clients and the application start on the first node, and move to the second.
    await losesNothing(it, [it.client("direct", undefined, UNHURRIED), await tunnelled(it)], async () => {
      for (const node of it.nodes.slice(0, 2)) await restartNode(it, node);
    });
  },

  "A node dies": (it) => failNode(it, "SIGKILL"),

  "A node hangs": (it) => failNode(it, "SIGSTOP"),
};

/** These need a deployment with little memory and with links that can be slowed down. Its application is already running. */
export const TROUBLES = {
  async "The cluster is down"(it) {
    const { application } = it, [main, quiet] = await Promise.all([sender(it, "/"), sender(it, "/quiet")]);
    const finish = application && await startHandler(it, main.socket);
    await Promise.all(it.nodes.map((node) => it.signal(node, "SIGKILL")));
    await finish?.();
    await sleep(OPPORTUNITY_MS);
    await Promise.all(it.nodes.map((node) => it.startNode(node)));
    await Promise.all([main.socket, quiet.socket, it.client("newcomer")].map(served));
    await Promise.all([main.verify(), quiet.verify()]);
    if (application) assert.deepEqual([application.exitCode, application.signalCode], [null, null]);
  },

  async "The cluster is overloaded"(it) {
    const [busy, quiet] = await Promise.all([sender(it, "/"), sender(it, "/quiet")]);
    await whileOverloaded(it, "/", async () => {
      for (const end = Date.now() + OVERLOAD_MS; Date.now() < end; await sleep(OPPORTUNITY_MS / 4)) {
        busy.send();
        await quiet.roundTrip(QUIET_EVENT_MS);
      }
    });
    await Promise.all([busy.verify("overloaded"), quiet.verify()]);
  },

  async "A namespace is full"(it) {
    const [full, quiet] = await Promise.all([sender(it, "/"), sender(it, "/quiet")]);
    await whileFull(it, "/", async () => {
      full.send();
      await quiet.roundTrip(QUIET_EVENT_MS);
      await until("the rejected broadcast is reported", () => full.failures("memory_full"));
      await quiet.roundTrip(QUIET_EVENT_MS);
      const newcomer = it.client("latecomer");
      await until("a new client is admitted", () => newcomer.connected);
      assert.deepEqual(full.arrived, []);
    });
    await Promise.all([full.verify("memory_full"), quiet.verify()]);
  },
};
