// The sets of Rust tests. Each test is in exactly one of `main`, `local`, `searches`, `clusters` and `extras`.

import { readFileSync } from "node:fs";
import { URL } from "node:url";

/**
 * @typedef {object} Test
 * @property {string} program The name of its Cargo target.
 * @property {boolean} isUnit Whether that target is a library.
 * @property {string} name
 * @property {string} [reason] Why `cargo test` ignores it.
 */

/** The programs in addition to the libraries that `make test` runs. `make main-programs` builds them. */
export const MAIN_PROGRAMS = ["state", "tidy", "cli", "bench"];
/** The tests of those programs that `make test` omits: random searches, and the Raft crate's in-process clusters. */
const SLOW = [
  /::fuzz_/,
  /^state (properties::|shared_reads::one_read_brings)/,
  /^state thin::(a_thin_gateway_gets_exactly|a_query_gives|the_changed_rooms_include)/,
  /^roomcast_raft (tests|rules::tests::(bootstrap|membership))::/,
  /^roomcast_wal tests::crashes::/,
];
/** The cluster tests of `make test`. They may need the npm packages of cluster-tests/interop, and nothing else. */
export const MAIN_CLUSTER_TESTS = [
  "broadcast::all_nodes_see_one_order_under_concurrent_publishers",
  "document::access::a_new_key_works_on_every_node_when_apply_returns",
  "document::access::an_invalid_token_line_fails_the_apply_names_the_line_and_changes_nothing",
  "document::bootstrap::a_restored_cluster_admits_nobody_until_apply_so_a_removed_token_does_not_return",
  "document::limits::a_lowered_limit_waits_for_its_confirmation_and_the_rest_takes_effect",
  "polling::any_node_takes_any_request_of_a_polling_session",
  "reference::customers_miss_nothing_when_a_leader_and_the_gateway_are_killed",
  "restart::sessions_resume_after_all_nodes_were_killed_at_once",
  "resume::a_client_that_was_away_for_seconds_gets_everything_it_missed",
  "resume::a_dropped_connection_resumes_on_another_node",
  "resume::a_session_outlives_its_node",
  "resume::a_session_outlives_its_leader",
  "resume::missed_binary_events_are_replayed_intact",
];
/** The tests that `make test-ci` omits (long searches, rarer clients and long procedures). It runs all others. */
const LONG = [
  /::fuzz_/,
  /^cluster (api_fuzz::responses_to_fuzzed|node_backend::random_|rust_client::cuts::)/,
  /^cluster (real_clients::|load_balancers::|node_backend::(python_socketio_4|socket_io_2|the_examples_run))/,
  /^cluster (archives|cell_split|disk|load_test|membership::(addresses|replacement)|peer_latency|presence_chain)::/,
];
const PROMISES_PAGE = readFileSync(new URL("../../docs/internals/design.md", import.meta.url), "utf8");
/** The tests that the design page names for its promises. `make test-ci` runs them however long they take. */
export const PROMISE_TESTS = [...PROMISES_PAGE.matchAll(/^Tests: [^.]+/gm)].flatMap(([list]) => list.match(/\w+(?=`)/g) ?? []);
/** The tests that reach the module `os` of roomcast-platform. */
const PLATFORM_SUBJECTS = /^(os|process|disk::real|storage|dev)::|^restart::sessions_/;

/** @param {Test} test */
export const startsCluster = (test) => ["cluster", "official_client"].includes(test.program);

/** @param {Test} test */
function isMain({ program, isUnit, name }) {
  if (program === "cluster") return MAIN_CLUSTER_TESTS.includes(name);
  return (isUnit || MAIN_PROGRAMS.includes(program)) && !SLOW.some((pattern) => pattern.test(`${program} ${name}`));
}

/** @param {Test} test */
function isNightly({ program, name, reason = "" }) {
  if (PROMISE_TESTS.some((promised) => name.endsWith(promised))) return false;
  return reason.includes("rust_socketio") || LONG.some((pattern) => pattern.test(`${program} ${name}`));
}

/** @param {Test} test */
function setOf(test) {
  if (isMain(test)) return "main";
  if (!startsCluster(test)) return isNightly(test) ? "searches" : "local";
  return isNightly(test) ? "extras" : "clusters";
}

/** @type {Record<string, (test: Test) => boolean>} */
export const SETS = {
  main: (test) => setOf(test) === "main",
  local: (test) => setOf(test) === "local",
  searches: (test) => setOf(test) === "searches",
  clusters: (test) => setOf(test) === "clusters",
  extras: (test) => setOf(test) === "extras",
  portable: (test) => PLATFORM_SUBJECTS.test(test.name),
  anyCluster: startsCluster,
};
