//! Tests which keys verify which tokens, and that real providers' tokens are accepted.

mod cache;
mod removed_keys;
mod source;
mod successors;

use serde_json::json;

use super::copies::MemoryStore;
use super::*;
use crate::auth::jwt::Expected;
use crate::auth::jwt::testing::{NOW_S, SECRET, claims, file, token, token_by_secret};
use crate::auth::tokens::fetch::find_jwks_uri;

const ISSUER: &str = "https://a.example/";

fn config() -> JwtSettings {
    JwtSettings::default()
}

fn secrets(text: &str) -> Option<Arc<Keys>> {
    Some(Arc::new(Keys::secrets(text).unwrap()))
}

fn public(text: &str) -> Option<Arc<Keys>> {
    Some(Arc::new(Keys::public(text).unwrap()))
}

impl TokenVerifier {
    /// Creates a verifier that uses only these secrets.
    pub(crate) fn from_secrets(text: &str) -> Arc<Self> {
        open(&JwtSettings {
            secrets: secrets(text),
            ..config()
        })
    }
}

fn open(config: &JwtSettings) -> Arc<TokenVerifier> {
    Arc::new(TokenVerifier::new(config, None, None).unwrap())
}

fn open_with(config: &JwtSettings, provider: Arc<Provider>) -> Arc<TokenVerifier> {
    let mut tokens = TokenVerifier::new(config, None, None).unwrap();
    let issuers = &mut Arc::make_mut(&mut tokens.settings).issuers;
    issuers.push(provider.issuer().to_owned());
    tokens.providers.push(provider);
    Arc::new(tokens)
}

fn store() -> Arc<dyn KeyStore> {
    Arc::new(MemoryStore::default())
}

/// Creates a verifier whose provider responds immediately with these keys.
fn with_provider(
    config: &JwtSettings,
    issuer: &str,
    keys: impl Into<String>,
) -> Arc<TokenVerifier> {
    let keys = keys.into();
    let provider = Provider::fetching(issuer, move || {
        let keys = Keys::set(&keys).map(|parsed| (parsed, keys.clone()));
        Box::pin(async { keys })
    });
    open_with(config, provider)
}

async fn refusal(tokens: &TokenVerifier, text: &str) -> String {
    match tokens.verify_at(text, NOW_S).await.unwrap_err() {
        VerifyError::Rejected { code, message } => format!("{code}: {message}"),
        VerifyError::Unavailable => "later".to_owned(),
    }
}

#[tokio::test(start_paused = true)]
async fn tokens_of_known_providers_verify() {
    for name in [
        "auth0", "clerk", "supabase", "firebase", "keycloak", "cognito",
    ] {
        let known: Value = serde_json::from_str(&file(&format!("provider.{name}.json"))).unwrap();
        let issuer = known["configuration"]["issuer"].as_str().unwrap();
        let address = find_jwks_uri(&known["configuration"].to_string(), issuer).unwrap();
        assert!(address.starts_with("https://"), "{address}");
        let audience = known["audience"].as_str().unwrap();
        let (claim, value) = audience.split_once('=').unwrap_or(("aud", audience));
        let audience = vec![Expected {
            claim: claim.to_owned(),
            value: value.to_owned(),
        }];
        let config = JwtSettings {
            audience,
            ..config()
        };
        let tokens = with_provider(&config, issuer, known["keys"].to_string());
        let tasks = Tasks::new();
        tokens.start(&store(), &tasks);

        let key = if name == "supabase" { "p256" } else { "rsa" };
        let text = token(&known["header"], &claims(known["claims"].clone()), key);
        let verified = tokens.verify_at(&text, NOW_S).await.unwrap();
        assert_eq!(verified.claims.subject(), known["claims"]["sub"].as_str());
        assert_eq!(verified.expires_s, NOW_S + 3600, "{name}");
        let mut other = claims(known["claims"].clone());
        other[claim] = "another".into();
        let refused = refusal(&tokens, &token(&known["header"], &other, key)).await;
        assert!(refused.contains("jwt_audience"), "{name}: {refused}");
        tasks.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_is_checked_only_against_keys_for_its_issuer_and_algorithm() {
    let config = JwtSettings {
        secrets: secrets(SECRET),
        public: public(&file("p256.public.pem")),
        ..config()
    };
    let tokens = with_provider(&config, ISSUER, file("set.json"));
    let tasks = Tasks::new();
    tokens.start(&store(), &tasks);
    let signed = |algorithm: &str, issuer: Value, key: &str| {
        token(
            &json!({ "alg": algorithm }),
            &claims(json!({ "iss": issuer })),
            key,
        )
    };
    let issuer = || json!(ISSUER);
    for good in [
        signed("HS512", issuer(), SECRET),
        signed("RS256", issuer(), "rsa"),
        signed("ES256", Value::Null, "p256"),
        signed("ES256", json!("https://other.example/"), "p256"),
    ] {
        tokens.verify_at(&good, NOW_S).await.unwrap();
    }
    for forged in [
        signed("RS256", Value::Null, "rsa"),
        signed("RS256", json!("https://b.example"), "rsa"),
        signed("RS256", issuer(), "rsa-next"),
        signed("HS256", issuer(), &file("rsa.public.pem")),
    ] {
        let refused = refusal(&tokens, &forged).await;
        assert!(
            refused.starts_with("token_invalid") && refused.contains("its signature matches no"),
            "{refused}"
        );
    }
    tasks.stop();
}

#[tokio::test]
async fn a_verified_token_is_cached_until_it_expires() {
    let tokens = TokenVerifier::from_secrets(SECRET);
    let text = token_by_secret(&claims(json!({})));
    let first = tokens.verify_at(&text, NOW_S).await.unwrap();
    let second = tokens.verify_at(&text, NOW_S + 3629).await.unwrap();
    assert!(Arc::ptr_eq(&first, &second));
    let expired = tokens.verify_at(&text, NOW_S + 3630).await;
    assert!(matches!(
        expired,
        Err(VerifyError::Rejected {
            code: "token_expired",
            ..
        })
    ));
}

#[tokio::test]
async fn the_error_for_a_missing_key_type_names_the_required_setting() {
    let tokens = open(&config());
    let refused = refusal(&tokens, &token_by_secret(&claims(json!({})))).await;
    assert!(refused.contains("jwt_secret_file"), "{refused}");
    let text = token(&json!({ "alg": "RS256" }), &claims(json!({})), "rsa");
    let refused = refusal(&tokens, &text).await;
    assert!(refused.contains("jwt_issuers"), "{refused}");
    let (_, expected) = jwt_signing_secret(Path::new("nowhere")).unwrap_err();
    assert!(expected.ends_with("openssl rand -hex 32 > nowhere"));
}

#[tokio::test]
async fn an_issuer_that_differs_by_a_slash_is_rejected_with_the_remedy() {
    let bare = "https://a.example";
    for (listed, iss, remedy) in [(ISSUER, bare, "remove the"), (bare, ISSUER, "add a")] {
        let tokens = with_provider(&config(), listed, file("set.json"));
        let text = token(
            &json!({ "alg": "RS256" }),
            &claims(json!({ "iss": iss })),
            "rsa",
        );
        let error = refusal(&tokens, &text).await;
        assert!(
            error.contains(&format!("{remedy} trailing slash")),
            "{error}"
        );
    }
}

#[tokio::test]
async fn the_identity_claim_replaces_sub_without_a_fallback() {
    let tokens = open(&JwtSettings {
        identity_claim: "user.id".to_owned(),
        public: public(&file("p256.public.pem")),
        ..config()
    });
    let signed = |more| token(&json!({ "alg": "ES256" }), &claims(more), "p256");
    for sub in [json!("other"), Value::Null] {
        let text = signed(json!({ "sub": sub, "user": { "id": 7 } }));
        let verified = tokens.verify_at(&text, NOW_S).await.unwrap();
        assert_eq!(verified.claims.subject(), Some("7"));
    }
    let error = refusal(&tokens, &signed(json!({}))).await;
    assert!(error.contains("it has no `user.id` claim"), "{error}");
}

#[tokio::test]
async fn a_token_that_could_outlive_a_revocation_is_rejected() {
    let tokens = TokenVerifier::from_secrets(SECRET);
    let max_s = crate::auth::TokenLifetime::default().get().as_secs();
    assert_eq!(config().lifetime_max.as_secs(), max_s);
    for (issued_s, expires_s, is_valid) in [
        (NOW_S, NOW_S + max_s, true),
        (NOW_S, NOW_S + max_s + 60, false),
        (NOW_S - max_s, NOW_S + 60, false),
        (NOW_S, u64::MAX, false),
    ] {
        let text = token_by_secret(&claims(json!({ "iat": issued_s, "exp": expires_s })));
        match is_valid {
            true => assert!(tokens.verify_at(&text, NOW_S).await.is_ok()),
            false => assert!(refusal(&tokens, &text).await.contains("jwt_lifetime_max")),
        }
    }
    // This one may have been issued, and revoked, a year ago.
    let undated = token_by_secret(&claims(json!({ "iat": null, "exp": NOW_S + 60 })));
    assert!(refusal(&tokens, &undated).await.contains("no `iat` claim"));
}

#[tokio::test]
async fn tokens_count_as_older_only_while_a_clock_is_known_to_be_ahead() {
    let tokens = TokenVerifier::from_secrets(SECRET);
    for (issued_s, now_s, lead_s) in [
        (0, 0, 0),
        (1, 0, 0),
        (20, 0, LEEWAY_S),
        (21, 600, LEEWAY_S),
        (4000, 4000, 0),
    ] {
        let times = json!({ "iat": NOW_S + issued_s, "exp": NOW_S + 9000 });
        let text = token_by_secret(&claims(times));
        let verified = tokens.verify_at(&text, NOW_S + now_s).await.unwrap();
        assert_eq!(verified.lead_s, lead_s, "{issued_s} at {now_s}");
    }
}

#[tokio::test]
async fn only_a_token_that_names_its_unknown_key_is_retried() {
    let tokens = TokenVerifier::from_secrets(SECRET);
    for (id, code) in [
        (json!("next"), "token_premature"),
        (json!(null), "token_invalid"),
    ] {
        let header = json!({ "alg": "HS256", "kid": id });
        let text = token(&header, &claims(json!({})), "another secret");
        assert!(refusal(&tokens, &text).await.starts_with(code));
    }
}

#[tokio::test(start_paused = true)]
async fn the_users_of_different_issuers_have_different_identities() {
    const OTHER: &str = "https://b.example/";
    let prefixes = [(ISSUER, ""), (OTHER, "b:")].map(|(a, b)| (a.to_owned(), b.to_owned()));
    let config = JwtSettings {
        identity_prefixes: IdentityPrefixes(prefixes.into()),
        ..config()
    };
    for (issuer, sub, identity) in [
        (ISSUER, "ada", Some("ada")),
        (OTHER, "ada", Some("b:ada")),
        (OTHER, "b:ada", Some("b:b:ada")),
        (ISSUER, "b:ada", None),
    ] {
        let (tokens, tasks) = (
            with_provider(&config, issuer, file("set.json")),
            Tasks::new(),
        );
        tokens.start(&store(), &tasks);
        let all = claims(json!({ "iss": issuer, "sub": sub }));
        let text = token(&json!({ "alg": "RS256" }), &all, "rsa");
        let claims = tokens
            .verify_at(&text, NOW_S)
            .await
            .ok()
            .map(|it| Arc::clone(&it.claims));
        assert_eq!(claims.as_ref().and_then(|it| it.subject()), identity);
        assert_eq!(
            claims.map(|it| it.texts("sub").concat()).as_deref(),
            identity
        );
        tasks.stop();
    }
}
