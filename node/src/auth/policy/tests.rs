use roomcast_core::limits;
use serde_json::{Value, json};

use super::*;

const FILE: &str = r#"
["/"]
"lobby"           = "join publish history"
"user:{sub}"      = "joined history"
"team:{teams}"    = "join, publish members history"
"{org}/{teams}/*" = "join"
"{{braces}}"      = "members"
"{socket}"        = "publish"
["/".guests]
"lobby"           = "join history"
["/game-*"]
"*"               = "join presence"
["/game-1"]
"#;

fn claims(value: Value) -> Claims {
    match value {
        Value::Object(all) => Claims::new(all),
        other => panic!("{other}"),
    }
}

/// Returns a client's rights, one line per room.
fn lines(namespace: &str, who: Option<Value>) -> Option<Vec<String>> {
    let permissions = Permissions::parse(FILE).unwrap();
    let claims = who.map(claims);
    let grants = permissions.grants(namespace, claims.as_ref()).unwrap()?;
    let lines = grants
        .lines()
        .map(|(room, rights)| format!("{room}: {rights}"));
    Some(lines.collect())
}

#[test]
fn claims_become_rooms_and_what_is_missing_gives_none() {
    let ada = json!({ "sub": "ada", "teams": ["red", "b*"], "org": 7 });
    let expected = [
        "lobby: join publish history",
        "team:b*: join publish members history",
        "team:red: join publish members history",
        "user:ada: history joined",
        "{braces}: members",
        "7/b*/*: join",
        "7/red/*: join",
        "{socket}: publish",
    ];
    assert_eq!(lines("/", Some(ada)).unwrap(), expected);
    // An empty claim or an object must not expand to a room that unrelated users share.
    let nobody = json!({ "sub": "", "teams": { "a": 1 } });
    let expected = [
        "lobby: join publish history",
        "{braces}: members",
        "{socket}: publish",
    ];
    assert_eq!(lines("/", Some(nobody)).unwrap(), expected);
}

#[test]
fn guests_and_namespaces_have_rules_of_their_own() {
    assert_eq!(lines("/", None).unwrap(), ["lobby: join history"]);
    assert_eq!(
        lines("/game-2", Some(json!({}))).unwrap(),
        ["*: join presence"]
    );
    assert!(lines("/game-1", Some(json!({}))).unwrap().is_empty());
    assert_eq!(lines("/game-2", None), None, "no guests");
    assert_eq!(lines("/other", Some(json!({}))), None, "not listed");
}

#[test]
fn a_token_may_give_more_and_its_text_is_no_pattern() {
    let rooms = json!({ "order:7": "join history later", "all*": "join", "lobby": "members" });
    let permissions = Permissions::parse(FILE).unwrap();
    let token = claims(json!({ "sub": "ada", "rooms": rooms, "teams": "x*" }));
    let grants = permissions.grants("/", Some(&token)).unwrap().unwrap();
    for (room, rights) in [
        ("order:7", "join history"),
        ("order:77", ""),
        ("all*", "join"),
        ("allies", ""),
        ("lobby", "join publish members history"),
        ("team:x*", "join publish members history"),
        ("team:xy", ""),
    ] {
        assert_eq!(grants.rights(room).to_string(), rights, "{room}");
    }
    assert_eq!(grants.joined().collect::<Vec<_>>(), ["user:ada"]);
    let (rooms, prefixes) = grants.may_be_in();
    assert_eq!(rooms, ["all*", "lobby", "order:7", "team:x*", "user:ada"]);
    assert!(prefixes.is_empty());
}

#[test]
fn a_token_that_stands_for_too_many_rooms_is_refused() {
    let permissions = Permissions::parse("[\"/\"]\n\"{a}:{b}\" = \"join\"").unwrap();
    let numbers = |count: usize| (0..count).collect::<Vec<_>>();
    let token = |count| claims(json!({ "a": numbers(count), "b": numbers(count) }));
    const { assert!(limits::GRANTED_ROOMS_MAX >= 100 * 100) };
    assert!(permissions.grants("/", Some(&token(100))).is_ok());
    assert_eq!(permissions.grants("/", Some(&token(1000))), Err(TooMany));
}

#[test]
fn each_wrong_file_says_where_and_what_would_be_right() {
    for (file, wrong) in [
        ("", "has no namespace"),
        ("[\"/\"", "is not valid TOML"),
        (
            "lobby = \"join\"",
            "has the namespace `lobby`, which does not start with a slash",
        ),
        ("\"/\" = \"join\"", "has `/` outside of a namespace"),
        (
            "[\"/\"]\na = \"jion\"",
            "/: `a` has the unknown right `jion`; expected: join publish",
        ),
        ("[\"/\"]\na = 7", "/: `a` needs a quoted list of rights"),
        (
            "[\"/\"]\n\"a*b\" = \"join\"",
            "/: `a*b` has a * that is not at its end",
        ),
        ("[\"/\"]\n\"a{\" = \"join\"", "/: `a{` has a brace without"),
        (
            "[\"/\"]\n\"a{}\" = \"join\"",
            "/: `a{}` has a brace without",
        ),
        ("[\"/\"]\n\"a}\" = \"join\"", "/: `a}` has a brace without"),
        ("[\"/\"]\n\"\" = \"join\"", "/: `` is not a valid room name"),
        ("[\"/\"]\n\"a*\" = \"joined\"", "/: `a*` matches many rooms"),
        (
            "[\"/\"]\n\"x{socket}\" = \"publish\"",
            "combines {socket} with other text",
        ),
        (
            "[\"/\"]\n\"{socket}\" = \"join\"",
            "/: `{socket}` matches the private rooms of sockets",
        ),
        (
            "[\"/\".guests]\n\"u:{sub}\" = \"join\"",
            "/: guests: `u:{sub}` refers to the claim `sub`",
        ),
    ] {
        let refused = Permissions::parse(file).unwrap_err();
        assert!(refused.contains(wrong), "{file}: {refused}");
    }
}

#[test]
fn fuzz_policy_files() {
    let ada = claims(json!({ "sub": "ada", "teams": ["red", "blue"], "org": 7 }));
    roomcast_core::fuzz::run(2000, |mutator| {
        let Ok(permissions) = Permissions::parse(&mutator.text(FILE)) else {
            return false;
        };
        for namespace in ["/", "/game-1", "/game-é"] {
            drop(permissions.missing(namespace, &ada));
            for claims in [Some(&ada), None] {
                if let Ok(Some(grants)) = permissions.grants(namespace, claims) {
                    assert!(grants.lines().count() <= limits::GRANTED_ROOMS_MAX + 1);
                }
            }
        }
        true
    });
}
