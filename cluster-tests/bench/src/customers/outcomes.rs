//! Counts successful requests with their latencies, and failed requests by their code.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use roomcast_load::latencies::Latencies;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::load::api::Api;
use crate::load::failure::code_of;

const RESPONSE_WITHIN: Duration = Duration::from_secs(20);
pub(super) const DISCONNECTED: &str = "disconnected";

/// The error is the server's code, or a word for a failure that has no response.
pub(super) type Outcome<T = ()> = Result<T, String>;

/// Sends a POST with a body, or a GET. A batch fails if one of its publishes does.
pub(super) async fn call(api: &Api, path: &str, body: Option<&Value>) -> Outcome {
    let body = body.map(|body| body.to_string().into());
    let response = in_time(api.call(path, body)).await?;
    let response: Value = serde_json::from_slice(&response).unwrap_or_default();
    outcome_of(&response)?;
    let mut batch = response["outcomes"].as_array().into_iter().flatten();
    batch.try_for_each(outcome_of)
}

fn outcome_of(response: &Value) -> Outcome {
    if response["ok"] == true {
        return Ok(());
    }
    Err(response["error"]["code"]
        .as_str()
        .unwrap_or("malformed")
        .to_owned())
}

pub(super) async fn in_time<T>(request: impl Future<Output = io::Result<T>>) -> Outcome<T> {
    let result = timeout(RESPONSE_WITHIN, request).await;
    let result = result.map_err(|_| "no_response")?;
    result.map_err(|error| code_of(&error).unwrap_or_else(|| DISCONNECTED.to_owned()))
}

#[derive(Default)]
pub(super) struct Outcomes {
    times_us: Vec<u32>,
    failures: BTreeMap<String, usize>,
}

impl Outcomes {
    pub(super) fn add(&mut self, request: &str, started: Instant, outcome: Outcome) {
        let time_us = u32::try_from(started.elapsed().as_micros()).unwrap_or(u32::MAX);
        match outcome {
            Ok(()) => self.times_us.push(time_us),
            Err(code) => self.fail(request, &code),
        }
    }

    pub(super) fn fail(&mut self, request: &str, code: &str) {
        *self
            .failures
            .entry(format!("{request} `{code}`"))
            .or_default() += 1;
    }

    pub(super) fn succeeded(&self) -> usize {
        self.times_us.len()
    }

    pub(super) fn failed(&self) -> usize {
        self.failures.values().sum()
    }

    /// The numbers of requests, and the latencies of the successful ones.
    pub(super) fn figures(&self) -> [(&'static str, f64); 5] {
        let times = Latencies::new(self.times_us.clone());
        [
            ("succeeded", self.succeeded() as f64),
            ("failed", self.failed() as f64),
            ("p50 ms", times.ms(50)),
            ("p99 ms", times.ms(99)),
            ("longest ms", times.longest_ms()),
        ]
    }

    /// The number of failures of each kind.
    pub(super) fn remarks(&self) -> impl Iterator<Item = String> {
        self.failures
            .iter()
            .map(|(kind, count)| format!("{kind}: {count}"))
    }
}
