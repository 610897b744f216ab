//! The room patterns of the policy, and their expansion with a client's claims.

use std::ops::Range;

use roomcast_types::rights::Rights;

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

/// These end a value that directly precedes `*`. Names and e-mail addresses do not contain them.
const IMPLIED_SEPARATORS: [&str; 2] = [":", "/"];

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
    Claim(String),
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
            parts.push(Part::Claim(claim.to_owned()));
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
                    || !(Rights::SENDER.and(Rights::PUBLISH).and(Rights::SIGNAL))
                        .contains(rights) =>
            {
                "matches the private rooms of sockets, where only \"publish\", \"signal\" and \
                 \"sender\" can be allowed"
            }
            Self::Rooms {
                is_prefix: true, ..
            } if rights.contains(Rights::JOINED) => {
                "matches many rooms, but `joined` needs a single room"
            }
            _ => return Ok(()),
        };
        Err(problem.to_owned())
    }

    /// Returns the claims that the pattern refers to.
    pub(super) fn claims(&self) -> impl Iterator<Item = &str> {
        self.parts().iter().filter_map(|part| match part {
            Part::Claim(name) => Some(name.as_str()),
            Part::Text(_) => None,
        })
    }

    pub(super) fn parts(&self) -> &[Part] {
        match self {
            Self::Rooms { parts, .. } => parts,
            Self::Sockets => &[],
        }
    }

    /// Returns the unambiguous patterns that a claim directly before `*` stands for. `o:{org}*`
    /// gives the value `1` the rooms `o:1` and `o:1:chat`, but not `o:12`.
    pub(super) fn implied(&self) -> Vec<Self> {
        let (
            Self::Rooms {
                parts,
                is_prefix: true,
            },
            Some(Part::Claim(_)),
        ) = (self, self.parts().last())
        else {
            return Vec::new();
        };
        let mut all = vec![Self::Rooms {
            parts: parts.clone(),
            is_prefix: false,
        }];
        all.extend(IMPLIED_SEPARATORS.map(|separator| Self::Rooms {
            parts: [parts.clone(), vec![Part::Text(separator.to_owned())]].concat(),
            is_prefix: true,
        }));
        all
    }
}

/// A pattern with one value for each of its claims.
#[derive(Debug, Clone, Default)]
pub(super) struct Expansion<'a> {
    pub(super) name: String,
    /// Each claim, and where its value is in the name.
    pub(super) values: Vec<(&'a str, Range<usize>)>,
}

impl<'a> Expansion<'a> {
    fn with_value(&self, claim: &'a str, value: &str) -> Self {
        let mut longer = self.clone();
        longer.name.push_str(value);
        longer
            .values
            .push((claim, self.name.len()..longer.name.len()));
        longer
    }
}

/// Expands a pattern to one name per combination of claim values, or returns `None` if there would
/// be more than `names_max`.
///
/// A missing or empty value yields no names. Values are literal: `*` and braces in them have no
/// special meaning.
pub(super) fn expand<'a>(
    parts: &'a [Part],
    claims: &Claims,
    names_max: usize,
) -> Option<Vec<Expansion<'a>>> {
    let mut all = vec![Expansion::default()];
    for part in parts {
        match part {
            Part::Text(text) => all.iter_mut().for_each(|one| one.name.push_str(text)),
            Part::Claim(claim) => {
                let mut values = claims.texts(claim);
                values.retain(|value| !value.is_empty());
                if all.len().saturating_mul(values.len()) > names_max {
                    return None;
                }
                all = all
                    .iter()
                    .flat_map(|one| values.iter().map(|value| one.with_value(claim, value)))
                    .collect();
            }
        }
    }
    (all.len() <= names_max).then_some(all)
}
