// Encodes and decodes the messages of the backend stream, without the conversions of @grpc/proto-loader.
import protobuf from "protobufjs";
import { descriptors } from "../protocol/descriptors.js";
import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { ToBackend__Output } from "../protocol/roomcast/v1/ToBackend.js";

/** A gRPC message starts with a compression flag and its length. */
export const HEADER_BYTES = 5;
const LONE_SURROGATES = /\p{Surrogate}/gu;

const outgoing = protobuf.Root.fromJSON(descriptors).lookupType("roomcast.v1.FromBackend");
// All varints are read by `Reader.uint32`, so that they become numbers rather than `Long` objects.
const narrowed = JSON.parse(JSON.stringify(descriptors).replaceAll('"uint64"', '"uint32"')) as object;
const incoming = protobuf.Root.fromJSON(narrowed).lookupType("roomcast.v1.ToBackend");

class Reader extends protobuf.BufferReader {
  override uint32(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.buf[this.pos++];
      if (byte === undefined) throw new RangeError("the message is truncated");
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  }
}

class Writer extends protobuf.BufferWriter {
  /** A lone surrogate would become invalid UTF-8, for which a node ends the stream. */
  override string(value: string): protobuf.Writer {
    return super.string(value.replace(LONE_SURROGATES, "\ufffd"));
  }
}

/** Encodes messages with their gRPC headers. Enum values must be numbers. */
export function encodeAll(messages: readonly FromBackend[]): Buffer {
  const writer = new Writer();
  const ends = messages.map((message) => outgoing.encode(message, writer.bool(false).fixed32(0)).len);
  const bytes = writer.finish() as Buffer;
  let start = 0;
  for (const end of ends) {
    bytes.writeUInt32BE(end - start - HEADER_BYTES, start + 1);
    start = end;
  }
  return bytes;
}

/** Decodes a message. Its default values are inherited, so spreading it omits them. */
export function decode(bytes: Buffer): ToBackend__Output {
  return incoming.decode(new Reader(bytes)) as unknown as ToBackend__Output;
}
