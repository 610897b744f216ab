//! Tests where a token may be sent.

use http::HeaderMap;
use http::HeaderValue;
use http::header::HeaderName;
use serde_json::json;

use crate::auth::tokens::*;

/// Tokens with only a `sub`, and without a valid signature.
const ANN: &str = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.x";
const BOB: &str = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJib2IifQ.x";

fn handshake(query: &[(&str, &str)], headers: &[(&'static str, &str)]) -> Handshake {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        let value = HeaderValue::from_str(value).unwrap();
        map.append(HeaderName::from_static(name), value);
    }
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    Handshake::new(
        query.iter().map(own).collect(),
        &map,
        ([127, 0, 0, 1], 7).into(),
    )
}

/// Returns the token, or the error's code and message.
fn find_in(auth: &Value, query: &[(&str, &str)], headers: &[(&'static str, &str)]) -> String {
    let cookie = TokenCookie {
        name: "session".to_owned(),
    };
    match find_in_request(auth, &handshake(query, headers), Some(&cookie)) {
        Ok(token) => token.unwrap_or_default(),
        Err(VerifyError::Rejected { code, message }) => format!("{code}: {message}"),
        Err(VerifyError::Unavailable) => unreachable!(),
    }
}

#[test]
fn auth_comes_before_the_header_and_the_header_before_the_cookie() {
    let headers = [
        ("authorization", "bearer header"),
        ("cookie", "a=b; session=cookie"),
    ];
    assert_eq!(find_in(&json!({ "token": "auth" }), &[], &headers), "auth");
    assert_eq!(
        find_in(&json!({ "token": "Bearer auth" }), &[], &headers),
        "auth"
    );
    for auth in [json!({}), json!({ "token": null }), json!({ "token": "" })] {
        assert_eq!(find_in(&auth, &[], &headers), "header");
        assert_eq!(find_in(&auth, &[], &headers[1..]), "cookie");
        assert_eq!(find_in(&auth, &[], &[]), "");
    }
    // The credentials of a proxy that requires a password.
    assert_eq!(
        find_in(&json!({}), &[], &[("authorization", "Basic YTpi")]),
        ""
    );
    let refused = find_in(&json!({ "token": { "a": 1 } }), &[], &headers);
    assert!(
        refused.ends_with("`auth.token` is not a string"),
        "{refused}"
    );
}

#[test]
fn a_token_in_the_url_is_rejected_unless_there_is_another() {
    for name in ["token", "access_token", "jwt"] {
        let refused = find_in(&json!({}), &[(name, "secret")], &[]);
        let words =
            format!("token_invalid: the token was rejected: it was sent in the URL (`{name}`)");
        assert!(
            refused.starts_with(&words) && !refused.contains("secret"),
            "{refused}"
        );
        assert_eq!(
            find_in(&json!({ "token": "t" }), &[(name, "secret")], &[]),
            "t"
        );
    }
    assert_eq!(
        find_in(&json!({}), &[("token", ""), ("room", "a")], &[]),
        ""
    );
}

#[test]
fn a_client_is_told_that_its_cookie_was_removed_unless_it_has_another_token() {
    let removed = [(REMOVED_COOKIES, "theme; session")];
    assert!(find_in(&json!({}), &[], &removed).starts_with("origin_forbidden: "));
    assert_eq!(find_in(&json!({ "token": "own" }), &[], &removed), "own");
    assert_eq!(find_in(&json!({}), &[], &[(REMOVED_COOKIES, "theme")]), "");
}

#[test]
fn every_place_accepts_the_same_spellings() {
    let present = [
        "T",
        " T ",
        "Bearer T",
        "bearer  T",
        "Bearer%20T",
        "Bearer+T",
    ];
    let absent = [
        "",
        " ",
        "null",
        "undefined",
        "None",
        "Bearer ",
        "Bearer null",
    ];
    let spellings = present.map(|text| (text.replace('T', ANN), ANN));
    let absent = absent.map(|text| (text.to_owned(), ""));
    for (text, expected) in spellings.into_iter().chain(absent) {
        let found = [
            find_in(&json!({ "token": text }), &[], &[]),
            find_in(&json!({}), &[("EIO", "3"), ("token", &text)], &[]),
            find_in(&json!({}), &[], &[("authorization", &text)]),
            find_in(&json!({}), &[], &[("cookie", &format!("session={text}"))]),
        ];
        assert_eq!(found, [expected; 4], "{text:?}");
    }
}

#[test]
fn the_url_of_socket_io_2_comes_before_another_users_cookie() {
    let cookie = format!("session={ANN}");
    for (in_url, expected) in [(BOB, BOB), ("unrelated", ANN), (&format!("{ANN}2"), ANN)] {
        let query = [("EIO", "3"), ("token", in_url)];
        assert_eq!(
            find_in(&json!({}), &query, &[("cookie", &cookie)]),
            expected
        );
    }
}

#[test]
fn a_cookie_in_another_encoding_does_not_hide_the_token() {
    let mut handshake = handshake(&[], &[]);
    let value = HeaderValue::from_bytes(b"name=Jos\xe9; session=cookie").unwrap();
    handshake.headers.insert("cookie", value);
    assert_eq!(cookie_value(&handshake, "session"), Some("cookie"));
}
