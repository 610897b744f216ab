//! Tests requests that reach a node that does not own their session. Forwarding is a direct call
//! here. Cluster tests cover it over the network.

use roomcast_engine::moving::RemoteSession;
use roomcast_engine::{Forwarded, RequestError, Sid};

use super::moving::Way;
use super::polling::{POLLING, answer, begin, begin_get, get, post, reply};
use super::stamps::{follow, location};
use super::*;

/// The other node, until it is stopped.
pub(super) struct Other(pub(super) Mutex<Option<Arc<Engine>>>);

impl Other {
    fn engine(&self, sid: Sid) -> Result<Arc<Engine>, RequestError> {
        assert_eq!(sid.node(), 5, "only foreign sessions are asked for");
        self.0.lock().clone().ok_or(RequestError::Unknown)
    }
}

#[async_trait]
impl Owners for Other {
    async fn forward(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError> {
        self.engine(sid)?.answer_forwarded(&sid, request).await
    }

    async fn upgrade(&self, sid: Sid) -> Result<Box<dyn RemoteSession>, RequestError> {
        let probe = self.engine(sid)?.probe_from_elsewhere(&sid)?;
        Ok(Box::new(Way::of(probe)))
    }
}

/// The owner, and a node that owns nothing.
pub(super) fn two() -> (ClientPort, ClientPort, Arc<Other>) {
    two_of(Upper::default(), Upper::default())
}

pub(super) fn two_of(owner: Upper, elsewhere: Upper) -> (ClientPort, ClientPort, Arc<Other>) {
    let start = |node, upper: Upper, owners| {
        let upper = Arc::new(upper);
        let acceptor: Arc<dyn Acceptor> = upper.clone();
        let (config, entropy) = (EngineConfig::standard(), Entropy::from_seed(node));
        let engine = Engine::new(node, config, entropy, acceptor);
        port_over(Arc::new(engine), upper, (10, 100), owners)
    };
    let owner = start(5, owner, None);
    let other = Arc::new(Other(Mutex::new(Some(Arc::clone(owner.engine())))));
    let owners: Arc<dyn Owners> = other.clone();
    (owner, start(6, elsewhere, Some(owners)), other)
}

const UNKNOWN: &str = r#"{"code":1,"message":"Session ID unknown"}"#;

#[tokio::test]
async fn any_node_forwards_polling_requests_to_the_owner() {
    let (owner, elsewhere, other) = two();
    let sid = begin(&owner).await;
    assert_eq!(
        post(&elsewhere, &sid, "4a\x1ebAQID").await,
        answer(200, "ok")
    );
    assert_eq!(get(&elsewhere, &sid).await, answer(200, "4a\x1ebAQID"));
    assert_eq!(post(&owner, &sid, "4b").await, answer(200, "ok"));
    assert_eq!(get(&elsewhere, &sid).await, answer(200, "4b"));
    let large = "4".repeat(1_000_001);
    assert_eq!(post(&elsewhere, &sid, &large).await, answer(413, ""));
    assert_eq!(post(&elsewhere, &sid, "1").await, answer(200, "ok"));
    for port in [&owner, &elsewhere] {
        assert_eq!(get(port, &sid).await, answer(400, UNKNOWN));
        assert_eq!(post(port, &sid, "4a").await, answer(400, UNKNOWN));
    }
    let sid = begin(&owner).await;
    other.0.lock().take();
    assert_eq!(get(&elsewhere, &sid).await, answer(400, UNKNOWN), "at once");
    assert_eq!(elsewhere.engine().registry().count(), 0);
}

/// HTTP clients retry a GET whose connection ends before the response. The forwarding node may have
/// died with the owner's payload.
#[tokio::test]
async fn a_retried_get_ends_the_session_instead_of_hiding_lost_packets() {
    let (owner, elsewhere, _other) = two();
    let sid = begin(&owner).await;
    let mut last = String::new();
    for text in ["4first", "4lost"] {
        assert_eq!(post(&owner, &sid, text).await, answer(200, "ok"));
        last = location(&elsewhere, &sid, "").await;
        assert_eq!(follow(&elsewhere, &last).await, ("200".into(), text.into()));
    }
    assert_eq!(post(&owner, &sid, "4next").await, answer(200, "ok"));
    assert_eq!(follow(&owner, &last).await, ("400".into(), UNKNOWN.into()));
}

#[tokio::test]
async fn the_rules_hold_across_nodes() {
    let (owner, elsewhere, _other) = two();
    let gone = async |sid: &str| {
        let sid = Sid::parse(sid).unwrap();
        soon(async {
            while owner.engine().registry().get(&sid).is_some() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        })
        .await;
    };
    // Two GETs, one on each node.
    let sid = begin(&owner).await;
    let session = owner.engine().registry().sessions().remove(0);
    let first = begin_get(&elsewhere, &sid).await;
    while !session.is_writable() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(get(&owner, &sid).await, answer(400, ""));
    assert_eq!(reply(first).await.1, "1");
    gone(&sid).await;
    // A GET that is aborted.
    let sid = begin(&owner).await;
    let session = owner.engine().registry().sessions().remove(0);
    let waits = begin_get(&elsewhere, &sid).await;
    while !session.is_writable() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    drop(waits);
    gone(&sid).await;
    // A body that is not allowed.
    let sid = begin(&owner).await;
    let headers = "Host: a\r\nContent-Length: 0\r\nContent-Type: application/octet-stream\r\n";
    let line = format!("POST {POLLING}&sid={sid}");
    assert_eq!(ask(&elsewhere, &line, headers).await.0, "400");
    gone(&sid).await;
}
