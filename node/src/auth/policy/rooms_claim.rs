//! Reads the claim `rooms`, which grants one token more than the rules do.
//!
//! `{"/shop": {"order:7": "join"}}` names its namespace. `{"order:7": "join"}` does not, so it
//! applies in `/`, as a room token does, or in the only namespace that admits the token.

use roomcast_types::rights::Rights;
use serde_json::{Map, Value};

use super::{Permissions, Section};
use crate::auth::jwt::Claims;

const ROOMS_CLAIM: &str = "rooms";
const AMBIGUOUS: &str = "the `rooms` claim is ignored where it names no namespace, because the \
    token may use several; expected: {\"/NAMESPACE\": {\"ROOM\": \"PERMISSIONS\"}}";

/// What the claim grants in one namespace.
#[derive(Debug, Default)]
pub(super) struct RoomsClaim {
    pub(super) rooms: Vec<(String, Rights)>,
    /// Says why a part of the claim is ignored.
    pub(super) problem: Option<String>,
}

impl Permissions {
    pub(super) fn rooms_claim(&self, namespace: &str, claims: &Claims) -> RoomsClaim {
        let claim = claims.find(ROOMS_CLAIM).unwrap_or_default();
        let named = claim.get(namespace).and_then(Value::as_object);
        let mut own = RoomsClaim {
            rooms: entries(named),
            problem: None,
        };
        let unnamed = entries(claim.as_object());
        if unnamed.is_empty() || namespace == "/" || self.admits_only(namespace, claims) {
            own.rooms.extend(unnamed);
        } else {
            own.problem = Some(AMBIGUOUS.to_owned());
        }
        own
    }

    /// Whether a token may use no other namespace. A pattern stands for several.
    fn admits_only(&self, namespace: &str, claims: &Claims) -> bool {
        let admits_no_other = |section: &Section| {
            let names = match &section.binding {
                Some(binding) => binding.names(claims),
                None => vec![section.header.as_str().to_owned()],
            };
            // The token is in this section, so it has too many names to list.
            if names.is_empty() && section.matches(namespace) {
                return false;
            }
            let is_own = |name: &str| name == namespace && !name.contains('*');
            (names.iter()).all(|name| is_own(name) || section.excludes(name, Some(claims)))
        };
        self.sections.iter().all(admits_no_other)
    }
}

fn entries(rooms: Option<&Map<String, Value>>) -> Vec<(String, Rights)> {
    let rooms = rooms.into_iter().flatten();
    rooms
        .filter_map(|(name, words)| Some((name.clone(), Rights::parse_known(words.as_str()?))))
        .collect()
}
