import type { Route__Output } from "../protocol/roomcast/v1/Route.js";

/** How long a node may take to open its route again. Its sockets then count as disconnected. */
const RETURN_MS = 1500;
/** How long the log may still list the sockets of a dead node as connected. */
const LISTED_MS = 30_000;

/**
 * Tracks which nodes reach this process. A dead node cannot report its clients' disconnects. While a node is in doubt, new
 * clients wait, so that a client's old socket ends before its new one begins.
 */
export class Routes {
  private readonly routes = new Map<number, { node: number; isUp: boolean; isDead?: true; timer?: NodeJS.Timeout }>();
  private readonly deadNodes = new Map<number, NodeJS.Timeout>();
  private waiting: (() => void)[] = [];

  /** `died` ends the route's sockets, and resolves after the other processes have ended theirs. */
  constructor(private readonly died: (route: number) => Promise<unknown>) {}

  update({ id, nodeId, up }: Route__Output): void {
    clearTimeout(this.routes.get(id)?.timer);
    this.routes.set(id, { node: nodeId, isUp: up });
    if (up) this.forgetDeath(nodeId);
    else this.startTimers();
    this.wake();
  }

  /** Call after the stream has ended. Nothing is known until the next one begins. */
  suspend(): void {
    for (const [id, { node, timer }] of this.routes) {
      clearTimeout(timer);
      this.routes.set(id, { node, isUp: false });
    }
  }

  /** Gives the nodes that are in doubt their time to return. */
  startTimers(): void {
    for (const [id, route] of this.routes) {
      if (route.isUp) continue;
      // After a stall of this process, timers run before the messages that arrived meanwhile.
      route.timer ??= setTimeout(() => setImmediate(() => { if (this.routes.get(id) === route) this.giveUp(id); }), RETURN_MS).unref();
    }
  }

  /** Declares a route dead, if it is in doubt. */
  giveUp(id: number): void {
    const route = this.routes.get(id);
    if (!route || route.isUp || route.isDead) return;
    route.isDead = true;
    this.noteDeath(route.node);
    void this.died(id).then(() => {
      if (this.routes.get(id) === route) this.routes.delete(id);
      this.wake();
    });
  }

  isUp(id: number | undefined): boolean {
    return id !== undefined && this.routes.get(id)?.isUp === true;
  }

  isDead(node: number): boolean {
    return this.deadNodes.has(node);
  }

  /** Calls back, possibly at once, when no node is in doubt. */
  whenCertain(callback: () => void): void {
    if (this.isCertain()) callback();
    else this.waiting.push(callback);
  }

  private isCertain(): boolean {
    for (const { isUp } of this.routes.values()) if (!isUp) return false;
    return true;
  }

  private wake(): void {
    if (this.isCertain()) for (const callback of this.waiting.splice(0)) setImmediate(callback);
  }

  private noteDeath(node: number): void {
    this.forgetDeath(node);
    const hasRestarted = [...this.routes.values()].some((route) => route.node === node && route.isUp);
    if (!hasRestarted) this.deadNodes.set(node, setTimeout(() => { this.forgetDeath(node); }, LISTED_MS).unref());
  }

  private forgetDeath(node: number): void {
    clearTimeout(this.deadNodes.get(node));
    this.deadNodes.delete(node);
  }
}
