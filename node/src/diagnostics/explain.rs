//! Explains what happened to a socket, to an identity's sockets, or to an event.
//!
//! The sources are the Raft log, the lifecycle records of sessions, and recent rejections.

use std::collections::BTreeSet;
use std::sync::Arc;

use roomcast_cluster::{Cluster, Group, ReadFailure, Wait};
use roomcast_platform::clock::unix_ms;
use roomcast_proto::offset::Offset;
use roomcast_proto::socketio::args;
use roomcast_state::{Event, Fate, Fence, Session, StateView};
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::delivery_status::{DeliveryStatus, Finding, ProgressReports};
use super::explanation::{ExplainQuery, Explanation, Line, Severity, Subject};
use super::session_history;

/// Builds the explanation for a query from this node's view of the namespace's group. A
/// gateway asks a member for it.
pub(super) async fn explain(cluster: &Cluster, query: ExplainQuery) -> Result<Explanation, String> {
    let group = cluster.group_of(&query.namespace);
    let Some(view) = group.replica.whole_view() else {
        for node in cluster.consensus().replicas_to_read(group.id) {
            let response = roomcast_cluster::request_node(
                cluster.consensus(),
                node,
                query.path(),
                None,
                limits::ASK_NODE_TIMEOUT,
            );
            let response = response.await.ok().filter(|it| it.status == 200);
            if let Some(Ok(explanation)) = response.map(|it| serde_json::from_slice(&it.body)) {
                return Ok(explanation);
            }
        }
        return Err(ReadFailure::Unavailable.to_string());
    };
    let explainer = Explainer {
        cluster,
        group,
        view: &view,
        query: &query,
        lines: Vec::new(),
        now_ms: unix_ms(),
    };
    Ok(explainer.finish().await)
}

/// Collects the lines of an explanation.
struct Explainer<'a> {
    cluster: &'a Cluster,
    group: &'a Arc<Group>,
    view: &'a StateView,
    query: &'a ExplainQuery,
    lines: Vec<Line>,
    now_ms: u64,
}

impl<'a> Explainer<'a> {
    async fn finish(mut self) -> Explanation {
        let Subject { offset, key, .. } = &self.query.subject;
        let mut verdict = match (offset, key) {
            (None, None) => self.explain_sockets().await,
            (Some(offset), _) => self.explain_event(*offset).await,
            (None, Some(key)) => match self.view.events_of_key(&self.query.namespace, key)[..] {
                [] => format!(
                    "no event with this key is known in {}: the event never reached the Raft log, \
                     or the key is older than the key-window setting",
                    self.query.namespace
                ),
                [.., last] => self.explain_event(offset_of(self.group, last)).await,
            },
        };
        if self.query.subject.names_client() {
            let lines = session_history::lifecycle(self.view, self.query, self.now_ms);
            self.lines.extend(lines);
            let refusals = session_history::refusals(self.cluster, self.query).await;
            let last = refusals.iter().filter(|line| line.level == Severity::Error);
            if let Some(last) = last.max_by_key(|line| line.at_ms) {
                verdict = format!("{verdict}; however, {}", last.text);
            }
            self.lines.extend(refusals);
        }
        let namespace = &self.query.namespace;
        if let Some(fence) = self.group.fence(namespace) {
            verdict = format!("{verdict}; the namespace {namespace} {}", describe(fence));
        }
        if self.cluster.consensus().leader(self.group.id).is_none() {
            verdict.push_str("; the group has no known leader, so this may be out of date");
        }
        self.lines
            .sort_by_key(|line| line.at_ms.unwrap_or(u64::MAX));
        let excess = self.lines.len().saturating_sub(limits::EXPLAINED_LINES_MAX);
        self.lines.drain(..excess);
        Explanation {
            lines: self.lines,
            verdict: Some(verdict),
        }
    }

    /// The sessions that the query names, without duplicates.
    fn sessions(&self) -> Vec<&'a Session> {
        let Subject {
            socket, identity, ..
        } = &self.query.subject;
        let namespace = &self.query.namespace;
        let named = identity.iter();
        let named = named.flat_map(|identity| self.view.sessions_of_identity(namespace, identity));
        let by_id = socket.and_then(|id| self.view.session_by_id(&id));
        let by_id = by_id.filter(|session| *session.namespace == **namespace);
        let mut seen = BTreeSet::new();
        let sessions = by_id.into_iter().chain(named);
        let sessions = sessions.filter(|session| seen.insert(session.id));
        sessions.take(limits::EXPLAINED_SOCKETS_MAX).collect()
    }

    fn delivery_status<'s>(
        &'s self,
        session: &'s Session,
        reports: &'s ProgressReports,
    ) -> DeliveryStatus<'s> {
        DeliveryStatus {
            view: self.view,
            session,
            progress: reports.get(session.id),
            now_ms: self.now_ms,
        }
    }

    /// Reports the location and delivery status of the named sockets. Returns the verdict.
    async fn explain_sockets(&mut self) -> String {
        let sessions = self.sessions();
        let reports = ProgressReports::of(self.cluster, self.view, &sessions).await;
        let (mut findings, mut skipped) = (Vec::new(), Vec::new());
        for session in &sessions {
            let delivery_status = self.delivery_status(session, &reports);
            skipped.extend(delivery_status.undeliverable(|at| offset_of(self.group, at)));
            let (location, undelivered) =
                (delivery_status.location(), delivery_status.undelivered());
            self.lines.push(location);
            self.lines.extend(undelivered.as_ref().map(Finding::line));
            findings.extend(undelivered);
        }
        if sessions.is_empty() {
            let namespace = &self.query.namespace;
            return format!("no matching session currently exists in {namespace}");
        }
        if let Some(last) = skipped.last().map(|line| line.text.clone()) {
            self.lines.extend(skipped);
            return last;
        }
        let known = findings.iter().filter(|of| of.unknown.is_none());
        let worst = known.map(|of| of.level).fold(Severity::Info, Severity::max);
        let verdict = match worst {
            Severity::Info => "nothing is missing: every event was sent",
            Severity::Warning => "some events are pending and have not been sent yet",
            Severity::Error => "some undelivered events are no longer retained",
        };
        match (worst, why_unknown(&findings)) {
            (_, None) => verdict.to_owned(),
            (Severity::Info, Some(why)) => {
                format!("it is unknown whether anything is missing: {why}")
            }
            (_, Some(why)) => format!("{verdict}; the rest is unknown: {why}"),
        }
    }

    /// Reports the delivery of an event to the named sockets, or to all its recipients if none is
    /// named. Returns the verdict.
    async fn explain_event(&mut self, requested: Offset) -> String {
        let namespace = &self.query.namespace;
        let Some(position) = self.group.with_state(|it| it.position_of(requested)) else {
            let mut groups = (self.cluster.groups().iter()).filter(|it| it.id != self.group.id);
            return match groups.any(|group| group.epoch() == requested.epoch) {
                true => "this offset belongs to another namespace: specify that namespace",
                false => "this offset belongs to another cluster, or a restore discarded it",
            }
            .to_owned();
        };
        if position > self.view.position() {
            let node = self.cluster.consensus().node_id();
            return format!("this offset is unknown: node {node} has not reached it yet");
        }
        if !self.view.is_kept(namespace, position) {
            return "no event of this namespace is retained at this offset, so its recipients are \
                 unknown"
                .to_owned();
        }
        let read = self
            .group
            .history
            .page(namespace, &[position], Wait::Limited)
            .await;
        let Some(event) = read.ok().and_then(|mut events| events.pop()) else {
            return "the event cannot be read from any node at the moment: try again".to_owned();
        };
        self.lines.push(event_line(&event, requested));
        let named = self.query.subject.names_client();
        let (targets, is_partial) = match named {
            true => {
                let sessions = self.sessions();
                let is_partial = sessions.len() == limits::EXPLAINED_SOCKETS_MAX;
                (sessions, is_partial)
            }
            false => self.recipients(&event),
        };
        if targets.is_empty() {
            return match named {
                true => format!(
                    "no matching session currently exists in {namespace}; a new session can get \
                     earlier events only from the history"
                ),
                false if is_partial => format!(
                    "the recipients are unknown: the first {} sockets in the event's rooms joined \
                     after it was published",
                    limits::EXPLAINED_SOCKETS_MAX
                ),
                false => "no current session was a recipient of the event".to_owned(),
            };
        }
        let reports = ProgressReports::of(self.cluster, self.view, &targets).await;
        let event_delivery = |session| {
            self.delivery_status(session, &reports)
                .event_delivery(&event)
        };
        let findings: Vec<Finding> = targets.iter().copied().map(event_delivery).collect();
        self.lines.extend(findings.iter().map(Finding::line));
        summary(&findings, is_partial)
    }

    /// The first recipients of an event, and whether there may be more.
    fn recipients(&self, event: &Event) -> (Vec<&'a Session>, bool) {
        let names = (&event.rooms[..], &event.except[..]);
        let limit = limits::EXPLAINED_SOCKETS_MAX;
        let members = self.view.targets_page(&event.namespace, names, None, limit);
        let is_recipient = |session: &&&Session| {
            let (rooms, except) = names;
            let fate = self.view.fate(session, event.position, rooms, except);
            matches!(fate, Fate::Owed { .. })
        };
        let recipients = members.iter().filter(is_recipient).copied();
        (recipients.collect(), members.len() >= limit)
    }
}

fn describe(fence: Fence) -> &'static str {
    match fence {
        Fence::Closed => "is closed: it rejects clients and events until `roomcast namespace open`",
        Fence::Leaving => "is leaving this cell: it is paused until the split ends",
        Fence::Arriving => "is arriving in this cell: it is paused until the split is finished",
        Fence::Elsewhere => "belongs to another cell: check the route, and query that cell",
    }
}

/// The reasons why some deliveries are unknown, each once.
fn why_unknown(findings: &[Finding]) -> Option<String> {
    let reasons = findings.iter().filter_map(|of| of.unknown.as_deref());
    let reasons = Vec::from_iter(reasons.collect::<BTreeSet<_>>());
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// The verdict about an event. `is_partial`: there may be more sockets than findings.
fn summary(findings: &[Finding], is_partial: bool) -> String {
    if let ([only], false) = (findings, is_partial) {
        return only.text.clone();
    }
    let known = || findings.iter().filter(|of| of.unknown.is_none());
    let count = |severity| known().filter(|of| of.level == severity).count();
    let first = if is_partial { "the first " } else { "" };
    let all = format!("{first}{} sockets", findings.len());
    let why = why_unknown(findings);
    let verdict = match (count(Severity::Error), count(Severity::Warning)) {
        (0, 0) if why.is_none() => format!("the event was sent to all of {all}"),
        (0, 0) => format!("the event was sent to {} of {all}", count(Severity::Info)),
        (0, late) => format!("{late} of {all} will receive the event later"),
        (without, _) => format!("{without} of {all} did not receive the event"),
    };
    let unknown = findings.len() - known().count();
    match why {
        Some(why) => format!("{verdict}; unknown for {unknown}: {why}"),
        None => verdict,
    }
}

fn event_line(event: &Event, at: Offset) -> Line {
    let name = args::split(&event.event).ok();
    let name = name.and_then(|args| serde_json::from_slice::<String>(args.first()?).ok());
    let list = |rooms: &[Arc<str>]| rooms.join(", ");
    let to = match event.rooms.is_empty() {
        true => "the whole namespace".to_owned(),
        false => list(&event.rooms),
    };
    let except = match event.except.is_empty() {
        true => String::new(),
        false => format!(", except {}", list(&event.except)),
    };
    let text = format!(
        "event {:?} to {to}{except} was committed at offset {at}: it is on disk on a \
         majority of the nodes",
        name.unwrap_or_default()
    );
    Line {
        at_ms: Some(event.wall_ms),
        ..Line::now(Severity::Info, text)
    }
}

fn offset_of(group: &Group, position: Position) -> Offset {
    group.numbering().offset(position)
}
