//! Validates the `Hello` in which a backend declares its namespaces.

use std::collections::BTreeSet;

use roomcast_core::limits;
use roomcast_proto::api::{Hello, Registration};

use crate::config::{Fit, NamespacePattern};
use crate::socketio::{Event, Socket};

/// A backend's validated `Hello`.
#[derive(Debug)]
pub(super) struct Description {
    pub(super) name: String,
    pub(super) registrations: Vec<Registered>,
    /// The effective limit on concurrent calls.
    pub(super) window: u32,
}

/// One namespace or pattern that a backend serves, with its options.
#[derive(Debug)]
pub(super) struct Registered {
    pub(super) pattern: NamespacePattern,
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
        let pattern = NamespacePattern::parse(&name)
            .map_err(|error| format!("namespace {name:?} {error}"))?;
        let (events, reserved) = (registration.events, registration.reserved_rooms);
        let is_long = |name: &String| name.len() > limits::BACKEND_NAME_BYTES_MAX;
        for (names, what) in [(&events, "events"), (&reserved, "reserved rooms")] {
            if names.len() > limits::BACKEND_EVENTS_MAX || names.iter().any(is_long) {
                return Err(format!(
                    "namespace {name:?} has too many or too long {what}"
                ));
            }
        }
        Ok(Self {
            pattern,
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

    /// Returns the first of `rooms` that is reserved for the backend.
    pub(super) fn reserved<'a>(&self, rooms: &'a [String]) -> Option<&'a String> {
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
        if hello.name.len() > limits::BACKEND_NAME_BYTES_MAX {
            return Err("the backend's name is too long".to_owned());
        }
        let count = hello.namespaces.len();
        if !(1..=limits::BACKEND_REGISTRATIONS_MAX).contains(&count) {
            let max = limits::BACKEND_REGISTRATIONS_MAX;
            return Err(format!(
                "the Hello has {count} namespaces; expected: 1 to {max}"
            ));
        }
        let registrations = hello.namespaces.into_iter().map(Registered::read);
        Ok(Self {
            name: hello.name,
            registrations: registrations.collect::<Result<_, _>>()?,
            window: match hello.window {
                0 => limits::BACKEND_WINDOW,
                requested => requested.min(limits::BACKEND_WINDOW_MAX),
            },
        })
    }

    /// Returns the registered names and patterns.
    pub(super) fn namespaces(&self) -> Vec<String> {
        let registrations = self.registrations.iter();
        let names = registrations.map(|registered| registered.pattern.as_str().to_owned());
        names.collect()
    }

    /// Encodes the description for other nodes.
    pub(super) fn to_hello(&self) -> Hello {
        let registrations = self.registrations.iter().map(|registered| Registration {
            namespace: registered.pattern.as_str().to_owned(),
            events: registered.events.iter().cloned().collect(),
            admits: registered.admits,
            guarded: registered.guarded,
            disconnects: registered.disconnects,
            builtin: registered.builtin,
            presence: registered.presence,
            silent: registered.silent,
            hears: registered.hears,
            reserved_rooms: registered.reserved.clone(),
        });
        Hello {
            name: self.name.clone(),
            namespaces: registrations.collect(),
            window: self.window,
        }
    }

    /// Whether a registration has exactly this pattern and satisfies `is_wanted`.
    pub(super) fn registers(
        &self,
        pattern: &NamespacePattern,
        is_wanted: impl Fn(&Registered) -> bool,
    ) -> bool {
        let mut registrations = self.registrations.iter();
        registrations.any(|registered| registered.pattern == *pattern && is_wanted(registered))
    }

    /// Returns the specificity and index of the registration that matches `namespace` best.
    pub(super) fn best_match(&self, namespace: &str) -> Option<(Fit, usize)> {
        let best_match = self.registrations.iter().zip(0..);
        let best_match = best_match
            .filter_map(|(registered, index)| Some((registered.pattern.fit(namespace)?, index)));
        best_match.max_by_key(|(fit, _)| *fit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_that_is_wrong_is_told_why() {
        let hello = |namespaces: &[&str]| Hello {
            name: "n".to_owned(),
            namespaces: namespaces
                .iter()
                .map(|name| Registration {
                    namespace: (*name).to_owned(),
                    ..Registration::default()
                })
                .collect(),
            window: 9999,
        };
        let right = Description::read(hello(&["/a"])).unwrap();
        assert_eq!(right.window, limits::BACKEND_WINDOW_MAX);
        assert_eq!(Description::read(right.to_hello()).unwrap().name, "n");
        for (names, words) in [
            (&[][..], "0 namespaces"),
            (&["chat"][..], "does not start with a slash"),
        ] {
            let error = Description::read(hello(names)).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
