//! The room patterns of the policy file, and their expansion with a client's claims.

use super::rights::{Right, Rights};
use crate::auth::jwt::Claims;

/// A room, as the policy sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room<'a> {
    /// An ordinary room.
    Named(&'a str),
    /// The private room of a socket.
    Private,
}

/// The pattern for the private rooms of sockets. Publishing to one sends a private message.
pub(super) const SOCKET_PATTERN: &str = "{socket}";

/// The rooms that a rule applies to.
///
/// `{claim}` expands to the claim's value, or to one room per item if the claim is a list. A
/// trailing `*` matches any suffix. `{{` and `}}` are literal braces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Pattern {
    /// Rooms by name.
    Rooms {
        parts: Vec<Part>,
        /// Whether the pattern ends with `*`.
        is_prefix: bool,
    },
    /// The private rooms of sockets.
    Sockets,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Part {
    Text(String),
    Claim {
        name: String,
        /// The texts that a value must not contain. See [`Pattern::learn_separators`].
        separators: Vec<String>,
    },
}

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == SOCKET_PATTERN {
            return Ok(Self::Sockets);
        }
        let (mut rest, is_prefix) = match text.strip_suffix('*') {
            Some(rest) => (rest, true),
            None => (text, false),
        };
        if rest.contains('*') {
            return Err("has a * that is not at its end".to_owned());
        }
        let mut parts = Vec::new();
        let mut plain = String::new();
        while let Some(at) = rest.find(['{', '}']) {
            let (before, brace) = rest.split_at(at);
            plain.push_str(before);
            let after = &brace[1..];
            if after.starts_with(&brace[..1]) {
                plain.push_str(&brace[..1]);
                rest = &after[1..];
                continue;
            }
            let claim = match (brace.starts_with('{'), after.split_once('}')) {
                (true, Some((claim, after))) if !claim.is_empty() && !claim.contains('{') => {
                    rest = after;
                    claim
                }
                _ => {
                    return Err(
                        "has a brace without a claim name; expected a form such as {sub}"
                            .to_owned(),
                    );
                }
            };
            if claim == "socket" {
                return Err(
                    "combines {socket} with other text; {socket} must stand alone".to_owned(),
                );
            }
            if !plain.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut plain)));
            }
            parts.push(Part::Claim {
                name: claim.to_owned(),
                separators: Vec::new(),
            });
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        if parts.is_empty() && !is_prefix {
            return Err("is not a valid room name".to_owned());
        }
        Ok(Self::Rooms { parts, is_prefix })
    }

    /// Rejects rights that make no sense for this kind of pattern.
    pub(super) fn check_rights(&self, rights: Rights) -> Result<(), String> {
        let problem = match self {
            Self::Sockets
                if rights == Rights::default()
                    || !Rights::SENDER
                        .and(Rights::only(Right::Publish))
                        .contains(rights) =>
            {
                "matches the private rooms of sockets, where only \"publish\" and \"sender\" can \
                 be allowed"
            }
            Self::Rooms {
                is_prefix: true, ..
            } if rights.has(Right::Joined) => {
                "matches many rooms, but `joined` needs a single room"
            }
            _ => return Ok(()),
        };
        Err(problem.to_owned())
    }

    /// Returns the claims that the pattern refers to.
    pub(super) fn claims(&self) -> impl Iterator<Item = &str> {
        self.parts().iter().filter_map(|part| match part {
            Part::Claim { name, .. } => Some(name.as_str()),
            Part::Text(_) => None,
        })
    }

    fn parts(&self) -> &[Part] {
        match self {
            Self::Rooms { parts, .. } => parts,
            Self::Sockets => &[],
        }
    }

    /// Records the texts with which a claim's value could name the rooms of another value.
    ///
    /// In `org:{org}:*`, the value `acme:billing` would reach into the rooms of `acme`. The same
    /// holds for `org:{org}` if another pattern is `org:{org}:billing`. `all` has the namespace's
    /// patterns as parsed, including this one.
    pub(super) fn learn_separators(&mut self, all: &[Self]) {
        let parsed = self.clone();
        let Self::Rooms { parts, is_prefix } = self else {
            return;
        };
        let count = parts.len();
        for (at, part) in parts.iter_mut().enumerate() {
            let Part::Claim { separators, .. } = part else {
                continue;
            };
            // A fixed ending alone is not ambiguous.
            let has_variable_end = *is_prefix || at + 2 < count;
            for other in all
                .iter()
                .filter(|other| has_variable_end || **other != parsed)
            {
                if let Some([Part::Text(next), ..]) =
                    other.parts().strip_prefix(&parsed.parts()[..=at])
                {
                    separators.push(next.clone());
                }
            }
        }
    }

    /// Returns a claim, and a value of it that yields no room because it contains a separator.
    pub(super) fn ambiguous_value(&self, claims: &Claims) -> Option<(&str, String)> {
        self.parts().iter().find_map(|part| {
            let Part::Claim { name, separators } = part else {
                return None;
            };
            let mut values = claims.texts(name).into_iter();
            Some((
                name.as_str(),
                values.find(|value| is_ambiguous(value, separators))?,
            ))
        })
    }
}

/// Whether a separator begins inside the value. A UUID has a fixed length, so its hyphens cannot
/// make it the beginning of another UUID.
fn is_ambiguous(value: &str, separators: &[String]) -> bool {
    let is_inside =
        |separator: &String| format!("{value}{separator}").find(separator) != Some(value.len());
    let is_uuid = || {
        value.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && value
                .bytes()
                .all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
    };
    separators.iter().any(is_inside) && !is_uuid()
}

/// Expands a pattern to one name per combination of claim values, or returns `None` if there would
/// be more than `names_max`.
///
/// A missing, empty or ambiguous value yields no names. Values are literal: `*` and braces in them
/// have no special meaning.
pub(super) fn expand(parts: &[Part], claims: &Claims, names_max: usize) -> Option<Vec<String>> {
    let mut names = vec![String::new()];
    for part in parts {
        let texts = match part {
            Part::Text(text) => vec![text.clone()],
            Part::Claim { name, separators } => {
                let texts = claims.texts(name).into_iter();
                texts
                    .filter(|text| !text.is_empty() && !is_ambiguous(text, separators))
                    .collect()
            }
        };
        if names.len().saturating_mul(texts.len()) > names_max {
            return None;
        }
        let longer = |name: &String| texts.iter().map(|text| format!("{name}{text}")).collect();
        names = names.iter().flat_map::<Vec<_>, _>(longer).collect();
    }
    Some(names)
}
