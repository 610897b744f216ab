//! Checks the version that a node states (docs/reference/versions.md).

use serde_json::Value;

/// The oldest nodes that have everything this crate uses.
const NEEDED: (u32, u32) = (0, 5);

/// Describes the problem if the `roomcast:session` with these arguments is from an older node.
pub(super) fn describe_mismatch(args: &[Value]) -> Option<String> {
    let stated = args.first().and_then(|it| parse(it["version"].as_str()?));
    let found = match stated {
        Some(version) if version >= NEEDED => return None,
        Some((major, minor)) => format!("{major}.{minor}"),
        None => "0.4 or earlier".to_owned(),
    };
    let (major, minor) = NEEDED;
    Some(format!(
        "the node runs Roomcast {found}, but this client needs {major}.{minor} or later; upgrade \
         the nodes, and connect again"
    ))
}

fn parse(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
