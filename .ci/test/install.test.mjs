import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import test from "node:test";
import { fileURLToPath } from "node:url";

import { run } from "./child.mjs";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

test("make repeats an npm installation until it has succeeded", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "install-"));
  t.after(() => rmSync(folder, { recursive: true }));
  for (const file of ["package.json", "package-lock.json"]) writeFileSync(join(folder, file), "{}");
  const modules = join(folder, "node_modules");
  let calls = 0;
  /** Runs make with a replacement for npm, which writes a package and then runs `ending`. */
  async function install(ending) {
    calls += 1;
    const npm = `mkdir -p node_modules/${calls} && echo ${calls} >>attempts && ${ending}`;
    const { ok, output } = await run(["make", modules, `NPM_CI=${npm}`], { cwd: ROOT, env: { ...process.env, MAKEFLAGS: "" } });
    assert.equal(ok, ending === "true", output);
  }

  for (const ending of ["false", "true", "true"]) await install(ending);
  // The lock file is now newer than the installation.
  utimesSync(modules, 1, 1);
  for (const ending of ["false", "true", "true"]) await install(ending);
  assert.equal(readFileSync(join(folder, "attempts"), "utf8"), "1\n2\n4\n5\n");
});
