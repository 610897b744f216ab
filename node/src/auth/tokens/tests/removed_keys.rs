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
async fn a_token_expires_after_its_key_is_removed_from_a_file() {
    const NEXT: &str = "another secret with at least 32 bytes";
    let claims = lasting_claims();
    let secret = |key: &str| {
        (
            key.to_owned(),
            crate::auth::jwt::sign(claims.as_object().unwrap(), key),
        )
    };
    let public = |name: &str| {
        (
            file(&format!("{name}.public.pem")),
            token(&json!({ "alg": "RS256" }), &claims, name),
        )
    };
    for (is_secret, [(old, old_token), (new, new_token)]) in [
        (true, [SECRET, NEXT].map(secret)),
        (false, ["rsa", "rsa-next"].map(public)),
    ] {
        let keys = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&keys, &old).unwrap();
        let tokens = open(&JwtSettings {
            secret_file: is_secret.then(|| keys.path().to_owned()),
            key_file: (!is_secret).then(|| keys.path().to_owned()),
            ..config()
        })
        .unwrap();
        let verified = tokens.verify(&old_token).await.unwrap();
        let authenticator = Authenticator::new(Arc::clone(&tokens), |_| false);
        let usual = SessionToken::new(authenticator, verified, Duration::ZERO);
        let reload = |text: &str| {
            std::fs::write(&keys, text).unwrap();
            tokens
                .secrets
                .iter()
                .chain(&tokens.public)
                .all(Watched::reload_now)
        };
        let left = |session: &SessionToken| session.deadline() - Instant::now();
        let is_unaffected = || left(&usual) > 1000 * MINUTE;
        assert!(!reload("invalid") && is_unaffected());

        // The second round restores the key first.
        for _ in 0..2 {
            assert!(reload(&format!("{new}\n{old}")) && is_unaffected());
            assert!(reload(&new));
            assert_eq!(left(&usual), MINUTE / 2);
            tokio::time::advance(MINUTE / 4).await;
            assert_eq!(left(&usual), MINUTE / 4);
        }
        usual.replace(usual.verify_fresh(&new_token).await.unwrap());
        assert!(is_unaffected());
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
    let (mut tokens, tasks) = (open(&config()).unwrap(), Tasks::new());
    Arc::get_mut(&mut tokens).unwrap().providers.push(provider);
    tokens.start(Arc::new(MemoryStore::default()), &tasks);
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
