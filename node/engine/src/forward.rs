//! Forwards polling requests to the node that owns their session
//! (docs/internals/design.md, "Polling without stickiness"). The sid names the owner, which
//! responds as it would to a direct request.

use async_trait::async_trait;
use bytes::Bytes;

use crate::engine::Engine;
use crate::error::RequestError;
use crate::moving::RemoteSession;
use crate::sid::Sid;

/// A polling request that is forwarded to the session's owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Forwarded {
    /// A GET with its stamp: see [`crate::polling::Polling::get`].
    Get(String),
    /// A POST with its stamp and its payload: see [`crate::polling::Upload::handle`].
    Post(String, Bytes),
    /// A POST whose body was truncated or has a forbidden content type.
    BrokenPost,
}

/// Reaches sessions that other nodes own. Implemented by the upper layer.
#[async_trait]
pub trait Owners: Send + Sync {
    /// Forwards a request to the owner and returns the response body, which is empty for a POST.
    /// The future is dropped when the client disconnects, and the owner is notified of that.
    ///
    /// # Errors
    /// The owner's error, or [`RequestError::Unknown`] if the owner is unreachable.
    async fn forward(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError>;

    /// Starts a WebSocket upgrade of a session on its owner.
    ///
    /// # Errors
    /// The owner's error, or [`RequestError::Unknown`] if the owner is unreachable.
    async fn upgrade(&self, sid: Sid) -> Result<Box<dyn RemoteSession>, RequestError>;
}

impl Engine {
    /// Handles a request that another node forwarded.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn answer_forwarded(
        &self,
        sid: &Sid,
        request: Forwarded,
    ) -> Result<Bytes, RequestError> {
        let polling = self.polling(sid)?;
        match request {
            Forwarded::Get(stamp) => polling.get(stamp).await,
            Forwarded::Post(stamp, body) => {
                polling.post()?.handle(stamp, body).await?;
                Ok(Bytes::new())
            }
            Forwarded::BrokenPost => {
                drop(polling.post()?);
                Ok(Bytes::new())
            }
        }
    }
}
