//! The API token file. Tokens never appear in errors or logs.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use roomcast_platform::files::{credential_lines, text};

use super::error::Invalid;
use super::scopes::{Scope, Scopes, TokenNamespaces};

/// The shortest token, in bytes. Shorter tokens could be guessed.
const TOKEN_BYTES_MIN: usize = 16;
/// The longest token, in bytes. It must fit in the request headers.
const TOKEN_BYTES_MAX: usize = 1024;
/// Longest name of a token, in bytes.
const NAME_BYTES_MAX: usize = 63;
/// The maximum number of tokens in a file. It leaves room for rotation and for one per customer.
const TOKENS_MAX: usize = 65_536;
/// The largest file. It has 256 bytes for each token's line.
const FILE_BYTES_MAX: u64 = 256 * TOKENS_MAX as u64;
pub(super) const FORM: &str = "a file whose lines are `NAME SCOPES TOKEN`, where SCOPES is all or \
    a list of publish,read,sockets,backend,operate, optionally followed by namespaces such as \
    /chat,/org-*; to create one: echo ops all $(openssl rand -hex 32)";

/// The tokens of the API port. Several can be valid at once, for rotation without downtime.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ApiTokens {
    /// The tokens in file order.
    known: Arc<[ApiToken]>,
    /// The index in `known`, by the SHA-256 digest of the token.
    by_digest: Arc<BTreeMap<[u8; 32], usize>>,
}

/// One line of the file.
#[derive(Clone, PartialEq, Eq)]
struct ApiToken {
    token: String,
    principal: Arc<Principal>,
}

/// The owner of a token, and the token's scopes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The name in logs, errors and metrics.
    pub(crate) name: String,
    /// The start of the token's SHA-256, which tells the tokens of one name apart.
    pub(crate) fingerprint: String,
    pub(crate) scopes: Scopes,
    /// `None` if the token is not limited to namespaces.
    pub(crate) namespaces: Option<TokenNamespaces>,
}

impl Principal {
    pub(crate) fn is_limited(&self) -> bool {
        self.namespaces.is_some()
    }

    /// Whether this token may use every namespace that `other` may use.
    pub(crate) fn has_namespaces_of(&self, other: &Self) -> bool {
        match (&self.namespaces, &other.namespaces) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(own), Some(other)) => other.patterns().iter().all(|it| own.cover(it)),
        }
    }

    /// The token's label in metrics. Limited tokens share one, because there can be thousands.
    pub(crate) fn label(&self) -> String {
        match self.is_limited() {
            true => "(limited)".to_owned(),
            false => self.name.clone(),
        }
    }
}

impl fmt::Debug for ApiTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApiTokens({})", self.known.len())
    }
}

impl ApiTokens {
    /// Reads the token that a caller presents for `scope`. The caller's file has only that token,
    /// or it is the document's own file.
    pub(crate) fn read_for_caller(path: &str, scope: Scope) -> Result<String, Invalid> {
        let parse = |text: &str| match credential_lines(text)?[..] {
            [(token, number)] if !token.contains(char::is_whitespace) => {
                check_token(token, number).map(|()| token.to_owned())
            }
            [] => Err("has no token".to_owned()),
            _ => Ok(Self::parse(text)?.token_for(scope).to_owned()),
        };
        read_file(path, parse)
    }

    /// Parses the text of a token file. Each line is `NAME SCOPES TOKEN`. A line that starts with
    /// `#` is a comment. A file with only comments withdraws the last token.
    ///
    /// # Errors
    /// Returns the problem. The message never contains a token.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Err("has no token".to_owned());
        }
        let lines = credential_lines(text)?;
        if lines.len() > TOKENS_MAX {
            return Err(format!("has more than {TOKENS_MAX} tokens"));
        }
        let mut known: Vec<ApiToken> = Vec::new();
        let mut by_digest = BTreeMap::new();
        for (line, number) in lines {
            let next = read_line(line, number)?;
            if by_digest
                .insert(token_digest(&next.token), known.len())
                .is_some()
            {
                return Err(format!("has a duplicate token in line {number}"));
            }
            known.push(next);
        }
        Ok(Self {
            known: known.into(),
            by_digest: Arc::new(by_digest),
        })
    }

    /// Looks up the owner of a token. Only digests are compared, so the timing reveals no token.
    pub(crate) fn principal(&self, token: &str) -> Option<&Arc<Principal>> {
        let index = self.by_digest.get(&token_digest(token))?;
        Some(&self.known[*index].principal)
    }

    /// The first token that has `scope`, preferably in all namespaces, for use in a request. Falls
    /// back to the first token.
    fn token_for(&self, scope: Scope) -> &str {
        let good = self
            .known
            .iter()
            .filter(|known| known.principal.scopes.has(scope));
        good.min_by_key(|known| known.principal.is_limited())
            .or(self.known.first())
            .map_or("", |known| known.token.as_str())
    }

    /// The number of tokens with limited scopes or namespaces, and the number of all others.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let good = |known: &&ApiToken| {
            known.principal.scopes == Scopes::ALL && !known.principal.is_limited()
        };
        let plain = self.known.iter().filter(good).count();
        (self.known.len() - plain, plain)
    }

    /// The owner of each token, in file order.
    pub(crate) fn principals(&self) -> impl Iterator<Item = &Arc<Principal>> {
        self.known.iter().map(|known| &known.principal)
    }
}

fn read_file<T>(path: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, Invalid> {
    let text = text::read_large(Path::new(path), FILE_BYTES_MAX);
    text.and_then(|text| parse(&text))
        .map_err(|problem| (format!("`{path}` {problem}"), FORM.to_owned()))
}

fn read_line(line: &str, number: u32) -> Result<ApiToken, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [name, scopes, token] = words[..] else {
        return Err(match words.iter().any(|word| word.starts_with('#')) {
            true => format!("has a comment in line {number}, which needs a line of its own"),
            false => format!("needs 3 words in line {number}, but has {}", words.len()),
        });
    };
    if !is_name(name) {
        return Err(format!("has an invalid name in line {number}"));
    }
    let (scopes, namespaces) = read_scopes(scopes, number)?;
    check_token(token, number)?;
    let [a, b, c, d, ..] = token_digest(token);
    Ok(ApiToken {
        token: token.to_owned(),
        principal: Arc::new(Principal {
            name: name.to_owned(),
            fingerprint: format!("{:08x}", u32::from_be_bytes([a, b, c, d])),
            scopes,
            namespaces,
        }),
    })
}

/// Accepts the characters of a bearer token (RFC 6750), which exclude quotes, templates and lists.
/// The other two rules keep a namespace, a name or a placeholder from becoming a token.
fn check_token(token: &str, number: u32) -> Result<(), String> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-._~+/".contains(&b);
    let why = if !token.trim_end_matches('=').bytes().all(fits) {
        "it may have only letters, digits, -._~+/ and a trailing =".to_owned()
    } else if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len()) {
        format!("it needs {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX} characters")
    } else if token.starts_with('/') {
        "only a namespace begins with /".to_owned()
    } else if !token.bytes().any(|b| b.is_ascii_digit()) {
        "it needs a digit".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("has an invalid token in line {number}: {why}"))
}

fn is_name(text: &str) -> bool {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    text.len() <= NAME_BYTES_MAX && text.bytes().all(fits)
}

/// Parses a comma-separated list of scopes and namespace patterns.
fn read_scopes(list: &str, number: u32) -> Result<(Scopes, Option<TokenNamespaces>), String> {
    let (patterns, scopes): (Vec<&str>, Vec<&str>) =
        list.split(',').partition(|item| item.starts_with('/'));
    let scopes = Scopes::parse(&scopes.join(","));
    let scopes = scopes.ok_or_else(|| format!("has invalid scopes in line {number}"))?;
    match TokenNamespaces::parse(&patterns) {
        None if !patterns.is_empty() => Err(format!("has an invalid namespace in line {number}")),
        namespaces => Ok((scopes, namespaces)),
    }
}

pub(crate) fn token_digest(token: &str) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Bundle, Document};

    #[test]
    fn exactly_the_tokens_in_the_file_are_accepted() {
        let (old, new) = ("0123456789abcdef", "fedcba9876543210f");
        let tokens = ApiTokens::parse(&format!("\na all {old}\r\n  b all {new}\n")).unwrap();
        for token in [old, new] {
            let principal = tokens.principal(token).unwrap();
            assert!(
                Scope::ALL
                    .into_iter()
                    .all(|scope| principal.scopes.has(scope))
            );
        }
        assert_eq!(tokens.principal(new).unwrap().name, "b");
        for other in [
            "",
            "0123456789abcdeF",
            "0123456789abcdef0",
            "0123456789abcde",
        ] {
            assert_eq!(tokens.principal(other), None, "{other}");
        }
        assert_eq!(format!("{tokens:?}"), "ApiTokens(2)");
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
    fn a_file_fits_two_tokens_for_each_of_10_000_customers() {
        let line = |n| format!("{n:036} publish,read,/org-{n:036},/org-{n:036}/* {n:064}");
        let lines: Vec<String> = (0..20_000_u32).map(line).collect();
        let files = [("tokens".to_owned(), lines.join("\n"))];
        let bundle = Bundle::new(false, "api_token_file = 'tokens'", files.into());
        bundle.check_size().unwrap();
        let tokens = Document::check(&bundle).unwrap().api_tokens.unwrap();
        assert_eq!(tokens.counts(), (20_000, 0));
    }

    #[test]
    fn commands_prefer_a_token_for_all_namespaces() {
        let text = "acme all,/acme 0123456789abcdef\nops read fedcba9876543210";
        let tokens = ApiTokens::parse(text).unwrap();
        assert_eq!(tokens.token_for(Scope::Read), "fedcba9876543210");
        assert_eq!(tokens.token_for(Scope::Operate), "0123456789abcdef");
        assert_eq!(tokens.counts(), (2, 0));
    }

    #[test]
    fn an_invalid_token_file_is_rejected_with_the_reason() {
        for (text, fields) in [
            ("", "has no token"),
            (" \n\n", "has no token"),
            ("0123456789abcdef", "needs 3 words in line 1, but has 1"),
            (
                "#\na read short",
                "has an invalid token in line 2: it needs 16 to 1024 characters",
            ),
            (
                "a read 0123456789abcdef # old",
                "has a comment in line 1, which needs a line of its own",
            ),
            (
                "a read,/org-{org} 0123456789abcdef",
                "has an invalid namespace in line 1",
            ),
            ("a write 0123456789abcdef", "has invalid scopes in line 1"),
            ("a 0123456789abcdef read", "has invalid scopes in line 1"),
            ("a /x 0123456789abcdef", "has invalid scopes in line 1"),
            ("a read,x 0123456789abcdef", "has invalid scopes in line 1"),
            (
                "a read,/*x 0123456789abcdef",
                "has an invalid namespace in line 1",
            ),
            ("ä read 0123456789abcdef", "has an invalid name in line 1"),
            (
                "a read, publish 0123456789abcdef",
                "needs 3 words in line 1, but has 4",
            ),
            (
                "b all 0123456789abcdef\na read 0123456789abcdef",
                "has a duplicate token in line 2",
            ),
        ] {
            assert_eq!(ApiTokens::parse(text).unwrap_err(), fields, "{text:?}");
        }
        let many = "0123456789abcdef\n".repeat(TOKENS_MAX + 1);
        assert_eq!(
            ApiTokens::parse(&many).unwrap_err(),
            "has more than 65536 tokens"
        );
        assert!(
            ApiTokens::read_for_caller("nowhere", Scope::Read)
                .unwrap_err()
                .0
                .contains("cannot be read")
        );
    }

    #[test]
    fn text_that_strangers_can_guess_is_not_a_token() {
        for text in [
            "${BILLING_API_TOKEN_2}",
            "{{.Values.acmeApiToken2}}",
            "%ROOMCAST_ACME_TOKEN_2%",
            "'0123456789abcdef'",
            "TOKEN=0123456789abcdef",
            "publish,read,/org-1",
            "/org-acme-holdings-2",
            "https://wiki.example/2",
            "REPLACE_WITH_YOUR_TOKEN",
        ] {
            let error = ApiTokens::parse(&format!("a read {text}")).unwrap_err();
            assert!(
                error.starts_with("has an invalid token in line 1"),
                "{text}"
            );
        }
        ApiTokens::parse("a read k3Vq9ZxT0bLw7R/Yc2Hd+8==").unwrap();
    }

    #[test]
    fn a_caller_may_hold_only_its_own_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in ["0123456789abcdef\n", "a read 0123456789abcdef\n"] {
            std::fs::write(&file, text).unwrap();
            let token = ApiTokens::read_for_caller(file.path().to_str().unwrap(), Scope::Read);
            assert_eq!(token.unwrap(), "0123456789abcdef");
        }
    }

    #[test]
    fn fuzz_api_token_files() {
        const TOKEN: &str = "a123456789abcdef";
        let valid =
            format!("# tokens\nops all b123456789abcdef\nbilling publish,read,/a* {TOKEN}\n");
        roomcast_types::fuzz::run(3000, |mutator| {
            let tokens = ApiTokens::parse(&mutator.text(&valid));
            match &tokens {
                Ok(tokens) => assert_eq!(
                    tokens.principal(tokens.token_for(Scope::Read)).is_some(),
                    tokens.principals().next().is_some()
                ),
                Err(error) => assert!(!error.contains(TOKEN), "{error}"),
            }
            tokens.is_ok()
        });
    }
}
