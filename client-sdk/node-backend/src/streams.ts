import { Link, type Call } from "./link.js";
import { Nodes, warn, type NodesOptions } from "./nodes.js";
import { PRIVATE_PREFIX } from "./rooms.js";

const STREAMS_MAX = 16;

/**
 * The streams of one application, and which namespaces each serves. A stream says once what it serves, so namespaces
 * that are made later get one of their own.
 */
export class Streams {
  private readonly nodes: Nodes;
  /** Names and patterns that were ever asked for. */
  private readonly served = new Set<string>();
  private wanted = new Set<string>();
  private links: Link[] = [];
  private names = new Map<string, Link>();
  private closing: Promise<void> | undefined;

  constructor(
    options: NodesOptions,
    private readonly name: string,
    private readonly heard: (link: Link, call: Call) => void,
    private readonly welcome: (link: Link) => void,
  ) {
    this.nodes = new Nodes(options);
  }

  get isClosing(): boolean {
    return this.closing !== undefined;
  }

  /** Serves one more namespace, or pattern. What comes together shares a stream. */
  serve(namespace: string): void {
    this.served.add(namespace);
    this.wanted.add(namespace);
    if (this.wanted.size === 1) setImmediate(() => { this.dial(); });
  }

  private dial(): void {
    const namespaces = [...this.wanted].filter((name) => !this.find(name));
    this.wanted.clear();
    if (!namespaces.length || this.isClosing) return;
    if (this.links.length >= STREAMS_MAX) {
      warn("roomcast: namespaces that are made one by one need a pattern, as in `io.of(/^\\/game-\\d+$/)`");
      return;
    }
    const registrations = namespaces.map((namespace) => (
      { namespace, admits: true, disconnects: true, silent: true, hears: true, reservedRooms: [PRIVATE_PREFIX] }));
    const link = new Link(this.nodes, this.name, registrations, (call) => { this.heard(link, call); }, this.welcome);
    this.links.push(link);
    for (const namespace of namespaces) this.names.set(namespace, link);
  }

  private find(namespace: string): Link | undefined {
    const exact = this.names.get(namespace);
    if (exact) return exact;
    for (const [pattern, link] of this.names) {
      const star = pattern.indexOf("*");
      if (star >= 0 && namespace.startsWith(pattern.slice(0, star))) return link;
    }
    return undefined;
  }

  /** The stream of a namespace; without one, it gets one now. */
  of(namespace: string): Link {
    const found = this.find(namespace);
    if (found) return found;
    this.wanted.add(namespace);
    this.dial();
    return this.find(namespace) ?? this.links[0] as Link;
  }

  async ready(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    await Promise.all(this.links.map((link) => link.ready));
  }

  /** No new calls; the streams end when what is `open` has ended. */
  close(open: Promise<unknown> = Promise.resolve()): Promise<void> {
    const { links } = this;
    return this.closing ??= open.then(() => Promise.all(links.map((link) => link.close()))).then(() => undefined);
  }

  /** Serves again what it served before it was closed. */
  open(): void {
    if (!this.isClosing) return;
    this.closing = undefined;
    this.links = [];
    this.names = new Map();
    this.wanted = new Set();
    for (const namespace of this.served) this.serve(namespace);
  }
}
