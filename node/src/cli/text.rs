//! Formatting helpers that several commands share.

use std::fmt::Write as _;
use std::time::Duration;

use roomcast_platform::clock::unix_time;
use roomcast_platform::printable;
use serde_json::Value;

/// Escapes every string of a response, so that a name cannot add a line to a listing.
pub(super) fn escape_strings(value: &mut Value) {
    match value {
        Value::String(text) => *text = printable::line(text),
        Value::Array(items) => items.iter_mut().for_each(escape_strings),
        Value::Object(fields) => fields.values_mut().for_each(escape_strings),
        _ => {}
    }
}

/// The approximate age of a timestamp in Unix milliseconds.
pub(super) fn age(since_ms: u64) -> String {
    let then = Duration::from_millis(since_ms);
    duration(unix_time().saturating_sub(then).as_secs())
}

/// An approximate duration.
pub(super) fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[derive(Clone, Copy)]
pub(super) enum Align {
    Left,
    Right,
}

/// The lines of a table, beginning with its titles. Each column is as wide as its widest cell.
pub(super) fn aligned<const N: usize>(
    columns: [(&str, Align); N],
    rows: &[[String; N]],
) -> Vec<String> {
    let mut lines = vec![String::new(); rows.len() + 1];
    for (index, (title, align)) in columns.into_iter().enumerate() {
        let cells = std::iter::once(title).chain(rows.iter().map(|row| row[index].as_str()));
        let widths = cells.clone().map(|cell| cell.chars().count());
        let width = widths.max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            match align {
                Align::Left => push(line, format_args!("{cell:<width$}  ")),
                Align::Right => push(line, format_args!("{cell:>width$}  ")),
            }
        }
    }
    Vec::from_iter(lines.iter().map(|line| line.trim_end().to_owned()))
}

pub(super) fn push(text: &mut String, more: std::fmt::Arguments<'_>) {
    text.write_fmt(more)
        .expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_names_are_escaped() {
        let mut response = serde_json::json!({ "slow": [{ "identity": "a\n\x1b" }] });
        escape_strings(&mut response);
        assert_eq!(response["slow"][0]["identity"], r"a\u000a\u001b");
    }
}
