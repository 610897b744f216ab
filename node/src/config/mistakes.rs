//! Rejects settings that are valid one by one, but that open access or lose events by mistake.

use roomcast_platform::https::redacted;
use roomcast_types::units::show_bytes;

use super::error::Invalid;
use super::jwt::{AUDIENCE_FORM, SOURCES};
use super::reader::Reader;
use super::{Mode, Policy, ServeConfig};
use crate::auth::policy::has_placeholder;
use crate::auth::tokens::is_safe_source;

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

impl ServeConfig {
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
            self.builtin_without_policy(),
            self.locked_admin_ui(),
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
        let expected = "an https URL, a loopback address, or the keys in jwt-key-file";
        Some(Mistake::new("jwt-jwks-urls", &[], problem, expected))
    }

    fn builtin_without_policy(&self) -> Option<Mistake> {
        let mut fallbacks = self.backends.policies.iter();
        let (namespaces, _) = fallbacks.find(|(_, policy)| *policy == Policy::Builtin)?;
        let problem = format!(
            "has builtin for `{}`, but the built-in handler allows nothing without a policy",
            namespaces.as_str()
        );
        let expected = "a policy-file that lists the namespace and its rooms";
        let others = &["mode", "policy-file"];
        (self.mode == Mode::Production && self.policy_file.is_none())
            .then(|| Mistake::new("backend-policies", others, problem, expected))
    }

    fn locked_admin_ui(&self) -> Option<Mistake> {
        let is_locked = self.mode == Mode::Production && self.api.tokens.is_none();
        let problem = "would reject all logins, because there are no API tokens";
        let others = &["mode", "api-token-file"];
        (self.observing.admin_ui.is_some() && is_locked)
            .then(|| Mistake::new("admin-ui", others, problem, "api-token-file as well"))
    }

    /// Finds a size whose unit is missing or wrong.
    fn retention_below_one_event(&self) -> Option<Mistake> {
        let bytes = self.cluster.retention_bytes;
        (bytes < u64::from(self.cluster.event_bytes_max)).then(|| {
            let size = show_bytes(bytes);
            let problem = format!("is {size}, so one event could evict a namespace's history");
            let expected = "at least event-bytes-max, for example 256MiB";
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
        for hook in &self.webhooks.hooks {
            all.push(("webhooks", hook.namespaces.as_str().to_owned()));
        }
        for (namespaces, _) in &self.backends.policies {
            all.push(("backend-policies", namespaces.as_str().to_owned()));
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
