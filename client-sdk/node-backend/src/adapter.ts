import type { Namespace } from "socket.io";
import { Adapter, type BroadcastOptions, type Room } from "socket.io-adapter";
import type { Application, Hearer, Middleware } from "./application.js";
import { ANSWER_WAIT_MS, type Answer, type Connection } from "./connection.js";
import type { Link } from "./link.js";
import type { Event, Event__Output } from "./protocol/roomcast/v1/Event.js";
import type { Target } from "./protocol/roomcast/v1/Target.js";
import { ownSockets, read } from "./own.js";
import { isJoinable, privateRoom, visible } from "./rooms.js";
import { encode } from "./text.js";

type Packet = { type: number; data: unknown[] };
type Callback = (error: Error | null, answers: unknown[]) => void;

/** Names in one target. */
const NAMES_MAX = 900;
/** What processes tell each other of rooms and sockets. */
const JOINED = "roomcast:joined", LEFT = "roomcast:left", ENDED = "roomcast:ended";

/** What a namespace does with rooms and others' sockets, as operations. Of our own sockets it has a mirror. */
export const adapterOf = (application: Application): typeof Adapter => class extends Adapter implements Hearer {
  declare readonly nsp: Namespace;

  constructor(nsp: Namespace) {
    super(nsp);
    application.streams.serve(nsp.name);
    application.adapters.set(nsp.name, this);
    // One middleware runs the application's, then waits until the client is connected.
    const middlewares: Middleware[] = [];
    nsp.use((socket, next) => { void application.gate(socket, middlewares, next); });
    nsp.use = (middleware) => {
      middlewares.push(middleware);
      return nsp;
    };
  }

  private get link(): Link {
    return application.streams.of(this.nsp.name);
  }

  override close(): void {
    application.adapters.delete(this.nsp.name);
  }

  mirror(id: string, rooms: Iterable<string>): void {
    void super.addAll(id, new Set(rooms));
  }

  private connection(id: string): Connection | undefined {
    return application.entering.get(id) ?? application.connections.get(id);
  }

  override addAll(id: string, rooms: Set<Room>): Promise<void> | void {
    const joinable = new Set([...rooms].filter(isJoinable));
    void super.addAll(id, joinable);
    const others = names(joinable).filter((room) => room !== id);
    if (!others.length) return undefined;
    this.connection(id)?.join(others);
    return this.link.settled();
  }

  override del(id: string, room: Room): Promise<void> | void {
    if (!isJoinable(room)) return undefined;
    void super.del(id, room);
    this.connection(id)?.leave(names([room]));
    return this.link.settled();
  }

  override delAll(id: string): void {
    const rooms = names(this.sids.get(id) ?? []).filter((room) => room !== id);
    super.delAll(id);
    if (rooms.length) this.connection(id)?.leave(rooms);
  }

  /** Whom this means, in as many parts as the nodes want. */
  private targets(options: BroadcastOptions): Target[] {
    const except = names(options.except ?? []);
    const rooms = options.flags?.local ? ownSockets(this, options).map(({ id }) => privateRoom(id)) : names(options.rooms);
    if (options.flags?.local && !rooms.length) return [];
    const targets: Target[] = [];
    for (let at = 0; at === 0 || at < rooms.length; at += NAMES_MAX) targets.push({ rooms: rooms.slice(at, at + NAMES_MAX), except });
    return targets;
  }

  private event(packet: Packet, options: BroadcastOptions): Event {
    for (const socket of ownSockets(this, options)) {
      for (const listener of socket.listenersAnyOutgoing()) listener.apply(socket, packet.data);
    }
    return encode(packet.data);
  }

  override broadcast(packet: Packet, options: BroadcastOptions): void {
    const event = this.event(packet, options);
    const kind = options.flags?.volatile ? "VOLATILE" : "LOGGED";
    for (const target of this.targets(options)) void this.link.operate(this.nsp.name, { emit: { target, event, class: kind } });
  }

  override broadcastWithAck(
    packet: Packet, options: BroadcastOptions, counted: (clients: number) => void, answered: (...answer: unknown[]) => void,
  ): void {
    const event = this.event(packet, options);
    // All answers come together, at the end: that has to be before the caller's own timer.
    const timeoutMs = Math.max(1, Math.floor(Math.min(options.flags?.timeout ?? ANSWER_WAIT_MS, ANSWER_WAIT_MS) * 0.8));
    const asked = this.targets(options).map((target) => this.link.operate(this.nsp.name, { ask: { target, event, timeoutMs } }));
    void Promise.all(asked).then((results) => {
      if (results.some(({ error }) => error)) return; // The caller's own time runs out.
      const answers = results.flatMap((result) => result.answers?.answers ?? []);
      counted(answers.length + results.reduce((sum, result) => sum + (result.answers?.missing.length ?? 0), 0));
      for (const answer of answers) answered(read(answer)[0]);
    });
  }

  override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    if (options.flags?.local) return ownSockets(this, options);
    for (const { id } of this.nsp.sockets.values()) this.connection(id)?.keep();
    await this.link.settled();
    const found: unknown[] = [];
    for (const target of this.targets(options)) {
      for await (const { id, data, rooms, connected } of application.sockets(this.nsp.name, target)) {
        if (!connected) continue;
        const own = this.nsp.sockets.get(id);
        found.push(own ?? { id, rooms: visible(rooms), data: data ? JSON.parse(data) as unknown : {}, handshake: {} });
      }
    }
    return found;
  }

  override async sockets(rooms: Set<Room>): Promise<Set<string>> {
    const found = await this.fetchSockets({ rooms }) as { id: string }[];
    return new Set(found.map(({ id }) => id));
  }

  override addSockets(options: BroadcastOptions, rooms: Room[]): void {
    this.change(JOINED, options, names(rooms).filter(isJoinable));
  }

  override delSockets(options: BroadcastOptions, rooms: Room[]): void {
    this.change(LEFT, options, names(rooms).filter(isJoinable));
  }

  /** Here, in the log, and at the other processes. */
  private change(what: string, options: BroadcastOptions, rooms: string[]): void {
    if (!rooms.length) return;
    const targets = this.targets(options);
    this.heardOf(what, options, rooms);
    for (const target of targets) {
      const change = { target, rooms };
      void this.link.operate(this.nsp.name, what === JOINED ? { socketsJoin: change } : { socketsLeave: change });
      void this.tell([what, target, rooms]);
    }
  }

  private heardOf(what: string, options: BroadcastOptions, rooms: string[]): void {
    for (const { id } of ownSockets(this, options)) {
      if (what === JOINED) this.mirror(id, rooms);
      else for (const room of rooms) void super.del(id, room);
    }
  }

  override disconnectSockets(options: BroadcastOptions, close: boolean): void {
    for (const target of this.targets(options)) void this.link.operate(this.nsp.name, { disconnectSockets: { target, close } });
  }

  override serverSideEmit(packet: unknown[]): void {
    const callback = typeof packet.at(-1) === "function" ? packet.pop() as Callback : undefined;
    void this.tell(packet, callback !== undefined).then((result) => {
      const answers = (result.answers?.answers ?? []).map((answer) => read(answer)[0]);
      const missing = result.answers?.missing.length ?? 0;
      const wrong = result.error?.message ?? (missing ? `${String(missing)} processes have not answered` : undefined);
      callback?.(wrong === undefined ? null : new Error(`timeout reached: ${wrong}`), answers);
    });
  }

  tellOfEnd(socket: string): void {
    void this.tell([ENDED, socket]);
  }

  private tell(data: unknown[], withAck = false) {
    return this.link.operate(this.nsp.name, { tell: { event: encode(data), withAck } });
  }

  hears({ name, args, attachments }: Event__Output, answer: ((answer: Answer) => void) | undefined): void {
    const said = read({ args, attachments });
    if (name === ENDED) {
      application.end(String(said[0]));
      return;
    }
    if (name === JOINED || name === LEFT) {
      const [{ rooms = [], except = [] }, named] = said as [Target, string[]];
      this.heardOf(name, { rooms: new Set(rooms), except: new Set(except) }, named);
      return;
    }
    if (answer) {
      said.push((value: unknown) => {
        const { args: json = "", attachments: attached = [] } = encode(["", value]);
        answer({ args: json, attachments: attached });
      });
    }
    this.nsp._onServerSideEmit([name, ...said]);
  }
};

/** Applications name rooms by numbers, too. */
function names(rooms: Iterable<unknown>): string[] {
  return [...rooms].map(String);
}
