//! Builds the paths of requests for diagnostics, for the command line and for gateways.

/// Percent-encodes one byte of a query value.
pub(crate) fn percent_encode(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() || b"-_.~/".contains(&byte) {
        return char::from(byte).to_string();
    }
    format!("%{byte:02X}")
}

/// Returns the path of a request for an explanation.
pub(crate) fn explain_path(
    namespace: &str,
    [socket, identity, offset, key]: [Option<&str>; 4],
) -> String {
    let parameters = [
        ("namespace", Some(namespace)),
        ("socket", socket),
        ("identity", identity),
        ("offset", offset),
        ("key", key),
    ];
    let given = parameters.into_iter().filter_map(|(name, value)| {
        let value: String = value?.bytes().map(percent_encode).collect();
        Some(format!("{name}={value}"))
    });
    format!("/v1/explain?{}", Vec::from_iter(given).join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_survives_its_way_through_a_query() {
        let text: String = "/a b&ü".bytes().map(percent_encode).collect();
        assert_eq!(text, "/a%20b%26%C3%BC");
    }
}
