//! Rejects settings that are valid one by one, but that open access or lose events by mistake.
//!
//! Only `roomcast apply` looks for these, so a new check never makes a stored document unreadable.

use std::collections::BTreeSet;

use roomcast_platform::https::redacted;
use roomcast_types::units::show_bytes;

use super::Document;
use crate::auth::policy::has_placeholder;
use crate::auth::tokens::is_safe_source;
use crate::config::error::Invalid;
use crate::config::jwt::{AUDIENCE_FORM, SOURCES};
use crate::config::reader::Reader;
use crate::config::{BackendOwners, Mode, Scope, webhooks};

struct Mistake {
    flag: &'static str,
    /// The other settings that are involved. If one of them is invalid, its error is enough.
    others: &'static [&'static str],
    invalid: Invalid,
}

impl Mistake {
    fn new(
        flag: &'static str,
        others: &'static [&'static str],
        problem: impl Into<String>,
        expected: &str,
    ) -> Self {
        Self {
            flag,
            others,
            invalid: (problem.into(), expected.to_owned()),
        }
    }
}

impl Document {
    /// Records an error for each mistake.
    pub(super) fn reject_mistakes(&self, reader: &mut Reader) {
        for mistake in self.mistakes() {
            reader.reject_conflict(mistake.flag, mistake.others, mistake.invalid);
        }
    }

    fn mistakes(&self) -> impl Iterator<Item = Mistake> {
        let single = [
            self.missing_audience(),
            self.key_set_without_tls(),
            self.backend_and_webhook(),
            self.unknown_owner(),
            self.reserved_token_name(),
            self.unsigned_webhooks(),
            self.retention_below_one_event(),
        ];
        let patterns = self.patterns().into_iter().filter_map(of_pattern);
        single.into_iter().flatten().chain(patterns)
    }

    fn missing_audience(&self) -> Option<Mistake> {
        let problem = "is missing, so tokens that the same key has signed for another application \
            or purpose would be accepted";
        (self.jwt.is_given() && self.jwt.audience.is_empty())
            .then(|| Mistake::new("jwt-audience", &SOURCES, problem, AUDIENCE_FORM))
    }

    fn key_set_without_tls(&self) -> Option<Mistake> {
        let issuers = self.jwt.issuers.iter();
        let mut urls = issuers.filter_map(|issuer| self.jwt.jwks_url(issuer));
        let problem = format!(
            "has `{}`, which does not use HTTPS, so an attacker on that network could forge tokens",
            redacted(urls.find(|url| !is_safe_source(url))?)
        );
        let expected = "an https URL, a loopback address, or the keys in jwt_key_file";
        Some(Mistake::new("jwt-jwks-urls", &[], problem, expected))
    }

    fn backend_and_webhook(&self) -> Option<Mistake> {
        let mut patterns = self.backends.iter().map(|(pattern, _)| pattern);
        let both = patterns.find(|it| self.webhooks.iter().any(|hook| hook.namespaces == **it))?;
        let problem = format!("has `{}`, which is also in webhooks", both.as_str());
        let expected = "one owner for each namespace";
        Some(Mistake::new("backends", &[], problem, expected))
    }

    /// Without API tokens, a development cluster cannot tell its callers apart.
    fn unknown_owner(&self) -> Option<Mistake> {
        if self.mode == Mode::Development && self.api_tokens.is_none() {
            return None;
        }
        let principals = self.api_tokens.iter().flat_map(|it| it.principals());
        let backends = principals.filter(|it| it.scopes.has(Scope::Backend));
        let mut names = BTreeSet::from_iter(backends.map(|it| it.name.as_str()));
        names.insert(BackendOwners::EMBEDDED);
        let mut owners = self.backends.iter().flat_map(|(_, owners)| owners);
        let owner = owners.find(|owner| !names.contains(owner.as_str()))?;
        let problem = format!("has the owner `{owner}`, so no backend could serve its namespace");
        let expected = "the name of a token in api_token_file that has the scope backend";
        let others = &["api-token-file"];
        Some(Mistake::new("backends", others, problem, expected))
    }

    fn reserved_token_name(&self) -> Option<Mistake> {
        let mut principals = self.api_tokens.as_ref()?.principals();
        let problem = "has a token named `embedded`, which `backends` reserves for applications";
        (principals.any(|it| it.name == BackendOwners::EMBEDDED))
            .then(|| Mistake::new("api-token-file", &[], problem, "another name"))
    }

    fn unsigned_webhooks(&self) -> Option<Mistake> {
        let is_unsigned = !self.webhooks.is_empty() && self.webhook_secrets.is_empty();
        let problem = "requires webhook_secret_file in production, to sign the requests";
        let expected = format!("a file with {}", webhooks::SECRET_FORM);
        (self.mode == Mode::Production && is_unsigned)
            .then(|| Mistake::new("webhooks", &["webhook-secret-file"], problem, &expected))
    }

    /// Finds a size whose unit is missing or wrong.
    fn retention_below_one_event(&self) -> Option<Mistake> {
        let bytes = self.cluster.retention_bytes;
        (bytes < u64::from(self.cluster.event_bytes_max)).then(|| {
            let size = show_bytes(bytes);
            let problem = format!("is {size}, so one event could evict a namespace's history");
            let expected = "at least event_bytes_max, for example 256MiB";
            Mistake::new("retention-bytes", &["event-bytes-max"], problem, expected)
        })
    }

    /// Every pattern for namespaces or rooms outside the policy, after the flag that holds it.
    fn patterns(&self) -> Vec<(&'static str, String)> {
        let mut all = Vec::new();
        for rule in self.cluster.retention_by_namespace.to_proto().overrides {
            all.push(("retention-by-namespace", rule.namespaces));
        }
        for rule in &self.cluster.retention_by_room {
            let pattern = format!("{}#{}", rule.namespaces, rule.rooms);
            all.push(("retention-by-room", pattern));
        }
        for hook in &self.webhooks {
            all.push(("webhooks", hook.namespaces.as_str().to_owned()));
        }
        for (namespaces, _) in self.backends.iter() {
            all.push(("backends", namespaces.as_str().to_owned()));
        }
        all
    }
}

fn of_pattern((flag, pattern): (&'static str, String)) -> Option<Mistake> {
    let (why, expected) = if flag == "retention-by-namespace" && pattern.contains('#') {
        ("which names a room", "rules for rooms in retention_by_room")
    } else if has_placeholder(&pattern) {
        let why = "but only the policy takes claims in braces";
        (why, "a name, or a prefix followed by *")
    } else {
        return None;
    };
    let problem = format!("has `{pattern}`, {why}");
    Some(Mistake::new(flag, &[], problem, expected))
}
