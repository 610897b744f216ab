// Every use of a private API of socket.io-client, and the check that those APIs still work.
import { io, type Socket } from "socket.io-client";
import { RoomcastError } from "./errors.js";

interface Decoder {
  opts?: object;
  add(data: unknown): void;
  on(name: "decoded", listener: (packet: { data?: unknown }) => void): void;
}

/** The parser's own limits are 100, but another user can publish 4,096 arguments, and a history page adds to their depth. */
const PARSER_LIMITS = { maxPayloadElements: 5000, maxBinaryDepth: 5000 };
/** The length and depth of the test packet: above the parser's own limits. */
const PROBE_SIZE = 200;

const decoderOf = (socket: Socket) => (socket.io as unknown as { decoder?: Decoder }).decoder;

/** `socket.io-client` has no option for these limits. Other parsers, and socket.io-parser before 4.2.6, have no `opts`. */
export function setParserLimits(socket: Socket, parser: unknown): void {
  const decoder = decoderOf(socket);
  Object.assign(decoder?.opts ?? {}, PARSER_LIMITS);
  if (parser) return;
  // Early versions have no limit, and overflow the stack outside any handler. An exception here is a parse error instead.
  decoder?.on("decoded", ({ data }) => {
    if (Array.isArray(data) && data.length > PARSER_LIMITS.maxPayloadElements) throw new RangeError("too many arguments");
  });
}

/** The socket would send no DISCONNECT before the response to its CONNECT, and the session would stay in its rooms. */
export function sendDisconnect(socket: Socket): void {
  socket.connected ||= socket.io.engine.readyState === "open";
  socket.disconnect();
}

/** Tries these uses on a socket that never connects. The library does not expose its version, so the error cannot name it. */
export function checkInternals(url: string, parser: unknown): void {
  const socket = io(url, { autoConnect: false, forceNew: true }), decoder = decoderOf(socket);
  const fail = (member: string, cause?: unknown) => {
    const problem = `this version of socket.io-client lacks the private member ${member}, or has changed it`;
    throw new RoomcastError("invalid", `${problem}; install socket.io-client 4.8, or a later @roomcast/client`, cause);
  };
  if (!Reflect.set(socket, "connected", true) || !socket.connected) fail("Socket.connected");
  if (!decoder) fail("Manager.decoder");
  // The application's own parser has its own limits.
  if (parser) return;
  setParserLimits(socket, parser);
  try {
    decoder?.add(`51-["",${"0,".repeat(PROBE_SIZE)}${"[".repeat(PROBE_SIZE)}{"_placeholder":true,"num":0}${"]".repeat(PROBE_SIZE)}]`);
    decoder?.add(new Uint8Array(1));
  } catch (cause) {
    fail("Decoder.opts", cause);
  }
}
