// One client from a page's load to its end. It uses only the public API, and records what the application sees.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { io, NodeWebSocket, NodeXHR } from "socket.io-client";
import * as modules from "../../dist/index.js";
import "../../dist/roomcast.min.js";
import { Counter } from "./counter.mjs";
import { shared } from "./ledger.mjs";
import { needsToken } from "./oracle.mjs";

globalThis.io = io;

/** The failure of the application's own callbacks. */
const PLANNED = new Error("a planned failure");
/** A node accepts these tokens for four and for eight seconds. The client relies on the room token for three. */
const [SHORT_LOGIN_S, SHORT_GRANT_S] = [-26, -22];
/** Later tokens are long, so that a program also ends on a machine that needs seconds for each request. */
const SHORT_TOKENS_MS = 25_000;

/** Each failure restarts a persisted subscription, so its later calls succeed. */
const PERSISTED_CALLS_FAILING = 8;

const observedTransport = (page, name) => class extends (name === "polling" ? NodeXHR : NodeWebSocket) {
  onPacket(packet) {
    const session = /"roomcast:session",(\{.*?\})/.exec(packet.data)?.[1];
    if (session && !page.isClosed) {
      if (JSON.parse(session).offset) page.run.count("sessions that start in rooms");
      page.duringConnect?.();
      page.duringConnect = undefined;
    }
    super.onPacket(packet);
  }
};

export class Page {
  /** The open subscriptions, room stores and member lists. */
  readers = [];
  counter = new Counter(this, "counter");
  /** Its rooms include those of access.mjs. */
  guarded = new Counter(this, "guarded");
  /** The times of new links, and whether each has lost the session. */
  reconnects = [];
  /** The time of the first link. */
  connectedAt = Infinity;
  isClosed = false;
  /** The number of attempts to connect. */
  attempts = 0;
  /** Runs once, after the node has handled a CONNECT and before the client learns of its session. */
  duringConnect;
  #logins = 0;

  constructor(run, tab, user) {
    Object.assign(this, { run, tab, user, name: run.name("page"), data: { name: user } });
    const { isMinified, transports, timeout, webSocketFault } = run.program;
    const chosen = !webSocketFault && { transports: transports.map((name) => observedTransport(this, name)) };
    const { record, options } = run.direct.open(this);
    this.direct = record;
    this.client = new (isMinified ? globalThis.Roomcast : modules).Client(tab.proxy.url + run.namespace, {
      timeout,
      socket: { ...chosen, reconnectionDelay: 80, reconnectionDelayMax: 1000 },
      storage: { getItem: (key) => tab.storage.get(key), setItem: (key, value) => this.isClosed || tab.storage.set(key, value) },
      getToken: ({ room }) => this.#getToken(room),
      ...options,
      onError: (error) => this.#onError(error),
    });
    this.client.state.subscribe((state) => this.#onState(state));
    this.listing = run.moderation.open(this, run.program.moderatedLast);
  }

  get isConnected() {
    return this.client.state.get().status === "connected";
  }

  async #getToken(room) {
    const { run, tab } = this;
    const { tokenDelay, hasShortLogins, hasShortGrants } = run.program;
    const isGuarded = [run.access.team, run.access.order].includes(room);
    // The login service decides before its response travels.
    const allow = run.access.allowOf(this.user);
    if (room && !needsToken(room) && !isGuarded) run.fail(new Error(`${this.name} wants a token for ${room}`));
    if (!room && !this.isConnected) this.attempts++;
    if (tokenDelay) await sleep(tokenDelay);
    if (performance.now() < tab.tokensFailUntil[room ? "room" : "login"]) throw PLANNED;
    run.log(`${this.name} gets a token for ${room ?? "its login"}`);
    run.count(room ? "room tokens" : this.isConnected ? "login renewals" : "logins");
    const sign = (claims, isShort, seconds) => run.cluster.token({ sub: this.user, ...claims }, isShort && run.age() < SHORT_TOKENS_MS ? seconds : 3600);
    if (isGuarded) return null;
    if (room) return sign({ room_grant: { room, allow, namespace: run.namespace } }, hasShortGrants, SHORT_GRANT_S);
    // On a slow machine, several short tokens in a row could expire on their way.
    const isShort = hasShortLogins && (this.isConnected || this.#logins++ % 3 < 2);
    return sign({ org: run.org, run: run.id, data: this.data, ...run.access.claims(this.user) }, isShort, SHORT_LOGIN_S);
  }

  #onError(error) {
    if (error.cause === PLANNED) this.run.count(error.message);
    else if (error.code === "unavailable" && !this.id) this.run.count("reports of the address");
    else if (error.code === "overloaded" || (error.code === "forbidden" && this.hasSignalledTokenRoom)) this.run.count(`reports of ${error.code}`);
    else this.run.fail(error.cause instanceof assert.AssertionError ? error.cause : new Error(`${this.name} reports ${error.code}: ${error.message}`, { cause: error }));
  }

  #onState({ status, id, error }) {
    if (status !== this.shownStatus) this.run.log(`${this.name} is ${status}: ${id ?? error?.message ?? ""}`);
    this.shownStatus = status;
    if (!id) return;
    if (this.id) {
      this.reconnects.push({ time: this.run.now(), isLost: id !== this.id });
      this.run.count(id === this.id ? "recoveries" : "lost sessions");
    } else this.connectedAt = this.run.now();
    this.id = id;
  }

  /** `options.name` selects the kind of reader. */
  open(options) {
    const { run } = this;
    const reader = { ...options, options, kind: options.name, name: run.name(options.name), page: this, opened: run.now(), ready: Infinity, gaps: [] };
    run.log(`${this.name} opens ${reader.name} for ${reader.rooms}`);
    this.readers.push(reader);
    run.readers.push(reader);
    // A failed assertion in a callback reaches `onError`.
    const whileOpen = (callback) => (value) => {
      assert.ok(!reader.isClosed, `${reader.name} has a callback after its end`);
      return callback(value);
    };
    if (reader.kind === "subscribe") this.#subscribe(reader, whileOpen);
    else this.#listen(reader, whileOpen);
  }

  #subscribe(reader, whileOpen) {
    const { run } = this;
    const { name, rooms, last, persist, handler } = Object.assign(reader, { deliveries: [], pages: [], failures: [] });
    const signals = new Set();
    let isBusy = false;
    let calls = 0;
    const hasPosition = () => !last || reader.deliveries.length > 0 || reader.ready < Infinity;
    /** The work of a closed page is lost. */
    const finish = (record) => {
      isBusy = false;
      if (!this.isClosed) record.finished = run.now();
    };
    const begin = (list, fields) => {
      assert.ok(!isBusy, `${name} has two callbacks at a time`);
      isBusy = true;
      list.push({ ...fields, time: run.now(), finished: Infinity });
      return list.at(-1);
    };

    const onEvent = whileOpen((event) => {
      const delivery = begin(reader.deliveries, { publish: run.ledger.identify(event, rooms) });
      const count = ++calls;
      if (count < 100) run.log(`${name} gets event ${event.data.number} at ${event.id}`);
      run.count("events");
      const complete = () => {
        finish(delivery);
        if (handler === "unsubscribing" && count === 4) this.unsubscribe(reader);
        if (!["throwing", "rejecting"].includes(handler) || !(count % 2) || (persist && count > PERSISTED_CALLS_FAILING)) return;
        if (persist) reader.failures.push({ publish: reader.deliveries.pop().publish, hadPosition: hasPosition(), time: run.log(`${name} fails at event ${event.data.number}`) });
        throw PLANNED;
      };
      if (handler === "slow" && count < 40) return sleep([400, 2, 60, 10, 30][count % 5]).then(complete);
      return handler === "rejecting" ? Promise.resolve().then(complete) : complete();
    });
    const onGap = whileOpen(async (fields) => {
      const gap = begin(reader.gaps, fields);
      run.log(`${name} has a gap in ${gap.rooms}`);
      run.count("gaps");
      if (handler === "slow") await sleep(100);
      isBusy = false;
      if (reader.gaps.length <= reader.gapFailures) throw PLANNED;
      finish(gap);
    });
    const onSignal = whileOpen(({ name: signalName, data, sender }) => {
      assert.ok(signalName === "typing" && shared(data.rooms, rooms).length && sender.id !== this.id && !signals.has(data.time), `${name} has a wrong signal`);
      signals.add(data.time);
      run.count("signals");
    });

    // The counter covers lists that share the positions of some rooms.
    const subscription = this.client.subscribe(rooms, { last, persist: persist && `${persist} ${rooms}`, onEvent, onGap, onSignal, onError });
    const isPlanned = (error) => reader.isClosed || error.cause === PLANNED;
    function awaitReady() {
      subscription.ready.then(() => (reader.ready = Math.min(reader.ready, run.log(`${name} is ready`))), (error) => isPlanned(error) || run.fail(error));
    }
    /** Only the server's event can end the subscription. The application then starts it again. */
    function onError(error) {
      assert.ok(error.cause === PLANNED && !reader.failures.at(-1).publish.page, `${name} has ended with ${error.code}`);
      run.count("subscriptions ended by a handler");
      if (reader.isClosed) return;
      subscription.setRooms(rooms);
      awaitReady();
    }
    awaitReady();
    reader.stop = subscription.unsubscribe;
    reader.loadOlder = (count) => subscription.loadOlder(count).then((page) => {
      reader.pages.push({ ...page, count, events: page.events.map((event) => run.ledger.identify(event, rooms)) });
      run.count("older events", page.events.length);
    }, (error) => assert.ok(isPlanned(error) || this.#isTimeout(error), `loadOlder of ${name} failed with ${error.code}`));
  }

  #listen(reader, whileOpen) {
    const { run, client } = this;
    const { name, kind, rooms, last, eventsMax } = Object.assign(reader, { lists: [], requested: 0 });
    const store = kind === "store" ? client.room(rooms, { last, eventsMax }) : client.presence(rooms[0]);
    const known = new WeakMap();
    const identify = (event) => known.get(event) ?? known.set(event, run.ledger.identify(event, rooms)).get(event);

    reader.stop = store.subscribe(whileOpen((state) => {
      if (this.isClosed) return;
      const { ready, events, gap, error } = state;
      assert.ok(!error || (reader.requested && this.#isTimeout(error)), `${name} has the error ${error?.code}`);
      if (gap !== reader.state?.gap) {
        reader.gaps.push({ ...gap, time: run.log(`${name} has a gap in ${gap.rooms}`) });
        run.count("gaps");
      }
      if (ready && events) reader.lists.push({ ...state, events: events.map(identify), time: run.now(), gap: reader.gaps.at(-1), requested: reader.requested });
      reader.state = state;
      if (reader.throws) throw PLANNED;
    }));
    reader.loadOlder = (count) => {
      reader.requested += count;
      return store.loadOlder(count);
    };
  }

  #isTimeout({ code }) {
    return this.run.program.timeout < 60_000 && ["unavailable", "unknown_outcome", "overloaded", "rate_limited"].includes(code);
  }

  unsubscribe(reader) {
    this.run.log(`${reader.name} ends`);
    this.readers = this.readers.filter((other) => other !== reader);
    reader.isClosed = true;
    reader.stop();
  }

  async publish(rooms, abortAfter, hasKey) {
    const { run } = this;
    const publish = run.ledger.add(rooms, { page: this });
    const signal = abortAfter === undefined ? undefined : AbortSignal.timeout(abortAfter);
    // A reader at the time of the call provides the room token, unless that token expires.
    const holders = this.readers.filter(() => !run.program.hasShortGrants);
    const isHeld = (room) => holders.some((reader) => reader.rooms.includes(room));
    const isAllowed = (room) => (room === run.access.team ? !run.access.canForbidTeam() : !needsToken(room) || isHeld(room));
    const key = hasKey ? `k${publish.number}` : undefined;
    const outcome = await this.client.publish(rooms, "message", publish.data, { signal, key }).then(({ id }) => {
      run.ledger.acknowledge(publish, id);
      return "resolved";
    }, (error) => {
      if (error === signal?.reason) return "aborted";
      const { code } = error.code === "unknown_outcome" ? error.cause : error;
      const hasCause = code === "closed" ? this.isClosed : code === "forbidden" ? !rooms.every(isAllowed) : this.#isTimeout(error);
      assert.ok(hasCause, `the publish of event ${publish.number} failed with ${code}`);
      if (error.code !== "unknown_outcome") publish.rejection = code;
      return error.code;
    });
    run.log(`${this.name} has published event ${publish.number}: ${outcome}`);
    run.count(`publishes ${outcome}`);
    return outcome;
  }

  signal(rooms) {
    this.hasSignalledTokenRoom ||= rooms.some(needsToken);
    this.client.signal(rooms, "typing", { rooms, time: this.run.now() });
  }

  close() {
    this.isClosed = true;
    this.client.close();
    for (const reader of this.readers) reader.isClosed = true;
  }
}
