// The options of `useRoomcast`, and the checks of the server's own options.
import type { Server, ServerOptions } from "socket.io";
import { Adapter } from "socket.io-adapter";
import type { BridgeOptions } from "../bridge.js";
import { checkInternals, guardsOf } from "../internals.js";
import { warn, type NodesOptions } from "../nodes.js";
import { checkChannel, checkCommonOptions, invalidOption, NODES_OPTIONS } from "../options.js";
import type { Limits__Output } from "../protocol/roomcast/v1/Limits.js";
import { versionOf } from "../versions.js";
import type { Identify } from "./identity.js";

export interface RoomcastOptions extends NodesOptions, BridgeOptions {
  /** Required with `bridge`: the `channel` of the adapter servers. */
  channel?: string | undefined;
  /**
   * The name that operators see in the nodes' status, logs and metrics. Keep it the same across restarts. The default is
   * `socket.io`.
   */
  name?: string | undefined;
  /**
   * Whether sockets stay connected after their process has exited. Use it only if the application keeps all of a socket's state
   * in `socket.data`. By default, the clients reconnect.
   *
   * What the old `disconnect` handler and the new `connection` handler emit in their first second is dropped. Work that a
   * `connection` handler starts without `await` can serve other clients too, so it loses only what it emits through that
   * socket. Its `io.emit` is delivered, and so is every emit of a `setInterval` callback. Check `socket.recovered` to skip such
   * an emit.
   *
   * `io.close()` does not wait for these `disconnect` handlers. New events wait on the nodes until the old process has closed.
   */
  adopt?: boolean | undefined;
  /**
   * The nodes' client address, as `HOST:PORT`, `http://HOST[:PORT]` or `https://HOST[:PORT]`. The application's HTTP server
   * then proxies clients to it. The proxied connections close when the process exits.
   */
  clients?: string | undefined;
  /** Namespace patterns to serve in addition to those of `io.of`, such as `/game-*`, or `/` (README.md, "Namespaces"). */
  namespaces?: readonly string[] | undefined;
  /**
   * Returns the user of a socket that has passed the middlewares, or null for a guest. Only the same user can resume a session,
   * and each user has separate subscriber names. It takes precedence over the identity in a token that the nodes verify.
   */
  identity?: Identify | undefined;
  /**
   * How long a closing server waits for its handlers after its last event. The default is 10,000. Unfinished work is then
   * reported to `onError`. Busy handlers and slow clients can add up to 12 seconds to this time.
   */
  gracePeriodMs?: number | undefined;
}

const OWN_OPTIONS = [...NODES_OPTIONS, "name", "adopt", "clients", "namespaces", "identity", "bridge", "channel", "gracePeriodMs"];

/** The server options without effect, each with Socket.IO's default and the nodes' setting that replaces it. */
const IGNORED: Record<string, [unknown, string?]> = {
  adapter: [undefined],
  addTrailingSlash: [true, "path"],
  allowEIO3: [false, "allow_eio3"],
  allowUpgrades: [true],
  connectTimeout: [45_000, "connect_timeout"],
  cookie: [false],
  httpCompression: [{ threshold: 1024 }, "http_compression"],
  initialPacket: [undefined],
  path: ["/socket.io", "path"],
  perMessageDeflate: [false, "websocket_compression"],
  pingInterval: [25_000, "ping_interval_ms"],
  pingTimeout: [20_000, "ping_timeout_ms"],
  transports: [["polling", "websocket"]],
  upgradeTimeout: [10_000],
};

/** Throws if the package cannot work with this server. */
export function checkServer(io: Server): void {
  const version = versionOf("socket.io", io), [major, minor = 0] = version?.split(".").map(Number) ?? [];
  // A bundled server has no package.json. `serverSideEmitWithAck` exists since 4.6.
  if (version === undefined ? !("serverSideEmitWithAck" in Object(io)) : major !== 4 || minor < 6) {
    const found = version === undefined ? "an older version, or not a Server" : `socket.io ${version}`;
    throw new Error(`useRoomcast: expected a Server of socket.io 4.7 or a later 4.x, but this is ${found}`);
  }
  if (major === 4 && minor === 6) warn(`roomcast: socket.io ${String(version)} is not supported; expected: 4.7 or later`);
  checkInternals("useRoomcast", io.sockets, Adapter);
  if (io.engine as unknown) guardsOf(io.engine);
  const encode = io.encoder.encode.bind(io.encoder) as (packet: object) => unknown[];
  if (encode({ type: 2, nsp: "/", data: ["a"] })[0] !== '2["a"]') {
    throw new Error("useRoomcast: remove the server's option `parser`, and use the nodes' setting `parser` instead");
  }
}

export function checkOptions(options: RoomcastOptions): void {
  checkCommonOptions("useRoomcast", options, OWN_OPTIONS);
  const { gracePeriodMs = 0, identity, name = "", namespaces = [] } = options;
  const expect = (isValid: boolean, option: keyof RoomcastOptions, expected: string) => {
    if (!isValid) throw invalidOption("useRoomcast", option, options[option], expected);
  };
  expect(Number.isFinite(gracePeriodMs) && gracePeriodMs >= 0, "gracePeriodMs", "a finite number that is not negative");
  expect(typeof name === "string", "name", "a string");
  expect(identity === undefined || typeof identity === "function", "identity", "a function that returns a socket's user");
  expect(Array.isArray(namespaces) && namespaces.every((one) => one && typeof one === "string"), "namespaces", "an array of names and patterns");
  if (options.bridge) checkChannel("useRoomcast", options.channel);
}

export function warnOfOptions(options: Partial<ServerOptions>): void {
  for (const [name, [standard, setting]] of Object.entries(IGNORED)) {
    const value: unknown = Reflect.get(options, name);
    if (value === undefined || (typeof value !== "function" && JSON.stringify(value) === JSON.stringify(standard))) continue;
    warn(`roomcast: the server option \`${name}\` has no effect${setting ? `; use the nodes' setting \`${setting}\`` : ""}`);
  }
  if (options.cors) warn("roomcast: the server option `cors` sets no headers on the nodes; also set `cors_origins` in the cluster's document");
}

/** Warns of what the cluster does not provide. */
export function warnOfLimits(limits: Limits__Output, maxDisconnectionDuration = 0, maxHttpBufferSize = 0): void {
  if (maxDisconnectionDuration && maxDisconnectionDuration !== limits.resumeWindowMs) {
    warn(`roomcast: \`maxDisconnectionDuration\` has no effect; the cluster's setting \`resume_window\` is ${String(limits.resumeWindowMs)} ms`);
  }
  if (maxHttpBufferSize > limits.eventBytesMax) {
    warn(`roomcast: \`maxHttpBufferSize\` exceeds the cluster's setting \`event_bytes_max\`, which is ${String(limits.eventBytesMax)}`);
  }
}
