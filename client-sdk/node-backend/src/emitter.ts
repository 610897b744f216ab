import type { NodesOptions } from "./nodes.js";
import { Outbox } from "./outbox.js";
import { isJoinable } from "./rooms.js";
import { encode } from "./text.js";

type Names = string | string[];
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- as Socket.IO types events
type EventsMap = Record<string, any>;
type Arguments<Listener> = Listener extends (...args: infer All) => unknown ? All : unknown[];

/**
 * Emits to the clients from a program without sockets: a worker, a cron job. What it emits arrives in order and once.
 * Before the program ends, `await emitter.close()`.
 */
export class Emitter<Events extends EventsMap = EventsMap> {
  private readonly outbox: Outbox;
  private meant: { namespace: string; target: { rooms: string[]; except: string[] }; class: "LOGGED" | "VOLATILE" };

  constructor(options: NodesOptions, namespace = "/") {
    this.outbox = new Outbox(options);
    this.meant = { namespace, target: { rooms: [], except: [] }, class: "LOGGED" };
  }

  private with(change: Partial<typeof this.meant>): this {
    const other = Object.create(this) as this;
    other.meant = { ...this.meant, ...change };
    return other;
  }

  /** The same for another namespace. */
  of(namespace: string): this {
    return this.with({ namespace: namespace.startsWith("/") ? namespace : `/${namespace}` });
  }

  to(rooms: Names): this {
    const { rooms: earlier, except } = this.meant.target;
    return this.with({ target: { rooms: earlier.concat(rooms), except } });
  }

  in(rooms: Names): this {
    return this.to(rooms);
  }

  except(others: Names): this {
    const { rooms, except } = this.meant.target;
    return this.with({ target: { rooms, except: except.concat(others) } });
  }

  /** Not logged: a client that is away, or slow, misses it. */
  get volatile(): this {
    return this.with({ class: "VOLATILE" });
  }

  emit<Name extends keyof Events & string>(name: Name, ...args: Arguments<Events[Name]>): true {
    this.outbox.push({ publish: { ...this.meant, event: encode([name, ...args]) } });
    return true;
  }

  socketsJoin(rooms: Names): void {
    const { namespace, target } = this.meant;
    const request = { namespace, target, rooms: [rooms].flat().filter(isJoinable) };
    this.outbox.push({ run: ({ api, metadata }, done) => api.SocketsJoin(request, metadata, done) });
  }

  socketsLeave(rooms: Names): void {
    const { namespace, target } = this.meant;
    const request = { namespace, target, rooms: [rooms].flat().filter(isJoinable) };
    this.outbox.push({ run: ({ api, metadata }, done) => api.SocketsLeave(request, metadata, done) });
  }

  disconnectSockets(close = false): void {
    const { namespace, target } = this.meant;
    const request = { namespace, target, close };
    this.outbox.push({ run: ({ api, metadata }, done) => api.DisconnectSockets(request, metadata, done) });
  }

  /** Resolves when everything that was emitted is in the log. */
  flush(): Promise<void> {
    return this.outbox.flush();
  }

  close(): Promise<void> {
    return this.outbox.close();
  }
}
