//! The HTTP client for webhooks. It signs requests and retries temporary failures until a deadline.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::BodyExt;
use hyper::body::Body;
use parking_lot::Mutex;
use rand::Rng;
use roomcast_platform::clock::unix_time;
use roomcast_platform::https::{self, Proxies, SendError, retry_after};
use roomcast_platform::limiter::{Limiter, NamespaceKey, table};
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::{Memory, Pool};
use roomcast_platform::metrics;
use roomcast_platform::outages::{Activity, Affects, Outages};
use roomcast_types::limits;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

use super::message::Message;
use super::signature::Signer;
use crate::config::{Document, LiveDocument, ServeConfig, WebhookSecret};
use crate::socketio::Socket;

/// The first delay between attempts. Each later delay doubles.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A response of up to this size never waits for memory.
const RESPONSE_ALLOWANCE_BYTES: usize = 16 * 1024;
const TIMED_OUT: &str = "no response in time";

static FAILED: LogThrottle = LogThrottle::new();

/// The reason why a request produced no usable response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DeliveryError {
    /// The application responded with a status that a retry would not change.
    Refused(StatusCode, Bytes),
    /// No attempt succeeded before the deadline. The application may have acted on one.
    Failed,
    /// Too many requests are in flight, so no attempt was made.
    Overloaded,
    /// The event's sender was revoked while the request waited.
    Revoked,
}

/// The response to one attempt.
struct Response {
    status: StatusCode,
    /// The delay from the `Retry-After` header.
    retry_after: Option<Duration>,
    body: Bytes,
}

/// Sends the requests of all webhooks of a node.
pub(super) struct Client {
    /// The clients for `http` and `https` URLs. Each is created for its first request, because a
    /// node without such a webhook needs no root certificates.
    http: [OnceCell<https::Client>; 2],
    ca_file: Option<PathBuf>,
    live: LiveDocument,
    /// The signing secrets of the last document that had webhooks.
    secrets: Mutex<Vec<WebhookSecret>>,
    timeout: Duration,
    /// One slot per request in flight, by namespace.
    running: Arc<Limiter<NamespaceKey>>,
    /// Large responses. They cannot wait for the node's pool, because their events hold it.
    bodies: Arc<Pool>,
    outages: Arc<Outages>,
}

/// Checks that this node could call the document's webhooks. Blocks.
pub(crate) fn check(config: &ServeConfig, document: &Document) -> Result<(), String> {
    if !document.webhooks.iter().any(|it| https::uses_tls(&it.url)) {
        return Ok(());
    }
    let ca_file = config.tls.outgoing_ca_file.as_deref();
    http_client(true, ca_file, config.webhooks.timeout()).map(drop)
}

/// Reads the root certificates, and therefore blocks.
fn http_client(
    needs_tls: bool,
    ca_file: Option<&Path>,
    timeout: Duration,
) -> Result<https::Client, String> {
    https::Client::new(needs_tls, ca_file, Proxies::from_env(), timeout).map_err(|error| {
        format!("webhooks: {error}; install ca-certificates, or set outgoing-ca-file")
    })
}

impl Client {
    pub(super) fn new(config: &ServeConfig, live: LiveDocument, memory: &Memory) -> Self {
        Self {
            http: Default::default(),
            ca_file: config.tls.outgoing_ca_file.clone(),
            live,
            secrets: Mutex::default(),
            timeout: config.webhooks.timeout(),
            running: table::WEBHOOK_REQUESTS.limiter(),
            bodies: Arc::clone(&memory.webhook_responses),
            outages: Arc::clone(&memory.admission.outages),
        }
    }

    async fn http(&self, url: &Uri) -> Result<&https::Client, SendError> {
        let needs_tls = https::uses_tls(url);
        let create = || async {
            let (ca_file, timeout) = (self.ca_file.clone(), self.timeout);
            let create = move || http_client(needs_tls, ca_file.as_deref(), timeout);
            let created = tokio::task::spawn_blocking(create).await;
            created.map_err(|error| error.to_string())?
        };
        let client = self.http[usize::from(needs_tls)].get_or_try_init(create);
        client.await.map_err(|message| SendError {
            is_unreachable: true,
            ..SendError::from(message)
        })
    }

    /// Signs with the current secrets. After the last webhook is removed, its secrets still sign
    /// the disconnects of its sockets.
    fn signer(&self) -> Signer {
        let mut secrets = self.secrets.lock();
        if let Some(document) = self.live.get().filter(|it| !it.webhooks.is_empty()) {
            secrets.clone_from(&document.webhook_secrets);
        }
        Signer::new(&secrets)
    }

    /// Delivers a message and returns the response body. All attempts carry the same ID. No attempt
    /// starts after the revocation of an event's `sender`.
    pub(super) async fn deliver(
        &self,
        url: &Uri,
        message: &Message<'_>,
        sender: Option<&Socket>,
        deadline: Instant,
    ) -> Result<Bytes, DeliveryError> {
        let (kind, namespace, body) = (message.kind(), message.namespace(), message.to_body());
        let delivered = self
            .attempts(url, namespace, activity(message), &body, sender, deadline)
            .await;
        let outcome = match &delivered {
            Ok(_) => "answered",
            Err(DeliveryError::Refused(..)) => "refused",
            Err(DeliveryError::Failed) => "failed",
            Err(DeliveryError::Overloaded) => "overloaded",
            Err(DeliveryError::Revoked) => "dropped",
        };
        metrics::webhooks(kind, outcome).increment(1);
        delivered
    }

    async fn attempts(
        &self,
        url: &Uri,
        name: &str,
        activity: Option<Activity>,
        body: &Bytes,
        sender: Option<&Socket>,
        deadline: Instant,
    ) -> Result<Bytes, DeliveryError> {
        let id = format!("msg_{:032x}", rand::rng().random::<u128>());
        let mut pause = PAUSE_MIN;
        let mut was_sent = false;
        let namespace = NamespaceKey::new(name);
        let mut is_down = false;
        loop {
            // Hold the permit for one attempt only, so that a failing application cannot starve the
            // others.
            let permit = timeout_at(deadline, self.running.reserve(&namespace, 1)).await;
            let permit = match permit {
                Ok(permit) => permit,
                Err(_) if was_sent => return Err(DeliveryError::Failed),
                Err(_) => return Err(DeliveryError::Overloaded),
            };
            if let Some(sender) = sender
                && sender.was_revoked().await
            {
                return Err(DeliveryError::Revoked);
            }
            was_sent = true;
            let attempt = timeout_at(deadline, self.attempt(url, &id, body)).await;
            drop(permit);
            is_down = match &attempt {
                Ok(outcome) => outcome.as_ref().is_err_and(|error| error.is_unreachable),
                // The deadline has cut this attempt short.
                Err(_) => is_down,
            };
            let (why, delay) = match attempt {
                Ok(Ok(response)) if response.status.is_success() => return Ok(response.body),
                Ok(Ok(Response { status, body, .. })) if is_final(status) => {
                    if ![StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status) {
                        self.log_failure(url, &format!("status {status}"));
                    }
                    return Err(DeliveryError::Refused(status, body));
                }
                Ok(Ok(response)) => (format!("status {}", response.status), response.retry_after),
                Ok(Err(error)) => (error.message, None),
                Err(_) => (TIMED_OUT.to_owned(), None),
            };
            metrics::webhook_retries().increment(1);
            self.log_failure(url, &why);
            // Add jitter, so that a restarted application does not get all retries at once.
            let spread = pause.mul_f64(rand::rng().random_range(0.5..1.0));
            let delay = delay.unwrap_or_default();
            let next = Instant::now() + spread + delay.min(limits::WEBHOOK_RETRY_AFTER_MAX);
            if next >= deadline {
                // One client's input can cause any other failure, even a proxy's 502 or 503.
                if let Some(activity) = activity.filter(|_| is_down) {
                    let reason = "the webhook is unreachable";
                    self.outages
                        .failed(activity, name, Affects::Everyone, reason);
                }
                return Err(DeliveryError::Failed);
            }
            tokio::time::sleep_until(next).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn log_failure(&self, url: &Uri, why: &str) {
        let what = match self.http[usize::from(https::uses_tls(url))].get() {
            Some(http) => format!("{}: {why}", http.describe(url)),
            None => format!("{}: {why}", https::redacted(url)),
        };
        FAILED.count(&what, |webhook, count| {
            tracing::warn!(webhook, count, "webhook requests failed");
        });
    }

    async fn attempt(&self, url: &Uri, id: &str, body: &Bytes) -> Result<Response, SendError> {
        let http = self.http(url).await?;
        let mut request = Request::builder()
            .method(Method::POST)
            .uri(url)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.clone())
            .map_err(|error| error.to_string())?;
        let now_s = unix_time().as_secs();
        let signed = self.signer().headers(id, now_s, body);
        request.headers_mut().extend(signed);
        let until = Instant::now() + self.timeout;
        let response = timeout_at(until, http.send(request)).await;
        let response = response.map_err(|_| TIMED_OUT.to_owned())??;
        let status = response.status();
        let retry_after = retry_after(response.headers(), SystemTime::now());
        let body = read_body(&self.bodies, url, response.into_body(), until).await?;
        Ok(Response {
            status,
            retry_after,
            body,
        })
    }
}

/// Reads a response. A large one reserves its whole size at once, so responses cannot deadlock.
/// The wait for memory extends `until`, because the application has already responded.
async fn read_body<B>(
    pool: &Arc<Pool>,
    url: &Uri,
    mut body: B,
    mut until: Instant,
) -> Result<Bytes, String>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: ToString,
{
    const BYTES_MAX: usize = limits::WEBHOOK_ANSWER_BYTES_MAX;
    let announced = body.size_hint().upper().unwrap_or(u64::MAX);
    let expected = announced.min(BYTES_MAX as u64) as usize;
    let (mut read, mut memory) = (Vec::new(), None);
    while let Some(frame) = timeout_at(until, body.frame())
        .await
        .map_err(|_| TIMED_OUT)?
    {
        let frame = frame.map_err(|error| error.to_string())?;
        let data = frame.into_data().unwrap_or_default();
        let bytes = read.len() + data.len();
        if bytes > BYTES_MAX {
            return Err(format!("the response exceeds {BYTES_MAX} bytes"));
        }
        if bytes > RESPONSE_ALLOWANCE_BYTES && memory.is_none() {
            let started = Instant::now();
            memory = Some(pool.reserve(&https::redacted(url), expected).await);
            until += started.elapsed();
        }
        read.extend_from_slice(&data);
    }
    Ok(match memory {
        Some(mut memory) => {
            read.shrink_to_fit();
            memory.resize(read.len());
            memory.attach(read.into())
        }
        None => read.into(),
    })
}

/// Whether a retry would get the same status. Overload, timeouts and server errors are temporary.
fn is_final(status: StatusCode) -> bool {
    let passing = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
    !status.is_server_error() && !passing.contains(&status)
}

/// What a client cannot do while this message cannot be delivered.
fn activity(message: &Message<'_>) -> Option<Activity> {
    match message {
        Message::Connect { .. } => Some(Activity::Connect),
        Message::Connected { .. } | Message::Event { .. } => Some(Activity::Call),
        Message::Disconnect { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, StreamExt, stream};
    use http_body_util::{Full, StreamBody};
    use hyper::body::Frame;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_is_overloaded_only_if_it_was_never_sent() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Uri::try_from(format!("http://{}/", silent.local_addr().unwrap())).unwrap();
        let http = https::Client::new(false, None, Proxies::none(), PAUSE_MAX).unwrap();
        let client = Client {
            http: [http.into(), OnceCell::new()],
            ca_file: None,
            live: LiveDocument::default(),
            secrets: Mutex::default(),
            timeout: PAUSE_MAX,
            running: Limiter::new(&table::WEBHOOK_REQUESTS, 1),
            bodies: Pool::new(&table::REQUESTS, 100_000),
            outages: Arc::default(),
        };
        let body = Bytes::new();
        let send = || {
            client.attempts(
                &url,
                "/",
                None,
                &body,
                None,
                Instant::now() + PAUSE_MAX * 10,
            )
        };
        // Another request takes the only slot after the first attempt.
        let namespace = NamespaceKey::new("/");
        let other = sleep(PAUSE_MAX / 2).then(|()| client.running.reserve(&namespace, 1));
        let (retried, _slot) = tokio::join!(send(), other);
        assert_eq!(retried, Err(DeliveryError::Failed));
        assert_eq!(send().await, Err(DeliveryError::Overloaded));
    }

    #[tokio::test]
    async fn only_large_webhook_responses_wait_for_memory() {
        let pool = Pool::new(&table::REQUESTS, 100_000);
        let url = Uri::from_static("http://127.0.0.1/");
        let read = |bytes: usize| {
            let body = Full::new(Bytes::from(vec![0_u8; bytes]));
            read_body(&pool, &url, body, Instant::now() + PAUSE_MAX).now_or_never()
        };
        let first = read(100_000).unwrap().unwrap();
        assert!(read(100_000).is_none());
        assert!(read(100).unwrap().is_ok());
        assert!(read(limits::WEBHOOK_ANSWER_BYTES_MAX + 1).unwrap().is_err());
        drop(first);
        assert_eq!(read(100_000).unwrap().unwrap().len(), 100_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_chunked_response_outlasts_its_wait_for_memory_and_keeps_only_its_size() {
        let pool = Pool::new(&table::REQUESTS, 100_000);
        let url = Uri::from_static("http://127.0.0.1/");
        let full = pool.charge("other", 100_000);
        tokio::spawn(sleep(PAUSE_MAX * 2).map(move |()| drop(full)));
        let chunks = stream::iter(0..2).then(|_| async {
            sleep(PAUSE_MIN).await;
            Ok::<_, String>(Frame::data(Bytes::from(vec![0_u8; 20_000])))
        });
        let body = StreamBody::new(Box::pin(chunks));
        let read = read_body(&pool, &url, body, Instant::now() + PAUSE_MAX)
            .await
            .unwrap();
        assert_eq!((read.len(), pool.used()), (40_000, 40_000));
    }
}
