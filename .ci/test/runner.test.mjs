import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import test from "node:test";
import { fileURLToPath } from "node:url";

import { run } from "./child.mjs";
import { rustResults, skipsIn } from "./results.mjs";
import { MAIN_PROGRAMS, PROMISE_TESTS, SETS } from "./selection.mjs";
import { COVERED, SUITES } from "./stages.mjs";

const summary = (passed, failed) => `test result: ok. ${passed} passed; ${failed} failed; 0 ignored\n`;
const panic = (name, message) => `---- ${name} stdout ----\n\nthread '${name}' panicked at a.rs:1:1:\n${message}\n\n`;

/** Runs `make test`'s runner on a Makefile with these recipes. */
function runSuite(t, { compile = "true", tests, STRICT = "" }) {
  const cwd = mkdtempSync(join(tmpdir(), "runner-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, "Makefile"), `js-client:\nmain-programs:\n\t@${compile}\nmain-tests:\n\t@${tests}\n`);
  const runner = fileURLToPath(new URL("run.mjs", import.meta.url));
  return run([process.execPath, runner, "test"], { cwd, env: { ...process.env, STRICT } });
}

test("only a panic message can mark a Rust test as skipped", () => {
  const output = panic("b", 'Custom { error: "UNSUPPORTED: no mount" }') + panic("c", "wrong\nSKIPPED: a log") + summary(1, 2);
  const expected = { passed: 1, failed: ["c"], skips: ["UNSUPPORTED: no mount (b)"] };
  assert.deepEqual(rustResults(["a", "b", "c"], { ok: false, output }), expected);
});

test("a Rust program fails if it crashes, exits early or omits a test", () => {
  for (const [ok, output] of [[false, summary(1, 0)], [true, ""], [true, summary(0, 0)]]) {
    assert.deepEqual(rustResults(["a"], { ok, output }).failed, ["a"]);
  }
});

test("skips of other test frameworks are noticed", () => {
  for (const line of ["# skipped 2", "7 passed, 1 skipped in 3.10s", "OK (skipped=1)"]) assert.equal(skipsIn(line).length, 1);
  assert.deepEqual(skipsIn("# skipped 0\n7 passed in 3.10s\nOK\n"), []);
});

test("STRICT forbids a skip unless the platform lacks the capability", async (t) => {
  for (const [word, STRICT, expected] of [["SKIPPED", "", true], ["SKIPPED", "1", false], ["UNSUPPORTED", "1", true]]) {
    const { ok, output } = await runSuite(t, { tests: `echo ${word}: why`, STRICT });
    assert.equal(ok, expected, output);
    assert.ok(output.includes(`Tests that did not run:\n  ${word}: why`), output);
  }
});

test("a failed stage fails the suite, and its dependants do not run", async (t) => {
  const { ok, output } = await runSuite(t, { compile: "false", tests: "true" });
  assert.equal(ok, false);
  assert.match(output, /not run .* main-tests/);
});

test("`make test` builds every program from which it selects tests", () => {
  const built = /^main-programs: SELECTION := (.*)/m.exec(readFileSync(new URL("../make/test.mk", import.meta.url), "utf8"))[1];
  assert.deepEqual(built.match(/(?<=--(?:test|bin) )\w+/g), [...MAIN_PROGRAMS, "cluster"]);
});

test("every stage is a target", async () => {
  const cwd = fileURLToPath(new URL("../..", import.meta.url));
  const { output } = await run(["make", "--print-data-base", "--question", "help"], { cwd });
  const targets = output.match(/^[a-z][a-z0-9-]*(?=:)/gm);
  const named = [...Object.values(SUITES).flat(2).map((stage) => stage.target), ...COVERED];
  assert.deepEqual(named.filter((target) => !targets.includes(target)), []);
});

test("a stage waits only for stages of its own suite", () => {
  for (const stages of Object.values(SUITES).map((lanes) => lanes.flat())) {
    const targets = stages.map((stage) => stage.target);
    assert.deepEqual(stages.flatMap((stage) => stage.after ?? []).filter((target) => !targets.includes(target)), []);
  }
});

test("`make test-ci` runs the tests of every promise, also in a module that it omits", () => {
  assert.ok(PROMISE_TESTS.length >= 26, "each of the 13 promises names two tests");
  const inLongModule = (name) => ({ program: "cluster", isUnit: false, name: `any::fuzz_all::${name}` });
  assert.ok(SETS.extras(inLongModule("another_test")));
  for (const name of PROMISE_TESTS) assert.ok(SETS.clusters(inLongModule(name)), name);
});
