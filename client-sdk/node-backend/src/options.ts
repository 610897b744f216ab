// The checks that the options of `useRoomcast`, `createAdapter` and `Emitter` share.
import { inspect } from "node:util";

export const NODES_OPTIONS = ["nodes", "token", "ca", "onError"];
export const ADAPTER_OPTIONS = [...NODES_OPTIONS, "channel", "bridge", "queueBytesMax", "heartbeatInterval", "heartbeatTimeout"];

export function invalidOption(part: string, name: string, value: unknown, expected: string): Error {
  return new Error(`${part}: \`${name}\` is ${inspect(value)}; expected: ${expected}`);
}

/** A misspelled option would leave its protection off, and a switch with the text `false` would be on. */
export function checkCommonOptions(part: string, options: object, known: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`${part}: there is no option \`${unknown}\`; expected: ${known.join(", ")}`);
  for (const name of ["bridge", "adopt"]) {
    const value: unknown = Reflect.get(options, name);
    if (value !== undefined && typeof value !== "boolean") throw invalidOption(part, name, value, "true or false");
  }
}

/** There is no default channel, because all applications that used it would receive each other's events. */
export function checkChannel(part: string, channel: unknown): asserts channel is string {
  if (typeof channel === "string" && /^\/[^*,?\p{Cc}]+$/u.test(channel)) return;
  throw invalidOption(part, "channel", channel, 'a namespace that only this application\'s adapter servers use, such as "/shop-adapter"');
}
