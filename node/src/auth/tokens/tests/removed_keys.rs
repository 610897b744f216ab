//! Tests how the removal of a signing key affects open connections.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::*;
use crate::auth::{Authenticator, SessionToken};

const MINUTE: Duration = Duration::from_secs(60);

fn lasting_claims() -> Value {
    let now_s = unix_time().as_secs();
    json!({ "sub": "ada", "iss": ISSUER, "iat": now_s, "exp": now_s + 7 * 86_400 })
}

#[tokio::test(start_paused = true)]
async fn a_token_expires_after_its_key_is_removed_from_the_document() {
    const NEXT: &str = "another secret with at least 32 bytes";
    let claims = lasting_claims();
    let by_secret = |key: &str| {
        (
            key.to_owned(),
            crate::auth::jwt::sign(claims.as_object().unwrap(), key),
        )
    };
    let by_key = |name: &str| {
        (
            file(&format!("{name}.public.pem")),
            token(&json!({ "alg": "RS256" }), &claims, name),
        )
    };
    for (is_secret, [(old, old_token), (new, new_token)]) in [
        (true, [SECRET, NEXT].map(by_secret)),
        (false, ["rsa", "rsa-next"].map(by_key)),
    ] {
        let authenticator = Authenticator::new(None);
        let switch = |text: &str| {
            let tokens = open(&JwtSettings {
                secrets: is_secret.then(|| secrets(text)).flatten(),
                public: (!is_secret).then(|| public(text)).flatten(),
                ..config()
            });
            authenticator.switch_to("", Arc::clone(&tokens), false);
            tokens
        };
        let tokens = switch(&old);
        let verified = tokens.verify(&old_token).await.unwrap();
        let settings = Some(Arc::clone(tokens.settings()));
        let usual = SessionToken::new(authenticator.clone(), verified, settings, Duration::ZERO);
        let left = || usual.deadline() - Instant::now();
        let is_unaffected = || left() > 1000 * MINUTE;
        authenticator.switch(None);
        assert!(is_unaffected());

        // The second round restores the key first.
        for _ in 0..2 {
            switch(&format!("{new}\n{old}"));
            assert!(is_unaffected());
            switch(&new);
            assert_eq!(left(), MINUTE / 2);
            tokio::time::advance(MINUTE / 4).await;
            assert_eq!(left(), MINUTE / 4);
        }
        usual.replace(usual.verify_fresh(&new_token).await.unwrap());
        assert!(is_unaffected());
        authenticator.switch_to("", None, false);
        assert_eq!(left(), MINUTE / 2);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_successful_fetch_removes_the_key_of_a_provider() {
    let (publish, published) = tokio::sync::watch::channel(Some("rsa.public.pem"));
    let provider = Provider::fetching(ISSUER, move || {
        let name = *published.borrow();
        Box::pin(async move {
            Ok((
                Keys::public(&file(name.ok_or("an outage")?))?,
                String::new(),
            ))
        })
    });
    let (tokens, tasks) = (open_with(&config(), provider), Tasks::new());
    tokens.start(&store(), &tasks);
    let text = token(&json!({ "alg": "RS256" }), &lasting_claims(), "rsa");
    let verified = tokens.verify(&text).await.unwrap();
    for (key, minutes, is_removed) in [
        (None, 10, false),
        (None, 60, false),
        (Some("rsa.public.pem"), 6, false),
        (Some("rsa-next.public.pem"), 6, true),
    ] {
        publish.send_replace(key);
        sleep(minutes * MINUTE).await;
        assert_eq!(tokens.is_key_removed(&verified), is_removed, "{key:?}");
    }
    tasks.stop();
}
