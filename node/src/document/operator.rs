//! Sends documents to the peer ports of a cluster.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_platform::tls::{ClusterSecret, MemberTls};
use roomcast_raft::peers::OperatorLink;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::messages::{Caller, Current, DocumentError, InEffect, PATH, Preview, Request};
use crate::config::{Bundle, Mode};

/// How long a node may take for a request that waits for nothing.
const QUICK_TIMEOUT: Duration = Duration::from_secs(3);
/// A preview or a commit waits for barriers and for the longest lease, which is a minute.
const SLOW_TIMEOUT: Duration = Duration::from_secs(120);
/// The wait before a cluster that is starting or electing is tried again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A holder of the cluster's secret, who may change its document.
#[derive(Debug)]
pub struct Operator {
    links: Vec<OperatorLink>,
    caller: Caller,
    /// The index of the member that responded last.
    preferred: AtomicUsize,
}

impl Operator {
    /// `seeds` are peer addresses. Nothing connects before the first call.
    #[must_use]
    pub fn new(seeds: Vec<String>, secret: Option<&ClusterSecret>) -> Self {
        Self {
            caller: Caller(secret.map(ClusterSecret::operator_token)),
            ..Self::of_node(seeds, &MemberTls::new(secret))
        }
    }

    /// The operator within a node, which has that node's keys even without a secret.
    pub(crate) fn of_node(seeds: Vec<String>, tls: &MemberTls) -> Self {
        assert!(!seeds.is_empty(), "an operator needs an address");
        let link = |address| OperatorLink::new(address, tls);
        Self {
            links: seeds.into_iter().map(link).collect(),
            caller: Caller(None),
            preferred: AtomicUsize::new(0),
        }
    }

    /// Allows the seeds whose disks are empty to bootstrap a cluster in the next seconds.
    ///
    /// # Errors
    /// If a seed does not respond.
    pub async fn create(&self) -> Result<(), DocumentError> {
        let calls = self.links.iter().map(|it| it.allow_creation(QUICK_TIMEOUT));
        let reasons = Vec::from_iter(join_all(calls).await.into_iter().filter_map(Result::err));
        match reasons.is_empty() {
            true => Ok(()),
            false => Err(DocumentError::Unavailable(reasons.join("; "))),
        }
    }

    /// Validates a document, and returns what it would change.
    ///
    /// # Errors
    /// See [`DocumentError`]. Nothing was changed.
    pub async fn preview(&self, bundle: &Bundle) -> Result<Preview, DocumentError> {
        let (link, _) = self.find_member(Some(bundle.mode())).await?;
        let request = Request::Preview(self.caller.clone(), bundle.clone());
        call(link, &request, SLOW_TIMEOUT).await
    }

    /// Commits a document if the cluster still has the version that it `replaces`, and waits until
    /// it is in effect everywhere. `confirms` puts lowered limits into effect too.
    ///
    /// # Errors
    /// See [`DocumentError`].
    pub async fn commit(
        &self,
        bundle: &Bundle,
        replaces: u64,
        confirms: bool,
    ) -> Result<InEffect, DocumentError> {
        let (link, _) = self.find_member(Some(bundle.mode())).await?;
        let request = Request::Commit {
            caller: self.caller.clone(),
            bundle: bundle.clone(),
            replaces,
            confirms,
        };
        call(link, &request, SLOW_TIMEOUT).await
    }

    /// Replaces whatever document the cluster has, and retries `within` this time.
    ///
    /// # Errors
    /// See [`DocumentError`].
    pub async fn apply(
        &self,
        bundle: &Bundle,
        creates: bool,
        confirms: bool,
        within: Duration,
    ) -> Result<InEffect, DocumentError> {
        let deadline = Instant::now() + within;
        loop {
            let outcome = match self.current(creates).await {
                Ok(current) => self.commit(bundle, current.version, confirms).await,
                Err(error) => Err(error),
            };
            match outcome {
                Err(DocumentError::Unavailable(_) | DocumentError::Conflict(_))
                    if Instant::now() < deadline => {}
                outcome => return outcome,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until a member has its lease. Calls `waits` with each failure.
    pub(crate) async fn await_cluster(
        &self,
        creates: bool,
        deadline: Instant,
        mut waits: impl FnMut(&DocumentError),
    ) -> Result<(), DocumentError> {
        loop {
            match self.current(creates).await {
                Err(error) if Instant::now() < deadline => waits(&error),
                outcome => return outcome.map(drop),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns the cluster's document. Without a cluster, `creates` allows one.
    pub(super) async fn current(&self, creates: bool) -> Result<Current, DocumentError> {
        let found = self.find_member(None).await.map(|(_, current)| current);
        if found.is_err() && creates {
            // The first error already names each seed that does not respond.
            drop(self.create().await);
        }
        found
    }

    /// Returns a member that has its lease, because a frozen one must not hold up a long request.
    /// A member in this `mode` comes first, because the modes differ while a rollout changes them.
    async fn find_member(
        &self,
        mode: Option<Mode>,
    ) -> Result<(&OperatorLink, Current), DocumentError> {
        let has_other_mode = |it: &Current| {
            mode.is_some_and(|mode| (mode == Mode::Development) != it.is_development)
        };
        let request = Request::Current(self.caller.clone());
        let preferred = &self.links[self.preferred.load(Ordering::Relaxed)];
        let current = call(preferred, &request, QUICK_TIMEOUT).await.ok();
        if let Some(current) = current.filter(|it| !has_other_mode(it)) {
            return Ok((preferred, current));
        }
        let calls = self
            .links
            .iter()
            .map(|it| call(it, &request, QUICK_TIMEOUT));
        let mut reasons = String::from("no member of the cluster is available");
        let mut members = Vec::new();
        for (index, outcome) in join_all(calls).await.into_iter().enumerate() {
            match outcome {
                Ok(current) => members.push((index, current)),
                Err(error) => reasons.push_str(&format!("\n  {error}")),
            }
        }
        let best = members.into_iter().min_by_key(|(_, it)| has_other_mode(it));
        let (index, current) = best.ok_or(DocumentError::Unavailable(reasons))?;
        self.preferred.store(index, Ordering::Relaxed);
        Ok((&self.links[index], current))
    }
}

async fn call<T: DeserializeOwned>(
    link: &OperatorLink,
    request: &Request,
    within: Duration,
) -> Result<T, DocumentError> {
    let body = serde_json::to_vec(request).expect("a request is JSON");
    let response = link.ask(PATH, body.into(), within).await;
    let response = response.map_err(DocumentError::Unavailable)?;
    let located = |reason| DocumentError::Unavailable(format!("{}: {reason}", link.address()));
    match serde_json::from_slice(&response) {
        Ok(Err(DocumentError::Unavailable(reason))) => Err(located(reason)),
        Ok(outcome) => outcome,
        Err(error) => Err(located(format!("the response is invalid: {error}"))),
    }
}
