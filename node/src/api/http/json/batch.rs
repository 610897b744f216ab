//! Finds the namespace of a batch without parsing all of it, so that a rejection is cheap.

use serde::Deserialize;

use crate::spelling;

pub(crate) const PATH: &str = "/v1/publish-batch";

#[derive(Deserialize)]
struct Publish {
    #[serde(default, deserialize_with = "spelling::optional")]
    namespace: String,
}

/// Returns the namespace of the first publish. The list is the only field of a valid body.
pub(crate) fn first_namespace(body: &[u8]) -> Option<String> {
    let list = body.splitn(2, |byte| *byte == b'[').nth(1)?;
    let first = Publish::deserialize(&mut serde_json::Deserializer::from_slice(list));
    Some(first.ok()?.namespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_publish_names_the_namespace() {
        let of = |body: &str| first_namespace(body.as_bytes());
        let body = r#"{"publishes": [ {"args":[{"namespace":"/x"}],"namespace":"/a"}, {"name"#;
        assert_eq!(of(body).unwrap(), "/a");
        assert_eq!(of(r#"{"publishes":[{},{"namespace":"/b"}]}"#).unwrap(), "");
        assert_eq!(
            [r#"{"publishes":[]}"#, "{}", "["].map(of),
            [None, None, None]
        );
    }
}
