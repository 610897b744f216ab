//! The API token file. Tokens never appear in errors or logs.

use std::fmt;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

use roomcast_platform::files::{credential_lines, credential_warnings, text, wrapped_credential};

use super::error::Invalid;
use super::scopes::{Scope, Scopes};

/// The shortest token, in bytes. Shorter tokens could be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// The longest token, in bytes. It must fit in the request headers.
const TOKEN_BYTES_MAX: usize = 1024;
/// Longest name of a token, in bytes.
const NAME_BYTES_MAX: usize = 63;
/// The maximum number of tokens in a file. It leaves room for rotation and for one per service.
const TOKENS_MAX: usize = 64;
const FORM: &str = "a file with one token per line, each of 16 to 1024 visible ASCII characters, \
    for example from `openssl rand -hex 32`; a line may also be `NAME SCOPES TOKEN`, where SCOPES \
    is all or a list of publish,read,sockets,backend,operate";

/// The tokens of the API port. Several can be valid at once, for rotation without downtime.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiTokens {
    /// The tokens in file order. The list can be empty only after [`ApiTokens::reload`].
    known: Arc<[ApiToken]>,
    /// The source file, which is reloaded when it changes.
    file: Option<Arc<str>>,
}

#[derive(PartialEq, Eq)]
struct ApiToken {
    token: String,
    /// The line has no name and no scopes, so the token has all scopes.
    is_plain: bool,
    principal: Arc<Principal>,
}

/// The owner of a token, and the token's scopes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The name in logs, errors and metrics. An unnamed token is named after its line number.
    pub(crate) name: String,
    pub(crate) scopes: Scopes,
}

impl fmt::Debug for ApiTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApiTokens({})", self.known.len())
    }
}

impl ApiTokens {
    /// Reads a token file. Empty lines and comments are ignored.
    pub(crate) fn read(path: &str) -> Result<Self, Invalid> {
        Self::read_with(path, Self::parse)
    }

    /// Reads the file of a running node. It may have only comments, so that commenting out the last
    /// token withdraws it.
    pub(crate) fn reload(path: &str) -> Result<Self, Invalid> {
        Self::read_with(path, |text| {
            let tokens = Self::parse_lines(text)?;
            for warning in credential_warnings(&credential_lines(text)?) {
                tracing::warn!(warning, "api-token-file may contain a mistake");
            }
            Ok(tokens)
        })
    }

    fn read_with(path: &str, parse: fn(&str) -> Result<Self, String>) -> Result<Self, Invalid> {
        let text = text::read(Path::new(path));
        let text = text.map_err(|what| invalid(format!("`{path}` {what}")))?;
        let tokens = parse(&text).map_err(|what| invalid(format!("`{path}` {what}")))?;
        let file = Some(path.into());
        Ok(Self { file, ..tokens })
    }

    /// Parses the text of a token file. Each line is a token with all scopes, or `NAME SCOPES
    /// TOKEN`. A line that starts with `#` is a comment.
    ///
    /// # Errors
    /// Returns the problem. The message never contains a token.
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
        for (line, number) in lines.iter().copied() {
            let next =
                read_line(line, number).map_err(|problem| match wrapped_credential(&lines) {
                    Some(wrapped) => format!("{problem}; {wrapped}"),
                    None => problem,
                })?;
            // Duplicate plain lines are harmless. If either has a name, the token is ambiguous.
            let mut same = known.iter().filter(|known| known.token == next.token);
            if same.any(|known| !(known.is_plain && next.is_plain)) {
                return Err(format!("has a duplicate token in line {number}"));
            }
            known.push(next);
        }
        Ok(Self {
            known: known.into(),
            file: None,
        })
    }

    /// Looks up the owner of a token. The timing reveals only the lengths of the known tokens.
    pub(crate) fn principal(&self, token: &str) -> Option<&Arc<Principal>> {
        let mut found = None;
        for known in &*self.known {
            if same(known.token.as_bytes(), token.as_bytes()) {
                found = Some(&known.principal);
            }
        }
        found
    }

    /// The first token that has `scope`, for use in a request. Falls back to the first token.
    pub(crate) fn token_for(&self, scope: Scope) -> &str {
        let mut good = self.known.iter();
        let good = good.find(|known| known.principal.scopes.has(scope));
        good.or(self.known.first())
            .map_or("", |known| known.token.as_str())
    }

    /// The number of tokens with limited scopes, and the number with all scopes.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let good = |known: &&ApiToken| known.principal.scopes == Scopes::ALL;
        let plain = self.known.iter().filter(good).count();
        (self.known.len() - plain, plain)
    }

    /// The path of the source file, if there is one.
    pub(crate) fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }
}

fn read_line(line: &str, number: u32) -> Result<ApiToken, String> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let invalid_token = |why: &str| Err(format!("has an invalid token in line {number}: {why}"));
    let (name, scopes, token) = match fields[..] {
        [_, comment, ..] | [_, _, _, comment, ..] if comment.starts_with('#') => {
            return invalid_token("a comment needs a line of its own");
        }
        [token] => (format!("line {number}"), Scopes::ALL, token),
        [name, scopes, token] => {
            if !is_name(name) {
                return Err(format!("has an invalid name in line {number}"));
            }
            let scopes = Scopes::parse(scopes);
            let scopes = scopes.ok_or_else(|| format!("has invalid scopes in line {number}"))?;
            (name.to_owned(), scopes, token)
        }
        _ => return invalid_token(&format!("the line has {} words", fields.len())),
    };
    if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return invalid_token("a character is not visible ASCII");
    }
    if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len()) {
        return invalid_token(&format!("it has {} characters", token.len()));
    }
    Ok(ApiToken {
        token: token.to_owned(),
        is_plain: fields.len() == 1,
        principal: Arc::new(Principal { name, scopes }),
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

fn invalid(what: String) -> Invalid {
    (what, FORM.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_tokens_in_the_file_are_accepted() {
        let (old, new) = ("0123456789abcdef", "fedcba9876543210f");
        let tokens = ApiTokens::parse(&format!("\n{old}\r\n  {new}\n\n{old}")).unwrap();
        for token in [old, new] {
            let principal = tokens.principal(token).unwrap();
            assert!(
                Scope::ALL
                    .into_iter()
                    .all(|scope| principal.scopes.has(scope))
            );
        }
        assert_eq!(tokens.principal(new).unwrap().name, "line 3");
        for other in [
            "",
            "0123456789abcdeF",
            "0123456789abcdef0",
            "0123456789abcde",
        ] {
            assert_eq!(tokens.principal(other), None, "{other}");
        }
        assert_eq!(format!("{tokens:?}"), "ApiTokens(3)");
        assert_eq!(tokens.token_for(Scope::Read), old);
    }

    #[test]
    fn a_named_token_has_only_its_listed_scopes() {
        let text = "billing publish,read 0123456789abcdef\n\
            ops all fedcba9876543210\n\
            billing publish,read new-0123456789abcdef\n";
        let tokens = ApiTokens::parse(text).unwrap();
        for token in ["0123456789abcdef", "new-0123456789abcdef"] {
            let billing = tokens.principal(token).unwrap();
            assert_eq!(billing.name, "billing");
            assert!(billing.scopes.has(Scope::Publish) && !billing.scopes.has(Scope::Operate));
        }
        assert_eq!(tokens.principal("billing"), None);
        assert_eq!(tokens.token_for(Scope::Read), "0123456789abcdef");
        assert_eq!(tokens.token_for(Scope::Operate), "fedcba9876543210");
        assert_eq!(tokens.counts(), (2, 1));
    }

    #[test]
    fn an_invalid_token_file_is_rejected_with_the_reason() {
        for (text, fields) in [
            ("", "has no token"),
            (" \n\n", "has no token"),
            (
                "0123456789abcdef\nshort\n",
                "has an invalid token in line 2: it has 5 characters",
            ),
            (
                "0123456789abcdef 0123456789abcdef",
                "has an invalid token in line 1: the line has 2 words",
            ),
            (
                "0123456789abcdeü",
                "has an invalid token in line 1: a character is not visible ASCII",
            ),
            (
                "a read short",
                "has an invalid token in line 1: it has 5 characters",
            ),
            (
                "0123456789abcdef # old",
                "has an invalid token in line 1: a comment needs a line of its own",
            ),
            ("a write 0123456789abcdef", "has invalid scopes in line 1"),
            ("a 0123456789abcdef read", "has invalid scopes in line 1"),
            ("ä read 0123456789abcdef", "has an invalid name in line 1"),
            (
                "a read, publish 0123456789abcdef",
                "has an invalid token in line 1: the line has 4 words",
            ),
            (
                "0123456789abcdef\na read 0123456789abcdef",
                "has a duplicate token in line 2",
            ),
        ] {
            assert_eq!(ApiTokens::parse(text).unwrap_err(), fields, "{text:?}");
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

    #[test]
    fn fuzz_api_token_files() {
        const TOKEN: &str = "a123456789abcdef";
        let valid = format!("# tokens\nb123456789abcdef\nbilling publish,read {TOKEN}\n");
        roomcast_types::fuzz::run(3000, |mutator| {
            let tokens = ApiTokens::parse(&mutator.text(&valid));
            match &tokens {
                Ok(tokens) => assert!(tokens.principal(tokens.token_for(Scope::Read)).is_some()),
                Err(error) => assert!(!error.contains(TOKEN), "{error}"),
            }
            tokens.is_ok()
        });
    }
}
