//! Reads options from the environment, where `make` puts its variables. An empty one is unset.

use std::io;
use std::time::Duration;

pub(crate) fn text(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

pub(crate) fn is_on(name: &str) -> bool {
    text(name).is_some_and(|text| text != "0")
}

pub(crate) fn number(name: &str, default: usize) -> io::Result<usize> {
    let Some(text) = text(name) else {
        return Ok(default);
    };
    let number = text.parse::<usize>().ok().filter(|number| *number > 0);
    number.ok_or_else(|| io::Error::other(format!("{name} is `{text}`; expected: 1 or more")))
}

pub(crate) fn seconds(name: &str, default: usize) -> io::Result<Duration> {
    Ok(Duration::from_secs(number(name, default)? as u64))
}

/// The known names that a variable lists, in the order of `known`, or `None` if it is unset.
pub(crate) fn selection(
    name: &str,
    separator: &str,
    known: &[&'static str],
) -> io::Result<Option<Vec<&'static str>>> {
    let Some(text) = text(name) else {
        return Ok(None);
    };
    let named = Vec::from_iter(text.split(separator));
    if let Some(unknown) = named.iter().find(|item| !known.contains(item)) {
        let known = known.join(separator);
        let message = format!("{name} names `{unknown}`; expected some of: {known}");
        return Err(io::Error::other(message));
    }
    let selected = known.iter().copied().filter(|item| named.contains(item));
    Ok(Some(selected.collect()))
}
