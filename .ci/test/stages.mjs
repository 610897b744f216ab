// The stages of `make test` and `make test-all`. Each stage is a target of the Makefile.
//
// The lanes of a suite run at the same time, and the stages of a lane run in order. The first lane prints its output as it
// runs. It has all tests that depend on real time. They often wait, and the other lanes use that time at a low priority.

/**
 * @typedef {object} Stage
 * @property {string} target
 * @property {string} about
 * @property {string[]} [after] The stages that must have passed.
 * @property {string[]} [flags] Further arguments for make.
 * @property {boolean} [prepares] Whether it only builds or installs.
 */

const BUILT = ["test-programs"];
const INSTALLED = [...BUILT, "packages"];
const EVERYTHING = [...INSTALLED, "releases", "rust-client"];

/** Targets that a stage makes unnecessary. They would wait for Cargo's lock while another lane compiles. */
export const COVERED = ["build", "soak-program"];

/** @type {Record<string, Stage[][]>} */
export const SUITES = {
  test: [
    [
      { target: "js-client", about: "install the Socket.IO client", prepares: true },
      { target: "main-programs", about: "compile", prepares: true },
      { target: "main-tests", about: "unit, state, repository and main cluster tests", after: ["js-client", "main-programs"] },
    ],
  ],
  "test-all": [
    [
      { target: "test-programs", about: "compile the remaining tests and the examples", prepares: true },
      { target: "plain-tests", about: "random searches, and the integration and cluster tests that need only Rust", after: BUILT },
      { target: "portable-tests", about: "storage and crash tests with the fallbacks for macOS", after: INSTALLED },
      { target: "script-tests", about: "unit tests in JavaScript and Python", after: INSTALLED },
      { target: "python", about: "the Python package", after: INSTALLED },
      { target: "page-kill", about: "the demo page in Chromium", after: INSTALLED },
      { target: "packaging", about: "workflows, archive and containers", after: INSTALLED },
      { target: "chart", about: "the Helm chart", after: INSTALLED },
      { target: "ignored-tests", about: "cluster tests with other programs, full disks and upgrades", after: EVERYTHING },
      { target: "examples", about: "the manual's examples", after: EVERYTHING },
      { target: "soak", about: "three minutes of random faults", after: INSTALLED, flags: ["MINUTES=3"] },
    ],
    [
      { target: "sim-program", about: "compile the simulation", prepares: true },
      { target: "sim-check", about: "the deterministic simulation", after: ["sim-program"] },
    ],
    [
      { target: "packages", about: "install from npm and PyPI", flags: ["-j3"], prepares: true },
      { target: "rust-client", about: "compile rust_socketio", prepares: true },
      { target: "releases", about: "compile two earlier releases", after: BUILT, prepares: true },
      { target: "verify", about: "formatting, lints and types", after: INSTALLED },
      { target: "docs", about: "the documentation site", after: INSTALLED, flags: ["DIST=$(TARGET)/checked"] },
      { target: "deny", about: "licences and sources of dependencies", after: INSTALLED },
      { target: "guard", about: "instruction counts of hot paths", after: BUILT },
      { target: "doc-tests", about: "the examples of the Rust documentation", after: BUILT },
    ],
  ],
};
