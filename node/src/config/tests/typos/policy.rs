//! Mistypes policy files, and compares what a set of clients may do.

use std::collections::BTreeSet;

use serde_json::json;

use super::{assert_none, only_change, typos};
use crate::auth::jwt::Claims;
use crate::auth::policy::{EventFacts, Room};
use crate::config::Permissions;

/// Each file, after the namespaces that its application uses.
const FILES: [(&[&str], &str); 4] = [
    (
        &["/org-acme", "/org-acme/admin"],
        r#"["/*"]
"*" = "join"
["/org-{org}"]
"*" = "join history"
["/org-{org}/admin"] # staff
connect = { when = { role = "admin" } }
"*" = "join publish"
"#,
    ),
    (
        &["/acme", "/closed"],
        r#"["/acme"]
connect = [{ when = { org = "acme", paid = true } }, { when = { role = "admin" } }]
"*" = "join history"
["/closed"]
connect = false
["/*"]
"#,
    ),
    (
        &["/"],
        r#"["/"]
durable_subscribers = { when = { role = "admin" } }
"user:{sub}" = "joined history"
"{org}:*" = "join"
"dm:*" = { allow = "", volatile = false }
["/".guests]
"news" = "join"
"#,
    ),
    (
        &["/"],
        r#"["/"]
"news" = [
  "join",
  { allow = "publish", when = { role = "admin" }, events = ["chat"], bytes_max = "4KiB" },
]
"dm:*" = { allow = "publish", except = false, bytes_max = 4096 }
"#,
    ),
];
const ROOMS: [&str; 6] = ["news", "news2", "user:ada", "user:ada:1", "acme:1", "dm:7"];
const CONNECT: &str = "connect";

/// Returns every allowed action, after its namespace and client.
fn access<'a>(policy: &Permissions, namespaces: &[&'a str]) -> BTreeSet<(&'a str, usize, String)> {
    let clients = [
        json!(null),
        json!({ "sub": "ada", "org": "acme", "paid": true, "role": "admin" }),
        json!({ "sub": "bob", "org": "acme", "paid": false, "role": "user" }),
        json!({ "sub": "eve", "org": "dm", "paid": true }),
        json!({ "sub": "max", "org": "other", "role": "admin" }),
        json!({ "sub": "new", "org": "", "role": "", "rooms": { "dm:7": "publish" } }),
    ];
    let chat = EventFacts {
        name: "chat",
        bytes: 1,
        excludes_others: false,
        is_volatile: false,
    };
    let events = [
        chat,
        EventFacts {
            name: "chat2",
            ..chat
        },
        EventFacts {
            bytes: 4097,
            ..chat
        },
        EventFacts {
            excludes_others: true,
            ..chat
        },
        EventFacts {
            is_volatile: true,
            ..chat
        },
    ];
    let mut all = BTreeSet::new();
    for (client, claims) in clients.iter().enumerate() {
        let claims = claims.as_object().cloned().map(Claims::new);
        for &namespace in namespaces {
            let mut allow = |action: String| all.insert((namespace, client, action));
            // A backend gets every client that is not excluded, even in an unlisted namespace.
            if !policy.excludes(namespace, claims.as_ref()) {
                allow(CONNECT.to_owned());
            }
            let Some(grants) = policy.grants(namespace, claims.as_ref()).unwrap() else {
                continue;
            };
            allow("receive broadcasts".to_owned());
            if policy.allows_subscriber(namespace, claims.as_ref()) {
                allow("subscribe".to_owned());
            }
            for room in ROOMS {
                for right in grants.rights(room).to_string().split_whitespace() {
                    allow(format!("{right} {room}"));
                }
                for (index, event) in events.into_iter().enumerate() {
                    if grants.check_publish(Room::Named(room), event).is_ok() {
                        allow(format!("event {index} {room}"));
                    }
                }
            }
        }
    }
    all
}

/// Whether an author could have meant the new file. Either a whole line has become a comment, or
/// one number or quoted name has become another. A changed key or structure never counts.
fn is_ordinary(old: &str, new: &str) -> bool {
    let statements = |text: &str| -> Vec<String> {
        let lines = text.lines().filter_map(|line| line.split('#').next());
        lines
            .map(|line| line.trim().to_owned())
            .filter(|line| !line.is_empty())
            .collect()
    };
    let (before, after) = (statements(old), statements(new));
    if after.len() + 1 == before.len() && after.iter().all(|line| before.contains(line)) {
        return true;
    }
    let [old, new] = [old, new].map(|text| text.split('"').collect::<Vec<_>>());
    match only_change(&old, &new) {
        None => false,
        Some((index, old, new)) if index % 2 == 0 => {
            let syntax = |text: &str| text.replace(|c: char| c.is_numeric() || c == ' ', "");
            old.contains(char::is_numeric) && syntax(old) == syntax(new)
        }
        Some((_, old, new)) if old.starts_with('/') => is_namespace(new),
        // The names of rooms and events are free text.
        Some((_, _, new)) => !new.is_empty() && new.trim() == new && new.is_ascii(),
    }
}

/// Whether a header is a path of names, wildcards and whole claims.
fn is_namespace(header: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty()
            && word
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.:;=#*".contains(c))
    };
    let claim = header.split_once('{').and_then(|(before, rest)| {
        let (claim, after) = rest.split_once('}')?;
        claim
            .split('/')
            .any(is_word)
            .then(|| format!("{before}x{after}"))
    });
    let path = claim.as_deref().unwrap_or(header);
    path == "/"
        || path
            .strip_prefix('/')
            .unwrap_or(path)
            .split(['/', ' ', '\''])
            .all(is_word)
}

#[test]
fn a_typo_in_a_policy_never_widens_access_silently() {
    let mut rejected = 0;
    for (namespaces, file) in FILES {
        let policy = Permissions::parse(file).unwrap();
        assert_eq!(policy.clone().checked().err(), None);
        let intended = access(&policy, namespaces);
        let mut failures = Vec::new();
        // After an error, an author may write a condition like the file's other rules.
        let with_rights = |text: &str| text.replace("{ when", "{ allow = \"join\", when");
        let attempts = typos(file)
            .into_iter()
            .map(|text| match Permissions::parse(&text) {
                Ok(_) => text,
                Err(_) => with_rights(&text),
            });
        for text in attempts.chain([with_rights(file)]) {
            let Ok(policy) = Permissions::parse(&text) else {
                continue;
            };
            if is_ordinary(file, &text) {
                continue;
            }
            let gained = &access(&policy, namespaces) - &intended;
            if gained.is_empty() {
                continue;
            }
            match policy.checked().is_err() {
                true => rejected += 1,
                false => failures.push(text),
            }
        }
        assert_none(file, &failures);
    }
    assert!(rejected > 500, "only {rejected} typos widen access");
}
