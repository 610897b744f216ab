// The configurations that are compared with one plain Socket.IO server.
import assert from "node:assert/strict";
import { differences } from "./differences.mjs";

const BASES = {
  // Self-checks: the oracle against itself. A difference means that the tester compares something that depends on timing.
  "plain": { kind: "plain", servers: 1 },
  "plain-delayed": { kind: "plain", servers: 1, delayed: true },
  "plain-model": { kind: "plain", servers: 2, delayed: true, modelled: true },
  "backend": { kind: "backend", servers: 1, modelled: true },
  "backends": { kind: "backend", servers: 2, modelled: true },
  "adapter": { kind: "adapter", servers: 1 },
  "adapters": { kind: "adapter", servers: 2 },
};

export const targets = Object.entries(BASES).flatMap(([base, fields]) => [false, true].map((recovery) => ({
  ...fields,
  base,
  recovery,
  name: `${base}:${recovery ? "recovery" : "basic"}`,
  differs(key) {
    assert.ok(key in differences, `${key} is not an allowed difference`);
    return fields.modelled === true || (fields.kind === "adapter" && differences[key].adapterToo === true);
  },
})));

/** Takes a list such as `backend,adapters:recovery`. */
export const select = (names) => names.split(",").flatMap((wanted) => {
  const found = targets.filter(({ name, base }) => wanted === name || wanted === base);
  assert.ok(found.length, `unknown target ${wanted}; expected: ${targets.map(({ name }) => name).join(", ")}`);
  return found;
});
