//! The kinds of value that a row of the table can have. A kind knows its placeholder in `--help`,
//! its range, and how to parse a text.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::error::Invalid;
use super::parse;

type Parse<T> = Box<dyn Fn(&str) -> Result<T, Invalid>>;

/// How a value is written.
pub(super) struct Syntax<T> {
    pub(super) placeholder: String,
    /// The bounds of a number, a size or a duration, as a user would write them.
    pub(super) range: Option<String>,
    pub(super) parse: Parse<T>,
}

/// A syntax, and the value of a key that is not set.
pub(super) struct Rule<T> {
    pub(super) syntax: Syntax<T>,
    pub(super) unset: Unset<T>,
}

/// The value of a key that is not set.
pub(super) enum Unset<T> {
    /// The default, as a user would write it.
    Text(String),
    /// The default in production mode. In development mode, the default is `off`.
    ProductionText(String),
    /// A value that no text stands for, such as `None`.
    Value(fn() -> T),
}

impl<T: 'static> Syntax<T> {
    pub(super) fn map<U>(self, convert: impl Fn(T) -> U + 'static) -> Syntax<U> {
        Syntax {
            placeholder: self.placeholder,
            range: self.range,
            parse: Box::new(move |text| (self.parse)(text).map(&convert)),
        }
    }

    /// Also accepts `off`, and `false`, which YAML makes of an unquoted `off`.
    pub(super) fn or_off(self) -> Syntax<Option<T>> {
        Syntax {
            placeholder: format!("{}|off", self.placeholder),
            range: self.range,
            parse: Box::new(move |text| match text {
                "off" | "false" => Ok(None),
                _ => (self.parse)(text)
                    .map(Some)
                    .map_err(|(problem, expected)| (problem, format!("off, or {expected}"))),
            }),
        }
    }

    pub(super) fn default(self, text: impl ToString) -> Rule<T> {
        self.unless_set(Unset::Text(text.to_string()))
    }

    /// A default for production mode. The limit is off in development mode.
    pub(super) fn in_production(self, text: impl ToString) -> Rule<T> {
        self.unless_set(Unset::ProductionText(text.to_string()))
    }

    pub(super) fn optional(self) -> Rule<Option<T>> {
        self.map(Some).or_empty()
    }

    pub(super) fn or_empty(self) -> Rule<T>
    where
        T: Default,
    {
        self.unless_set(Unset::Value(T::default))
    }

    fn unless_set(self, unset: Unset<T>) -> Rule<T> {
        Rule {
            syntax: self,
            unset,
        }
    }
}

/// A value with a parser of its own.
pub(super) fn custom<T>(
    placeholder: &str,
    parse: impl Fn(&str) -> Result<T, Invalid> + 'static,
) -> Syntax<T> {
    Syntax {
        placeholder: placeholder.to_owned(),
        range: None,
        parse: Box::new(parse),
    }
}

/// A text whose meaning depends on another key, so that it is parsed afterwards.
pub(super) fn text(placeholder: &str) -> Syntax<String> {
    custom(placeholder, |text| Ok(text.to_owned()))
}

/// The path of a file that `read` accepts. The node reads the file again when it starts.
pub(super) fn file<T>(
    form: &'static str,
    read: impl Fn(&Path) -> Result<T, String> + 'static,
) -> Syntax<PathBuf> {
    custom("FILE", move |text| match read(Path::new(text)) {
        Ok(_) => Ok(PathBuf::from(text)),
        Err(problem) => Err((format!("`{text}` {problem}"), form.to_owned())),
    })
}

/// One of several words. `what` names the value in errors.
pub(super) fn choice<T: Copy + 'static, const N: usize>(
    what: &'static str,
    choices: [(&'static str, T); N],
) -> Syntax<T> {
    let words = choices.map(|(word, _)| word);
    custom(&words.join("|"), move |text| {
        let found = choices.iter().find(|(word, _)| *word == text);
        found.map(|(_, value)| *value).ok_or_else(|| {
            let expected = format!("{} or {}", words[..N - 1].join(", "), words[N - 1]);
            invalid_value(what, text, &expected)
        })
    })
}

/// Also accepts booleans, which YAML makes of an unquoted `on` or `off`.
pub(super) fn switch() -> Syntax<bool> {
    custom("on|off", |text| match text {
        "on" | "true" => Ok(true),
        "off" | "false" => Ok(false),
        _ => Err(invalid_value("value", text, "on or off")),
    })
}

pub(super) fn time(bounds: RangeInclusive<Duration>) -> Syntax<Duration> {
    Syntax {
        range: Some(range(&bounds, parse::show_duration)),
        ..custom("TIME", move |text| {
            let value = parse::duration(text);
            let invalid = || invalid_value("duration", text, parse::DURATION_FORM);
            within(value.ok_or_else(invalid)?, &bounds, parse::show_duration)
        })
    }
}

/// A size in bytes.
pub(super) fn size<T: TryFrom<u64>>(bounds: RangeInclusive<u64>) -> Syntax<T> {
    Syntax {
        range: Some(range(&bounds, parse::show_bytes)),
        ..custom("BYTES", move |text| {
            let invalid = || invalid_value("size", text, parse::BYTES_FORM);
            let value = parse::bytes(text).ok_or_else(invalid)?;
            within(value, &bounds, parse::show_bytes).map(narrow)
        })
    }
}

/// A whole number.
pub(super) fn count<T: TryFrom<u64>>(bounds: RangeInclusive<u64>) -> Syntax<T> {
    Syntax {
        range: Some(range(&bounds, |bound| bound.to_string())),
        ..custom("N", move |text| number(text, &bounds).map(narrow))
    }
}

/// Parses a whole number within bounds.
pub(super) fn number(text: &str, bounds: &RangeInclusive<u64>) -> Result<u64, Invalid> {
    let show = |number: u64| number.to_string();
    let invalid = |_| invalid_value("integer", text, &range(bounds, show));
    within(text.parse().map_err(invalid)?, bounds, show)
}

pub(super) fn within<T: PartialOrd + Copy>(
    value: T,
    bounds: &RangeInclusive<T>,
    show: impl Fn(T) -> String,
) -> Result<T, Invalid> {
    if bounds.contains(&value) {
        return Ok(value);
    }
    let problem = format!("`{}` is out of range", show(value));
    Err((problem, range(bounds, show)))
}

fn narrow<T: TryFrom<u64>>(value: u64) -> T {
    let narrowed = T::try_from(value).ok();
    narrowed.expect("the range of a row fits the type of its field")
}

fn invalid_value(what: &str, text: &str, expected: &str) -> Invalid {
    let problem = match text {
        "" => "is empty".to_owned(),
        _ => format!("`{text}` is not a valid {what}"),
    };
    (problem, expected.to_owned())
}

fn range<T: Copy>(bounds: &RangeInclusive<T>, show: impl Fn(T) -> String) -> String {
    format!("{} to {}", show(*bounds.start()), show(*bounds.end()))
}
