// A copy of the example outside the checkout, with the package installed from its tarball.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { until } from "../support/cluster.mjs";

export const EXAMPLE = fileURLToPath(new URL("../../example", import.meta.url));

function lockedPackages(dir) {
  const { packages } = JSON.parse(readFileSync(join(dir, "package-lock.json")));
  return Object.entries(packages).filter(([path]) => /^node_modules\/(?!@roomcast)/.test(path)).map(([path, { version }]) => `${path}@${version}`);
}

/** The example's lock file omits the dependencies of the linked package, so npm would take their newest versions. */
function lockedDependencies(dir) {
  const { packages } = JSON.parse(readFileSync(join(dir, "package-lock.json")));
  return Object.keys(packages[""].dependencies).map((name) => `${name}@${packages[`node_modules/${name}`].version}`);
}

/** Installs, checks the types and builds. Returns the project's directory. */
export async function buildProject(roomcastUrl) {
  const root = mkdtempSync(join(tmpdir(), "roomcast-vite-"));
  process.on("exit", () => rmSync(root, { recursive: true, force: true }));
  const dir = join(root, "app");
  const env = { ...process.env, VITE_ROOMCAST_URL: roomcastUrl };
  const npm = (cwd, ...args) => promisify(execFile)("npm", args, { cwd, env }).catch(({ message, stdout }) => assert.fail(message + stdout));

  cpSync(EXAMPLE, dir, { recursive: true, filter: (path) => !["node_modules", "dist", "roomcast-data"].includes(basename(path)) });
  const { stdout: tarball } = await npm(join(EXAMPLE, ".."), "pack", "--silent", "--ignore-scripts", "--pack-destination", root);
  await npm(dir, "install", "--prefer-offline", "--include=dev", join(root, tarball.trim()), ...lockedDependencies(join(EXAMPLE, "..")));
  const locked = [EXAMPLE, join(EXAMPLE, "..")].flatMap(lockedPackages);
  assert.deepEqual(lockedPackages(dir).filter((name) => !locked.includes(name)), []);
  await npm(dir, "run", "build");

  const plainPage = [
    fileURLToPath(new URL("plain.html", import.meta.url)),
    join(dir, "node_modules/socket.io-client/dist/socket.io.min.js"),
    join(dir, "node_modules/@roomcast/client/dist/roomcast.min.js"),
  ];
  for (const path of plainPage) cpSync(path, join(dir, "dist", basename(path)));
  return dir;
}

/** Serves the build with the example's mock server. Returns a function that stops it. */
export async function serveProject(dir, url, env) {
  const args = ["node_modules/vite/bin/vite.js", "preview", "--port", new URL(url).port];
  const vite = spawn(process.execPath, args, { cwd: dir, env: { ...process.env, ...env }, stdio: ["pipe", "ignore", "inherit"] });
  const stop = () => vite.kill("SIGKILL");
  process.on("exit", stop);
  await until(() => {
    assert.equal(vite.exitCode, null, "Vite has exited");
    return fetch(url).then(({ ok }) => ok, () => false);
  });
  return stop;
}
