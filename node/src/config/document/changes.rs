//! Describes what a new document changes, and who loses what. No line reveals a secret.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_platform::https::redacted;
use roomcast_types::units::show_duration;
use serde::{Deserialize, Serialize};

use super::Document;
use crate::config::{CorsOrigins, Permissions, Principal, Scope};

/// The most lines of one kind. A document can have thousands of tokens or customers.
const LINES_MAX: usize = 50;

/// How many sessions or streams lose each thing, by that thing and by their unit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Losses(BTreeMap<String, BTreeMap<String, u64>>);

impl Losses {
    /// Counts `count` of a `unit` in the singular, such as "connected session".
    pub(crate) fn add(&mut self, what: impl Into<String>, unit: &str, count: u64) {
        if count > 0 {
            let units = self.0.entry(what.into()).or_default();
            *units.entry(unit.to_owned()).or_default() += count;
        }
    }

    /// Adds the losses of another node.
    pub(crate) fn merge(&mut self, other: Self) {
        for (what, units) in other.0 {
            for (unit, count) in units {
                self.add(&what, &unit, count);
            }
        }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let line = |(what, units): (&String, &BTreeMap<String, u64>)| {
            let counts = units.iter().map(|(unit, count)| match count {
                1 => format!("1 {unit}"),
                _ => format!("{count} {unit}s"),
            });
            format!("{what}: {}", Vec::from_iter(counts).join(", "))
        };
        shortened(self.0.iter().map(line).collect())
    }
}

impl Document {
    /// Lists what `new` changes, except the settings of the state machine.
    pub(crate) fn changes(&self, new: &Self) -> Vec<String> {
        let (before, after) = (self.facts(), new.facts());
        let removed = before.difference(&after).map(|it| format!("- {it}"));
        let added = after.difference(&before).map(|it| format!("+ {it}"));
        let mut lines = shortened(removed.collect());
        lines.extend(shortened(added.collect()));
        if self.webhook_secrets != new.webhook_secrets {
            lines.push("the webhook secrets change".to_owned());
        }
        lines.extend(shortened(self.policy.changed_lines(&new.policy)));
        lines
    }

    /// Lists what this document brings to a cluster that has none.
    pub(crate) fn contents(&self) -> Vec<String> {
        let mut lines = shortened(self.facts().iter().map(|it| format!("+ {it}")).collect());
        lines.extend(shortened(
            Permissions::default().changed_lines(&self.policy),
        ));
        lines
    }

    fn facts(&self) -> BTreeSet<String> {
        let (jwt, mut all) = (&self.jwt, BTreeSet::new());
        let keys = [&jwt.secrets, &jwt.public].into_iter().flatten();
        let keys = keys.flat_map(|keys| keys.fingerprints());
        all.extend(keys.map(|key| format!("token key {key}")));
        let ignored = jwt.public.iter().flat_map(|keys| &keys.warnings);
        all.extend(ignored.map(|problem| format!("WARNING  jwt_key_file {problem}")));
        all.extend(jwt.issuers.iter().map(|it| format!("issuer {it}")));
        all.extend(jwt.jwks_urls.iter().map(|it| format!("key set {it:?}")));
        let prefixes = jwt.identity_prefixes.0.iter();
        all.extend(prefixes.map(|(of, it)| format!("identity prefix `{it}` for {of}")));
        let audiences = jwt.audience.iter();
        all.extend(audiences.map(|it| format!("audience {}={}", it.claim, it.value)));
        all.extend(jwt.cookie.iter().map(|it| format!("cookie {}", it.name)));
        all.insert(format!("identity claim {}", jwt.identity_claim));
        let lifetime = show_duration(jwt.lifetime_max);
        all.insert(format!("tokens last at most {lifetime}"));
        let principals = self.api_tokens.iter().flat_map(|it| it.principals());
        all.extend(principals.map(|it| api_token(it)));
        match &self.cors_origins {
            Some(CorsOrigins::Listed(origins)) => {
                all.extend(origins.iter().map(|it| format!("origin {it}")));
            }
            Some(CorsOrigins::Any) => all.extend(["origin *".to_owned()]),
            Some(CorsOrigins::Off) | None => {}
        }
        for hook in &self.webhooks {
            let (namespaces, url) = (hook.namespaces.as_str(), redacted(&hook.url));
            all.insert(format!("webhook {url} for {namespaces}"));
        }
        for (namespaces, owners) in self.backends.iter() {
            let fact = |owner| format!("backend \"{owner}\" for {}", namespaces.as_str());
            all.extend(owners.iter().map(fact));
        }
        all
    }
}

fn api_token(principal: &Principal) -> String {
    let scopes = Scope::ALL
        .into_iter()
        .filter(|it| principal.scopes.has(*it));
    let patterns = principal.namespaces.iter().flat_map(|it| it.patterns());
    let mut rights: Vec<&str> = scopes.map(Scope::name).collect();
    rights.extend(patterns.map(String::as_str));
    let (name, fingerprint) = (&principal.name, &principal.fingerprint);
    format!("API token \"{name}\" {fingerprint}: {}", rights.join(","))
}

fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > LINES_MAX {
        let omitted = lines.split_off(LINES_MAX).len();
        lines.push(format!("and {omitted} more"));
    }
    lines
}
