//! The released items of `roomcast::engine`.

pub use roomcast_engine::{
    Acceptor, ClientKind, CloseReason, Closed, CounterValues, Counters, Denied, DrainPace, Engine,
    EngineConfig, Forbidden, Forwarded, Frames, Handler, Handshake, IntakeLimits, Message,
    Newcomer, OutboxLimits, Owners, Polling, PushError, Refused, Registry, RequestError,
    SessionHandle, Sid, Upload, WebSocketConnection,
};

pub mod client {
    pub use roomcast_engine::client::{ClientKind, Newcomer};
}

pub mod close {
    pub use roomcast_engine::close::CloseReason;
}

pub mod counters {
    pub use roomcast_engine::counters::{CounterValues, Counters};
}

pub mod frames {
    pub use roomcast_engine::frames::Frames;
}

pub mod handler {
    pub use roomcast_engine::{
        Acceptor, Denied, Forbidden, HEADERS_KEPT, Handler, Handshake, Message, Refused,
    };
}

pub mod moving {
    pub use roomcast_engine::moving::{
        Adopted, Carried, Confirmed, Departed, Due, Left, MovingSession, OwnerLost, RemoteProbe,
        RemoteSession, Taken,
    };
}

pub mod open {
    pub use roomcast_engine::{Engine, WebSocketConnection};
}

pub mod outbox {
    pub use roomcast_engine::outbox::{Batch, Closed, OutboxLimits, PushError, Written};
}

pub mod registry {
    pub use roomcast_engine::registry::{DrainPace, Registry};
}

pub mod session {
    pub use roomcast_engine::{EngineConfig, SessionHandle};
}

pub mod sid {
    pub use roomcast_engine::sid::Sid;
}

pub mod transport {
    pub use roomcast_engine::TransportError;
}
