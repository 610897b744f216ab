//! The API token file. Tokens never appear in errors or logs.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use roomcast_platform::files::{credential_lines, credential_warnings, text, wrapped_credential};

use super::error::Invalid;
use super::scopes::{Scope, Scopes, TokenNamespaces};
use super::token_mistakes;
use super::warnings::Warning;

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
const FORM: &str = "a file with one token per line, each of 16 to 1024 visible ASCII characters, \
    for example from `openssl rand -hex 32`; a line may also be `NAME SCOPES TOKEN`, where SCOPES \
    is all or a list of publish,read,sockets,backend,operate, optionally followed by namespaces \
    such as /chat,/org-*";

/// The tokens of the API port. Several can be valid at once, for rotation without downtime.
#[derive(Clone, Eq)]
pub struct ApiTokens {
    /// The tokens in file order. The list can be empty only after [`ApiTokens::reload`].
    known: Arc<[ApiToken]>,
    /// The index in `known`, by the SHA-256 digest of the token.
    by_digest: Arc<BTreeMap<[u8; 32], usize>>,
    /// The source file, which is reloaded when it changes.
    file: Option<Arc<str>>,
    /// Describes the lines with quotes or other text that is probably not part of the token.
    stray_text: Arc<[String]>,
}

/// Ignores `stray_text`, which depends on line numbers.
impl PartialEq for ApiTokens {
    fn eq(&self, other: &Self) -> bool {
        self.known == other.known && self.file == other.file
    }
}

/// One line of the file.
#[derive(Clone, Eq)]
pub(super) struct ApiToken {
    pub(super) token: String,
    /// The line has no name and no scopes, so the token has all scopes.
    pub(super) is_plain: bool,
    /// The line is plain, and may be the second half of a wrapped line with limited access.
    pub(super) may_be_wrapped: bool,
    pub(super) principal: Arc<Principal>,
    pub(super) line: u32,
}

/// Moving a named token to another line does not change the token.
impl PartialEq for ApiToken {
    fn eq(&self, other: &Self) -> bool {
        self.token == other.token && self.principal == other.principal
    }
}

/// The owner of a token, and the token's scopes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The name in logs, errors and metrics. An unnamed token is named after its line number.
    pub(crate) name: String,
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
    /// Reads a token file. Empty lines and comments are ignored.
    pub(crate) fn read(path: &str) -> Result<Self, Invalid> {
        Self::read_with(path, Self::parse)
    }

    /// Reads the file of a running node. It may have only comments, so that commenting out the last
    /// token withdraws it.
    pub(crate) fn reload(path: &str) -> Result<Self, Invalid> {
        Self::read_with(path, Self::parse_lines)
    }

    fn read_with(path: &str, parse: fn(&str) -> Result<Self, String>) -> Result<Self, Invalid> {
        let text = text::read_large(Path::new(path), FILE_BYTES_MAX);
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
        let mut by_digest = BTreeMap::new();
        let with_comments: Vec<&str> = text.lines().collect();
        for (line, number) in lines.iter().copied() {
            let mut next =
                read_line(line, number).map_err(|problem| match wrapped_credential(&lines) {
                    Some(wrapped) => format!("{problem}; {wrapped}"),
                    None => problem,
                })?;
            let previous = with_comments[..number as usize - 1].last();
            next.may_be_wrapped = next.is_plain && previous.is_some_and(|line| limits_access(line));
            // Duplicate plain lines are harmless. If either has a name, the token is ambiguous.
            let same = by_digest.insert(sha256(&next.token), known.len());
            if same.is_some_and(|index| !(known[index].is_plain && next.is_plain)) {
                return Err(format!("has a duplicate token in line {number}"));
            }
            known.push(next);
        }
        Ok(Self {
            known: known.into(),
            by_digest: Arc::new(by_digest),
            file: None,
            stray_text: credential_warnings(&lines).into(),
        })
    }

    /// Looks up the owner of a token. Only digests are compared, so the timing reveals no token.
    pub(crate) fn principal(&self, token: &str) -> Option<&Arc<Principal>> {
        let index = self.by_digest.get(&sha256(token))?;
        Some(&self.known[*index].principal)
    }

    /// The first token that has `scope`, preferably in all namespaces, for use in a request. Falls
    /// back to the first token.
    pub(crate) fn token_for(&self, scope: Scope) -> &str {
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

    /// Whether any token is limited to namespaces.
    pub(super) fn has_limited(&self) -> bool {
        self.known.iter().any(|known| known.principal.is_limited())
    }

    /// Returns the probable mistakes. They name lines only by number.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = Warning> {
        let stray_text = self.stray_text.iter().cloned().map(|problem| {
            Warning::advice(
                "api-token-file",
                problem,
                "a whole token with no text around it",
            )
        });
        let mistakes = self.known.iter().filter_map(token_mistakes::of_line);
        mistakes.chain(stray_text)
    }

    /// Removes the lines that `strict` rejects.
    pub(crate) fn without_strict_errors(self) -> Self {
        let mut known = self.known.to_vec();
        known.retain(|line| {
            !token_mistakes::of_line(line).is_some_and(|warning| warning.is_strict_error())
        });
        let by_digest = known.iter().map(|line| sha256(&line.token)).zip(0..);
        Self {
            by_digest: Arc::new(by_digest.collect()),
            known: known.into(),
            ..self
        }
    }

    /// The path of the source file, if there is one.
    pub(crate) fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }
}

/// Whether a line has limited scopes or namespaces. It may be commented out, because an operator
/// who revokes a wrapped token can overlook its second half.
fn limits_access(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_token = |word: &&str| word.len() >= TOKEN_BYTES_MIN;
    words.iter().enumerate().skip(1).any(|(at, word)| {
        // In a sentence, `read` is an ordinary word.
        let is_rule = word.contains(',') || words.get(at + 1).is_none_or(is_token);
        is_rule
            && read_scopes(word, 0)
                .is_ok_and(|(scopes, namespaces)| scopes != Scopes::ALL || namespaces.is_some())
    })
}

fn read_line(line: &str, number: u32) -> Result<ApiToken, String> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let invalid_token = |why: &str| Err(format!("has an invalid token in line {number}: {why}"));
    let (name, (scopes, namespaces), token) = match fields[..] {
        [_, comment, ..] | [_, _, _, comment, ..] if comment.starts_with('#') => {
            return invalid_token("a comment needs a line of its own");
        }
        [token] => (format!("line {number}"), (Scopes::ALL, None), token),
        [name, scopes, token] => {
            if !is_name(name) {
                return Err(format!("has an invalid name in line {number}"));
            }
            (name.to_owned(), read_scopes(scopes, number)?, token)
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
        may_be_wrapped: false,
        principal: Arc::new(Principal {
            name,
            scopes,
            namespaces,
        }),
        line: number,
    })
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

fn sha256(token: &str) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    bytes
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
    fn a_file_fits_two_tokens_for_each_of_10_000_customers() {
        let line = |n| format!("{n:036} publish,read,/org-{n:036},/org-{n:036}/* {n:064}");
        let lines: Vec<String> = (0..20_000_u32).map(line).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, lines.join("\n")).unwrap();
        let tokens = ApiTokens::read(file.path().to_str().unwrap()).unwrap();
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
            ("a /x 0123456789abcdef", "has invalid scopes in line 1"),
            ("a read,x 0123456789abcdef", "has invalid scopes in line 1"),
            (
                "a read,/*x 0123456789abcdef",
                "has an invalid namespace in line 1",
            ),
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
        let many = "0123456789abcdef\n".repeat(TOKENS_MAX + 1);
        assert_eq!(
            ApiTokens::parse(&many).unwrap_err(),
            "has more than 65536 tokens"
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
        let valid = format!("# tokens\nb123456789abcdef\nbilling publish,read,/a* {TOKEN}\n");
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
