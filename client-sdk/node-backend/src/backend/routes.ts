import type { Route__Output } from "../protocol/roomcast/v1/Route.js";

/** How long a node may take to open its route again. Its sockets then count as disconnected. */
const RETURN_MS = 1500;

/**
 * Tracks which nodes reach this process. A dead node cannot report its clients' disconnects. While a node is in doubt, new
 * clients wait, so that a client's old socket ends before its new one begins.
 */
export class Routes {
  private readonly routes = new Map<number, { node: number; isUp: boolean; isDead?: true; timer?: NodeJS.Timeout }>();
  /** Whether all live nodes have had the time to open their first route. */
  private isComplete = false;
  private waiting: (() => void)[] = [];

  /** `died` ends the route's sockets, and resolves after the other processes have ended theirs. */
  constructor(private readonly died: (route: number) => Promise<unknown>) {}

  update({ id, nodeId, up }: Route__Output): void {
    if (!this.routes.size) afterReturnTime(() => { this.isComplete = true; });
    clearTimeout(this.routes.get(id)?.timer);
    this.routes.set(id, { node: nodeId, isUp: up });
    if (!up) this.startTimers();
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
      route.timer ??= afterReturnTime(() => { if (this.routes.get(id) === route) this.giveUp(id); });
    }
  }

  /** Declares a route dead, if it is in doubt. */
  giveUp(id: number): void {
    const route = this.routes.get(id);
    if (!route || route.isUp || route.isDead) return;
    route.isDead = true;
    void this.died(id).then(() => {
      if (this.routes.get(id) === route) this.routes.delete(id);
      this.wake();
    });
  }

  isUp(id: number | undefined): boolean {
    return id !== undefined && this.routes.get(id)?.isUp === true;
  }

  /** Whether a node has no route. It may have died before this process started. The log lists its sockets for some seconds. */
  isDead(node: number): boolean {
    for (const route of this.routes.values()) if (route.node === node && !route.isDead) return false;
    return this.isComplete;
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
}

function afterReturnTime(callback: () => void): NodeJS.Timeout {
  // After a stall of this process, timers run before the messages that arrived meanwhile.
  return setTimeout(() => setImmediate(callback), RETURN_MS).unref();
}
