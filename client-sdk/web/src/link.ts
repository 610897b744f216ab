import { io, type Socket } from "socket.io-client";
import { RoomcastError } from "./errors.js";
import { checkInternals, sendDisconnect, setParserLimits } from "./internals.js";
import type { Scope } from "./scope.js";
import type { ClientOptions } from "./types.js";
import { type Entry, toEntry } from "./wire.js";

export const SILENT = "the server does not respond";
/** A WebSocket that has not opened in this time is probably held by a proxy. The next attempt uses long-polling. */
const WEBSOCKET_OPEN_MS = 4000;
/** An upper bound for the packet's type and acknowledgement ID. */
const HEADER_BYTES = 16;

export interface LinkOptions {
  url: string;
  socket: ClientOptions["socket"];
  auth: Socket["auth"];
  /** The link ends if nothing arrives for this time, or up to twice as long, while the server owes a response. */
  silenceMs: number;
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
  readonly #socket: Socket;
  #bytesMax = Infinity;
  #pending = 0;
  #isSilent = false;

  constructor(readonly scope: Scope, { url, socket: options, auth, silenceMs, prefersPolling }: LinkOptions, receive: (entry: Entry) => void) {
    checkInternals(url, options?.parser);
    const transports = prefersPolling ? ["polling", "websocket"] : ["websocket", "polling"];
    const own = { auth, autoConnect: true, forceNew: true, reconnection: false };
    const socket = (this.#socket = io(url, { transports, tryAllTransports: true, ...options, ...own }));
    const lose = (message: string) => scope.end(new RoomcastError("unavailable", message));
    const disconnect = () => sendDisconnect(socket);
    let hasSession = false;

    setParserLimits(socket, options?.parser);
    socket.io.engine.once("handshake", ({ maxPayload }) => (this.#bytesMax = maxPayload - url.length - HEADER_BYTES));
    // The socket would wait for its timeout if the transport closes before the handshake.
    socket.io.engine.once("close", (reason) => queueMicrotask(() => lose(reason)));
    socket.onAny((name: string, ...args: unknown[]) => {
      this.#isSilent = false;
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
      if (this.#isSilent) lose(SILENT);
      this.#isSilent = this.#pending > 0 || !hasSession;
    }, silenceMs);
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
    this.#pending += +watched;
    this.#socket.emit(name, ...args, (reply: unknown) => {
      this.#pending -= +watched;
      this.#isSilent = false;
      if (!this.scope.reason) acknowledged(reply);
    });
  }
}
