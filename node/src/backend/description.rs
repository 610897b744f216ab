//! Validates the `Hello` in which a backend declares its namespaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use roomcast_proto::api::{Hello, Registration};
use roomcast_types::limits;

use super::pattern_map::PatternMap;
use crate::config::{Fit, NamespacePattern};
use crate::parse_limits::check_name;
use crate::pubsub::{requests_replay, rooms_named};
use crate::socketio::{Event, Socket};

/// A backend's validated `Hello`.
#[derive(Debug)]
pub(super) struct Description {
    pub(super) name: String,
    pub(super) registrations: PatternMap<Arc<Registered>>,
    /// The name of the backend's process, if the backend uses channels.
    pub(super) instance: Option<String>,
    /// Orders the streams of one process.
    pub(super) attempt: u32,
    /// The backend keeps its sockets, but gets no new ones.
    pub(super) is_draining: bool,
    /// The encoded `Hello`, for other nodes.
    pub(super) encoded: Bytes,
    /// The effective limit on concurrent calls.
    pub(super) window: u32,
}

/// The options with which a backend serves a namespace.
#[derive(Debug)]
pub(super) struct Registered {
    /// The event names that the backend handles. Empty means all.
    pub(super) events: BTreeSet<String>,
    pub(super) admits: bool,
    /// Clients may connect only if a backend admits them.
    pub(super) guarded: bool,
    pub(super) disconnects: bool,
    /// The built-in handler handles all other events.
    pub(super) builtin: bool,
    /// The node serves presence to the namespace's clients.
    presence: bool,
    /// Events that the backend does not acknowledge get no error acknowledgement either.
    pub(super) silent: bool,
    /// The backend receives the events that the namespace's backends send to each other.
    pub(super) hears: bool,
    /// The prefixes of rooms that clients cannot access through the built-in handler.
    reserved: Vec<String>,
}

impl Registered {
    fn read(registration: Registration) -> Result<Self, String> {
        let name = registration.namespace;
        let (events, reserved) = (registration.events, registration.reserved_rooms);
        let is_long = |name: &String| name.len() > limits::BACKEND_NAME_BYTES_MAX;
        for (names, what) in [(&events, "events"), (&reserved, "reserved rooms")] {
            if names.len() > limits::BACKEND_EVENTS_MAX || names.iter().any(is_long) {
                return Err(format!(
                    "namespace {name:?} has too many or too long {what}"
                ));
            }
        }
        if registration.open == (registration.admits || registration.guarded) {
            return Err(format!(
                "namespace {name:?} must state who admits its clients; expected: either `admits` \
                 (this backend), `guarded` (another backend), or `open` (every client is admitted)"
            ));
        }
        Ok(Self {
            events: events.into_iter().collect(),
            admits: registration.admits,
            guarded: registration.guarded,
            disconnects: registration.disconnects,
            builtin: registration.builtin,
            presence: registration.presence,
            silent: registration.silent,
            hears: registration.hears,
            reserved,
        })
    }

    /// Checks that the built-in handler may serve an event without bypassing the backend.
    pub(super) fn check_builtin(&self, event: &Event) -> Result<(), String> {
        if let Some(room) = self.reserved(&rooms_named(event)) {
            return Err(format!("the room {room:?} is reserved for the application"));
        }
        match self.wants("history") && requests_replay(event) {
            true => {
                Err("join cannot use after or last, because the application handles history".into())
            }
            false => Ok(()),
        }
    }

    /// Returns the first of `rooms` that is reserved for the backend.
    fn reserved<'a>(&self, rooms: &'a [String]) -> Option<&'a String> {
        let is_reserved = |room: &&String| self.reserved.iter().any(|of| room.starts_with(of));
        rooms.iter().find(is_reserved)
    }

    pub(super) fn wants(&self, event: &str) -> bool {
        match self.events.is_empty() {
            true => !self.leaves_presence(event),
            false => self.events.contains(event),
        }
    }

    /// Whether `event` advances the socket's cursor, in which case the node handles it.
    pub(super) fn leaves_acknowledgement(&self, socket: &Socket, event: &Event) -> bool {
        match self.events.is_empty() {
            true => socket.acknowledges(event),
            false => socket.may_acknowledge(event) && !self.events.contains(&event.name),
        }
    }

    /// Whether `event` is a presence request that the node handles.
    pub(super) fn leaves_presence(&self, event: &str) -> bool {
        self.presence && event == "presence" && !self.events.contains(event)
    }
}

impl Description {
    /// # Errors
    /// A description of the problem, for the backend's author.
    pub(super) fn read(hello: Hello) -> Result<Self, String> {
        if hello.name.len().max(hello.instance.len()) > limits::BACKEND_NAME_BYTES_MAX {
            return Err("the backend's name or instance is too long".to_owned());
        }
        let count = hello.namespaces.len();
        // A process with channels needs a stream for its operations, even if it serves no client.
        let min = usize::from(hello.instance.is_empty());
        if !(min..=limits::BACKEND_REGISTRATIONS_MAX).contains(&count) {
            let max = limits::BACKEND_REGISTRATIONS_MAX;
            return Err(format!(
                "the Hello has {count} namespaces; expected: {min} to {max}"
            ));
        }
        let more = hello.namespaces.iter().map(|it| it.more_namespaces.len());
        let (count, max) = (count + more.sum::<usize>(), limits::BACKEND_NAMESPACES_MAX);
        if count > max {
            return Err(format!(
                "the backend serves {count} namespaces; expected: at most {max}"
            ));
        }
        let encoded = hello.encode_to_vec().into();
        let mut registrations = PatternMap::default();
        for mut registration in hello.namespaces {
            let mut names = std::mem::take(&mut registration.more_namespaces);
            names.push(registration.namespace.clone());
            for name in &names {
                check_name("a namespace", name, limits::NAME_BYTES_MAX)?;
            }
            let registered = Arc::new(Registered::read(registration)?);
            for name in names {
                let pattern = NamespacePattern::parse(&name)
                    .map_err(|error| format!("namespace {name:?} {error}"))?;
                registrations.insert(pattern, Arc::clone(&registered));
            }
        }
        Ok(Self {
            name: hello.name,
            registrations,
            instance: Some(hello.instance).filter(|name| !name.is_empty()),
            attempt: hello.attempt,
            is_draining: hello.draining,
            encoded,
            window: match hello.window {
                0 => limits::BACKEND_WINDOW,
                requested => requested.min(limits::BACKEND_WINDOW_MAX),
            },
        })
    }

    /// Returns the registered names and patterns.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &NamespacePattern> {
        self.registrations.iter().map(|(pattern, _)| pattern)
    }

    /// Returns the texts of [`Self::patterns`].
    pub(super) fn namespaces(&self) -> Vec<String> {
        self.patterns().map(|it| it.as_str().to_owned()).collect()
    }

    /// Returns the registration that matches `namespace` best, with its specificity.
    pub(super) fn best_match<'a>(
        &'a self,
        namespace: &'a str,
    ) -> Option<(Fit, &'a Arc<Registered>)> {
        self.registrations
            .matching(namespace)
            .max_by_key(|(fit, _)| *fit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_hello_is_rejected_with_the_reason() {
        let hello = |namespaces: &[&str]| Hello {
            name: "n".to_owned(),
            namespaces: namespaces
                .iter()
                .map(|name| Registration {
                    namespace: (*name).to_owned(),
                    open: true,
                    ..Registration::default()
                })
                .collect(),
            window: 9999,
            ..Hello::default()
        };
        let right = Description::read(hello(&["/a"])).unwrap();
        assert_eq!(right.window, limits::BACKEND_WINDOW_MAX);
        let announced = Hello::decode(right.encoded).unwrap();
        assert_eq!(Description::read(announced).unwrap().name, "n");
        for (names, words) in [
            (&[][..], "0 namespaces"),
            (&["chat"][..], "does not start with a slash"),
        ] {
            let error = Description::read(hello(names)).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_registration_must_state_who_admits() {
        let read = |admits, guarded, open| {
            Registered::read(Registration {
                admits,
                guarded,
                open,
                ..Registration::default()
            })
        };
        let error = read(false, false, false).unwrap_err();
        assert!(error.contains("must state who admits"), "{error}");
        assert!(read(true, false, true).is_err() && read(false, true, true).is_err());
        assert!(read(true, false, false).is_ok() && read(false, true, false).is_ok());
        assert!(read(true, true, false).is_ok() && read(false, false, true).is_ok());
    }
}
