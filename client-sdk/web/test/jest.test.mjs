// The package under `require`.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import process from "node:process";
import { it } from "node:test";
import { promisify } from "node:util";
import { RoomcastError } from "@roomcast/client";
import { startFixture } from "./fixture.mjs";
import { AUDIENCE } from "./support/cluster.mjs";

const { cluster } = await startFixture({ settings: { cors_origins: ["http://localhost"] } });
const fixture = { url: `http://127.0.0.1:${cluster.nodes[0].port}`, secret: cluster.secret, audience: AUDIENCE, token: cluster.token({ sub: "ada" }) };

for (const testEnvironment of ["node", "jsdom"]) {
  it(`works in Jest's environment ${testEnvironment}`, async () => {
    // Jest ends its environment before the client has closed its last poll.
    const config = JSON.stringify({ testEnvironment, roots: ["test/jest"], testMatch: ["**/*.spec.cjs"], transform: {}, cache: false, watchman: false });
    const env = { ...process.env, FIXTURE: JSON.stringify(fixture) };
    const { stderr } = await promisify(execFile)(process.execPath, ["node_modules/jest/bin/jest.js", "--runInBand", "--forceExit", "--config", config], { env });
    assert.match(stderr, /2 passed/);
  });
}

it("gives require the same classes as import, where Node.js can", () => {
  assert.equal(createRequire(import.meta.url)("@roomcast/client").RoomcastError === RoomcastError, !!process.features.require_module);
});
