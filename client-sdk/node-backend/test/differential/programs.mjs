// Generates programs. A program is JSON: a list of clients and a list of steps, which contain the handlers' operations.
// Every program is valid, because `run.mjs` and `operations.mjs` skip what does not apply in the current state.
import fc from "fast-check";
import { EVENT_BYTES_MAX, ROOM_BYTES_MAX, ROOMS_MAX } from "./differences.mjs";

export const pick = fc.constantFrom;
export const record = (fields) => fc.record(fields, { noNullPrototype: true });
export const list = (item, maxLength, minLength = 0) => fc.array(item, { minLength, maxLength, size: "max" });
/** Takes pairs of a weight and an arbitrary. Shrinks towards the first pair. */
export const weighted = (...pairs) => fc.oneof({ withCrossShrink: true }, ...pairs.map(([weight, arbitrary]) => ({ weight, arbitrary })));
/** A field that is present once in `times`. */
export const oneIn = (times, arbitrary = pick(true)) => weighted([times - 1, pick(undefined)], [1, arbitrary]);
const op = (name, fields) => record({ op: pick(name), ...fields });
export const step = (name, fields) => record({ step: pick(name), ...fields });

/** Removes the operations, steps and optional fields that have one of the names. */
export const without = (names, program) => JSON.parse(JSON.stringify(program), (key, value) => {
  if (names.includes(key)) return undefined;
  return Array.isArray(value) ? value.filter((item) => !names.includes(item.op ?? item.step)) : value;
});

/** Sizes and counts near a limit are slow. Each place that can have one has it once in `rarity`. */
export function programs(rarity) {
  const rare = (...values) => oneIn(rarity, pick(...values));
  const client = fc.nat(3), on = oneIn(4, client);
  const room = weighted([12, pick("a", "b", "c")], [5, record({ idOf: client })], [2, pick(1, "1", "é ,\"*", "r".repeat(ROOM_BYTES_MAX))]);
  const invalidRoom = pick("", "r".repeat(ROOM_BYTES_MAX + 1), "é".repeat((ROOM_BYTES_MAX + 1) / 2), "roomcast:socket:x");
  const rooms = list(room, 3, 1);
  const value = oneIn(2, pick("text", "numbers", "nested", "binary", "binaries", "absent"));
  const name = oneIn(4, pick("message", 7, "7", 0, "é \"\\"));
  const bytes = rare(70_000, EVENT_BYTES_MAX - 2000, EVENT_BYTES_MAX, EVENT_BYTES_MAX + 1, 1_200_000, 4_500_000);
  const audience = {
    fromSocket: oneIn(3), to: oneIn(2, rooms), except: oneIn(4, rooms), local: oneIn(8), manyRooms: rare(900, 1001, 2500, 15_990),
  };
  const question = { name, value, ignored: oneIn(10) };

  const emit = op("emit", { on, name, value, bytes, count: rare(30, 300, 1100, 4200) });
  const broadcast = op("broadcast", { ...audience, name, value, bytes, count: rare(30, 300, 1100) });
  const join = op("join", { rooms }), data = op("data", { key: pick("x", "y"), length: oneIn(2, pick(1, 2, 1900, 5000)) });
  const pause = op("pause", { kind: pick("microtask", "immediate", "timer") });
  const passive = [[10, emit], [10, broadcast], [3, op("inspect")]];
  const synchronous = [
    ...passive,
    [8, op("ack", { value, bytes })],
    [8, op("join", { on, rooms, manyRooms: rare(900, 1001, ROOMS_MAX - 2, ROOMS_MAX - 1, ROOMS_MAX) })],
    [1, op("join", { rooms: list(invalidRoom, 1, 1) })],
    [4, op("leave", { on, room })],
    [3, data],
    [4, op("ask", { on, ...question, bytes, withEvents: oneIn(2), count: rare(30, 257, 1025, 2100) })],
    [2, op("askAll", { ...audience, ...question })],
    [2, op("socketsJoin", { ...audience, rooms })],
    [2, op("socketsLeave", { ...audience, rooms })],
  ];
  const any = weighted(
    ...synchronous,
    [4, pause],
    [2, op("awaitJoin", { rooms })],
    [2, op("awaitAcks")],
    [1, op("emitWithAck", { on, name, value })],
    [4, op("fetchSockets", audience)],
    [2, op("disconnect", { on, close: oneIn(2) })],
    [1, op("closeTransport", { on })],
    [1, op("disconnectSockets", { ...audience, close: oneIn(2) })],
  );
  const event = (operation, max) => ({ name, value, noAck: oneIn(5), rejected: oneIn(15), ops: list(operation, max) });

  return record({
    clients: list(record({
      transport: oneIn(5, pick("polling", "upgrade")),
      middleware: oneIn(3, list(fc.oneof(join, data, pause, op("emit", { name, value }), broadcast), 3)),
      rejectedOnce: oneIn(12),
      connection: oneIn(2, list(any, 4)),
      disconnecting: oneIn(3, list(weighted(...passive, [3, data], [3, join], [3, op("leave", { room })]), 3)),
      disconnect: oneIn(3, list(weighted(...passive), 2)),
    }), 4, 1),
    steps: list(weighted(
      // Only the last handler of a burst awaits. Otherwise, the order of the handlers' operations would depend on the network.
      [12, step("send", { client, burst: oneIn(3, list(record(event(weighted(...synchronous), 3)), 4)), ...event(any, 7) })],
      [2, step("timer", { client, ops: list(any, 5) })],
      [1, step("chatter", { count: weighted([rarity, pick(1, 4)], [5, pick(300)]), to: oneIn(2, rooms) })],
      [1, step("leave", { client })],
      [3, step("cut", { client, inFlight: oneIn(2, list(fc.oneof(emit, broadcast), 3)) })],
    ), 7),
  });
}
