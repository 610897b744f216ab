//! Tests what a verifier takes over from that of the previous document, and what it rejects.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use super::*;
use crate::auth::jwt::key_name;

const NEXT: &str = "another secret with at least 32 bytes";

fn changed(tokens: &TokenVerifier, change: impl FnOnce(&mut JwtSettings)) -> TokenVerifier {
    let mut settings = JwtSettings::clone(tokens.settings());
    change(&mut settings);
    let successor = TokenVerifier::new(&settings, None, Some(tokens)).unwrap();
    tokens.retire(Some(&successor));
    successor
}

#[tokio::test]
async fn no_cached_or_connected_token_outlives_the_settings_that_accepted_it() {
    let tokens = TokenVerifier::from_secrets(SECRET);
    let text = token_by_secret(&claims(json!({ "iat": NOW_S, "aud": "a" })));
    let verified = tokens.verify_at(&text, NOW_S).await.unwrap();
    fn audience(value: &str) -> Vec<Expected> {
        let (claim, value) = ("aud".to_owned(), value.to_owned());
        vec![Expected { claim, value }]
    }
    type Change = fn(&mut JwtSettings);
    let cases: [(Change, _); 6] = [
        (|it| it.audience = audience("a"), None),
        (
            |it| it.secrets = secrets(&format!("{NEXT}\n{SECRET}")),
            None,
        ),
        (|it| it.audience = audience("b"), Some(Outdated::Audience)),
        (
            |it| it.secrets = secrets(NEXT),
            Some(Outdated::Key(verified.signer)),
        ),
        (
            |it| it.lifetime_max = Duration::from_secs(60),
            Some(Outdated::Lifetime),
        ),
        (
            |it| it.identity_claim = "id".to_owned(),
            Some(Outdated::Identity),
        ),
    ];
    for (change, outdated) in cases {
        let next = changed(&tokens, change);
        let is_accepted = next.verify_at(&text, NOW_S).await.is_ok();
        assert_eq!(is_accepted, outdated.is_none(), "{outdated:?}");
        let again = next.settings().check_again(&verified, tokens.settings());
        assert_eq!(again.err(), outdated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_provider_keeps_its_keys_until_it_is_removed() {
    let fetches = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&fetches);
    let provider = Provider::fetching(ISSUER, move || {
        counted.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Ok((Keys::set(&file("set.json"))?, file("set.json"))) })
    });
    let (first, tasks) = (open_with(&config(), provider), Tasks::new());
    first.start(&store(), &tasks);
    let all = claims(json!({ "iss": ISSUER }));
    let text = token(&json!({ "alg": "RS256" }), &all, "rsa");
    let verified = first.verify_at(&text, NOW_S).await.unwrap();

    let second = changed(&first, |it| {
        let prefixes = &mut it.identity_prefixes.0;
        prefixes.insert(ISSUER.to_owned(), "a:".to_owned());
    });
    assert_eq!(second.ready(), Ok(()));
    second.start(&store(), &tasks);
    second.verify_at(&text, NOW_S).await.unwrap();
    assert_eq!((fetches.load(Ordering::Relaxed), tasks.count()), (1, 1));
    let again = second.settings().check_again(&verified, first.settings());
    assert_eq!(again, Err(Outdated::Identity));

    let third = changed(&second, |it| it.issuers.clear());
    let again = third.settings().check_again(&verified, first.settings());
    assert_eq!(again, Err(Outdated::Issuer(ISSUER.to_owned())));
    assert!(refusal(&third, &text).await.contains("jwt_issuers"));
    sleep(Duration::from_secs(3600)).await;
    assert_eq!((fetches.load(Ordering::Relaxed), tasks.count()), (1, 0));
}

#[test]
fn a_provider_with_another_url_starts_without_keys() {
    let provider = Provider::fetching(ISSUER, || Box::pin(std::future::pending()));
    let first = open_with(&config(), Arc::clone(&provider));
    // The provider is not started, so this address is never contacted.
    let (issuer, url) = (ISSUER.to_owned(), "http://127.0.0.1/keys".parse().unwrap());
    let second = changed(&first, |it| it.jwks_urls.push(JwksUrl { issuer, url }));
    assert!(!Arc::ptr_eq(&second.providers[0], &provider));
}

#[tokio::test]
async fn each_accepted_token_counts_for_its_key() {
    const OWN: &str = "a secret that no other test uses for a token";
    let metrics = roomcast_platform::metrics::install().unwrap();
    let tokens = TokenVerifier::from_secrets(OWN);
    let name = &tokens.settings().secrets.as_ref().unwrap().fingerprints()[0];
    let line = |count| format!("roomcast_token_key_uses_total{{key=\"{name}\"}} {count}\n");
    tokens.start(&store(), &Tasks::new());
    assert!(metrics.render().contains(&line(0)));
    let now_s = unix_time().as_secs();
    for expires_s in [now_s + 60, now_s + 60, now_s - 60] {
        let all = json!({ "sub": "ada", "iat": now_s - 99, "exp": expires_s });
        let text = crate::auth::jwt::sign(all.as_object().unwrap(), OWN);
        assert_eq!(tokens.verify(&text).await.is_ok(), expires_s > now_s);
    }
    assert!(metrics.render().contains(&line(2)));
}

#[tokio::test]
async fn only_the_keys_of_providers_share_a_label() {
    let tokens = TokenVerifier::from_secrets(SECRET);
    let label = |signer| tokens.key_uses.label(signer, tokens.settings()).to_string();
    let labels: std::collections::BTreeSet<_> = (0..1000).map(label).collect();
    assert!(labels.len() <= 257 && labels.contains("other"));
    let text = token_by_secret(&claims(json!({})));
    let signer = tokens.verify_at(&text, NOW_S).await.unwrap().signer;
    assert_eq!(label(signer), key_name(signer));
    assert!(!format!("{signer:016x}").contains(&label(signer)));
}
