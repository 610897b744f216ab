import { io, type Socket } from "socket.io-client";
import { RoomcastError } from "./errors.js";
import { checkInternals, sendDisconnect, setParserLimits } from "./internals.js";
import type { Scope } from "./scope.js";
import type { ClientOptions } from "./types.js";
import { type Entry, toEntry } from "./wire.js";

export const SILENT = "the server does not respond";
/** A WebSocket that has not opened in this time is probably held by a proxy. The next attempt uses long-polling. */
const WEBSOCKET_OPEN_MS = 4000;
/** The interval of the checks for silence. A node responds within five seconds, even without a leader. */
const CHECK_MS = 10_000;
/** An upper bound for the packet's type and acknowledgement ID. */
const HEADER_BYTES = 16;

export interface LinkOptions {
  url: string;
  socket: ClientOptions["socket"];
  auth: Socket["auth"];
  /** The link ends if nothing arrives between this many checks and the next one, while the server owes a response. */
  silentChecksMax: () => number;
  /** Runs when two checks in a row have found neither silence nor an unfinished read, which a lost link would start again. */
  healthy: () => void;
  /** Whether to try long-polling first, unless the application has chosen the transports. */
  prefersPolling: boolean;
}

/** An error of long-polling has the status of the response. */
function describe({ message, description }: Error & { description?: unknown }): string {
  return typeof description === "number" && description > 0 ? `the server has responded with HTTP ${description}` : message;
}

/**
 * One attempt to connect, and the resulting connection. Its scope ends with `unavailable` if another attempt can help.
 *
 * Each link has its own socket. A socket that reconnects would carry buffered requests and events into the next connection.
 */
export class Link {
  /** The time that the latest response has taken. */
  roundTripMs = 0;
  readonly #socket: Socket;
  #bytesMax = Infinity;
  #pending = 0;
  /** The pending requests other than publishes. */
  #reads = 0;
  #silentChecks = 0;

  constructor(readonly scope: Scope, { url, socket: options, auth, silentChecksMax, healthy, prefersPolling }: LinkOptions, receive: (entry: Entry) => void) {
    checkInternals(url, options?.parser);
    const transports = prefersPolling ? ["polling", "websocket"] : ["websocket", "polling"];
    const own = { auth, autoConnect: true, forceNew: true, reconnection: false };
    const socket = (this.#socket = io(url, { transports, tryAllTransports: true, ...options, ...own }));
    const lose = (message: string) => scope.end(new RoomcastError("unavailable", message));
    const disconnect = () => sendDisconnect(socket);
    let hasSession = false;
    let openedAt = 0;
    let healthyChecks = 0;

    setParserLimits(socket, options?.parser);
    socket.io.engine.once("handshake", ({ maxPayload }) => {
      this.#bytesMax = maxPayload - url.length - HEADER_BYTES;
      openedAt = performance.now();
    });
    // The socket would wait for its timeout if the transport closes before the handshake.
    socket.io.engine.once("close", (reason) => queueMicrotask(() => lose(reason)));
    socket.onAny((name: string, ...args: unknown[]) => {
      this.#silentChecks = 0;
      if (!hasSession) this.roundTripMs = performance.now() - openedAt;
      hasSession = true;
      if (!scope.reason) receive(toEntry(name, args));
    });
    socket.on("connect_error", (error: Error & { data?: { code?: string } }) => {
      if (socket.active) lose(describe(error));
      else scope.end(new RoomcastError(error.data?.code ?? "rejected", error.message, error));
    });
    socket.on("disconnect", (reason) => (reason === "io server disconnect" ? this.dismiss() : lose(reason)));
    // A page that closes should leave the member lists at once.
    scope.listen(globalThis, "pagehide", disconnect);

    if (!options?.transports) {
      scope.after(WEBSOCKET_OPEN_MS, () => socket.io.engine.readyState === "opening" && !this.isPolling && lose("the WebSocket did not open"));
    }
    const watchdog = setInterval(() => {
      if (this.#silentChecks >= silentChecksMax()) return lose(SILENT);
      if (this.#silentChecks || this.#reads) healthyChecks = 0;
      else if (++healthyChecks > 1) healthy();
      if (this.#pending || !hasSession) this.#silentChecks++;
    }, CHECK_MS);
    scope.onEnd(({ code }) => {
      clearInterval(watchdog);
      // A closing transport sends no DISCONNECT packet, so the session stays recoverable.
      if (code === "unavailable") socket.io.engine.close();
      disconnect();
    });
  }

  get isPolling(): boolean {
    return this.#socket.io.engine.transport.name === "polling";
  }

  /** Ends the link because the server has disconnected this client. */
  dismiss(code = "server_disconnect"): void {
    this.scope.end(new RoomcastError(code, "the server has disconnected this client"));
  }

  /** The server would close the connection for a larger request, and again for each retry. */
  checkSize(bytes: number): void {
    // Long-polling sends binary values and msgpack as base64.
    const factor = this.isPolling ? 4 / 3 : 1;
    if (bytes * factor > this.#bytesMax) throw new RoomcastError("too_large", "the request is too large");
  }

  /** Sends a request. Only the built-in handler is known to respond, so other requests are not `watched`. */
  send(name: string, args: unknown[], acknowledged: (reply: unknown) => void, watched = true): void {
    const isRead = watched && name !== "publish";
    const sentAt = performance.now();
    this.#pending += +watched;
    this.#reads += +isRead;
    this.#socket.emit(name, ...args, (reply: unknown) => {
      this.#pending -= +watched;
      this.#reads -= +isRead;
      this.#silentChecks = 0;
      if (watched) this.roundTripMs = performance.now() - sentAt;
      if (!this.scope.reason) acknowledged(reply);
    });
  }
}
