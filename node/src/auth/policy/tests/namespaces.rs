//! Tests which tokens may connect to which namespaces.

use super::*;

const UUID: &str = "123e4567-e89b-12d3-a456-426614174000";

fn admits(policy: &str, namespace: &str, token: Value) -> bool {
    let (policy, token) = (Permissions::parse(policy).unwrap(), claims(token));
    policy.grants(namespace, Some(&token)).unwrap().is_some()
}

#[test]
fn only_bound_and_named_restricted_namespaces_have_a_customer() {
    let when = "connect = { when = { org = 'a' } }";
    let policy = format!(
        "['/b']\n['/o-{{org}}']\n['/p-{{org}}/*']\n['/']\n{when}\n['/a']\n{when}\n['/x*']\n{when}"
    );
    let policy = Permissions::parse(&policy).unwrap();
    for namespace in ["/o-a", "/p-a/1", "/p-a/2"] {
        assert_eq!(policy.customer(namespace), Some(("org", "a")));
    }
    assert_eq!(policy.customer("/a"), Some(("", "/a")));
    for namespace in ["/", "/b", "/x1", "/unlisted"] {
        assert_eq!(policy.customer(namespace), None);
    }
}

#[test]
fn a_bound_namespace_admits_only_its_owner() {
    let policy = "['/*']\n['/*-notifications']\n['/o-{org}']\n['/o-{org}-admin']\n['/p-{org}-*']";
    let of_uuid = format!("/p-{UUID}-chat");
    for (namespace, owner, others) in [
        (
            "/o-a",
            json!(["b", "a"]),
            json!(["A", "*", "", "a ", "{org}", [["a"]], { "a": 1 }]),
        ),
        ("/o-42", json!(42.0), json!([4, "042", 42.5])),
        ("/o-true", json!("true"), json!([true, null])),
        ("/o-a-admin", json!("a"), json!(["a-admin"])),
        ("/o-a-b-admin", json!("a-b"), json!(["a"])),
        ("/o-a-notifications", json!("a-notifications"), json!(["a"])),
        ("/p-é-b-c", json!("é"), json!(["é-b"])),
        (of_uuid.as_str(), json!(UUID), json!(["123e4567"])),
    ] {
        assert!(
            admits(policy, namespace, json!({ "org": owner })),
            "{namespace}"
        );
        for other in others.as_array().unwrap() {
            let token = json!({ "org": other, "rooms": { "r": "join" } });
            assert!(!admits(policy, namespace, token), "{namespace} {other}");
        }
    }
    for org in ["*", "a*", "a/chat"] {
        assert!(!admits(policy, &format!("/o-{org}"), json!({ "org": org })));
    }
}

#[test]
fn only_a_more_specific_section_lifts_a_restriction() {
    for restricted in ["['/o-{org}']", "['/o-*']\nconnect.when.org = 'a'"] {
        for (other, lifts) in [
            ("*", false),
            ("/*-a-long-name", false),
            ("/o-*-long-name", false),
            ("/o-a*", true),
            ("/o-a-long-name", true),
        ] {
            let policy = format!("{restricted}\n['{other}']");
            assert_eq!(
                admits(&policy, "/o-a-long-name", json!({})),
                lifts,
                "{policy}"
            );
        }
    }
}

#[test]
fn every_claim_of_the_header_and_of_connect_must_fit() {
    let policy = "['/{org}/*']\n['/{org}/{team}']\nconnect.when.scope = 'chat'";
    for (org, team, scope, is_admitted) in [
        ("a", "t", "openid chat", true),
        ("b", "t", "chat", false),
        ("a", "u", "chat", false),
        ("a", "t", "openid chatter", false),
    ] {
        let token = json!({ "org": org, "team": team, "scope": scope });
        assert_eq!(admits(policy, "/a/t", token), is_admitted);
    }
    let policy = "['/']\nconnect.when.org = 'a'";
    assert!(!admits(policy, "/", json!({ "org": "not a" })));
}

#[test]
fn a_restricted_namespace_admits_no_guests() {
    for (section, is_open) in [
        ("['/{org}']", false),
        ("['/a']\nconnect.when.org = 'a'", false),
        ("['/a']\nconnect = false", false),
        ("['/a']\nconnect = true", true),
    ] {
        let policy =
            Permissions::parse(&format!("{section}\nguests = {{}}\n['/*'.guests]")).unwrap();
        assert_eq!(policy.takes_guests("/a"), is_open);
        assert_eq!(policy.grants("/a", None).unwrap().is_some(), is_open);
    }
}

#[test]
fn released_forms_keep_their_meaning() {
    for rule in ["'join'", "['join']", "{ allow = 'join', when.n = 1 }"] {
        let rules = format!("connect = {rule}");
        assert!(may_join(&rules, &json!({ "n": 1 }), "connect"));
        assert!(admits(&format!("['/']\n{rules}"), "/", json!({})));
    }
    for name in ["/a{", "/a{}", "/a{{b}}"] {
        assert!(admits(&format!("['{name}']"), name, json!({})));
    }
}

#[test]
fn an_ambiguous_header_or_an_invalid_condition_is_rejected() {
    for (policy, problem) in [
        ("['/{org}*']", "needs a separator"),
        ("['/{a}{b}']", "needs a separator"),
        ("['/*/{org}']", "not at its end"),
        ("['/o-{a}']\n['/o-{b}']", "the same names"),
        ("['/']\nconnect.org = 'a'", "needs true, false"),
        ("['/']\nconnect.when = {}", "needs claims"),
    ] {
        let error = Permissions::parse(policy).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn one_condition_of_a_list_admits_a_token() {
    let list = "[{ when = { org = 'a', paid = true } }, { when.role = 'support' }]";
    for (key, action) in [
        ("connect", Action::Connect),
        ("durable_subscribers", Action::Subscribe),
    ] {
        let policy = Permissions::parse(&format!("['/']\n{key} = {list}")).unwrap();
        let explain = |token| policy.explain("/", Some(&claims(token)), action).unwrap();
        assert!(explain(json!({ "org": "a", "paid": true })).is_allowed);
        assert!(explain(json!({ "org": "b", "role": "support" })).is_allowed);
        let denied = explain(json!({ "org": "a" }));
        let reason = r#"`paid` must be "true", or the claim `role` must be "support""#;
        assert!(
            !denied.is_allowed && denied.reasons[0].ends_with(reason),
            "{denied:?}"
        );
        assert_eq!(policy.excludes("/", None), key == "connect");
    }
}

#[test]
fn the_error_for_a_restriction_never_suggests_rights() {
    for line in [
        "connect = []",
        "connect = 1",
        "connect = 'false'",
        "connect = [true, { when.a = 1 }]",
        "connect = [{ wehn.a = 1 }]",
        "connect = [{ when.a = 1 }, { allow = 'join', when.a = 2 }]",
        "connect = { allow = true, when.a = 1 }",
        "conect = { when.a = 1 }",
        "Connect = false",
        "guests.connect = false",
        "durable-subscribers = false",
    ] {
        let error = Permissions::parse(&format!("['/']\n{line}")).unwrap_err();
        assert!(
            !error.contains("publish") && error.ends_with("(line 2)"),
            "{error}"
        );
    }
}
