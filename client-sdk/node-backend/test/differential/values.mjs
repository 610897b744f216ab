// Builds the arguments of events, and describes received values in a short form that can be compared.
import { createHash } from "node:crypto";

const VALUES = {
  text: () => ["é😀\"\\\n\u0000\u001e\u2028", ""],
  numbers: () => [0, -1.5, 1e21, 2 ** 53, null, false],
  nested: () => [{ z: [[], {}], a: { date: new Date(0) } }],
  binary: () => [Buffer.from([0, 30, 255])],
  binaries: () => [{ files: [Buffer.from("one"), Buffer.alloc(0)] }, Buffer.from("two")],
  absent: () => [undefined, { missing: undefined }],
};

export const valuesOf = (kind) => VALUES[kind]?.() ?? [];

/** The size of an event's JSON array plus its attachments. */
export function sizeOf(event) {
  let attached = 0, num = 0;
  const json = JSON.stringify(event, function (key, value) {
    if (!Buffer.isBuffer(this[key])) return value;
    attached += this[key].length;
    return { _placeholder: true, num: num++ };
  });
  return Buffer.byteLength(json) + attached;
}

/** An event's name and arguments. The tag is last, so a string after it is a recovery offset. A padded event has a unique name. */
export function eventOf({ name = "event", value, bytes }, tag) {
  if (!bytes) return [name, ...valuesOf(value), tag];
  const padded = (length) => [`large ${tag.id}`, value === "binary" ? Buffer.alloc(length, 1) : "x".repeat(length), tag];
  return padded(bytes - sizeOf(padded(0)));
}

export const tagOf = (args) => args.findLast((arg) => arg?.id !== undefined) ?? {};

const digest = (data) => createHash("sha1").update(data).digest("hex").slice(0, 8);

export function describe(value) {
  if (typeof value === "function") return "<callback>";
  if (Buffer.isBuffer(value)) return `<${value.length} bytes ${digest(value)}>`;
  if (typeof value === "string" && value.length > 100) return `<${value.length} characters ${digest(value)}>`;
  if (Array.isArray(value)) {
    const items = value.map(describe).join(", ");
    return value.length > 20 ? `<${value.length} items ${digest(items)}>` : `[${items}]`;
  }
  if (value === null || typeof value !== "object" || value instanceof Date) return String(JSON.stringify(value));
  return `{${Object.entries(value).map(([key, item]) => `${key}: ${describe(item)}`).join(", ")}}`;
}

/** Which side notices a closed transport first depends on timing. */
export const reasonOf = (reason) => (reason === "transport error" ? "transport close" : reason);
