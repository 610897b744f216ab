//! Tests when a provider's keys are fetched, and how long they are trusted.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::auth::jwt::testing::{claims, file, token};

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
        let (key, asked) = (Arc::new(Mutex::new(key)), Arc::new(AtomicUsize::new(0)));
        let (own, count) = (Arc::clone(&key), Arc::clone(&asked));
        let provider = Provider::fetching("https://a.example", move || {
            count.fetch_add(1, Ordering::Relaxed);
            let key = *own.lock();
            Box::pin(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let name = key.ok_or("it is down")?;
                Keys::public(&file(&format!("{name}.public.pem")))
            })
        });
        let stop = CancellationToken::new();
        tokio::spawn(Arc::clone(&provider).run(stop.clone()));
        Self {
            provider,
            key,
            asked,
            stop,
        }
    }

    async fn verify_signature(&self, key: &str) -> Result<String, VerifyError> {
        let text = token(&json!({ "alg": "RS256" }), &claims(json!({})), key);
        let token = UnverifiedToken::read(&text).unwrap();
        let (verified, _) = self.provider.verify_signature(&token).await?;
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
async fn all_who_come_at_once_wait_for_one_fetch() {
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
async fn a_key_that_was_taken_away_counts_for_nothing_after_ten_minutes() {
    let scene = Scene::new(Some("rsa"));
    scene.verify_signature("rsa").await.unwrap();
    *scene.key.lock() = Some("rsa-next");
    tokio::time::sleep(TRUSTED).await;
    assert_eq!(scene.verify_signature("rsa").await, Err(forged()));
}

#[tokio::test(start_paused = true)]
async fn the_last_keys_serve_for_an_hour_while_the_provider_is_away() {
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
async fn a_provider_that_never_answers_makes_nobody_wait_long() {
    let provider = Provider::fetching("https://a.example", || Box::pin(std::future::pending()));
    let stop = CancellationToken::new();
    tokio::spawn(Arc::clone(&provider).run(stop.clone()));
    let text = token(&json!({ "alg": "RS256" }), &claims(json!({})), "rsa");
    let token = UnverifiedToken::read(&text).unwrap();
    let start = Instant::now();
    assert_eq!(
        provider.verify_signature(&token).await.unwrap_err(),
        VerifyError::Unavailable
    );
    assert!(start.elapsed() <= FETCH_TIMEOUT + Duration::from_millis(1));
    stop.cancel();
}
