//! Finds valid lines of the API token file that probably do not mean what their author intended.
//!
//! A warning quotes no part of its line, because a mistake can move the secret into any field.

use super::scopes::{Scope, TokenNamespaces};
use super::tokens::ApiToken;
use super::warnings::Warning;

const FLAG: &str = "api-token-file";
const FORM: &str = "three words, as in `acme read,/org-acme TOKEN`, with a token from \
    `openssl rand -hex 32`";
/// The length of 128 bits in hexadecimal, the shortest usual form of a generated secret.
const HEX_SECRET_BYTES_MIN: usize = 32;

pub(super) fn of_line(entry: &ApiToken) -> Option<Warning> {
    let line = entry.line;
    if let Some(what) = mistaken_for_token(entry) {
        let problem = format!("has {what} in place of the token in line {line}");
        return Some(Warning::new(FLAG, problem, FORM));
    }
    // Some generated tokens have such a prefix, so `strict` accepts the line.
    if entry.is_plain && has_scope(&entry.token, [':', '|']) {
        let problem = format!("has no spaces in line {line}, so it is one token with all scopes");
        return Some(Warning::advice(FLAG, problem, FORM));
    }
    if entry.may_be_wrapped {
        let problem =
            format!("gives all scopes to line {line}, which may be the end of the previous line");
        return Some(Warning::advice(FLAG, problem, FORM));
    }
    let mut patterns = entry
        .principal
        .namespaces
        .iter()
        .flat_map(TokenNamespaces::patterns);
    patterns
        .any(|pattern| pattern.contains(['{', '}']))
        .then(|| {
            let problem = format!("has a namespace in line {line} whose braces are literal text");
            Warning::advice(FLAG, problem, "a name, or a prefix followed by *")
        })
}

/// Names the text that is read as the token, if strangers or a limited customer could guess it.
fn mistaken_for_token(entry: &ApiToken) -> Option<&'static str> {
    let token = entry.token.as_str();
    let after_word = token.split_once(',').filter(|(first, _)| is_words(first));
    if has_scope(token, [',', ';']) {
        Some("a list with scopes")
    } else if is_namespace(after_word.map_or(token, |(_, rest)| rest)) {
        Some("a namespace")
    } else if is_placeholder(token) {
        Some("a placeholder or a heading")
    } else if token
        .split_once("://")
        .is_some_and(|(_, rest)| rest.contains('.') && has_only(rest, "/-_.:?=&#%"))
    {
        Some("a URL")
    } else if is_hex_secret(&entry.principal.name) && is_words(token) {
        Some("a name")
    } else {
        None
    }
}

fn has_scope(token: &str, separators: [char; 2]) -> bool {
    // A missing space joins the line's name to its first scope.
    let mut names = Scope::ALL.map(Scope::name).into_iter().chain(["all"]);
    names.any(|name| {
        token
            .split(name)
            .skip(1)
            .any(|rest| rest.starts_with(separators))
    })
}

/// One base64 token in 64 begins with a slash too, so the rest must not look generated.
fn is_namespace(token: &str) -> bool {
    let Some(name) = token.strip_prefix('/') else {
        return false;
    };
    let capitals = name.bytes().filter(u8::is_ascii_uppercase).count();
    let has_digit = name.bytes().any(|byte| byte.is_ascii_digit());
    // Two in five base64 characters are capitals. A name has fewer than half as many.
    let is_mixed = capitals * 5 >= name.len() || (capitals > 0 && has_digit);
    let is_generated = is_hex_secret(name) || (is_mixed && has_only(name, "/"));
    has_only(name, "/-_.:*,{}") && !is_generated
}

/// Recognizes a name with the punctuation of a template or a heading, as in `${NAME}`, `%NAME%`,
/// `[name]` and `name:`, and a bare variable such as `YOUR_API_TOKEN`.
fn is_placeholder(token: &str) -> bool {
    let name = token.trim_start_matches(['$', '%', '@', '{', '(', '<', '[']);
    let is_marked = name != token || token.ends_with(':');
    let name = name.trim_end_matches(['%', '@', '}', ')', '>', ']', ':']);
    // Camel case has few capitals, whereas half of a generated secret's letters are capitals.
    let capitals = name.bytes().filter(u8::is_ascii_uppercase).count();
    let is_camel_case = capitals * 4 <= name.len() && is_words(&name.to_lowercase());
    let is_variable = name
        .split(['_', '-'])
        .any(|word| ["TOKEN", "SECRET", "KEY"].contains(&word));
    (is_marked || is_variable) && (is_words(name) || is_camel_case)
}

/// Whether a text consists of words in the same case.
fn is_words(text: &str) -> bool {
    let has_one_case = text == text.to_lowercase() || text == text.to_uppercase();
    let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphabetic());
    has_one_case && text.split(['-', '_', '.']).all(is_word)
}

fn is_hex_secret(text: &str) -> bool {
    text.len() >= HEX_SECRET_BYTES_MIN && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether a text has only letters, digits and the given punctuation.
fn has_only(text: &str, punctuation: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}
