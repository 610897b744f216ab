//! What the operators put into the document, and its text.

use std::collections::BTreeMap;

use roomcast::internal::Bundle;
use roomcast_cluster_tests::jwt;

use crate::cluster::SECRET;
use crate::plan::{Retention, Setup};
use crate::{access, backend};

/// The namespace of the visitors.
pub(super) const NAMESPACE: &str = "/edited";
pub(super) const ROOM: &str = "vault";
pub(super) const VISITOR_KEY: &str = "a key that the document gains and loses, many times";
pub(super) const VISITOR_TOKEN: &str = "token-of-the-visitor-0123456789";
const OTHER_TOKEN: &str = "token-that-nobody-uses-0123456789";
/// No disk, backup or log line may contain these.
pub(crate) const SECRETS: [&str; 5] =
    [SECRET, jwt::SECRET, VISITOR_KEY, VISITOR_TOKEN, OTHER_TOKEN];

/// The defaults of `subscribers_max` and `lifecycle_records`. No run gets near either limit.
const SUBSCRIBERS: u64 = 1_000;
const RECORDS: u64 = 50_000;
/// A `retention_count` that would evict nearly every event.
pub(super) const MISTAKEN_COUNT: u64 = 1;

const ROOM_RULES: &str = "/n*#*=last:2";
/// The events of a flood expire, or the state would stay full for the rest of the run.
const LOAD_RETENTION: [&str; 2] = ["/flood*=10s/10s", "/quiet*=3s/1s"];
/// The rules with which the releases have stored their data.
const RELEASE_RULES: [&str; 2] = ["/#gauge:*=last:1", "/#inbox:*=7d"];

/// Something that a document gives the visitors, or withholds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Right {
    /// To join, read and publish in [`ROOM`].
    Room,
    /// To connect with a token that [`VISITOR_KEY`] has signed.
    Key,
    /// To call the API with [`VISITOR_TOKEN`].
    Token,
}

/// The parts of the document that change during a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// Each edit has the next number. It raises `subscribers_max`, which tells the contents from a
    /// node's status. It lowers `lifecycle_records`, so every edit has a harmless lower limit.
    pub(super) serial: u64,
    /// By [`Right`].
    pub(super) withholds: [bool; 3],
    /// The values of `lease` in seconds and of `rooms_per_socket_max`, instead of their defaults.
    pub(super) lease_and_rooms: Option<(u64, u64)>,
    pub(super) rules: backend::Rules,
    /// Whether `retention_count` is [`MISTAKEN_COUNT`]. Nobody confirms that.
    pub(super) has_mistaken_limit: bool,
}

impl Contents {
    pub(super) fn grants(self, right: Right) -> bool {
        !self.withholds[right as usize]
    }

    pub(super) fn subscribers_max(self) -> u64 {
        SUBSCRIBERS + self.serial
    }

    pub(super) fn lifecycle_records(self) -> u64 {
        RECORDS - self.serial
    }

    pub(super) fn bundle(self, setup: &Setup) -> Bundle {
        let mut lines = self.settings(setup);
        lines.extend(self.retention_rules(setup));
        let mut files = BTreeMap::new();
        if setup.has_access {
            lines.extend(self.access(&mut files));
        }
        Bundle::new(true, lines.join("\n"), files)
    }

    fn settings(self, setup: &Setup) -> Vec<String> {
        let (retention, retention_min, resume_window) = match setup.retention {
            Retention::Everything => ("1h", "1h", "1h"),
            Retention::Unacknowledged => ("1h", "1s", "1h"),
            Retention::Short => ("3s", "1s", "6s"),
        };
        let mut lines = vec![
            // Clients name the simulated hosts, which are not loopback.
            "cors_origins = '*'".to_owned(),
            format!("retention = '{retention}'"),
            format!("retention_min = '{retention_min}'"),
            format!("resume_window = '{resume_window}'"),
            "key_window = '1h'".to_owned(),
            format!("subscribers_max = {}", self.subscribers_max()),
            format!("lifecycle_records = {}", self.lifecycle_records()),
        ];
        if let Some((lease, rooms)) = self.lease_and_rooms {
            lines.push(format!("lease = '{lease}s'"));
            lines.push(format!("rooms_per_socket_max = {rooms}"));
        }
        if self.has_mistaken_limit {
            lines.push(format!("retention_count = {MISTAKEN_COUNT}"));
        } else if setup.has_size_limit {
            lines.push(format!("retention_count = {}", backend::RETENTION_COUNT));
        }
        lines
    }

    fn retention_rules(self, setup: &Setup) -> impl Iterator<Item = String> {
        let (mut by_room, mut by_namespace) = (Vec::new(), Vec::new());
        // These rules make events leave retention out of order.
        if setup.retention == Retention::Short {
            by_room.push(ROOM_RULES.to_owned());
        }
        if setup.release.is_some() {
            by_room.extend(RELEASE_RULES.map(str::to_owned));
        }
        if setup.scarcity.is_some() {
            by_namespace.extend(LOAD_RETENTION.map(str::to_owned));
        }
        if setup.has_backend {
            by_room.extend(self.rules.texts());
            by_namespace.push(backend::namespace_retention());
        }
        let line = |(key, rules): (&str, Vec<String>)| {
            let pairs = Vec::from_iter(rules.iter().map(|it| it.replace('=', "' = '")));
            (!pairs.is_empty()).then(|| format!("{key} = {{ '{}' }}", pairs.join("', '")))
        };
        let tables = [
            ("retention_by_room", by_room),
            ("retention_by_namespace", by_namespace),
        ];
        tables.into_iter().filter_map(line)
    }

    /// Returns the keys for tokens and the policy, and adds the files that they name.
    fn access(self, files: &mut BTreeMap<String, String>) -> Vec<String> {
        let only_with = |right, text: String| match self.grants(right) {
            true => text,
            false => String::new(),
        };
        let key = only_with(Right::Key, VISITOR_KEY.to_owned());
        let token = only_with(Right::Token, format!("visitor read {VISITOR_TOKEN}"));
        files.insert("keys".to_owned(), format!("{}\n{key}", jwt::SECRET));
        files.insert(
            "tokens".to_owned(),
            format!("other read {OTHER_TOKEN}\n{token}"),
        );
        vec![
            "jwt_secret_file = 'keys'".to_owned(),
            format!("jwt_audience = '{}'", jwt::AUDIENCE),
            "api_token_file = 'tokens'".to_owned(),
            access::POLICY.to_owned(),
            format!("['{NAMESPACE}']\nlobby = 'join'"),
            only_with(Right::Room, format!("{ROOM} = 'join history publish'")),
        ]
    }
}
