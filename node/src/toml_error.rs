//! Describes a syntax error in a TOML file.

use toml::de::{DeTable, Error};

/// Returns the line of an error, and its problem.
///
/// Text from a web page or a chat has characters that look like a space or a quote. The parser's
/// message would then describe a mistake that the reader cannot see.
pub(crate) fn describe(text: &str, error: &Error) -> (usize, String) {
    let line = line_of(text, error);
    let problem = blame_lookalike(text, line).unwrap_or_else(|| error.message().to_owned());
    (line, problem)
}

fn line_of(text: &str, error: &Error) -> usize {
    let before = text.bytes().take(error.span().map_or(0, |span| span.start));
    1 + before.filter(|byte| *byte == b'\n').count()
}

/// Names the line's lookalike, if the line would be valid with plain characters.
fn blame_lookalike(text: &str, line: usize) -> Option<String> {
    let mut lines: Vec<&str> = text.split('\n').collect();
    let given = *lines.get(line - 1)?;
    let mut columns = (1..).zip(given.chars());
    let (column, found, (name, remedy)) =
        columns.find_map(|(column, c)| Some((column, c, lookalike(c)?.1)))?;
    let plain = |c: char| lookalike(c).map_or(Some(c), |(plain, _)| plain);
    let repaired: String = given.chars().filter_map(plain).collect();
    lines[line - 1] = &repaired;
    let repaired = lines.join("\n");
    let error = DeTable::parse(&repaired).err();
    let is_repaired = error.is_none_or(|error| line_of(&repaired, &error) != line);
    let code = u32::from(found);
    is_repaired.then(|| format!("column {column} has {name} (U+{code:04X}); {remedy}"))
}

/// The description of a character, and what to do about it.
type Advice = (&'static str, &'static str);

/// Returns the character that was meant, if any.
fn lookalike(c: char) -> Option<(Option<char>, Advice)> {
    const SPACE: &str = "replace it with an ordinary space";
    const QUOTE: Advice = ("a typographic quote", "replace it with a straight quote");
    Some(match c {
        '\u{a0}' | '\u{202f}' => (Some(' '), ("a no-break space", SPACE)),
        _ if c.is_whitespace() && !c.is_ascii() => (Some(' '), ("a special space", SPACE)),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
            (None, ("an invisible character", "delete it"))
        }
        '\u{201c}'..='\u{201e}' => (Some('"'), QUOTE),
        '\u{2018}'..='\u{201a}' => (Some('\''), QUOTE),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(second_line: &str) -> String {
        let text = format!("a = 1\n{second_line}\nc = 3\n");
        let (line, problem) = describe(&text, &DeTable::parse(&text).unwrap_err());
        assert_eq!(line, 2, "{second_line:?}");
        problem
    }

    #[test]
    fn a_character_that_looks_valid_is_named() {
        for (line, expected) in [
            (
                "zone\u{a0}= \"a\"",
                "column 5 has a no-break space (U+00A0)",
            ),
            ("zone =\u{a0}\"a\"", "column 7 has a no-break space"),
            ("groups = 2\u{a0}", "column 11 has a no-break space"),
            ("\u{a0}\u{a0}zone = \"a\"", "column 1 has a no-break space"),
            ("[engine]\u{3000}", "column 9 has a special space (U+3000)"),
            (
                "zo\u{200b}ne = \"a\"",
                "column 3 has an invisible character",
            ),
            (
                "zone = \u{201c}a\u{201d}",
                "column 8 has a typographic quote",
            ),
        ] {
            assert!(problem(line).starts_with(expected), "{}", problem(line));
        }
    }

    #[test]
    fn a_harmless_lookalike_does_not_hide_the_mistake() {
        for line in ["zone = west # a\u{a0}comment", "\"a\u{a0}b\" = west"] {
            assert_eq!(problem(line), problem("zone = west"));
        }
    }
}
