//! For which rooms a rule is: a name with claims of the token in it, and perhaps any end.

use super::rights::{Right, Rights};
use crate::auth::jwt::Claims;

/// The pattern for the private rooms of sockets. Publishing to one sends a private message.
const SOCKET: &str = "{socket}";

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
        is_beginning: bool,
    },
    /// The private rooms of sockets.
    Sockets,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Part {
    Text(String),
    Claim(String),
}

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == SOCKET {
            return Ok(Self::Sockets);
        }
        let (mut rest, is_beginning) = match text.strip_suffix('*') {
            Some(rest) => (rest, true),
            None => (text, false),
        };
        if rest.contains('*') {
            return Err("has a * that is not at its end".to_owned());
        }
        let mut parts = Vec::new();
        let mut plain = String::new();
        while let Some(at) = rest.find(['{', '}']) {
            let (before, sign) = rest.split_at(at);
            plain.push_str(before);
            let behind = &sign[1..];
            if behind.starts_with(&sign[..1]) {
                plain.push_str(&sign[..1]);
                rest = &behind[1..];
                continue;
            }
            let claim = match (sign.starts_with('{'), behind.split_once('}')) {
                (true, Some((claim, behind))) if !claim.is_empty() && !claim.contains('{') => {
                    rest = behind;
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
            parts.push(Part::Claim(claim.to_owned()));
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        if parts.is_empty() && !is_beginning {
            return Err("is not a valid room name".to_owned());
        }
        Ok(Self::Rooms {
            parts,
            is_beginning,
        })
    }

    /// Rejects rights that make no sense for this kind of pattern.
    pub(super) fn refuse(&self, rights: Rights) -> Result<(), String> {
        let wrong = match self {
            Self::Sockets if rights != Rights::only(Right::Publish) => {
                "matches the private rooms of sockets, where only \"publish\" can be allowed"
            }
            Self::Rooms {
                is_beginning: true, ..
            } if rights.has(Right::Joined) => {
                "matches many rooms, but `joined` needs a single room"
            }
            _ => return Ok(()),
        };
        Err(wrong.to_owned())
    }

    /// Returns the claims that the pattern refers to.
    pub(super) fn claims(&self) -> impl Iterator<Item = &str> {
        let parts = match self {
            Self::Rooms { parts, .. } => &parts[..],
            Self::Sockets => &[],
        };
        parts.iter().filter_map(|part| match part {
            Part::Claim(claim) => Some(claim.as_str()),
            Part::Text(_) => None,
        })
    }
}

/// Expands a pattern to one name per combination of claim values, or returns `None` if there would
/// be more than `names_max`.
///
/// A missing or empty claim yields no names. Claim values are literal: `*` and braces in them have
/// no special meaning.
pub(super) fn names(parts: &[Part], claims: &Claims, names_max: usize) -> Option<Vec<String>> {
    let mut names = vec![String::new()];
    for part in parts {
        let texts = match part {
            Part::Text(text) => vec![text.clone()],
            Part::Claim(claim) => {
                let texts = claims.texts(claim).into_iter();
                texts.filter(|text| !text.is_empty()).collect()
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
