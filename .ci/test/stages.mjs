// The stages of `make test`, `make test-all` and its part `make test-ci`. Each stage is a target of the Makefile.
//
// The lanes of a suite run at the same time, and the stages of a lane run in order. The first lane prints its output as it
// runs. It has all tests that depend on real time. They often wait, and the other lanes use that time at a low priority.

/**
 * @typedef {object} Stage
 * @property {string} target
 * @property {string} about
 * @property {string[]} [after] The stages that must have passed.
 * @property {string[]} [flags] Further arguments for make.
 * @property {number} [niceness] Its priority outside the first lane. The default is 10.
 * @property {boolean} [prepares] Whether it only builds or installs.
 * @property {boolean} [nightly] Whether `make test-ci` omits it.
 */

const BUILT = ["test-programs"];
const INSTALLED = [...BUILT, "packages"];

/**
 * Makes a stage start optimised nodes. Unoptimised ones would take most of the suite's CPU time.
 * @param {Stage} stage
 * @returns {Stage}
 */
const optimised = ({ after = [], flags = [], ...stage }) => ({
  ...stage,
  after: [...INSTALLED, "sim-program", ...after],
  flags: ["TESTED=$(OPTIMISED)/debug/roomcast", ...flags],
});

/** Targets that a stage makes unnecessary. They would wait for Cargo's lock while another lane compiles. */
export const COVERED = ["build", "soak-program"];

/** @type {Stage[][]} */
const ALL = [
  [
    { target: "test-programs", about: "compile the remaining tests and the examples", prepares: true },
    { target: "local-tests", about: "integration tests and reference models", after: BUILT },
    { target: "search-tests", about: "fuzzers and long random searches", after: BUILT, nightly: true },
    { target: "portable-tests", about: "storage and crash tests with the fallbacks for macOS", after: INSTALLED, nightly: true },
    { target: "script-tests", about: "unit tests in JavaScript and Python", after: INSTALLED },
    { target: "page-kill", about: "the demo page in Chromium", after: INSTALLED },
    { target: "packaging", about: "workflows, archive and containers", after: INSTALLED, nightly: true },
    // Only unoptimised nodes check openraft's invariants.
    { target: "soak", about: "three minutes of random faults", after: INSTALLED, flags: ["MINUTES=3"], nightly: true },
    optimised({ target: "python", about: "the Python package" }),
    optimised({ target: "python-versions", about: "the Python package with other versions of its dependencies", nightly: true }),
    optimised({ target: "backends", about: "the contract of all four kinds of backend" }),
    optimised({ target: "publishers", about: "the contract of the SDKs' publishers" }),
    optimised({ target: "web", about: "the package for browsers" }),
    optimised({ target: "web-ai", about: "resumable AI answers" }),
    optimised({ target: "node-versions", about: "the npm packages with their lowest and newest dependencies", nightly: true }),
    optimised({ target: "page-web", about: "the React example in Chromium and Firefox", nightly: true }),
    optimised({ target: "page-chat", about: "the production chat in Chromium, from the binary alone" }),
    optimised({ target: "cluster-suite", about: "cluster tests, including those of every promise and the released data" }),
    optimised({ target: "cluster-extras", about: "long cluster tests and rarer clients", after: ["rust-client"], nightly: true }),
    optimised({ target: "test-manual", about: "the manual's examples", after: ["rust-client"], nightly: true }),
    optimised({ target: "generated-clients", about: "Go and Python clients from the OpenAPI document", nightly: true }),
  ],
  [
    { target: "sim-program", about: "compile the simulation and an optimised node", after: BUILT, prepares: true },
  ],
  [
    { target: "packages", about: "install from npm and PyPI", flags: ["-j3"], prepares: true },
    { target: "rust-client", about: "compile rust_socketio", prepares: true, nightly: true },
    { target: "figures-check", about: "the published figures match their data" },
    { target: "versions", about: "released formats are unchanged" },
    { target: "chart", about: "the Helm chart", after: INSTALLED },
    { target: "docs", about: "the documentation site", after: INSTALLED, flags: ["DIST=$(TARGET)/checked"] },
    { target: "deny", about: "licences and sources of dependencies", after: INSTALLED },
    { target: "guard", about: "instruction counts of hot paths", after: BUILT },
    { target: "doc-tests", about: "the examples of the Rust documentation", after: BUILT },
    // The lints yield to the builds for which the first lane waits.
    { target: "lint-all", about: "formatting, lints and types", after: INSTALLED, niceness: 19 },
    { target: "sim-check", about: "the deterministic simulation", after: ["sim-program"] },
  ],
];

/** @type {Record<string, Stage[][]>} */
export const SUITES = {
  test: [
    [
      { target: "js-client", about: "install the Socket.IO client", prepares: true },
      { target: "main-programs", about: "compile", prepares: true },
      { target: "main-tests", about: "unit, state, repository and main cluster tests", after: ["js-client", "main-programs"] },
    ],
  ],
  "test-all": ALL,
  "test-ci": ALL.map((lane) => lane.filter((stage) => !stage.nightly)),
};
