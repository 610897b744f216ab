// Runs the tests that depend most on other libraries, with the lowest versions and with those of each package's own lock file.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { URL } from "node:url";
import { promisify } from "node:util";
import { binary, Cluster } from "../../cluster-tests/launchers/launcher.mjs";

const FILES = {
  "node-backend": ["host", "outbox", "application", "emitter", "security", "contract", "closing", "adapter", "bridge", "limits", "omissions"],
  web: ["connect", "links", "subscribe", "lifecycle", "frameworks", "server", "keys"],
};
/** `make web-ai` runs these with the newest AI SDK, which needs a later Node.js. */
const ONLY_LOWEST = { web: ["ai/answers", "ai/routes"] };
const VERSIONS = { lowest: `--import=${new URL("hooks.mjs", import.meta.url).href}`, newest: "" };
/** The deadline that the cluster tests give the same files. */
const FILE_MS = 400_000;

const manifestOf = (directory) => JSON.parse(readFileSync(new URL(`../${directory}/package.json`, import.meta.url), "utf8"));

function node(directory, versions, args, variables = {}) {
  const env = { ...process.env, ...variables, NODE_OPTIONS: VERSIONS[versions] };
  return promisify(execFile)(process.execPath, args, { cwd: new URL(`../${directory}/`, import.meta.url), env, timeout: FILE_MS });
}

/** The web package's tests start their own nodes. */
async function startNodes(t) {
  const cluster = await Cluster.create({ members: 3 });
  t.after(() => cluster.stop());
  Object.assign(cluster, { command: [binary(), "serve"], mode: "development", settings: { backends: { "/*": "app" } } });
  await cluster.start();
  return { ROOMCAST_NODES: cluster.nodes.map(({ api }) => api).join(), ROOMCAST_CLIENTS: cluster.nodes.map(({ url }) => url).join() };
}

for (const [directory, files] of Object.entries(FILES)) {
  test(`${directory} gets the lowest version of each dependency that it declares`, async () => {
    const { dependencies, peerDependencies } = manifestOf(directory);
    for (const [name, range] of Object.entries({ ...dependencies, ...peerDependencies })) {
      const [major, minor = 0, patch = 0] = range.match(/\d+/g);
      assert.equal(manifestOf(`lowest-versions/node_modules/${name}`).version, `${major}.${minor}.${patch}`, name);
      const { stdout } = await node(directory, "lowest", ["--input-type=module", "-e", `console.log(import.meta.resolve("${name}"))`]);
      assert.ok(stdout.includes(`/lowest-versions/node_modules/${name}/`), stdout);
    }
  });

  const runs = { lowest: [...files, ...ONLY_LOWEST[directory] ?? []], newest: files };
  for (const [versions, file] of Object.entries(runs).flatMap(([versions, names]) => names.map((file) => [versions, file]))) {
    test(`${directory}, ${versions} versions: ${file}`, async (t) => {
      const variables = directory === "web" ? {} : await startNodes(t);
      await node(directory, versions, ["--test-reporter=spec", `test/${file}.test.mjs`], variables).catch(({ stdout, stderr }) => assert.fail(stdout + stderr));
    });
  }
}
