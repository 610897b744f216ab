//! Parses comma-separated lists, including lists of `NAME=VALUE` pairs.

use super::error::Invalid;

/// Splits a list into trimmed names and values. Empty items are skipped, because they result from
/// trailing commas and from empty shell variables.
///
/// # Errors
/// A pair has no value (`value` describes what is missing), or several pairs are not separated by
/// commas. `form` describes the expected syntax.
pub(super) fn split<'a>(
    text: &'a str,
    value: &str,
    form: &str,
) -> Result<Vec<(&'a str, &'a str)>, Invalid> {
    let reject = |problem: String| Err((problem, form.to_owned()));
    let mut pairs = Vec::new();
    for item in items(text) {
        let Some((name, value)) = item.split_once('=') else {
            return reject(format!("has `{item}` without {value}"));
        };
        if let Some(next) = next_pair(value) {
            return reject(format!("has `{next}` without a comma before it"));
        }
        let (name, value) = match value.contains("://") {
            true => (name, value),
            // A namespace name may contain `=`. The only values that contain it are URLs.
            false => item.rsplit_once('=').unwrap_or((name, value)),
        };
        let (name, value) = (name.trim_end(), value.trim_start());
        if name.contains(';') || name.contains(char::is_whitespace) {
            return reject(format!("has `{name}`, which is not a single name"));
        }
        pairs.push((name, value));
    }
    Ok(pairs)
}

/// The trimmed, non-empty items of a comma-separated list.
pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// Finds a second pair inside a value, as in `/a=5m;/b=7d` or `/a=wait /b=reject`. A separator
/// alone is not enough, because the value may be a URL that contains one.
fn next_pair(value: &str) -> Option<&str> {
    let is_break = |c: char| c == ';' || c.is_whitespace();
    let breaks = value.char_indices().filter(|(_, c)| is_break(*c));
    let mut rest = breaks.map(|(at, c)| &value[at + c.len_utf8()..]);
    let next = rest.find(|next| {
        let pair = next.split(is_break).next().unwrap_or_default();
        pair.starts_with(['/', '*']) && pair.contains('=')
    });
    next.and_then(|next| next.split(is_break).next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whitespace_and_empty_items_are_ignored() {
        let pairs = split(" /a = 5m ,/b=7d/7d,, ", "a duration", "").unwrap();
        assert_eq!(pairs, [("/a", "5m"), ("/b", "7d/7d")]);
        let named = split("/room=7*=5m", "a duration", "").unwrap();
        assert_eq!(named, [("/room=7*", "5m")]);
        let url = "https://a.example/hook?x=1;y=2;/z";
        assert_eq!(
            split(&format!("/a={url}"), "a URL", "").unwrap(),
            [("/a", url)]
        );
        assert_eq!(split("", "a duration", "").unwrap(), []);
    }

    #[test]
    fn pairs_without_a_separating_comma_are_rejected() {
        for (text, problem) in [
            ("/a=5m;/b=7d", "has `/b=7d` without a comma before it"),
            ("/a=5m; /b=7d", "has `/b=7d` without a comma before it"),
            (
                "/a=wait /b=refuse",
                "has `/b=refuse` without a comma before it",
            ),
            (
                "/a=http://a;/b=http://b",
                "has `/b=http://b` without a comma before it",
            ),
            ("/a;/b=5m", "has `/a;/b`, which is not a single name"),
            ("/a /b=5m", "has `/a /b`, which is not a single name"),
            ("/a", "has `/a` without a duration"),
        ] {
            let refused = split(text, "a duration", "NAME=TIME").unwrap_err();
            assert_eq!(
                refused,
                (problem.to_owned(), "NAME=TIME".to_owned()),
                "{text}"
            );
        }
    }
}
