// Converts records to events and back. A record that exceeds the cluster's `event_bytes_max` travels in parts.
import { randomUUID } from "node:crypto";
import { RoomcastError } from "../errors.js";
import { LARGE_BYTES, type Outcome, type Publish } from "../lane.js";
import { read } from "../own.js";
import type { Event__Output } from "../protocol/roomcast/v1/Event.js";
import { encode } from "../text.js";
import { eventName, RECORDS_ROOM, type ChannelRecord } from "./records.js";

const EVENT_NAME = "said";
const PART_BYTES = LARGE_BYTES / 2;
/** Senders that die leave unfinished records behind. */
const UNFINISHED_MAX = 64;
/** The nodes accept 10 attachments and 100 levels of JSON. Other records travel as bytes. */
const ATTACHMENTS_MAX = 10, PLAIN_DEPTH_MAX = 99;
/** Deeper values could overflow the stack of the servers that read them. */
const DEPTH_MAX = 500;

/** The job that publishes a record. Throws if the record cannot be serialised. */
export function toJob(namespace: string, record: ChannelRecord, done: Publish["done"], rooms = [RECORDS_ROOM]): Publish {
  const event = encode([EVENT_NAME, record]), depth = depthOf(event.args), isEssential = eventName(record) === undefined;
  if (depth > DEPTH_MAX) throw new RangeError(`nested deeper than ${String(DEPTH_MAX)} levels`);
  const replace = () => {
    const whole = pack(event), id = randomUUID(), count = Math.ceil(whole.length / PART_BYTES);
    let remaining = count, result: Outcome = "";
    const partDone = (outcome: Outcome) => {
      if (!(result instanceof RoomcastError)) result = outcome;
      if (!--remaining) done(result);
    };
    return Array.from({ length: count }, (_, index) => {
      const bytes = whole.subarray(index * PART_BYTES, (index + 1) * PART_BYTES);
      return { ...toJob(namespace, { nsp: "", part: { id, index, count, bytes } }, partDone, rooms), isEssential };
    });
  };
  if (depth > PLAIN_DEPTH_MAX || event.attachments.length > ATTACHMENTS_MAX) {
    const part = { id: randomUUID(), index: 0, count: 1, bytes: pack(event) };
    return { ...toJob(namespace, { nsp: "", part }, done, rooms), replace, isEssential };
  }
  return { publish: { namespace, target: { rooms }, event, class: "LOGGED" }, done, replace, isEssential };
}

/** Replaces a value that cannot be part of a record with an empty object. */
export function orEmpty(value: unknown): unknown {
  try {
    return depthOf(encode(["", value]).args) < DEPTH_MAX / 2 ? value : {};
  } catch {
    return {};
  }
}

function depthOf(json: string): number {
  let deepest = 0;
  for (let at = 0, depth = 0, inString = false; at < json.length; at++) {
    const char = json[at];
    if (char === "\\") at++;
    else if (char === '"') inString = !inString;
    else if (inString) continue;
    else if (char === "[" || char === "{") deepest = Math.max(deepest, ++depth);
    else if (char === "]" || char === "}") depth--;
  }
  return deepest;
}

/** The record in an event, unless another program has published that event. */
export function decode(event: Event__Output | null | undefined): ChannelRecord | undefined {
  const record = event?.name === EVENT_NAME ? read(event)[0] as ChannelRecord | undefined : undefined;
  return typeof record?.nsp === "string" ? record : undefined;
}

/** Decodes a stream of events. A record in parts has the offset of its last part. */
export class Decoder {
  private readonly unfinished = new Map<string, Buffer[]>();

  add(event: Event__Output | null | undefined): ChannelRecord | undefined {
    const record = decode(event);
    if (!record?.part) return record;
    const { id, index, count, bytes } = record.part;
    const parts = this.unfinished.get(id) ?? [];
    parts[index] = bytes;
    this.unfinished.delete(id);
    if (Object.keys(parts).length === count) return decode(unpack(Buffer.concat(parts)));
    this.unfinished.set(id, parts);
    const [oldest = id] = this.unfinished.keys();
    if (this.unfinished.size > UNFINISHED_MAX) this.unfinished.delete(oldest);
    return index === count - 1 ? { nsp: "", incomplete: true } : undefined;
  }
}

/** The arguments and each attachment, each preceded by its length. */
function pack({ args, attachments }: Event__Output): Buffer {
  return Buffer.concat([Buffer.from(args), ...attachments].flatMap((field) => {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(field.length);
    return [length, field];
  }));
}

function unpack(whole: Buffer): Event__Output {
  const fields: Buffer[] = [];
  for (let start = 0, end; start < whole.length; start = end) {
    end = start + 4 + whole.readUInt32BE(start);
    fields.push(whole.subarray(start + 4, end));
  }
  return { name: EVENT_NAME, args: String(fields.shift()), attachments: fields };
}
