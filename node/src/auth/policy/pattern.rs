//! For which rooms a rule is: a name with claims of the token in it, and perhaps any end.

use super::rights::{Right, Rights};
use crate::auth::jwt::Claims;

/// Stands for the rooms that belong to sockets: to publish there is a private message.
const SOCKET: &str = "{socket}";

/// A name in which `{claim}` stands for the texts of a claim, a list for one room each, and a `*`
/// at the end for any characters. `{{` and `}}` are the signs themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Pattern {
    /// Rooms by their names.
    Rooms {
        parts: Vec<Part>,
        /// Every name that begins so.
        is_beginning: bool,
    },
    /// Those that belong to sockets.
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
                _ => return Err("has a brace without a claim's name: {sub}".to_owned()),
            };
            if claim == "socket" {
                return Err("has {socket} beside other text: it stands alone".to_owned());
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
            return Err("is no room's name".to_owned());
        }
        Ok(Self::Rooms {
            parts,
            is_beginning,
        })
    }

    /// Rights that make no sense for such rooms.
    pub(super) fn refuse(&self, rights: Rights) -> Result<(), String> {
        let wrong = match self {
            Self::Sockets if rights != Rights::only(Right::Publish) => {
                "are rooms of sockets: \"publish\" is all that can be allowed there"
            }
            Self::Rooms {
                is_beginning: true, ..
            } if rights.has(Right::Joined) => "is no single room: nobody can be `joined` to it",
            _ => return Ok(()),
        };
        Err(wrong.to_owned())
    }

    /// The claims that it names.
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

/// The names that parts stand for: one for each combination of the claims' texts, and none when a
/// claim is missing or empty. What stands in a claim is text, whatever signs it has. `None`: more
/// than `names_max`.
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
