//! Tests the cache of verified tokens.

use serde_json::json;

use crate::auth::jwt::testing::{NOW_S, SECRET, claims, token_by_secret};
use crate::auth::tokens::*;

fn entry(keys: &Arc<Keys>, expires_s: u64) -> CacheEntry {
    let text = token_by_secret(&claims(json!({ "exp": expires_s })));
    let SignatureCheck::Valid(verified) =
        UnverifiedToken::read(&text).unwrap().verify_signature(keys)
    else {
        panic!("the signature is valid");
    };
    (Arc::new(verified), Arc::downgrade(keys))
}

#[test]
fn cached_tokens_are_invalidated_when_their_keys_are_dropped() {
    let (cache, digest) = (TokenCache::default(), Digest::of("a"));
    let keys = Arc::new(Keys::secrets(SECRET).unwrap());
    cache.insert(digest.clone(), 1, entry(&keys, NOW_S + 9), NOW_S);
    assert!(cache.get(&digest).is_some() && cache.get(&Digest::of("b")).is_none());
    drop(keys);
    assert!(cache.get(&digest).is_none());
}

#[test]
fn the_cache_is_bounded_and_evicts_expired_tokens_first() {
    let cache = TokenCache::default();
    let keys = Arc::new(Keys::secrets(SECRET).unwrap());
    let (old, new) = (entry(&keys, NOW_S + 1), entry(&keys, NOW_S + 999));
    let part = CACHE_BYTES_MAX / 4;
    for (name, entry) in [
        ("a", &old),
        ("b", &old),
        ("b", &old),
        ("c", &old),
        ("d", &new),
    ] {
        cache.insert(Digest::of(name), part, entry.clone(), NOW_S);
    }
    assert_eq!(cache.0.lock().bytes, CACHE_BYTES_MAX);
    cache.insert(Digest::of("e"), part, new.clone(), NOW_S + 100);
    assert_eq!(cache.0.lock().bytes, 2 * part);
    assert!(cache.get(&Digest::of("a")).is_none() && cache.get(&Digest::of("d")).is_some());
    for name in ["f", "g", "h"] {
        cache.insert(Digest::of(name), part, new.clone(), NOW_S + 100);
    }
    assert_eq!(
        cache.0.lock().entries.len(),
        1,
        "all were good, and all went"
    );
}
