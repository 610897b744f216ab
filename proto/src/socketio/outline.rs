//! Measures the JSON of a request before it is parsed, without allocating memory.

use super::json::{Token, Tokens};

/// The members that hold an application's own values. Their readers keep them as text, or bound
/// them with [`super::tree`].
const PAYLOADS: [&str; 6] = [
    r#""args""#,
    r#""answer""#,
    r#""data""#,
    r#""set_data""#,
    r#""message""#,
    r#""token""#,
];
/// The list whose texts are as long as an event.
const ATTACHMENTS: &str = r#""attachments""#;

/// What a parser would build from a request, apart from its payloads.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Outline {
    /// The texts and numbers in all lists.
    pub values: usize,
    /// The objects and lists in all lists.
    pub objects: usize,
    /// The bytes of the longest key, text or number, as it is written.
    pub text_bytes: usize,
}

impl Outline {
    /// Measures JSON. Of malformed input, it covers at least the part that a parser would read.
    #[must_use]
    pub fn of_json(json: &[u8]) -> Self {
        let valid = |error: std::str::Utf8Error| {
            let (start, _) = json.split_at(error.valid_up_to());
            std::str::from_utf8(start).unwrap_or_default()
        };
        let mut tokens = Tokens::new(std::str::from_utf8(json).unwrap_or_else(valid));
        // A value without a key is in a list, except for the outermost one.
        let (mut outline, mut key, mut is_attachment) = (Self::default(), Some(""), false);
        while let Some(token) = tokens.next() {
            match token {
                Token::Colon => {}
                Token::Close => is_attachment = false,
                Token::String(name) if tokens.rest().trim_ascii_start().starts_with(':') => {
                    outline.text_bytes = outline.text_bytes.max(name.len());
                    key = Some(name);
                }
                _ if key.take_if(|key| PAYLOADS.contains(key)).is_some() => {
                    skip_value(token, &mut tokens);
                }
                Token::Open(_) => {
                    is_attachment = key == Some(ATTACHMENTS);
                    outline.objects += usize::from(key.take().is_none());
                }
                Token::String(text) | Token::Scalar(text) => {
                    outline.values += usize::from(key.take().is_none());
                    if !is_attachment {
                        outline.text_bytes = outline.text_bytes.max(text.len());
                    }
                }
            }
        }
        outline
    }
}

/// Reads the rest of the value that begins with `first`.
fn skip_value(first: Token<'_>, tokens: &mut Tokens<'_>) {
    let mut depth = usize::from(matches!(first, Token::Open(_)));
    while depth > 0 {
        match tokens.next() {
            Some(Token::Open(_)) => depth += 1,
            Some(Token::Close) => depth -= 1,
            Some(_) => {}
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use allocation_counter::measure;
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    /// The values and the objects in the lists of a tree.
    fn reference(value: &Value) -> (usize, usize) {
        let sum = |a: (usize, usize), b: (usize, usize)| (a.0 + b.0, a.1 + b.1);
        let item = |item: &Value| match item {
            Value::Array(_) | Value::Object(_) => sum((0, 1), reference(item)),
            _ => (1, 0),
        };
        match value {
            Value::Array(items) => items.iter().map(item).fold((0, 0), sum),
            Value::Object(members) => (members.iter())
                .filter(|(key, _)| *key != "args")
                .map(|(_, value)| reference(value))
                .fold((0, 0), sum),
            _ => (0, 0),
        }
    }

    fn trees() -> impl Strategy<Value = Value> {
        let text = || r#"args|attachments|rooms|[\[\]{}:,"\\]{0,3}"#;
        let leaf = prop_oneof![Just(Value::Null), text().prop_map(Value::from)];
        leaf.prop_recursive(5, 60, 5, move |inner| {
            let members = prop::collection::vec((text(), inner.clone()), 0..5);
            prop_oneof![
                prop::collection::vec(inner, 0..5).prop_map(Value::from),
                members.prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn every_item_outside_the_payloads_counts_once(tree in trees()) {
            for text in [tree.to_string(), format!("{tree:#}").replace("\": ", "\" : ")] {
                let tree: Value = serde_json::from_str(&text).unwrap();
                let outline = Outline::of_json(text.as_bytes());
                prop_assert_eq!((outline.values, outline.objects), reference(&tree));
            }
        }
    }

    #[test]
    fn only_payloads_and_attachments_may_be_long() {
        let long = format!("{:?}", "x".repeat(100));
        for (form, counts) in [
            (r#"{"args":[{"a":L}],"data":L}"#, false),
            (r#"{"attachments":["",L]}"#, false),
            (r#"{"attachments":L}"#, true),
            (r#"[{"attachments":[]},L]"#, true),
            (r#"{"args":[],"rooms":[L]}"#, true),
            (r#"["args",L]"#, true),
            ("{L:1}", true),
            ("L", true),
        ] {
            let outline = Outline::of_json(form.replace('L', &long).as_bytes());
            assert_eq!(outline.text_bytes == long.len(), counts, "{form}");
        }
    }

    #[test]
    fn the_start_of_malformed_input_counts_and_takes_no_memory() {
        let start = format!(r#"{{"rooms":[{}"#, "1,".repeat(10_000));
        for end in [&b""[..], b"\xff", b"}}}]"] {
            let json = [start.as_bytes(), end].concat();
            let used = measure(|| assert_eq!(Outline::of_json(&json).values, 10_000));
            assert_eq!(used.count_total, 0);
        }
    }
}
