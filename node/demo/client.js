// @ts-check
// What the demo page speaks with when the official Socket.IO client is not installed: the part of its
// interface that the pages and @roomcast/client use, over a WebSocket, with events of text.
// Applications take the official one.
//
// A connection that breaks comes back by itself, to any node, with the session's `pid` and the offset of
// its last event; the node then sends what was missed before anything new.

/**
 * @typedef {(...args: any[]) => void} Listener
 * @typedef {{resolve: (answer: any) => void, reject: (error: Error) => void}} Question
 * @typedef {{text: string, id: number}} Unsent
 * @typedef {object} Options
 * @property {Record<string, unknown> | ((send: (auth: object) => void) => void)} [auth]
 * @property {boolean} [autoConnect]
 * @property {boolean} [reconnection]
 * @property {number} [reconnectionDelay]
 * @property {number} [reconnectionDelayMax]
 */

class Emitter {
  /** @type {Map<string, Listener[]>} */
  #listeners = new Map();

  /** @param {string} event @param {Listener} listener */
  on(event, listener) {
    this.#listeners.set(event, [...(this.#listeners.get(event) ?? []), listener]);
    return this;
  }

  /** @param {string} event @param {any[]} args */
  tell(event, ...args) {
    for (const listener of this.#listeners.get(event) ?? []) listener(...args);
  }
}

// One WebSocket, from its opening to its end.
class Engine extends Emitter {
  transport = { name: "websocket" };
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #silence;
  #patience = 20000;
  #isClosed = false;

  /** @param {URL} server @param {(packet: string) => void} onPacket @param {(reason: string) => void} onClose */
  constructor(server, onPacket, onClose) {
    super();
    const url = new URL("/socket.io/?EIO=4&transport=websocket&recovery=1", server);
    url.protocol = url.protocol.replace("http", "ws");
    this.socket = new WebSocket(url);
    this.onPacket = onPacket;
    this.onClose = onClose;
    this.socket.onmessage = ({ data }) => this.#take(String(data));
    this.socket.onclose = () => this.#end("transport close");
    this.#listen();
  }

  /** The only event is `handshake`, which occurs once. @param {string} event @param {Listener} listener */
  once(event, listener) {
    return this.on(event, listener);
  }

  /** @param {string} packet */
  send(packet) {
    this.socket.send(packet);
  }

  close() {
    this.socket.close();
    this.#end("forced close");
  }

  /** @param {string} packet */
  #take(packet) {
    if (this.#isClosed) return;
    if (packet.startsWith("0")) {
      const handshake = JSON.parse(packet.slice(1));
      this.#patience = handshake.pingInterval + handshake.pingTimeout;
      // A second handshake with a deadline of zero asks this client to reconnect.
      if (this.#patience === 0) {
        this.socket.close();
        this.#end("ping timeout");
        return;
      }
      this.tell("handshake", handshake);
    }
    this.#listen();
    if (packet === "2") this.send("3");
    else if (packet === "1") this.close();
    else this.onPacket(packet);
  }

  // The server pings: from a connection that is silent for longer nothing comes any more.
  #listen() {
    clearTimeout(this.#silence);
    this.#silence = setTimeout(() => {
      this.socket.close();
      this.#end("ping timeout");
    }, this.#patience);
  }

  /** @param {string} reason */
  #end(reason) {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearTimeout(this.#silence);
    this.onClose(reason);
  }
}

// When the next attempt is due, and the connection of now.
class Manager {
  /** @type {Engine | undefined} */
  engine;
  /** The web package checks the limits of the official decoder. This client has no limits. */
  decoder = { add() {}, on() {} };
  #delay;
  #delayMax;
  #spread = 0.5;
  #attempts = 0;

  /** @param {Options} options */
  constructor({ reconnectionDelay = 1000, reconnectionDelayMax = 5000 }) {
    this.#delay = reconnectionDelay;
    this.#delayMax = reconnectionDelayMax;
  }

  /** @param {number} ms */
  reconnectionDelay(ms) {
    this.#delay = ms;
  }

  /** @param {number} ms */
  reconnectionDelayMax(ms) {
    this.#delayMax = ms;
  }

  /** @param {number} part */
  randomizationFactor(part) {
    this.#spread = part;
  }

  reset() {
    this.#attempts = 0;
  }

  pause() {
    const spread = 1 + this.#spread * (2 * Math.random() - 1);
    const ms = this.#delay * 2 ** this.#attempts * spread;
    this.#attempts += 1;
    return Math.min(ms, this.#delayMax);
  }
}

class Socket extends Emitter {
  /** @type {string | undefined} */
  id;
  connected = false;
  recovered = false;
  // It is false after a rejection, and after either side has disconnected on purpose.
  active = false;
  /** @type {string | undefined} */
  #pid;
  /** @type {string | undefined} */
  #offset;
  /** @type {Map<number, Question>} */
  #questions = new Map();
  /** @type {Unsent[]} */
  #unsent = [];
  #questionCount = 0;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #retry;
  #server;
  #prefix;
  #auth;
  #reconnects;
  /** @type {Listener[]} */
  #anyListeners = [];

  /** @param {string} address A namespace, or one on another server. @param {Options} options */
  constructor(address, options) {
    super();
    this.#server = new URL(address, location.href);
    const namespace = this.#server.pathname;
    this.#prefix = namespace === "/" ? "" : `${namespace},`;
    this.#auth = options.auth ?? {};
    this.#reconnects = options.reconnection ?? true;
    this.io = new Manager(options);
    if (options.autoConnect ?? true) this.connect();
  }

  connect() {
    if (this.active) return;
    this.active = true;
    this.#open();
  }

  disconnect() {
    this.active = false;
    clearTimeout(this.#retry);
    if (this.connected) this.io.engine?.send(`41${this.#prefix}`);
    this.#lose("io client disconnect");
    this.io.engine?.close();
  }

  /** @param {Listener} listener Gets the name and the arguments of each event from the server. */
  onAny(listener) {
    this.#anyListeners.push(listener);
  }

  /**
   * The last argument must be a callback. It gets the acknowledgement before any later event is handled.
   * @param {any[]} event
   */
  emit(...event) {
    this.#send(event.slice(0, -1), { resolve: event.at(-1), reject() {} });
  }

  /** @param {number} ms */
  timeout(ms) {
    return {
      /** @param {string} event @param {any[]} args @returns {Promise<any>} */
      emitWithAck: (event, ...args) => this.#ask(ms, [event, ...args]),
    };
  }

  /** @param {number} ms @param {any[]} event */
  #ask(ms, event) {
    return new Promise((resolve, reject) => {
      const late = setTimeout(() => this.#fail(id, "operation has timed out"), ms);
      const settled = (/** @type {Listener} */ settle) => (/** @type {any} */ outcome) => {
        clearTimeout(late);
        settle(outcome);
      };
      const id = this.#send(event, { resolve: settled(resolve), reject: settled(reject) });
    });
  }

  /** @param {any[]} event @param {Question} question @returns {number} The acknowledgement's ID. */
  #send(event, question) {
    const id = this.#questionCount++;
    const text = `42${this.#prefix}${id}${JSON.stringify(event)}`;
    this.#questions.set(id, question);
    if (this.connected) this.io.engine?.send(text);
    else this.#unsent.push({ text, id });
    return id;
  }

  /** @param {number} id @param {string} why */
  #fail(id, why) {
    this.#unsent = this.#unsent.filter((unsent) => unsent.id !== id);
    this.#questions.get(id)?.reject(new Error(why));
    this.#questions.delete(id);
  }

  #open() {
    const engine = new Engine(
      this.#server,
      (packet) => this.#take(packet),
      (reason) => this.#closed(engine, reason),
    );
    this.io.engine = engine;
  }

  /** @param {Engine} engine @param {string} reason */
  #closed(engine, reason) {
    if (engine !== this.io.engine) return;
    const wasConnected = this.connected;
    this.#lose(reason);
    if (!this.active) return;
    if (!wasConnected) this.tell("connect_error", new Error("websocket error"));
    if (this.#reconnects) this.#retry = setTimeout(() => this.#open(), this.io.pause());
  }

  // Whether the server has done what it was asked on a lost connection is not known.
  /** @param {string} reason */
  #lose(reason) {
    if (!this.connected) return;
    this.connected = false;
    this.id = undefined;
    const waits = new Set(this.#unsent.map(({ id }) => id));
    const sent = [...this.#questions.keys()].filter((id) => !waits.has(id));
    for (const id of sent) this.#fail(id, "socket has been disconnected");
    this.tell("disconnect", reason);
  }

  /** @param {string} packet */
  #take(packet) {
    if (packet.startsWith("0")) {
      const returns = this.#pid ? { pid: this.#pid, offset: this.#offset } : {};
      const { engine } = this.io;
      const send = (/** @type {object} */ auth) => engine?.send(`40${this.#prefix}${JSON.stringify({ ...auth, ...returns })}`);
      if (typeof this.#auth === "function") this.#auth(send);
      else send(this.#auth);
      return;
    }
    // Binary values stay placeholders, so that the rest of such an event or history page still arrives.
    const text = packet.replace(/^45\d+-/, "42").replace(/^46\d+-/, "43");
    const kind = text.slice(0, 2);
    const rest = text.slice(2 + this.#prefix.length);
    if (kind === "40") this.#joined(JSON.parse(rest));
    else if (kind === "42") this.#event(rest);
    else if (kind === "43") this.#answer(rest);
    else if (kind === "44") this.#refused(JSON.parse(rest));
    else if (kind === "41") this.#kicked();
  }

  /** @param {{sid: string, pid?: string}} session */
  #joined({ sid, pid }) {
    this.recovered = pid !== undefined && pid === this.#pid;
    if (!this.recovered) this.#offset = undefined;
    this.#pid = pid;
    this.id = sid;
    this.connected = true;
    this.io.reset();
    const unsent = this.#unsent;
    this.#unsent = [];
    for (const { text } of unsent) this.io.engine?.send(text);
    this.tell("connect");
  }

  /** @param {string} rest */
  #event(rest) {
    const start = rest.indexOf("[");
    const [name, ...args] = JSON.parse(rest.slice(start));
    const last = args.at(-1);
    // An event that expects an answer has a number instead.
    if (start === 0 && this.#pid && typeof last === "string") this.#offset = last;
    for (const listener of this.#anyListeners) listener(name, ...args);
    this.tell(name, ...args);
  }

  /** @param {string} rest */
  #answer(rest) {
    const digits = rest.indexOf("[");
    const id = Number(rest.slice(0, digits));
    const [answer] = JSON.parse(rest.slice(digits));
    this.#questions.get(id)?.resolve(answer);
    this.#questions.delete(id);
  }

  // Final: only its user or its application can cure it.
  /** @param {{message: string, data?: unknown}} refusal */
  #refused({ message, data }) {
    this.active = false;
    this.tell("connect_error", Object.assign(new Error(message), { data }));
    this.io.engine?.close();
  }

  #kicked() {
    this.active = false;
    this.#lose("io server disconnect");
    this.io.engine?.close();
  }
}

/** @param {string} address @param {Options} options */
const connect = (address, options = {}) => new Socket(address, options);
Object.assign(globalThis, { io: connect });
