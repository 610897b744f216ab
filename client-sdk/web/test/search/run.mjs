// Executes one program in two tabs, with its own customer, users and proxies.
import { setTimeout as sleep } from "node:timers/promises";
import { startProxy } from "../support/proxy.mjs";
import { Access } from "./access.mjs";
import { checkTrack } from "./counter.mjs";
import { Direct } from "./direct.mjs";
import { eventually, soon, soonEqual } from "./eventually.mjs";
import { Ledger } from "./ledger.mjs";
import { underLoad } from "./load.mjs";
import { Moderation } from "./moderation.mjs";
import { checkReader, hasHistory, needsToken } from "./oracle.mjs";
import { Page } from "./page.mjs";
import { RETENTION_COUNT } from "./world.mjs";

const choose = (list, which) => list[which % list.length];

/** Keeps a tab without a connection during some work. */
async function offline(tab, work) {
  tab.outages++;
  tab.proxy.isOffline = true;
  tab.proxy.cut();
  await work();
  tab.proxy.isOffline = --tab.outages > 0;
}

/** Makes a change while events are published, possibly while the tab is away. */
function amidEvents(run, tab, { batch, isAway }, change) {
  const work = () => Promise.all([run.publish(batch), change(), run.publish(batch)]);
  return isAway ? offline(tab, work) : work();
}

/** The application subscribes again after it has gained a permission, unless it relies on the client for that. */
async function permit(tab, change) {
  await change();
  const { guarded, isClosed } = tab.page;
  if (guarded.hasFailed && !guarded.awaitsResume() && !isClosed) guarded.setRooms(guarded.rooms);
}

const openFeed = (run, { page }, step) => page.open({ ...step, last: step.rooms.every(hasHistory) ? step.last : 0 });

/** The program does not wait for a step, so the following steps run during an outage or a request. */
const STEPS = {
  subscribe: openFeed,
  store: openFeed,
  presence: (run, { page }, step) => page.open({ ...step, rooms: [run.rooms[step.room]] }),
  changeRooms: (run, { page }, { rooms }) => page.counter.setRooms(rooms),
  guard: (run, { page }, { rooms }) => page.guarded.setRooms(rooms),
  grant: (run, tab, step) => amidEvents(run, tab, step, () => permit(tab, () => run.access.grant(tab.page))),
  withdraw: (run, tab, step) => amidEvents(run, tab, step, () => run.access.withdraw(tab.page)),
  /** A permission is missing for a moment, as after a mistake in the policy. */
  async blip(run, tab, step) {
    // Only a running subscription can pause.
    run.access.grant(tab.page);
    tab.page.guarded.setRooms(step.rooms);
    await sleep(700);
    await STEPS.withdraw(run, tab, step);
    await sleep(step.ms);
    await amidEvents(run, tab, step, () => permit(tab, () => run.access.grantAndRenew(tab.page)));
  },
  changeGrants: (run, tab, step) => amidEvents(run, tab, step, () => run.access.changeGrants(tab.page)),
  assign: (run, tab, step) => amidEvents(run, tab, step, () => permit(tab, () => run.access.assign(tab.page))),
  remove: (run, tab, step) => amidEvents(run, tab, step, () => run.access.remove(tab.page, step.rooms)),
  moderate: (run, { page }, step) => Promise.all([run.moderation.act(step), step.scrolls && page.listing.store.loadOlder(2)]),
  unsubscribe(run, { page }, { which, again }) {
    const reader = choose(page.readers, which);
    if (reader) page.unsubscribe(reader);
    if (reader && again) page.open(reader.options);
  },
  publish: (run, { page }, { rooms, count, hasKeys, abortAfter }) =>
    Promise.all(Array.from({ length: count }, (_, index) => page.publish(rooms, index % 2 ? undefined : abortAfter, hasKeys))),
  publishAndLeave(run, tab, { which, count, isAway }) {
    const { page } = tab;
    const reader = choose(page.readers, which);
    if (!reader) return;
    if (reader.rooms.some(needsToken)) run.count("publishes before leaving a room with a token");
    const outage = isAway && offline(tab, () => sleep(100));
    const publishes = Array.from({ length: count }, () => page.publish(reader.rooms));
    page.unsubscribe(reader);
    return Promise.all([outage, ...publishes]);
  },
  backend: (run, tab, { batch }) => run.publish(batch),
  direct: (run, tab, { isAway }) => (isAway ? offline(tab, () => run.direct.publish(tab.page)) : run.direct.publish(tab.page)),
  async signal(run, tab, { rooms }) {
    for (const ms of [0, 300, 1000]) {
      await sleep(ms);
      for (const { page } of run.tabs) page.signal(rooms);
    }
  },
  loadOlder: (run, { page }, { which, count }) =>
    choose(page.readers.filter(({ kind, rooms }) => kind !== "presence" && rooms.every(hasHistory)), which)?.loadOlder(count),
  status: (run, { page }, { status }) => page.client.setStatus((page.status = status)),
  reload(run, tab, { rooms, crashes, switchesUser, batch }) {
    const { page } = tab;
    const missed = crashes ? offline(tab, () => run.publish(batch)) : run.publish(batch);
    page.close();
    run.count(crashes ? "crashes" : "reloads");
    tab.page = new Page(run, tab, switchesUser ? run.users.find((user) => user !== page.user) : page.user);
    for (const { options } of page.readers) tab.page.open(options);
    if (page.counter.tracks.size) tab.page.counter.setRooms(rooms);
    if (page.guarded.rooms.length) tab.page.guarded.setRooms(page.guarded.rooms);
    return missed;
  },
  cut: (run, { proxy }) => proxy.cut(),
  async mute(run, { proxy }, { ms }) {
    proxy.mute();
    await sleep(ms);
    proxy.cut();
  },
  /** Large events meet a link that breaks at any byte. */
  flaky(run, { proxy }, { budgets, batch }) {
    proxy.budgets.push(...budgets);
    proxy.cut();
    return run.publish({ ...batch, size: { count: 2, bytes: 70_000 } });
  },
  outage: (run, tab, { ms, batch }) => offline(tab, () => Promise.all([run.publish(batch), sleep(ms)])),
  outageUnderLoad: (run, tab, { ms }) => underLoad(run, tab, ms, () => sleep(200).then(() => offline(tab, () => sleep(ms)))),
  loseSession: (run, tab, { batch }) => offline(tab, async () => {
    const { page, page: { attempts } } = tab;
    await run.publish(batch);
    // Long-polling survives a cut between two requests, and the client would then hear of its disconnect.
    await eventually(() => soon(page.isClosed || page.attempts > attempts, `${page.name} does not try to reconnect`));
    if (page.id) await run.cluster.api("disconnect-sockets", { namespace: run.namespace, rooms: [page.id] });
    await run.direct.publish(page);
  }),
  changeInConnect(run, tab, step) {
    tab.page.duringConnect = () => {
      run.count("changes during a connect");
      STEPS.unsubscribe(run, tab, step);
    };
    return STEPS.loseSession(run, tab, step);
  },
  async failTokens(run, tab, { ms, only, batch }) {
    for (const kind of only ? [only] : ["login", "room"]) tab.tokensFailUntil[kind] = performance.now() + ms;
    await sleep(ms);
    await run.publish(batch);
  },
  kill: (run, { proxy }) => run.world.kill([...proxy.pairs].at(-1)?.node ?? proxy.nodes[0]),
};

class Run {
  ledger = new Ledger(this);
  direct = new Direct(this);
  tabs = [];
  /** The readers of all pages, including closed ones. */
  readers = [];
  /** The rooms of all counters. */
  tracks = [];
  trace = [];
  #unfinished = new Set();
  #began = performance.now();
  #clock = 0;
  #names = 0;
  #error;

  constructor(world, program) {
    Object.assign(this, { world, program, cluster: world.cluster, count: world.count, id: `r${++world.runs}` });
    this.org = `${program.isBrief ? "brief" : "long"}-${this.id}`;
    this.namespace = `/org-${this.org}`;
    this.users = [`ada-${this.id}`, `bob-${this.id}`];
    this.access = new Access(this);
    this.moderation = new Moderation(this);
    this.rooms = [...program.rooms.map((room) => `${room}:${this.id}`), this.access.team, this.access.order];
  }

  /** The margin covers the events that the ledger does not list. */
  get isAtLimit() {
    return this.ledger.publishes.length > RETENTION_COUNT - 200;
  }

  /** Whether an event can outlast a later one, because of a room rule or an eviction. */
  get canHaveHoles() {
    return this.isAtLimit || (this.program.isBrief && this.program.rooms.includes("chat:c"));
  }

  /** Whether the namespace may have dropped events. */
  get isLossy() {
    return this.program.isBrief || this.isAtLimit;
  }

  now = () => ++this.#clock;
  age = () => Math.round(performance.now() - this.#began);
  name = (kind) => `${kind}#${++this.#names}`;
  get = (route, query) => this.cluster.api(`${route}?${new URLSearchParams({ namespace: this.namespace, ...query })}`);
  #roomsAt = (indexes) => indexes.map((index) => this.rooms[index]).sort();

  fail = (error) => {
    this.log(`FAILURE: ${error.message}`);
    this.#error ??= error;
  };

  /** Returns the logical time. */
  log(text) {
    this.trace.push(`${this.age()} ms: ${text}`);
    return this.now();
  }

  publish({ targets, size: { count, bytes } }) {
    if (bytes || count > 500) this.count("batches above a history page");
    return this.ledger.publish(Array.from({ length: count }, (_, index) => this.#roomsAt(choose(targets, index))), bytes);
  }

  async execute() {
    const { firstNode, isOneUser, steps, webSocketFault, roundTripMs } = this.program;
    for (const index of [0, 1]) {
      const proxy = await startProxy(this.cluster.nodes.map((_, at, nodes) => choose(nodes, firstNode + index + at)), this.cluster.ca);
      Object.assign(proxy, { webSocketFault, roundTripMs });
      const tab = { proxy, storage: new Map(), outages: 0, tokensFailUntil: { login: 0, room: 0 } };
      tab.page = new Page(this, tab, this.users[isOneUser ? 0 : index]);
      this.tabs.push(tab);
    }
    for (const step of steps) {
      this.log(JSON.stringify(step));
      this.count("steps");
      if (step.name === "settle") await this.#settle();
      else this.#begin(step);
      if (step.pause) await sleep(step.pause);
    }
    // The readers must catch up without the help of a further event, and must then still receive from every room.
    await this.#settle();
    for (const { page } of this.tabs) await this.access.restore(page);
    await this.#settle();
    await this.ledger.publish(this.rooms.map((room) => [room]));
    await this.#settle();
    this.count("programs at the retention limit", +this.isAtLimit);
    this.count("stored starts", this.readers.filter(({ hasStoredStart }) => hasStoredStart).length);
  }

  #begin(step) {
    const work = STEPS[step.name](this, this.tabs[step.tab], { ...step, rooms: this.#roomsAt(step.rooms ?? []) });
    this.#unfinished.add(step);
    Promise.resolve(work).catch(this.fail).finally(() => this.#unfinished.delete(step));
  }

  /** Waits for all steps, and then until every rule holds. */
  #settle() {
    return eventually(async () => {
      if (this.#error) throw this.#error;
      soonEqual([...this.#unfinished], [], "unfinished steps");
      for (const { page } of this.tabs) soon(page.isConnected, `${page.name} is not connected`);
      for (const { page } of this.tabs) await this.access.reconcile(page);
      for (const { page } of this.tabs) this.moderation.check(page);
      for (const { page } of this.tabs) this.direct.check(page);
      await this.ledger.readHistory();
      this.ledger.check();
      for (const reader of this.readers) if (reader.kind !== "presence") checkReader(this, reader);
      for (const track of this.tracks) checkTrack(this, track);
      for (const { page } of this.tabs) await this.#checkSession(page);
      for (const { page } of this.tabs) await this.access.checkGrants(page);
      if (this.#error) throw this.#error;
    });
  }

  async #checkSession(page) {
    const { sockets: [socket] } = await this.get("sockets", { room: page.id });
    const subscribed = [...page.counter.tracks.keys(), ...(page.guarded.hasFailed ? [] : page.guarded.rooms), ...page.readers.flatMap(({ rooms }) => rooms)];
    const wanted = new Set([page.id, `joined:${this.id}`, this.moderation.room, ...this.access.roomsOf(page), ...subscribed]);
    // A paused subscription may still be in its other rooms.
    const isOptional = (room) => page.guarded.isPaused && page.guarded.rooms.includes(room) && !wanted.has(room);
    soonEqual(socket?.rooms.filter((room) => !isOptional(room)).sort(), [...wanted].sort(), `the rooms of ${page.name}`);

    // The API does not show a status. That of an abandoned session is unknown.
    const owner = (id) => this.tabs.find((tab) => tab.page.id === id)?.page;
    const rows = (members) => members.map(({ id, identity, data, state, status }) => [id, identity, data, state, owner(id) && status]).sort();
    for (const reader of page.readers.filter(({ kind }) => kind === "presence")) {
      const { members } = await this.get("members", { room: reader.rooms[0], away: true });
      const { name, state } = reader;
      const expected = members.map((member) => ({ ...member, state: member.away ? "away" : "connected", status: owner(member.id)?.status ?? undefined }));
      soonEqual(rows(state.members), rows(expected), `the members of ${name}`);
      const identities = [...new Set(members.map(({ identity }) => identity))].sort();
      const users = identities.map((user) => [user, members.filter(({ identity }) => identity === user).length]);
      soonEqual(state.users.map(({ identity, sockets }) => [identity, sockets.length]), users, `the users of ${name}`);
      this.count("member lists");
    }
  }
}

/** Returns nothing if the program passes. */
export async function run(world, program) {
  await world.admit();
  const current = new Run(world, program);
  try {
    await current.execute();
  } catch (error) {
    return { program, error, trace: [...current.trace] };
  } finally {
    for (const { page, proxy } of current.tabs) {
      page.close();
      proxy.close();
    }
  }
}
