//! Measures the length and the depth of well-formed JSON, which some client libraries limit.

use crate::socketio::json::{Token, Tokens};

/// Whether a JSON array has more than `count` elements.
#[must_use]
pub fn is_longer(array: &[u8], count: usize) -> bool {
    // Fast path: most events have too few commas.
    if array.iter().filter(|byte| **byte == b',').count() < count {
        return false;
    }
    let elements = value_depths(array).filter(|(depth, _)| *depth == 1);
    elements.count() > count
}

/// Whether JSON has more than `levels` levels of arrays and objects.
#[must_use]
pub fn is_deeper(json: &[u8], levels: usize) -> bool {
    let brackets = json.iter().filter(|byte| matches!(byte, b'[' | b'{'));
    brackets.count() > levels
        && value_depths(json).any(|(depth, is_container)| is_container && depth >= levels)
}

/// Yields the number of containers around each value or key, and whether it is a container itself.
fn value_depths(json: &[u8]) -> impl Iterator<Item = (usize, bool)> {
    let mut depth = 0_usize;
    let text = std::str::from_utf8(json).unwrap_or_default();
    Tokens::new(text).filter_map(move |token| match token {
        Token::Open(_) => {
            depth += 1;
            Some((depth - 1, true))
        }
        Token::Close => {
            depth = depth.saturating_sub(1);
            None
        }
        Token::String(_) | Token::Scalar(_) => Some((depth, false)),
        Token::Colon => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outer_array_counts_for_the_length() {
        let array = br#"["a,b,c", [1, 2, 3], {"k": 1, "l": 2}]"#;
        assert!(is_longer(array, 2) && !is_longer(array, 3));
        assert!(!is_longer(b"[]", 0) && is_longer(b"[1]", 0));
    }

    #[test]
    fn brackets_in_strings_and_in_siblings_do_not_count_for_the_depth() {
        let json = br#"["[[[[", [], [], {"k": [1]}]"#;
        assert!(is_deeper(json, 2) && !is_deeper(json, 3));
        assert!(!is_deeper(b"1", 0));
    }
}
