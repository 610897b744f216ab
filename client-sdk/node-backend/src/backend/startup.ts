// Decides when a server gets its first clients (README.md, "Starting").
import type { Server as Listener } from "node:net";

/** Most applications have listened by then, and a developer is still watching the terminal. */
const WARNING_MS = 3000;

/** Applications add their authentication at any time before `listen()`, so only that call or `start()` starts a server. */
export class Startup {
  private isFinished = false;
  private readonly listeners = new Set<Listener>();
  private warning: NodeJS.Timeout | undefined;

  constructor(private readonly started: () => void) {}

  /** Warns unless the server starts soon. */
  expect(): void {
    this.warning = setTimeout(() => {
      process.emitWarning("roomcast: the server has not started, so its clients wait; call `listen()` on its HTTP server, "
        + "or `start()` on the result of useRoomcast", { type: "RoomcastWarning", code: "ROOMCAST_NOT_STARTED" });
    }, WARNING_MS).unref();
  }

  /** Starts when this HTTP server listens. */
  watch(listener: Listener | undefined): void {
    if (!listener || this.isFinished || this.listeners.has(listener)) return;
    this.listeners.add(listener.on("listening", this.start));
    if (listener.listening) this.start();
  }

  readonly start = (): void => {
    if (this.isFinished) return;
    this.finish();
    this.started();
  };

  /** Stops watching. A server that has not started by now does not start. */
  finish(): void {
    this.isFinished = true;
    clearTimeout(this.warning);
    for (const listener of this.listeners) listener.off("listening", this.start);
  }
}
