//! Tests forwarded polling with an owner in the same process.

use roomcast_engine::{Acceptor, CloseReason, EngineConfig, Frames, Handler, Handshake};
use roomcast_engine::{Message, Refused, SessionHandle};
use roomcast_platform::limiter::table;
use roomcast_types::ids::Entropy;

use super::*;

const BYTES: usize = 200_000;

struct Silent;

impl Acceptor for Silent {
    fn admit(&self) -> Result<(), Refused> {
        Ok(())
    }

    fn open(&self, _: Handshake, _: SessionHandle) -> Box<dyn Handler> {
        Box::new(Self)
    }
}

#[async_trait]
impl Handler for Silent {
    async fn on_message(&mut self, _: Message) -> Result<(), CloseReason> {
        Ok(())
    }

    async fn on_close(&mut self, _: CloseReason) {}
}

#[derive(Clone)]
struct Owner(Arc<Engine>, Arc<HeldResponses>);

impl Owner {
    fn new() -> Self {
        let (config, entropy) = (EngineConfig::standard(), Entropy::from_seed(7));
        let engine = Engine::new(1, config, entropy, Arc::new(Silent));
        Self(Arc::new(engine), Arc::default())
    }

    fn used(&self) -> usize {
        self.0.memory().requests.used()
    }

    /// Opens a session that has a large event, and returns its GET.
    async fn get(&self) -> ForwardRequest {
        let remote = ([127, 0, 0, 1], 1).into();
        let handshake = Handshake::new(Vec::new(), &tonic::codegen::http::HeaderMap::new(), remote);
        let (polling, task) = self.0.open_polling(handshake);
        tokio::spawn(task);
        polling.get(String::new()).await.unwrap();
        let event = Frames::text(vec![b'4'; BYTES].into());
        polling.session().try_push(&event).unwrap();
        ForwardRequest {
            sid: polling.session().sid().reveal(),
            kind: ForwardKind::Get.into(),
            ..ForwardRequest::default()
        }
    }

    async fn serve(self, request: ForwardRequest) -> Result<ForwardResponse, Status> {
        let response = serve(&self.0, &self.1, request).await?;
        // As on the wire, the owner's reservation does not travel with the payload.
        let payload = Bytes::copy_from_slice(&response.payload);
        Ok(ForwardResponse {
            payload,
            ..response
        })
    }

    async fn exchange(self, get: ForwardRequest, pool: Arc<Pool>) -> Result<Bytes, RequestError> {
        exchange(|request| self.clone().serve(request), get, &pool).await
    }
}

async fn settle() {
    sleep(Duration::from_millis(100)).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_response_counts_on_the_owner_until_the_forwarder_has_memory_for_it() {
    let (owner, pool) = (Owner::new(), Pool::new(&table::REQUESTS, BYTES));
    let mut polls = Vec::new();
    for _ in 0..5 {
        let poll = owner.clone().exchange(owner.get().await, Arc::clone(&pool));
        polls.push(tokio::spawn(poll));
        settle().await;
    }
    let abandoned = polls.pop().unwrap();
    assert_eq!((pool.used(), owner.used() / BYTES), (BYTES, 4));
    abandoned.abort();
    for (poll, waiting) in polls.into_iter().zip([3, 2, 1, 0]) {
        settle().await;
        assert_eq!((pool.used(), owner.used() / BYTES), (BYTES, waiting));
        assert!(poll.await.unwrap().unwrap() == vec![b'4'; BYTES]);
    }
    assert_eq!((pool.used(), owner.used()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_ticket_is_valid_for_one_session_and_expires() {
    let owner = Owner::new();
    let (get, other) = (owner.get().await, owner.get().await);
    let ticket = owner.clone().serve(get.clone()).await.unwrap().ticket;
    let fetch = async |get: &ForwardRequest| {
        let request = ForwardRequest {
            kind: ForwardKind::Fetch.into(),
            ticket,
            ..get.clone()
        };
        checked(owner.clone().serve(request).await).map(|fetched| fetched.payload.len())
    };
    assert_eq!(fetch(&other).await, Err(RequestError::Unknown));
    assert_eq!(fetch(&get).await, Ok(BYTES));
    sleep(limits::FORWARD_FETCH_DEADLINE).await;
    settle().await;
    assert_eq!(fetch(&get).await, Err(RequestError::Unknown));
    assert_eq!(owner.used(), 0);
}

#[test]
fn forwarded_requests_are_rejected_only_if_they_fill_the_pool() {
    let pool = Pool::new(&table::CONNECTIONS, 10 * limits::FORWARD_BYTES);
    let admitted = || Vec::from_iter((0..100).map_while(|_| reserve_request(&pool).ok())).len();
    assert_eq!(admitted(), 10);
    let _sessions = pool.charge("sessions", pool.capacity());
    assert_eq!(admitted(), 6);
}

/// A node that does not know the owner yet responds with 503, so that a load balancer tries
/// another node.
#[tokio::test]
async fn a_node_that_waits_for_its_cluster_does_not_call_a_session_unknown() {
    let forwarder = Forwarder::new(Duration::from_secs(1));
    let sid = Sid::generate(2, &Entropy::from_seed(7));
    let answered = forwarder.forward(sid, Forwarded::Get(String::new())).await;
    assert_eq!(answered, Err(RequestError::Overloaded));
    let moved = forwarder.upgrade(sid).await.map(|_| ());
    assert_eq!(moved, Err(RequestError::Overloaded));
}
