// Ties the application's life to the HTTP servers that it is attached to.
import type { Server as Listener } from "node:net";
import type { Application } from "./application.js";

interface Emitting { emit: (name: string, ...args: unknown[]) => boolean }

/**
 * In Socket.IO, a closed HTTP server gets no more clients, and emits `close` after its clients have left. Roomcast's clients
 * are not its connections, so it would emit that at once, and the process would still get clients.
 */
export class HttpServers {
  private readonly all = new Set<Listener>();

  /** `stopped` runs after the clients have left. */
  constructor(private readonly application: Application, private readonly stopped: () => Promise<void>) {}

  add(listener: Listener | undefined): void {
    if (!listener || this.all.has(listener)) return;
    this.all.add(listener);
    const { application } = this, close = listener.close.bind(listener);
    // Tracing libraries patch the prototype's `emit`, possibly later.
    const owner = (Object.hasOwn(listener, "emit") ? { emit: listener.emit.bind(listener) } : Object.getPrototypeOf(listener)) as Emitting;
    const emit = (name: string, ...args: unknown[]) => owner.emit.call(listener, name, ...args);
    listener.close = (callback) => {
      if (!listener.listening) return close(callback);
      close(callback);
      if (![...this.all].some(({ listening }) => listening)) void this.pause();
      return listener;
    };
    listener.emit = (name: string, ...args: unknown[]) => {
      if (name !== "close" || !application.phase.isClosing) return emit(name, ...args);
      void application.stopped.then(() => { process.nextTick(emit, name); });
      return true;
    };
  }

  private async pause(): Promise<void> {
    await this.application.pause(this.stopped);
    for (const listener of this.all) this.application.startup.watch(listener);
  }
}
