//! Reads and changes a cell's fences, for `roomcast namespace` and `roomcast split`.

use std::time::Duration;

use roomcast_platform::logging::with_causes;
use roomcast_platform::printable;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::Failure;
use super::api_client::ApiClient;
use super::error::OperatorError;
use crate::config::covers;
use crate::spelling;

const PATH: &str = "/v1/fences";
const POLL_EVERY: Duration = Duration::from_millis(100);
/// After this time, a command says what it is waiting for.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// After this time, a command stops waiting. The cluster continues the work.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// The most patterns that one sentence names.
const NAMED_MAX: usize = 5;

/// The arguments of a command that changes some namespaces.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    #[command(flatten)]
    pub(super) client: ApiClient,
    /// Name of a namespace, or a prefix followed by `*`. Quote a prefix for the shell
    #[arg(value_name = "PATTERN", required = true, value_parser = pattern)]
    pub(super) patterns: Vec<String>,
}

/// An unset shell variable must not select the namespace `/`.
pub(super) fn pattern(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("expected: the name of a namespace, or a prefix followed by *"),
        _ => Ok(spelling::namespace(text)),
    }
}

/// Names the first patterns, and counts the others.
pub(super) fn named(patterns: &[String]) -> String {
    let (first, rest) = patterns.split_at(patterns.len().min(NAMED_MAX));
    let first = printable::line(&first.join(", "));
    match rest.len() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// The response of `GET /v1/fences`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Fences {
    #[serde(rename = "fences")]
    pub(super) rules: Vec<Rule>,
    pub(super) pending: u64,
    pub(super) ticket: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Rule {
    #[serde(rename = "namespaces")]
    pub(super) pattern: String,
    pub(super) closed: bool,
    pub(super) location: String,
    pub(super) complete: bool,
}

impl Fences {
    pub(super) async fn read(client: &ApiClient) -> Result<Self, Failure> {
        let mut all = Self::default();
        for page in client.pages::<Self>(PATH).await.map_err(advise)? {
            all.rules.extend(page.rules);
            (all.pending, all.ticket) = (page.pending, page.ticket);
        }
        Ok(all)
    }

    /// The patterns of the rules with this location.
    pub(super) fn located(&self, location: &str) -> Vec<String> {
        let rules = self.rules.iter().filter(|it| it.location == location);
        rules.map(|it| it.pattern.clone()).collect()
    }

    /// The location in the most specific rule that covers a pattern.
    pub(super) fn location_of(&self, pattern: &str) -> &str {
        let rules = self.rules.iter().filter(|it| covers(&it.pattern, pattern));
        let rule = rules.max_by_key(|it| (it.pattern == pattern, it.pattern.len()));
        rule.map_or("here", |it| it.location.as_str())
    }
}

/// Sends a change, and waits until the cell has carried it out.
pub(super) async fn change(client: &ApiClient, path: &str, body: &Value) -> Result<(), Failure> {
    client.post(path, body).await.map_err(advise)?;
    settle(client).await
}

/// Waits until no clients remain to be disconnected, and no purge is running.
pub(super) async fn settle(client: &ApiClient) -> Result<(), Failure> {
    let (started, mut is_announced) = (Instant::now(), false);
    let reason = loop {
        let response = client.get(&format!("{PATH}?limit=1")).await;
        let reason = match response.and_then(|it| client.decode::<Fences>(it)) {
            Ok(fences) if fences.pending == 0 => return Ok(()),
            Ok(fences) => pending(fences.pending),
            Err(error) if is_temporary(&error) => with_causes(&error),
            Err(error) => break with_causes(&error),
        };
        if started.elapsed() > WAIT_MAX {
            break reason;
        }
        if !is_announced && started.elapsed() > SILENCE_MAX {
            is_announced = true;
            eprintln!("the change is committed; waiting: {reason}");
        }
        sleep(POLL_EVERY).await;
    };
    Err(format!(
        "the change is committed, but it may not be complete: {reason}\n\
         `roomcast namespace list` shows the remaining work"
    )
    .into())
}

pub(super) fn pending(count: u64) -> String {
    let noun = if count == 1 {
        "namespace"
    } else {
        "namespaces"
    };
    format!("disconnects or a purge are in progress in {count} {noun}")
}

fn is_temporary(error: &OperatorError) -> bool {
    match error {
        OperatorError::Refused { status, .. } => *status == 429 || *status >= 500,
        other => matches!(other, OperatorError::Request(_)),
    }
}

/// Adds the operator's next step to an error.
pub(super) fn advise(error: OperatorError) -> Failure {
    let advice = match &error {
        OperatorError::Refused { status: 409, .. } => {
            "`roomcast namespace list` shows the current fences"
        }
        other if is_temporary(other) => "check `roomcast status`, then repeat the command",
        _ => return error.into(),
    };
    format!("{}\n{advice}", with_causes(&error)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_rule_gives_the_location() {
        let rules = [("/*", "elsewhere"), ("/a", "leaving"), ("/a*", "here")];
        let rules = rules.map(|(pattern, location)| Rule {
            pattern: pattern.to_owned(),
            closed: false,
            location: location.to_owned(),
            complete: true,
        });
        let fences = Fences {
            rules: rules.into(),
            ..Fences::default()
        };
        let found = ["/a", "/a*", "/ab", "/b"].map(|it| fences.location_of(it));
        assert_eq!(found, ["leaving", "here", "here", "elsewhere"]);
    }

    #[test]
    fn an_empty_argument_does_not_select_the_main_namespace() {
        assert!(pattern("").is_err());
        assert_eq!(pattern("org-*").unwrap(), "/org-*");
    }
}
