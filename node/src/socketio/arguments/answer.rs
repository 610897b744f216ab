//! Acknowledgements, as an application receives them.

use std::collections::BTreeMap;

use bytes::Bytes;
use roomcast_cluster::AckArguments;
use roomcast_proto::socketio::args;
use roomcast_types::ids::SocketId;
use serde::de::DeserializeOwned;

use super::read::{ArgumentError, read};

/// An acknowledgement: a JSON array and its attachments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// JSON array: the arguments of the acknowledgement.
    pub data: Bytes,
    /// Binary attachments, in the order of their placeholders.
    pub attachments: Vec<Bytes>,
}

/// The result of a broadcast with acknowledgements. Together, the two fields cover the room members
/// at the event's position, whatever happened to them later.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answers {
    /// The acknowledgements, at most one per socket.
    pub answers: BTreeMap<SocketId, Answer>,
    /// The sockets that were disconnected or did not acknowledge in time, sorted by id. If the
    /// acknowledgements exceed the node's memory for them, this also has the sockets whose
    /// acknowledgements were omitted.
    pub missing: Vec<SocketId>,
}

impl Answer {
    /// Deserializes the acknowledgement's arguments, by the same rules as [`crate::Event::read`].
    ///
    /// # Errors
    /// If the arguments do not match `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, ArgumentError> {
        // The packet was validated when it arrived.
        let args = args::split(&self.data).unwrap_or_default();
        read(&args, &self.attachments)
    }
}

impl Answers {
    pub(crate) fn new(acks: BTreeMap<SocketId, AckArguments>, missing: Vec<SocketId>) -> Self {
        let answer =
            |(socket, AckArguments { data, attachments })| (socket, Answer { data, attachments });
        Self {
            answers: acks.into_iter().map(answer).collect(),
            missing,
        }
    }

    /// The number of room members at the event's position, including disconnected ones.
    #[must_use]
    pub fn expected_count(&self) -> usize {
        self.answers.len() + self.missing.len()
    }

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
            .map(|(socket, ack)| (socket.to_string(), ack.read()))
            .collect()
    }
}
