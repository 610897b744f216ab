//! Publishes to rooms with room rules, and compares each node's history with the rules.
//!
//! A round publishes its number to each room and then reads from one node. No publish is in flight
//! during a read, so the expected events are known.

use std::ops::Range;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::credentials::Endpoint;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::offset::Offset;
use roomcast_testkit::wait::ensure;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const NAMESPACE: &str = "/rules";
/// Each room with its rule and the number of rounds that publish to it.
const ROOMS: [(&str, Rule, usize); 4] = [
    ("forever", Rule::Last(20), 20),
    ("chat", Rule::Last(40), usize::MAX),
    ("gauge", Rule::Last(1), usize::MAX),
    ("inbox", Rule::Seconds(30), usize::MAX),
];
/// Each round also publishes this much without a rule, which fills log files at little CPU cost.
const FILLER_BYTES: usize = 100_000;
const ROUND_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// An event must be gone this many rounds after its rule has ended. The unit is rounds, because log
/// time stops while a group has no leader.
const EXPIRED_WITHIN_ROUNDS: usize = 60;
/// The deadline for a publish and for the final state. It is shorter than `key_window`.
const WITHIN: Duration = Duration::from_secs(180);

#[derive(Clone, Copy)]
enum Rule {
    Last(usize),
    Seconds(usize),
}

/// Adds the rules, and makes their namespace retain other events only briefly.
pub(crate) fn configure(spec: ClusterSpec) -> ClusterSpec {
    let rules = ROOMS.map(|(room, rule, _)| match rule {
        Rule::Last(count) => format!("{NAMESPACE}#{room}=last:{count}"),
        Rule::Seconds(seconds) => format!("{NAMESPACE}#{room}={seconds}s"),
    });
    spec.setting("retention_by_room", &rules.join(","))
        .setting("retention_by_namespace", &format!("{NAMESPACE}=10s/10s"))
}

/// The publisher and reader of the rooms.
#[derive(Default)]
pub(crate) struct Rules {
    /// The start of each round.
    rounds: Vec<Instant>,
    /// The offset of the newest event.
    offset: Offset,
    /// The number of reads of all rooms that were checked during the faults.
    pub(crate) reads: usize,
}

impl Rules {
    /// Runs rounds for `period`, or until a check fails.
    pub(crate) async fn run(&mut self, apis: &[Endpoint], period: Duration) -> Result<(), String> {
        let (started, mut readers) = (Instant::now(), apis.iter().cycle());
        while started.elapsed() < period {
            let round = self.rounds.len();
            self.rounds.push(Instant::now());
            for (room, _, rounds) in ROOMS {
                if round < rounds {
                    self.publish(apis, room, json!(round)).await?;
                }
            }
            self.publish(apis, "filler", json!("x".repeat(FILLER_BYTES)))
                .await?;
            sleep(ROUND_PAUSE).await;
            for api in readers.by_ref().take(apis.len()) {
                if let Some(verdict) = self.check(api, false).await {
                    verdict?;
                    self.reads += 1;
                    break;
                }
            }
        }
        ensure(self.reads > 0, "no node has served the history")
    }

    /// Waits until every node returns only the events that have no time limit, and all of them.
    pub(crate) async fn check_at_rest(&self, cluster: &Cluster) -> Result<(), String> {
        let deadline = Instant::now() + WITHIN;
        for node in cluster.running() {
            loop {
                let problem = match self.check(&cluster.api(node), true).await {
                    Some(Ok(())) => break,
                    Some(Err(problem)) => problem,
                    None => format!("node {} serves no current history", node + 1),
                };
                ensure(Instant::now() < deadline, problem)?;
                sleep(ROUND_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Tries the nodes in turn until one acknowledges the event.
    async fn publish(&mut self, apis: &[Endpoint], room: &str, arg: Value) -> Result<(), String> {
        let key = format!("{room}-{}", self.rounds.len());
        let body = json!({
            "namespace": NAMESPACE, "rooms": [room], "event": "round", "args": [arg], "key": key,
        });
        let (body, deadline) = (body.to_string(), Instant::now() + WITHIN);
        while Instant::now() < deadline {
            for api in apis {
                if let Ok(response) = http::post(api, "/v1/publish", &body).await
                    && let Ok(outcome) = serde_json::from_str::<Value>(&response.body)
                    && let Some(offset) = outcome["offset"].as_str().and_then(Offset::parse)
                {
                    self.offset = offset;
                    return Ok(());
                }
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(format!("no node acknowledges {key}"))
    }

    /// Checks all rooms on one node. Returns `None` if the node is unavailable or lags.
    async fn check(&self, api: &Endpoint, is_at_rest: bool) -> Option<Result<(), String>> {
        for (room, rule, rounds) in ROOMS {
            let end = self.rounds.len().min(rounds);
            let (all, is_whole) = self.read(api, room, "limit=500").await?;
            let covered = self.covered(rule, end);
            let most = match rule {
                Rule::Last(count) if is_at_rest => count,
                Rule::Seconds(_) if is_at_rest => 0,
                Rule::Last(limit) | Rule::Seconds(limit) => limit + EXPIRED_WITHIN_ROUNDS,
            };
            let mut is_right = all.ends_with(&Vec::from_iter(covered.clone()))
                && all.is_sorted_by(|earlier, later| earlier < later)
                && all.iter().all(|round| round + most >= end)
                && is_whole == (all.len() == end);
            let mut newest = None;
            if !covered.is_empty() {
                newest = Some(
                    self.read(api, room, &format!("last={}", covered.len()))
                        .await?,
                );
                // The rule may have ended for an event during the request.
                is_right &= self.covered(rule, end) != covered
                    || newest == Some((Vec::from_iter(covered.clone()), true));
            }
            if !is_right {
                return Some(Err(format!(
                    "{room} at {} has {all:?} (complete: {is_whole}), and {newest:?} with \
                     `last`; expected {covered:?} without a gap, and at most the last {most}",
                    api.addr
                )));
            }
        }
        Some(Ok(()))
    }

    /// The rounds that a rule certainly covers now. Log time never runs faster than real time.
    fn covered(&self, rule: Rule, end: usize) -> Range<usize> {
        let start = match rule {
            Rule::Last(count) => end.saturating_sub(count),
            Rule::Seconds(seconds) => {
                let age = Duration::from_secs(seconds as u64) - ROUND_PAUSE;
                self.rounds.partition_point(|start| start.elapsed() >= age)
            }
        };
        start..end
    }

    /// Returns the rounds of a current history page, and whether the page is complete.
    async fn read(&self, api: &Endpoint, room: &str, query: &str) -> Option<(Vec<usize>, bool)> {
        let path = format!("/v1/history?namespace={NAMESPACE}&room={room}&{query}");
        let response = http::get(api, &path).await.ok()?;
        let page: Value = serde_json::from_str(&response.body).ok()?;
        let round = |event: &Value| event["args"][0].as_u64().expect("a round's number") as usize;
        let rounds = Vec::from_iter(page["events"].as_array()?.iter().map(round));
        let is_current = Offset::parse(page["offset"].as_str()?)? >= self.offset;
        is_current.then_some((rounds, page["complete"] == json!(true)))
    }
}
