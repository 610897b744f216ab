//! The tokens with which programs use the API port: never shown.

use std::fmt;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use super::reader::Wrong;
use super::scopes::{Scope, Scopes};
use super::text;
use roomcast_base::files::credential_lines;

/// Shortest token, in bytes: what is shorter can be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// Longest token, in bytes: it has to fit a request's head.
const TOKEN_BYTES_MAX: usize = 1024;
/// Longest name of a token, in bytes.
const NAME_BYTES_MAX: usize = 63;
/// Tokens of a file: the old, the new, and one for each program.
const TOKENS_MAX: usize = 64;
const FORM: &str = "a file with one token a line, each of 16 to 1024 visible ASCII characters, for \
    example of `openssl rand -hex 32`; or a line `NAME SCOPES TOKEN`, its scopes all, or some of \
    publish,read,sockets,backend,operate";

/// Tokens that open the API port. Several, so that they can be changed without a gap.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiTokens {
    /// In the order of their lines; empty only after [`ApiTokens::reload`].
    known: Arc<[ApiToken]>,
    /// Where they are from, to be read again when it changes.
    file: Option<Arc<str>>,
}

#[derive(PartialEq, Eq)]
struct ApiToken {
    token: String,
    /// Its line has nothing else: it is good for everything.
    is_plain: bool,
    holder: Arc<Holder>,
}

/// Who has a token, and what it is good for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    /// For logs, refusals and metrics; a token without a name is called by its line.
    pub(crate) name: String,
    pub(crate) scopes: Scopes,
}

impl fmt::Debug for ApiTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApiTokens({})", self.known.len())
    }
}

impl ApiTokens {
    /// Reads a file; empty lines and comments do not count.
    pub(crate) fn read(path: &str) -> Result<Self, Wrong> {
        Self::read_with(path, Self::parse)
    }

    /// Reads the file of a running node. It may have only comments, so that commenting out the last
    /// token withdraws it.
    pub(crate) fn reload(path: &str) -> Result<Self, Wrong> {
        Self::read_with(path, Self::parse_lines)
    }

    fn read_with(path: &str, parse: fn(&str) -> Result<Self, String>) -> Result<Self, Wrong> {
        let text = text::read(Path::new(path));
        let text = text.map_err(|what| wrong(format!("`{path}` {what}")))?;
        let tokens = parse(&text).map_err(|what| wrong(format!("`{path}` {what}")))?;
        let file = Some(path.into());
        Ok(Self { file, ..tokens })
    }

    /// Reads the text of such a file: on each line a token that is good for everything, or a name,
    /// scopes and a token. A line that begins with `#` is a comment.
    ///
    /// # Errors
    /// What is wrong with it, without any token.
    pub fn parse(text: &str) -> Result<Self, String> {
        let tokens = Self::parse_lines(text)?;
        if tokens.known.is_empty() {
            return Err("has only comments; a token cannot begin with #".to_owned());
        }
        Ok(tokens)
    }

    fn parse_lines(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Err("has no token".to_owned());
        }
        let lines = credential_lines(text)?;
        if lines.len() > TOKENS_MAX {
            return Err(format!("has more than {TOKENS_MAX} tokens"));
        }
        let mut known: Vec<ApiToken> = Vec::new();
        for (line, number) in lines {
            let next = read_line(line, number)?;
            // Two plain lines mean the same; with a name, one of the two would be a surprise.
            let mut same = known.iter().filter(|known| known.token == next.token);
            if same.any(|known| !(known.is_plain && next.is_plain)) {
                return Err(format!("has the token of line {number} twice"));
            }
            known.push(next);
        }
        Ok(Self {
            known: known.into(),
            file: None,
        })
    }

    /// Who has this token. How long that takes tells nothing about the tokens but their lengths.
    pub(crate) fn holder(&self, token: &str) -> Option<&Arc<Holder>> {
        let mut found = None;
        for known in &*self.known {
            if same(known.token.as_bytes(), token.as_bytes()) {
                found = Some(&known.holder);
            }
        }
        found
    }

    /// The first one that is good for something, for who asks with it; if none is, the first.
    pub(crate) fn one_for(&self, scope: Scope) -> &str {
        let mut good = self.known.iter();
        let good = good.find(|known| known.holder.scopes.has(scope));
        good.or(self.known.first())
            .map_or("", |known| known.token.as_str())
    }

    /// How many have a name and scopes, and how many are good for everything.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let good = |known: &&ApiToken| known.holder.scopes == Scopes::ALL;
        let plain = self.known.iter().filter(good).count();
        (self.known.len() - plain, plain)
    }

    /// Where they are from, if that is a file.
    pub(crate) fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }
}

fn read_line(line: &str, number: u32) -> Result<ApiToken, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (name, scopes, token) = match words[..] {
        [token] => (format!("line {number}"), Scopes::ALL, token),
        [name, scopes, token] => {
            if !is_name(name) {
                return Err(format!("has no name in line {number}"));
            }
            let scopes = Scopes::parse(scopes);
            let scopes = scopes.ok_or_else(|| format!("has no scopes in line {number}"))?;
            (name.to_owned(), scopes, token)
        }
        _ => return Err(format!("has no token in line {number}")),
    };
    let lengths = TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX;
    if !token.bytes().all(|byte| byte.is_ascii_graphic()) || !lengths.contains(&token.len()) {
        return Err(format!("has no token in line {number}"));
    }
    Ok(ApiToken {
        token: token.to_owned(),
        is_plain: words.len() == 1,
        holder: Arc::new(Holder { name, scopes }),
    })
}

fn is_name(text: &str) -> bool {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    text.len() <= NAME_BYTES_MAX && text.bytes().all(fits)
}

fn same(known: &[u8], given: &[u8]) -> bool {
    if known.len() != given.len() {
        return false;
    }
    let pairs = known.iter().zip(given);
    let difference = pairs.fold(0, |difference, (a, b)| black_box(difference | (a ^ b)));
    difference == 0
}

fn wrong(what: String) -> Wrong {
    (what, FORM.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_token_of_the_file_is_known_and_nothing_else() {
        let (old, new) = ("0123456789abcdef", "fedcba9876543210f");
        let tokens = ApiTokens::parse(&format!("\n{old}\r\n  {new}\n\n{old}")).unwrap();
        for token in [old, new] {
            let holder = tokens.holder(token).unwrap();
            assert!(Scope::ALL.into_iter().all(|scope| holder.scopes.has(scope)));
        }
        assert_eq!(tokens.holder(new).unwrap().name, "line 3");
        for other in [
            "",
            "0123456789abcdeF",
            "0123456789abcdef0",
            "0123456789abcde",
        ] {
            assert_eq!(tokens.holder(other), None, "{other}");
        }
        assert_eq!(format!("{tokens:?}"), "ApiTokens(3)");
        assert_eq!(tokens.one_for(Scope::Read), old);
    }

    #[test]
    fn a_named_token_has_its_scopes_alone() {
        let text = "billing publish,read 0123456789abcdef\n\
            ops all fedcba9876543210\n\
            billing publish,read new-0123456789abcdef\n";
        let tokens = ApiTokens::parse(text).unwrap();
        for token in ["0123456789abcdef", "new-0123456789abcdef"] {
            let billing = tokens.holder(token).unwrap();
            assert_eq!(billing.name, "billing");
            assert!(billing.scopes.has(Scope::Publish) && !billing.scopes.has(Scope::Operate));
        }
        assert_eq!(tokens.holder("billing"), None);
        assert_eq!(tokens.one_for(Scope::Read), "0123456789abcdef");
        assert_eq!(tokens.one_for(Scope::Operate), "fedcba9876543210");
        assert_eq!(tokens.counts(), (2, 1));
    }

    #[test]
    fn a_file_without_good_tokens_says_what_is_wrong() {
        for (text, words) in [
            ("", "has no token"),
            (" \n\n", "has no token"),
            ("0123456789abcdef\nshort\n", "has no token in line 2"),
            (
                "0123456789abcdef 0123456789abcdef",
                "has no token in line 1",
            ),
            ("0123456789abcdeü", "has no token in line 1"),
            ("a read short", "has no token in line 1"),
            ("a write 0123456789abcdef", "has no scopes in line 1"),
            ("a 0123456789abcdef read", "has no scopes in line 1"),
            ("ä read 0123456789abcdef", "has no name in line 1"),
            ("a read, publish 0123456789abcdef", "has no token in line 1"),
            (
                "0123456789abcdef\na read 0123456789abcdef",
                "has the token of line 2 twice",
            ),
        ] {
            assert_eq!(ApiTokens::parse(text).unwrap_err(), words, "{text:?}");
        }
        let many = "0123456789abcdef\n".repeat(65);
        assert_eq!(
            ApiTokens::parse(&many).unwrap_err(),
            "has more than 64 tokens"
        );
        assert!(
            ApiTokens::read("nowhere")
                .unwrap_err()
                .0
                .contains("cannot be read")
        );
    }
}
