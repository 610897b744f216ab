//! Deserializes clients' acknowledgements.

use std::collections::BTreeMap;

use roomcast_proto::socketio::args;
use serde::de::DeserializeOwned;

use super::arguments::{self, ArgumentError};
use crate::adapter::{Answer, Answers};

impl Answer {
    /// Deserializes the acknowledgement's arguments, by the same rules as [`crate::Event::read`].
    ///
    /// # Errors
    /// If the arguments do not match `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, ArgumentError> {
        // The packet was validated when it arrived.
        let args = args::split(&self.data).unwrap_or_default();
        arguments::read(&args, &self.attachments)
    }
}

impl Answers {
    /// Deserializes every acknowledgement, keyed by socket ID. One that does not match `T` yields
    /// an error.
    ///
    /// ```no_run
    /// # async fn example(io: roomcast::Io) -> Result<(), roomcast::OperationError> {
    /// let answers = io.to("voters").emit_with_ack("vote", ()).await?;
    /// let votes = answers.read::<u8>().into_values().flatten();
    /// println!("{} in all, {} missing", votes.map(u32::from).sum::<u32>(), answers.missing.len());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn read<T: DeserializeOwned>(&self) -> BTreeMap<String, Result<T, ArgumentError>> {
        let answers = self.answers.iter();
        answers
            .map(|(socket, answer)| (socket.to_string(), answer.read()))
            .collect()
    }
}
