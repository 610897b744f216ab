//! Tests that a claim's value never opens the rooms of another value.

use std::collections::BTreeSet;
use std::ops::Range;

use roomcast_types::fuzz::Mutator;

use super::*;

const UUID: &str = "12345678-e89b-12d3-a456-426614174000";

/// Only patterns with a claim grant `join`.
fn policy<'a>(patterns: impl Iterator<Item = &'a str>) -> Permissions {
    let line = |pattern: &str| match pattern.contains('{') {
        true => format!("{pattern:?} = 'join'\n"),
        false => format!("{pattern:?} = 'members'\n"),
    };
    let lines = String::from_iter(patterns.map(line).collect::<BTreeSet<_>>());
    Permissions::parse(&format!("['/']\n{lines}")).unwrap()
}

fn admits(policy: &Permissions, token: Value, room: &str) -> bool {
    let grants = policy.grants("/", Some(&claims(token)));
    grants.unwrap().unwrap().rights(room).may_be_in()
}

#[test]
fn a_contested_room_belongs_to_one_value() {
    // The patterns, the room, the value of its owner and the value of an intruder.
    for case in [
        "o:{v}:* o:acme:billing:x acme acme:billing",
        "o:{v}::* o:acme:::x acme acme:",
        "o:{v},o:{v}:admin o:acme:admin acme acme:admin",
        "{v}:*,user:{w} user:ada ada user",
        "{v}-chat,{v}-admin-chat acme-admin-chat acme acme-admin",
        "{v}-chat,admin-{v}-chat admin-acme-chat acme admin-acme",
        "org-{v},org-{w}-billing org-acme-billing acme acme-billing",
        "org:{v}* org:12 12 1",
        "org:{v}* org:12:chat 12 12:chat",
        "org:{v}* org:acme-corp/chat acme-corp acme",
        "org:{v}* org:UUIDx UUID UUIDx",
        "{v}-* UUID-x UUID 12345678",
        "{v}-* 12345678-x-y 12345678 12345678-x",
    ] {
        let case = case.replace("UUID", UUID);
        let [patterns, room, owner, intruder] = case.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{case}");
        };
        let policy = policy(patterns.split(','));
        let enters = |value| admits(&policy, json!({ "v": value, "w": value }), room);
        assert_eq!((enters(owner), enters(intruder)), (true, false), "{case}");
    }
}

#[test]
fn a_line_without_claims_reserves_its_beginning() {
    let policy = policy("{v}:* staff:* team:{w} team:red *".split(' '));
    assert!(admits(&policy, json!({ "w": "red" }), "team:red"));
    let token = json!({ "v": ["acme", "staff"] });
    assert!(admits(&policy, token.clone(), "acme:chat"));
    assert!(!admits(&policy, token.clone(), "staff:chat"));
    let notes = policy.ignored_values("/", Some(&claims(token))).concat();
    assert!(
        notes.contains(r#"ignores "staff" in the claim `v`"#),
        "{notes}"
    );
    assert!(notes.contains("staff:*"), "{notes}");
}

#[test]
fn a_value_with_a_separator_does_not_reach_a_line_without_claims() {
    let policy = policy("org:{v} org:acme:billing org:staff:*".split(' '));
    for (value, enters) in [("acme:billing", false), ("staff:hr", false), ("a:b", true)] {
        let room = format!("org:{value}");
        assert_eq!(admits(&policy, json!({ "v": value }), &room), enters);
    }
}

#[test]
fn no_value_names_the_private_room_of_a_socket() {
    let id = roomcast_types::ids::Entropy::from_seed(1)
        .socket_id()
        .to_string();
    assert!(!may_join("'{v}' = 'joined'", &json!({ "v": id }), &id));
}

#[test]
fn ordinary_values_keep_their_rooms() {
    for patterns in [
        "{v}:* user:{v} {v}:user:{w} lobby *",
        "{v}-chat {v}-admin-chat",
        "org-{v} org-{w}-billing org-*",
        "o:{v} o:{w} o:{v}:* o:{v}:{w} o:{w}:admin",
        "{v} {v}/{w}/* user_{v}",
        "org:{v}*",
    ] {
        let policy = policy(patterns.split(' '));
        for value in [UUID, "a.b-c+d@e.example", "auth0|123", "12345678", "é-1"] {
            for pattern in patterns.split(' ').filter(|it| it.contains('{')) {
                let room = pattern.replace("{v}", value).replace("{w}", value);
                let token = json!({ "v": value, "w": value });
                assert!(admits(&policy, token, &room.replace('*', ":x")), "{room}");
            }
        }
    }
}

/// Generates a pattern in which `?` stands for a claim.
fn shape(random: &mut Mutator) -> String {
    let choices: [&[&str]; 5] = [
        &["", "", "a", "a:", "a-", "1"],
        &["?"],
        &["", ":", "-", "-a", ":a:", "-b-a"],
        &["", "", "?", "?-a"],
        &["", "", "*", ":*"],
    ];
    choices.map(|all| *random.pick(all)).concat()
}

/// Tries every way to cut `room` into the values of a shape. Returns the ranges of the values, and
/// the position at which the `*` begins.
fn cuts(shape: &str, room: &str, at: usize) -> Vec<(Vec<Range<usize>>, usize)> {
    match shape.split_at(shape.len().min(1)) {
        ("", _) if at < room.len() => Vec::new(),
        ("" | "*", _) => vec![(Vec::new(), at)],
        ("?", rest) => {
            let mut all = Vec::new();
            for end in at + 1..=room.len() {
                for (mut values, star) in cuts(rest, room, end) {
                    values.insert(0, at..end);
                    all.push((values, star));
                }
            }
            all
        }
        (text, rest) if room[at..].starts_with(text) => cuts(rest, room, at + 1),
        _ => Vec::new(),
    }
}

/// The oracle does not know which value should win. It tries every token that could spell a room,
/// and requires that the admitted tokens agree on the values in the room's name.
#[test]
fn fuzz_overlapping_patterns_give_no_room_to_two_values() {
    roomcast_types::fuzz::run(1000, |random| {
        let shapes = [(); 3].map(|()| shape(random));
        let named = shapes.iter().enumerate().map(|(line, shape)| {
            let first = shape.replacen('?', &format!("{{c{line}0}}"), 1);
            first.replace('?', &format!("{{c{line}1}}"))
        });
        let policy = policy(named.collect::<Vec<_>>().iter().map(String::as_str));
        let mut room = shapes[0].clone();
        for _ in 0..3 {
            let pieces = ["a", "b", "a", "1", ":", "-", "-a", "-b", "/", UUID];
            let value: String = (0..=random.below(2))
                .map(|_| *random.pick(&pieces))
                .collect();
            room = room.replacen(['?', '*'], &value, 1);
        }
        let mut admitted = Vec::new();
        for (line, shape) in shapes.iter().enumerate() {
            for (values, star) in cuts(shape, &room, 0) {
                let token = values.iter().enumerate();
                let token = token.map(|(at, value)| (format!("c{line}{at}"), &room[value.clone()]));
                if admits(&policy, token.collect(), &room) {
                    admitted.push((values, star));
                }
            }
        }
        for (values, star) in &admitted {
            for other in admitted.iter().flat_map(|(others, _)| others) {
                let agrees = values.contains(other) || other.start >= *star;
                assert!(agrees, "{shapes:?} share {room}: {values:?}, {other:?}");
            }
        }
        // A prefix is ignored as a whole, and adjacent claims cannot be told apart.
        let is_plain = |shape: &String| !shape.contains('*') && !shape.contains("??");
        let needs_owner = shapes.iter().all(is_plain);
        assert!(
            !needs_owner || !admitted.is_empty(),
            "{shapes:?} lose {room}"
        );
        !admitted.is_empty()
    });
}
