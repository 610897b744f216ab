//! Tests when a provider's keys are fetched, and how long they are trusted.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::auth::jwt::testing::{claims, file, token};
use crate::auth::tokens::copies::{FoundCopies, MemoryStore};

const NO_KEYS: &str = r#"{"keys":[]}"#;
const MINUTE: Duration = Duration::from_secs(60);

/// A provider whose response the test controls: a public key file, or a failure.
struct Scene {
    provider: Arc<Provider>,
    key: Arc<Mutex<Option<&'static str>>>,
    asked: Arc<AtomicUsize>,
    stop: CancellationToken,
}

impl Scene {
    /// Each response takes one second.
    fn new(key: Option<&'static str>) -> Self {
        Self::with_copies(key, FoundCopies::default())
    }

    fn with_copies(key: Option<&'static str>, found: FoundCopies) -> Self {
        let (key, asked) = (Arc::new(Mutex::new(key)), Arc::new(AtomicUsize::new(0)));
        let (own, count) = (Arc::clone(&key), Arc::clone(&asked));
        let provider = Provider::fetching("https://a.example", move || {
            count.fetch_add(1, Ordering::Relaxed);
            let key = *own.lock();
            Box::pin(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let name = key.ok_or("it is down")?;
                let keys = match name {
                    NO_KEYS => Keys::set(NO_KEYS),
                    _ => Keys::public(&file(&format!("{name}.public.pem"))),
                };
                Ok((keys?, String::new()))
            })
        });
        let stop = CancellationToken::new();
        tokio::spawn(Arc::clone(&provider).run(Arc::new(MemoryStore::new(found)), stop.clone()));
        Self {
            provider,
            key,
            asked,
            stop,
        }
    }

    async fn verify_signature(&self, key: &str) -> Result<String, VerifyError> {
        let text = token(&json!({ "alg": "RS256" }), &claims(json!({})), key);
        let (verified, _) = self.provider.verify_signature(&text, "sub").await?;
        Ok(verified.claims.subject().unwrap().to_owned())
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn forged() -> VerifyError {
    InvalidToken::invalid(BAD_SIGNATURE).into()
}

#[tokio::test(start_paused = true)]
async fn concurrent_verifications_share_one_key_fetch() {
    let scene = Scene::new(Some("rsa"));
    let proved = join_all((0..20).map(|_| scene.verify_signature("rsa"))).await;
    assert!(proved.iter().all(Result::is_ok));
    assert_eq!(scene.asked(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_fetched_for_the_first_token_that_needs_it() {
    let scene = Scene::new(Some("rsa"));
    scene.verify_signature("rsa").await.unwrap();
    *scene.key.lock() = Some("rsa-next");
    let start = Instant::now();
    let proved = join_all((0..20).map(|_| scene.verify_signature("rsa-next"))).await;
    assert!(proved.iter().all(Result::is_ok));
    assert_eq!(scene.asked(), 2);
    assert!(start.elapsed() <= REFRESH_MIN + Duration::from_secs(1));
    assert_eq!(
        scene.verify_signature("rsa").await,
        Err(forged()),
        "its key is gone"
    );
}

/// Anyone can send such tokens at any rate.
#[tokio::test(start_paused = true)]
async fn tokens_of_unknown_keys_make_a_fetch_every_ten_seconds_at_most() {
    let scene = Scene::new(Some("rsa"));
    let start = Instant::now();
    while start.elapsed() < MINUTE {
        assert_eq!(scene.verify_signature("rsa-next").await, Err(forged()));
    }
    assert!(scene.asked() <= 8, "{}", scene.asked());
}

#[tokio::test(start_paused = true)]
async fn a_removed_key_is_rejected_after_ten_minutes() {
    let scene = Scene::new(Some("rsa"));
    scene.verify_signature("rsa").await.unwrap();
    *scene.key.lock() = Some("rsa-next");
    tokio::time::sleep(TRUSTED).await;
    assert_eq!(scene.verify_signature("rsa").await, Err(forged()));
}

#[tokio::test(start_paused = true)]
async fn cached_keys_stay_valid_for_an_hour_while_the_provider_is_unreachable() {
    let scene = Scene::new(Some("rsa"));
    scene.verify_signature("rsa").await.unwrap();
    *scene.key.lock() = None;
    for _ in 0..58 {
        tokio::time::sleep(MINUTE).await;
        let start = Instant::now();
        scene.verify_signature("rsa").await.unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO, "nobody waits for it");
    }
    assert_eq!(
        scene.verify_signature("rsa-next").await,
        Err(VerifyError::Unavailable)
    );
    tokio::time::sleep(3 * MINUTE).await;
    assert_eq!(
        scene.verify_signature("rsa").await,
        Err(VerifyError::Unavailable)
    );
    assert!(scene.provider.state.borrow().keys.is_none());
    *scene.key.lock() = Some("rsa");
    tokio::time::sleep(RETRY).await;
    scene.verify_signature("rsa").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn verification_times_out_if_the_provider_never_responds() {
    let provider = Provider::fetching("https://a.example", || Box::pin(std::future::pending()));
    let stop = CancellationToken::new();
    tokio::spawn(Arc::clone(&provider).run(Arc::new(MemoryStore::default()), stop.clone()));
    let text = token(&json!({ "alg": "RS256" }), &claims(json!({})), "rsa");
    let start = Instant::now();
    assert_eq!(
        provider.verify_signature(&text, "sub").await.unwrap_err(),
        VerifyError::Unavailable
    );
    assert!(start.elapsed() <= FETCH_TIMEOUT + Duration::from_millis(1));
    stop.cancel();
}

#[tokio::test(start_paused = true)]
async fn an_empty_key_set_withdraws_the_keys() {
    let scene = Scene::new(Some("rsa"));
    scene.verify_signature("rsa").await.unwrap();
    *scene.key.lock() = Some(NO_KEYS);
    tokio::time::sleep(REFRESH + MINUTE).await;
    assert_eq!(scene.verify_signature("rsa").await, Err(forged()));
}

fn copy(age_minutes: i64, jwks: &str) -> KeyCopy {
    KeyCopy {
        issuer: "https://a.example".to_owned(),
        fetched_ms: unix_ms().saturating_add_signed(-age_minutes * 60_000),
        jwks: jwks.to_owned(),
    }
}

#[tokio::test(start_paused = true)]
async fn the_newest_valid_copy_serves_for_the_rest_of_its_hour() {
    let set = file("set.json");
    let foreign = KeyCopy {
        issuer: "https://b.example".to_owned(),
        ..copy(1, &set)
    };
    for (copies, verifies) in [
        (vec![copy(50, &set), copy(55, NO_KEYS), copy(1, "{")], true),
        (vec![copy(50, &set), copy(45, NO_KEYS)], false),
        (vec![copy(61, &set), copy(-30, &set), foreign], false),
    ] {
        let scene = Scene::with_copies(
            None,
            FoundCopies {
                copies,
                is_partial: false,
            },
        );
        assert_eq!(scene.verify_signature("rsa").await.is_ok(), verifies);
        tokio::time::sleep(11 * MINUTE).await;
        assert!(scene.verify_signature("rsa").await.is_err());
        assert!(scene.provider.is_settled());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_keys_is_unready_only_while_another_node_may_have_them() {
    for is_partial in [false, true] {
        let scene = Scene::with_copies(
            None,
            FoundCopies {
                copies: Vec::new(),
                is_partial,
            },
        );
        assert!(!scene.provider.is_settled());
        tokio::time::sleep(MINUTE).await;
        assert_eq!(scene.provider.is_settled(), !is_partial);
        *scene.key.lock() = Some("rsa");
        tokio::time::sleep(MINUTE).await;
        assert!(scene.provider.is_settled());
    }
}
