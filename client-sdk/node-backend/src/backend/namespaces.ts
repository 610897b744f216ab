import { OUTSIDE_TOKEN, RoomcastError } from "../errors.js";
import type { Hello } from "../protocol/roomcast/v1/Hello.js";
import type { Operation } from "../protocol/roomcast/v1/Operation.js";
import type { Registration } from "../protocol/roomcast/v1/Registration.js";
import { PRIVATE_PREFIX } from "../rooms.js";
import type { Link } from "./link.js";
import type { Operations } from "./operations.js";
import { matches } from "./pattern.js";

/** Socket.IO creates this namespace in every server. */
export const MAIN = "/";
const NAMESPACES_MAX = 65_536, NAME_BYTES_MAX = 256;
/** A Hello has at most this many registrations. The first one lists the remaining names. */
const REGISTRATIONS_MAX = 64;
/** A node names the first namespace that the token does not allow, with at most 200 characters. */
const FORBIDDEN = new RegExp(`${OUTSIDE_TOKEN} and cannot use the namespace (.+)`), NAMED_LENGTH_MAX = 200;
/** A node names the first namespace that the cluster's document does not give to the token. */
const UNOWNED = / does not own the namespace (.+); expected in the document/;
/** `roomcast apply` can give such a namespace to the token at any time. Its clients wait this long at most. */
const UNOWNED_RETRY_MS = 5000;

/** Keeps the nodes informed of the namespaces that this process serves. */
export class Namespaces {
  /** Whether this process wants no new clients. */
  isDraining = false;
  /** The names and patterns that the token does not allow. */
  readonly forbidden = new Set<string>();
  /** Set while the token allows none of the application's namespaces. */
  failure: RoomcastError | undefined;
  private setEmptied: () => void = () => undefined;
  /** Resolves after the last remaining namespace has turned out to be forbidden. */
  emptied = this.nextEmptied();
  /** Whether this process wants no clients yet. The nodes already learn that it decides who may connect. */
  private isStarting = true;
  private readonly served = new Set<string>();
  private patterns: string[] = [];
  /** The names that rely on a pattern which the nodes may still reject. */
  private readonly covered = new Set<string>();
  /** The names that were reported as not owned, and that no node has accepted since. */
  private readonly unowned = new Set<string>();
  private isOutdated = false;
  /** The last registration, until it has a result. */
  private registration: Operation | undefined;

  constructor(private readonly link: () => Link, private readonly operations: Operations, private readonly report: (error: RoomcastError) => void) {}

  get isEmpty(): boolean {
    return !this.served.size;
  }

  get hasMain(): boolean {
    return this.served.has(MAIN);
  }

  /** Names in which the application's other processes hear this one. A pattern matches itself. */
  get shared(): string[] {
    const [first, second] = this.served, other = first === MAIN ? second : first;
    return [this.hasMain ? [MAIN] : [], other ?? []].flat();
  }

  /** Adds a name or a pattern. */
  serve(name: string): void {
    if (this.served.has(name) || this.forbidden.has(name)) return;
    if (name !== MAIN && this.patterns.some((pattern) => matches(pattern, name))) {
      const isUnconfirmed = !this.link().welcome || this.registration !== undefined;
      if (isUnconfirmed && this.covered.size < NAMESPACES_MAX) this.covered.add(name);
    } else if (!/^[/*][^,?\p{Cc}]*$/u.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX) {
      this.reject([name], `expected: at most ${String(NAME_BYTES_MAX)} bytes without commas, question marks and control characters`);
    } else if (this.served.size >= NAMESPACES_MAX) {
      this.reject([name], `a process can name ${String(NAMESPACES_MAX)} namespaces; use a regular expression in io.of`);
    } else {
      this.served.add(name);
      if (name.includes("*")) this.patterns.push(name);
      this.failure = undefined;
      this.changed();
    }
  }

  /** Stops serving the namespace that a node's error names as outside the token, or as not owned by it. Returns false for any other error. */
  dropForbidden(reason: string): boolean {
    const unowned = UNOWNED.exec(reason)?.[1], named = unowned ?? FORBIDDEN.exec(reason)?.[1];
    if (named === undefined) return false;
    const name = this.served.has(named) || named.length < NAMED_LENGTH_MAX ? named : [...this.served].find((other) => other.startsWith(named));
    if (name === undefined) return false;
    if (!this.served.delete(name)) return false;
    this.forbidden.add(name);
    this.patterns = this.patterns.filter((other) => other !== name);
    const isNews = !this.unowned.has(name);
    if (isNews) this.reject([name], reason);
    if (unowned) this.retryLater(name);
    for (const other of [...this.covered]) if (matches(name, other) && this.covered.delete(other)) this.serve(other);
    if (this.isEmpty) this.giveUp(isNews);
    else this.changed();
    return true;
  }

  private retryLater(name: string): void {
    this.unowned.add(name);
    setTimeout(() => {
      if (this.isDraining) this.retryLater(name);
      else if (this.forbidden.delete(name)) this.serve(name);
    }, UNOWNED_RETRY_MS).unref();
  }

  /** A later loss of an accepted namespace is reported again. */
  private noteAccepted(): void {
    if (this.registration) return;
    for (const name of this.unowned) if (this.served.has(name)) this.unowned.delete(name);
  }

  private giveUp(isNews: boolean): void {
    const remedy = this.unowned.size ? "give them to the token in the key `backends` of the cluster's document" : "add them to the token, and restart";
    this.failure = new RoomcastError("forbidden", `the token allows none of the application's namespaces; ${remedy}`);
    if (isNews) this.report(this.failure);
    this.link().redial();
    this.setEmptied();
    this.emptied = this.nextEmptied();
  }

  private nextEmptied(): Promise<void> {
    return new Promise((resolve) => { this.setEmptied = resolve; });
  }

  start(): void {
    this.isStarting = false;
    this.changed();
  }

  drain(): void {
    this.isDraining = true;
    this.changed();
  }

  /** Starts again after `io.close()`. */
  reset(): void {
    [this.isStarting, this.isDraining] = [true, false];
  }

  /** The part of a new stream's Hello. */
  hello(): Hello {
    this.isOutdated = false;
    return this.describe();
  }

  welcomed(): void {
    if (this.isOutdated) this.changed();
    else this.noteAccepted();
  }

  private describe(): Hello {
    return { namespaces: registrations([...this.served]), draining: this.isStarting || this.isDraining };
  }

  private changed(): void {
    this.isOutdated = true;
    if (!this.link().welcome || (this.registration && this.operations.isQueued(this.registration))) return;
    // The list is read when the operation is sent.
    const describe = () => this.describe();
    const registration = this.registration = { get register() { return describe(); } };
    this.operations.submit(registration, "ordered", ({ error }) => {
      if (this.registration === registration) this.registration = undefined;
      if (!error) this.noteAccepted();
      else if (!this.dropForbidden(error.message) && !this.isDraining) this.reject([...this.served].slice(-1), error.message);
    });
  }

  private reject(names: string[], reason: string): void {
    for (const name of names) this.report(new RoomcastError("invalid", `the namespace ${JSON.stringify(name)} is not served: ${reason}`));
  }
}

function registrations(names: string[]): Registration[] {
  return names.slice(0, REGISTRATIONS_MAX).map((namespace, index) => ({
    namespace, admits: true, disconnects: true, silent: true, hears: true, reservedRooms: [PRIVATE_PREFIX],
    moreNamespaces: index ? [] : names.slice(REGISTRATIONS_MAX),
  }));
}
