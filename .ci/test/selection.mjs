// The sets of Rust tests. Each test is in exactly one of `main`, `plain` and `ignored`.

/**
 * @typedef {object} Test
 * @property {string} program The name of its Cargo target.
 * @property {boolean} isUnit Whether that target is a library.
 * @property {string} name
 * @property {string} [reason] Why `cargo test` ignores it.
 */

/** The programs in addition to the libraries that `make test` runs whole. The Makefile's `main-programs` builds them. */
export const MAIN_PROGRAMS = ["state", "tidy", "cli"];
/** The cluster tests of `make test`. They may need the npm packages of cluster-tests/interop, and nothing else. */
const MAIN_SUBJECTS = /^(broadcast|failover|polling|restart|resume)::/;
/** The tests that reach the module `platform` of roomcast-base. */
const PLATFORM_SUBJECTS = /^(platform|process|wal::disk|storage|dev|restart|failover)::/;

/** @param {Test} test */
export const startsCluster = (test) => ["cluster", "stock"].includes(test.program);

/** @param {Test} test */
const isMain = (test) =>
  test.isUnit || MAIN_PROGRAMS.includes(test.program) || (test.program === "cluster" && MAIN_SUBJECTS.test(test.name));

/** @type {Record<string, (test: Test) => boolean>} */
export const SETS = {
  main: isMain,
  plain: (test) => !isMain(test) && test.reason === undefined,
  ignored: (test) => !isMain(test) && test.reason !== undefined,
  portable: (test) => isMain(test) && PLATFORM_SUBJECTS.test(test.name),
  cluster: startsCluster,
};
