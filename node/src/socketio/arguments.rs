//! Converts the arguments of events and acknowledgements between Rust types and JSON arrays.
//!
//! - `answer`: acknowledgements.
//! - `binary`: binary attachments as serde values.
//! - `read`: deserializes a client's arguments.
//! - `shape`: detects how many arguments a value stands for.
//!
//! A tuple is several arguments, `()` is none, and any other value is one, including `null`. A
//! client may omit trailing optional arguments. Extra arguments are ignored, as in JavaScript.

mod answer;
mod binary;
mod read;
mod shape;

pub use answer::{Answer, Answers};
pub use binary::Binary;
use bytes::Bytes;
pub use read::ArgumentError;
pub(crate) use read::read;
use serde::Serialize;
use shape::Shape;

/// Encodes an event as a JSON array that starts with its name, and returns its attachments.
pub(crate) fn event<A: Serialize + ?Sized>(
    name: &str,
    args: &A,
) -> Result<(Bytes, Vec<Bytes>), serde_json::Error> {
    let (event, attachments) = binary::written(|| event_alone(name, args));
    Ok((event?, attachments))
}

/// Encodes an event that cannot have attachments.
pub(crate) fn event_alone<A: Serialize + ?Sized>(
    name: &str,
    args: &A,
) -> Result<Bytes, serde_json::Error> {
    let mut text = vec![b'['];
    serde_json::to_writer(&mut text, name)?;
    let before = text.len();
    text.push(b',');
    write(&mut text, args)?;
    if text.len() == before + 1 {
        text.truncate(before);
    }
    text.push(b']');
    Ok(text.into())
}

/// Encodes an acknowledgement as a JSON array with attachments.
pub(crate) fn answer<A: Serialize + ?Sized>(args: &A) -> Result<Answer, serde_json::Error> {
    let mut text = vec![b'['];
    let (written, attachments) = binary::written(|| write(&mut text, args));
    written?;
    text.push(b']');
    let data = text.into();
    Ok(Answer { data, attachments })
}

/// Writes the arguments, separated by commas.
fn write<A: Serialize + ?Sized>(text: &mut Vec<u8>, args: &A) -> Result<(), serde_json::Error> {
    match Shape::of(args) {
        Shape::None => Ok(()),
        Shape::One => serde_json::to_writer(text, args),
        Shape::Many => {
            let list = serde_json::to_vec(args)?;
            text.extend_from_slice(&list[1..list.len() - 1]);
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_tuple_is_several_arguments_and_anything_else_is_one() {
        let event = |args: &dyn erased::Args| args.event();
        for (args, expected) in [
            (&() as &dyn erased::Args, r#"["e"]"#),
            (&"text", r#"["e","text"]"#),
            (&("a", 1, true), r#"["e","a",1,true]"#),
            (&(json!([1, 2]),), r#"["e",[1,2]]"#),
            (&vec![1, 2], r#"["e",[1,2]]"#),
            (&[1, 2], r#"["e",1,2]"#),
            (&None::<u8>, r#"["e",null]"#),
            (&Value::Null, r#"["e",null]"#),
            (&&Value::Null, r#"["e",null]"#),
            (&&(), r#"["e"]"#),
            (&Some((1, 2)), r#"["e",[1,2]]"#),
            (&json!({ "a": 1 }), r#"["e",{"a":1}]"#),
            (&&&("a", "b"), r#"["e","a","b"]"#),
        ] {
            assert_eq!(event(args), expected);
        }
        let answer = |args: &dyn erased::Args| args.answer();
        assert_eq!(answer(&()), "[]");
        assert_eq!(answer(&Value::Null), "[null]");
        assert_eq!(answer(&(1, "x")), r#"[1,"x"]"#);
    }

    #[test]
    fn binary_values_round_trip_as_attachments() {
        type Args = (Binary, BTreeMap<String, Vec<Binary>>, Option<Binary>);
        let (first, second) = (Binary::from(vec![b'a']), Binary::from(vec![0, 255]));
        assert_eq!(super::answer(&first).unwrap().attachments, ["a"]);
        let deep = BTreeMap::from([("b".to_owned(), vec![second, first.clone()])]);
        let sent: Args = (first, deep, None);
        let answer = answer(&sent).unwrap();
        let placeholder = |number| format!(r#"{{"_placeholder":true,"num":{number}}}"#);
        let [a, b, c] = [0, 1, 2].map(placeholder);
        assert_eq!(answer.data, format!(r#"[{a},{{"b":[{b},{c}]}},null]"#));
        assert_eq!(answer.attachments, [&b"a"[..], &[0, 255], b"a"]);
        assert_eq!(answer.read::<Args>(), Ok(sent.clone()));

        // Without attachments, binary is serialized as JSON serializes bytes.
        let alone = event_alone("e", &sent.1).unwrap();
        assert_eq!(alone, r#"["e",{"b":[[0,255],[97]]}]"#);
        let read =
            serde_json::from_slice::<(String, BTreeMap<String, Vec<Binary>>)>(&alone).unwrap();
        assert_eq!(read.1, sent.1);
    }

    #[test]
    fn a_non_binary_argument_is_rejected_where_binary_is_expected() {
        let read = |text: &'static str| {
            let args = [Bytes::from_static(text.as_bytes())];
            let attachments = [Bytes::from_static(b"!")];
            let read = super::read::<Binary>(&args, &attachments);
            read.map_err(|error| error.to_string())
        };
        assert_eq!(
            read(r#"{"num":0,"_placeholder":true}"#),
            Ok(Binary::from(vec![b'!']))
        );
        for (text, words) in [
            (
                r#""text""#,
                "argument 1: invalid type: string \"text\", expected binary",
            ),
            (r#"{"a":1}"#, "argument 1: an object, expected binary"),
            (
                r#"{"_placeholder":true,"num":1}"#,
                "argument 1: an object, expected binary",
            ),
        ] {
            assert_eq!(read(text), Err(words.to_owned()));
        }
    }

    #[test]
    fn a_value_that_cannot_be_serialized_as_json_is_an_error() {
        let keys = std::collections::BTreeMap::from([((1, 2), 3)]);
        assert!(answer(&keys).is_err());
        assert!(event("e", &("fine", keys)).is_err());
    }

    /// Values of different types in one table.
    mod erased {
        use super::super::{answer, event};

        pub(super) trait Args {
            fn event(&self) -> String;
            fn answer(&self) -> String;
        }

        impl<T: serde::Serialize> Args for T {
            fn event(&self) -> String {
                String::from_utf8(event("e", self).unwrap().0.to_vec()).unwrap()
            }

            fn answer(&self) -> String {
                String::from_utf8(answer(self).unwrap().data.to_vec()).unwrap()
            }
        }
    }
}
