mod namespaces;
mod overlaps;

use roomcast_types::limits;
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
["/o-{org}-{teams}/*"]
connect = { when = { sub = "ada" } }
["/roles"]
durable_subscribers = { when = { org = 7 } }
"news" = ["join", { allow = "publish", when = { teams = ["red"] }, events = ["a*"], bytes_max = 9 }]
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
fn claims_expand_to_rooms_and_missing_claims_grant_none() {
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
fn a_token_can_grant_extra_rooms_and_its_values_are_not_patterns() {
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
fn a_rooms_claim_applies_in_one_namespace() {
    let (bare, named) = (json!({ "r": "join" }), json!({ "/o-a": { "r": "join" } }));
    let (one, two) = (json!("a"), json!(["a", "b"]));
    let countless = Value::from_iter(0..=limits::GRANTED_ROOMS_MAX);
    let orgs = "['/o-{org}']\n['/staff']\nconnect.when.role = 'staff'";
    for (policy, org, rooms, namespace, is_granted, is_reported) in [
        (orgs, &one, &bare, "/o-a", true, false),
        (orgs, &two, &bare, "/o-a", false, true),
        (orgs, &countless, &bare, "/o-7", false, true),
        (orgs, &two, &named, "/o-a", true, false),
        (orgs, &two, &named, "/o-b", false, false),
        ("['/o-{org}/*']", &one, &bare, "/o-a/x", false, true),
        ("['/o-*']", &one, &bare, "/o-*", false, true),
        ("['/chat']", &one, &bare, "/chat", true, false),
        ("['/']\n['/chat']", &one, &bare, "/", true, false),
        ("['/']\n['/chat']", &one, &bare, "/chat", false, true),
    ] {
        let token = claims(json!({ "org": org, "rooms": rooms }));
        let permissions = Permissions::parse(policy).unwrap();
        let grants = permissions.grants(namespace, Some(&token)).unwrap();
        let grants = grants.unwrap();
        assert_eq!(
            (grants.rights("r").may_be_in(), !grants.ignored().is_empty()),
            (is_granted, is_reported),
            "{policy} {org} {rooms} {namespace}"
        );
    }
}

#[test]
fn a_token_that_expands_to_too_many_rooms_is_rejected() {
    let permissions = Permissions::parse("[\"/\"]\n\"{a}:{b}\" = \"join\"").unwrap();
    let numbers = |count: usize| (0..count).collect::<Vec<_>>();
    let token = |count| claims(json!({ "a": numbers(count), "b": numbers(count) }));
    const { assert!(limits::GRANTED_ROOMS_MAX >= 100 * 100) };
    assert!(permissions.grants("/", Some(&token(100))).is_ok());
    assert_eq!(permissions.grants("/", Some(&token(1000))), Err(TooMany));
}

#[test]
fn each_invalid_policy_file_is_rejected_with_the_location_and_the_reason() {
    for (file, wrong) in [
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
fn an_invalid_rule_is_rejected_with_its_line() {
    for (rule, problem) in [
        (r#"a = "publish""#, "duplicate key"),
        (r#"user:{sub} = "join""#, "not valid TOML"),
        (r#"b = { when = { x = 1 } }"#, "needs a quoted list"),
        (r#"b = []"#, "needs a quoted list"),
        (r#"b = { allow = "join", if = 1 }"#, "unknown key `if`"),
        (r#"b = { allow = "join", when = {} }"#, "needs claims"),
        (r#"b = { allow = "join", when = { x = [] } }"#, "for `x`"),
        (
            r#"b = { allow = "join", except = true }"#,
            "does not allow `publish`",
        ),
        (
            r#"b = { allow = "signal", volatile = false }"#,
            "only volatile events",
        ),
        (r#"b = { allow = "publish", bytes_max = 0 }"#, "positive"),
        (r#"b = { allow = "publish", except = [] }"#, "true or false"),
        (
            r#"b = { allow = "publish", events = "x y" }"#,
            "list of names",
        ),
        (
            r#"b = { allow = "publish", events = ["*x"] }"#,
            "list of names",
        ),
        (
            r#"guests.b = { allow = "join", when = { x = 1 } }"#,
            "guests have no token",
        ),
        ("durable_subscribers = 1", "needs true, false"),
    ] {
        let error = Permissions::parse(&format!("[\"/\"]\r\na = \"join\"\r\n{rule}")).unwrap_err();
        assert!(
            error.contains(problem) && error.ends_with("(line 3)"),
            "{error}"
        );
    }
}

fn may_join(rules: &str, token: &Value, room: &str) -> bool {
    let permissions = Permissions::parse(&format!("[\"/\"]\n{rules}")).unwrap();
    let grants = permissions.grants("/", Some(&claims(token.clone())));
    grants.unwrap().unwrap().rights(room).may_be_in()
}

#[test]
fn all_conditions_must_hold_and_any_listed_value_counts() {
    let token = json!({ "realm": { "roles": ["a", "b"] }, "verified": true, "level": 3 });
    for (when, holds) in [
        (r#"realm.roles = "b""#, true),
        (
            r#""realm.roles" = ["c", "a"], verified = true, level = 3"#,
            true,
        ),
        (r#"realm.roles = "a", verified = false"#, false),
        (r#"realm = "roles""#, false),
        ("banned = false", false),
    ] {
        let rule = format!(r#"r = {{ allow = "join", when = {{ {when} }} }}"#);
        assert_eq!(may_join(&rule, &token, "r"), holds, "{when}");
    }
}

#[test]
fn every_spelling_of_a_claim_grants_the_same() {
    let rules = "'o:{org}' = 'join'\nr = { allow = 'join', when = { x = [3, true] } }";
    for (token, room) in [
        (json!({ "org": 42.0 }), "o:42"),
        (json!({ "org": 42, "rooms": [] }), "o:42"),
        (json!({ "org": [null, "42"], "rooms": null }), "o:42"),
        (json!({ "x": 3.0 }), "r"),
        (json!({ "x": [true] }), "r"),
        (json!({ "rooms": { "7": "history\tjoin" } }), "7"),
    ] {
        assert!(may_join(rules, &token, room), "{token}");
    }
}

#[test]
fn a_rounded_number_or_an_unexpected_type_grants_nothing() {
    for value in [
        "25000000000000000001",
        "true",
        "null",
        "[[1]]",
        r#"{"a":true}"#,
    ] {
        let value: Value = serde_json::from_str(value).unwrap();
        let token = claims(json!({ "teams": value, "rooms": value }));
        let grants = Permissions::parse(FILE).unwrap().grants("/", Some(&token));
        assert_eq!(grants.unwrap().unwrap().may_be_in().0, ["lobby"], "{value}");
    }
}

#[test]
fn fuzz_policy_files() {
    let ada = claims(json!({ "sub": "ada", "teams": ["red", "blue"], "org": 7 }));
    roomcast_types::fuzz::run(2000, |mutator| {
        let Ok(permissions) = Permissions::parse(&mutator.text(FILE)) else {
            return false;
        };
        for namespace in ["/", "/roles", "/game-1", "/game-é", "/o-7-red/é"] {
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
