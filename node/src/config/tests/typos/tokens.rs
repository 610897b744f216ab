//! Mistypes API token files, and compares what customers and strangers may do.

use std::collections::BTreeSet;

use super::{assert_none, typos};
use crate::config::{ApiTokens, Scope};

const SECRETS: [&str; 2] = [
    "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b",
    "k/3Vq9ZxT0bLw7RmYc2HdE8uPn5JgA4sXo6iFz1B",
];
const NAMESPACES: [&str; 4] = ["/", "/org-acme-holdings", "/org-acme-holdings2", "/org-b"];
/// A word with this many consecutive characters of a secret cannot be guessed without the secret.
const FRAGMENT_BYTES: usize = 8;

fn has_part_of(secret: &str, text: &str) -> bool {
    (FRAGMENT_BYTES..=secret.len()).any(|end| text.contains(&secret[end - FRAGMENT_BYTES..end]))
}

/// Tries every word of the file as a token. Returns whether the caller needs the secret, the scope
/// and the namespace of each allowed request.
fn access(
    tokens: &ApiTokens,
    text: &str,
    secret: &str,
) -> BTreeSet<(bool, &'static str, &'static str)> {
    let mut all = BTreeSet::new();
    for word in text.split(|c: char| !c.is_ascii_graphic()) {
        let Some(principal) = tokens.principal(word) else {
            continue;
        };
        for scope in Scope::ALL
            .into_iter()
            .filter(|scope| principal.scopes.has(*scope))
        {
            for namespace in NAMESPACES {
                if principal
                    .namespaces
                    .as_ref()
                    .is_none_or(|own| own.cover(namespace))
                {
                    all.insert((has_part_of(secret, word), scope.name(), namespace));
                }
            }
        }
    }
    all
}

/// Whether the file still has one rule of three words that ends with the secret or a passphrase.
/// Such a rule states all the access that it grants.
fn is_ordinary(text: &str, secret: &str) -> bool {
    let rules = text.lines().filter(|line| !line.starts_with('#'));
    let words: Vec<_> = rules.flat_map(str::split_whitespace).collect();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ",/-*".contains(c);
    let is_token =
        |word: &str| word == secret || word.chars().all(|c| c.is_lowercase() || c == '-');
    matches!(words[..], [_, scopes, token] if is_token(token) && scopes.chars().all(is_plain))
}

#[test]
fn a_typo_in_a_token_file_never_widens_access_silently_or_reveals_a_token() {
    let mut rejected = 0;
    for secret in SECRETS {
        for rule in [
            "acme read,/org-acme-holdings",
            "app publish,read,sockets,backend",
        ] {
            let file = format!("# https://wiki.example\n{rule} {secret}\n");
            let tokens = ApiTokens::parse(&file).unwrap();
            let intended = access(&tokens, &file, secret);
            let mut failures = Vec::new();
            // A forgotten token is an error, unless a second mistake hides it.
            for text in &typos(&file) | &typos(&format!("{rule}\n")) {
                let tokens = match ApiTokens::parse(&text) {
                    Ok(tokens) => tokens,
                    Err(error) => {
                        assert!(!has_part_of(secret, &error), "{error}");
                        rejected += 1;
                        continue;
                    }
                };
                if !is_ordinary(&text, secret)
                    && !access(&tokens, &text, secret).is_subset(&intended)
                {
                    failures.push(text);
                }
            }
            assert_none(&file, &failures);
        }
    }
    assert!(rejected > 100, "only {rejected} typos are errors");
}
