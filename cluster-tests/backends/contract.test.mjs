// Runs one table of scenarios against each kind of backend. ONLY=python selects a kind.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import process from "node:process";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { SECRET } from "./database.mjs";
import { Deployment } from "./deployment.mjs";
import { SCENARIOS, TROUBLES } from "./scenarios.mjs";

const { ROOMCAST_BIN, EMBEDDED_BIN, PYTHON, ONLY } = process.env;
assert.ok(ROOMCAST_BIN && EMBEDDED_BIN && PYTHON, "run these tests with `make backends`");

const path = (name) => fileURLToPath(new URL(name, import.meta.url));
const node = [ROOMCAST_BIN, "serve"], ownedBy = (owner) => () => ({ backends: { "/*": owner } });

/**
 * The commands and the settings of each kind. As in Socket.IO, a socket stays connected if its `connection` listener fails in Node.js.
 * Only Socket.IO creates a namespace that the application has not named.
 */
const KINDS = {
  node: { node, settings: ownedBy("app"), application: [process.execPath, path("applications/node.mjs")], createsMain: true, keepsFailedSocket: true },
  python: { node, settings: ownedBy("app"), application: [PYTHON, "-B", path("applications/python.py")], hidesRecovery: true },
  webhook: {
    node,
    settings: (hooks) => ({ webhooks: { "/*": `http://${hooks}/` } }),
    application: [process.execPath, path("applications/webhook.mjs")],
  },
  embedded: { node: [EMBEDDED_BIN], settings: ownedBy("embedded") },
};
assert.ok(!ONLY || ONLY in KINDS, `ONLY must be one of: ${Object.keys(KINDS).join(", ")}`);

test("the manual's contract lists the tested scenarios", () => {
  const rows = readFileSync(path("../../docs/concepts/backends.md"), "utf8").matchAll(/^\| \*\*(.+?)\*\*/gm);
  assert.deepEqual([...rows].map(([, name]) => name), Object.keys({ ...SCENARIOS, ...TROUBLES }));
});

const contract = (scenarios) => () => {
  for (const name of ONLY ? [ONLY] : Object.keys(KINDS)) {
    test(name, async (context) => {
      const it = await Deployment.create(KINDS[name], scenarios === TROUBLES);
      context.after(() => it.stop());
      for (const [title, scenario] of Object.entries(scenarios)) {
        let hasPassed = false;
        await context.test(title, { timeout: 180_000 }, async () => {
          await scenario(it);
          assert.ok(!JSON.stringify(it.sockets.map(({ seen }) => seen)).includes(SECRET), "a client has seen an internal error");
          hasPassed = true;
        });
        for (const socket of it.sockets.splice(0)) socket.disconnect();
        assert.ok(hasPassed, `the later scenarios cannot run; the end of the log:\n${it.log.slice(-4000)}`);
      }
    });
  }
};

// The tables run one after the other, so that a flood does not disturb the scenarios that depend on timing.
describe("the backend contract", { concurrency: true }, contract(SCENARIOS));
describe("the backend contract in a troubled cluster", { concurrency: true }, contract(TROUBLES));
