// Reads the results of tests from their output.
//
// A test that does not run is reported on a line of its own:
// - `SKIPPED: REASON (TEST)` if something is missing that CI must have;
// - `UNSUPPORTED: REASON (TEST)` if the platform or the user lacks a capability.

/**
 * Classifies the tests of one run of a Rust test program. A Rust test that cannot run panics with one of the two words.
 * @param {string[]} names The tests that were started.
 * @param {{ ok: boolean, output: string }} run
 * @returns {{ passed: number, failed: string[], skips: string[] }}
 */
export function rustResults(names, { ok, output }) {
  const counts = [...output.matchAll(/^test result: \w+\. (\d+) passed; (\d+) failed/gm)].at(-1);
  const passed = Number(counts?.[1]);
  const failed = [];
  const skips = [];
  for (const section of output.split(/^---- (?=\S+ stdout ----$)/m).slice(1)) {
    const name = section.split(" ", 1)[0];
    const skip = /panicked at .*\n(.*)/.exec(section)?.[1].match(/(SKIPPED|UNSUPPORTED): [^"]*/);
    if (skip) skips.push(`${skip[0]} (${name})`);
    else failed.push(name);
  }
  const isComplete = passed + failed.length + skips.length === names.length && ok === (passed === names.length);
  return isComplete ? { passed, failed, skips } : { passed: 0, failed: names, skips: [] };
}

/**
 * Lists the tests that a stage did not run. This includes the skips that node:test, pytest and unittest count.
 * @param {string} output
 * @returns {string[]}
 */
export function skipsIn(output) {
  const counted = output.match(/^[#ℹ] skipped [1-9].*|^(\d+ \w+, )*[1-9]\d* skipped.* in [\d.]+s.*|^OK \(skipped=.*/gm) ?? [];
  return [...(output.match(/^(SKIPPED|UNSUPPORTED): .*/gm) ?? []), ...counted.map((line) => `SKIPPED: ${line}`)];
}

/**
 * Whether STRICT forbids one of these skips.
 * @param {string[]} skips
 * @param {string | undefined} strict
 */
export function isForbidden(skips, strict) {
  return Boolean(strict) && skips.some((skip) => skip.startsWith("SKIPPED"));
}
