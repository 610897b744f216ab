//! Names the lines of the policy that allow or deny an action.

use roomcast_types::rights::Rights;

use super::grants::{Grants, TooMany};
use super::parse::SUBSCRIBERS;
use super::pattern::Room;
use super::rule::{EventFacts, Rule, check_event_name};
use super::{Permissions, Section};
use crate::auth::jwt::Claims;

/// Something that a client tries to do.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Action<'a> {
    /// Use a right in a room.
    Use(Rights, Room<'a>),
    /// Publish an event.
    Publish(Room<'a>, EventFacts<'a>),
    /// Connect as a durable subscriber.
    Subscribe,
    /// Connect to the namespace.
    Connect,
}

/// The verdict on an action.
#[derive(Debug)]
pub(crate) struct ActionVerdict {
    pub(crate) is_allowed: bool,
    /// One sentence for each rule that concerns the action, in the order of their lines.
    pub(crate) reasons: Vec<String>,
}

impl ActionVerdict {
    fn new(is_allowed: bool, reason: impl Into<String>) -> Self {
        Self {
            is_allowed,
            reasons: vec![reason.into()],
        }
    }
}

impl Permissions {
    /// Decides an action with the same [`Grants`] as a node, and says which rules matter.
    pub(crate) fn explain(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
        action: Action<'_>,
    ) -> Result<ActionVerdict, TooMany> {
        let Some(all) = self.rules(namespace) else {
            return Ok(ActionVerdict::new(
                false,
                "the namespace is not in the policy",
            ));
        };
        let Some(grants) = self.grants(namespace, claims)? else {
            return Ok(all.explain_connect(namespace, claims, false));
        };
        let (wanted, room, event) = match action {
            Action::Connect => return Ok(all.explain_connect(namespace, claims, true)),
            Action::Subscribe => return Ok(all.explain_subscriber(claims)),
            Action::Use(wanted, room) => (wanted, room, None),
            Action::Publish(room, event) => match check_event_name(event.name, true) {
                Ok(()) => (Rights::PUBLISH, room, Some(event)),
                Err(reserved) => return Ok(ActionVerdict::new(false, reserved)),
            },
        };
        let check = |grants: &Grants| match (grants.rights_in(room), event) {
            (rights, Some(event)) if rights.may_send() => grants
                .check_publish(room, event)
                .map_err(|violation| violation.to_string()),
            (rights, None) if rights.allow(wanted) => Ok(()),
            (rights, _) => Err(format!("it grants only `{rights}`")),
        };
        let mut rules: Vec<&Rule> = match claims {
            Some(_) => all.authenticated.iter().collect(),
            None => all.guests.iter().flatten().collect(),
        };
        rules.sort_by_key(|rule| rule.line);
        let claims = &claims.cloned().unwrap_or_default();
        let competing = all.all();
        let mut reasons = Vec::new();
        for rule in rules {
            let mut own = Grants::default();
            if own.add(rule, &competing, claims).is_err()
                || own.rights_in(room) == Rights::default()
            {
                continue;
            }
            let unmet = rule.when.unmet(claims).map(ToString::to_string);
            reasons.push(verdict(rule.line, &rule.key, check(&own).err().or(unmet)));
        }
        reasons.dedup();
        let claimed = self.rooms_claim(namespace, claims);
        if check(&Grants::of(&[], &[], claims, claimed)?).is_ok() {
            reasons.push(match check(&grants) {
                Ok(()) => "the token's `rooms` claim allows it".to_owned(),
                Err(problem) => format!("the token's `rooms` claim does not allow it: {problem}"),
            });
        }
        if reasons.is_empty() {
            reasons.push("no line matches the room".to_owned());
        }
        Ok(ActionVerdict {
            is_allowed: check(&grants).is_ok(),
            reasons,
        })
    }

    /// Returns the policy's headers, with a token's values in place of the claims that it has.
    pub(crate) fn namespaces_of(&self, claims: Option<&Claims>) -> Vec<String> {
        let names = |section: &Section| {
            let bound = section.binding.as_ref().zip(claims);
            let names = bound.map(|(binding, claims)| binding.names(claims));
            names
                .filter(|names| !names.is_empty())
                .unwrap_or_else(|| vec![section.header.as_str().to_owned()])
        };
        self.sections.iter().flat_map(names).collect()
    }

    /// Describes the rules that ignore a value of a claim because it is ambiguous.
    pub(crate) fn ignored_values(&self, namespace: &str, claims: Option<&Claims>) -> Vec<String> {
        let grants = self.grants(namespace, claims).ok().flatten();
        grants.unwrap_or_default().ignored().to_vec()
    }
}

impl Section {
    fn explain_connect(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
        is_allowed: bool,
    ) -> ActionVerdict {
        let mut checks = match claims {
            Some(claims) => self.checks(namespace, claims),
            None if is_allowed => Vec::new(),
            None => return ActionVerdict::new(false, "the namespace allows no guests"),
        };
        checks.retain(|(_, _, problem)| is_allowed || problem.is_some());
        if checks.is_empty() {
            checks.push((self.line, self.header.as_str(), None));
        }
        let reasons = checks
            .into_iter()
            .map(|(line, key, problem)| verdict(line, key, problem))
            .collect();
        ActionVerdict {
            is_allowed,
            reasons,
        }
    }

    fn explain_subscriber(&self, claims: Option<&Claims>) -> ActionVerdict {
        let Some(claims) = claims else {
            return ActionVerdict::new(false, "a durable subscriber needs a token");
        };
        let Some(rule) = &self.subscribers else {
            return ActionVerdict::new(true, format!("the namespace has no `{SUBSCRIBERS}` line"));
        };
        let problem = rule.problem(claims);
        ActionVerdict::new(problem.is_none(), verdict(rule.line, SUBSCRIBERS, problem))
    }
}

fn verdict(line: usize, key: &str, problem: Option<String>) -> String {
    match problem {
        None => format!("line {line} ({key:?}) allows it"),
        Some(problem) => format!("line {line} ({key:?}) does not allow it: {problem}"),
    }
}
