//! The command line.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use clap::builder::RangedU64ValueParser;

use crate::target::Target;

/// Half of a production node's default limits per connection, so that a publisher can catch up.
const PUBLISHER_EVENTS_PER_SECOND: usize = 100;
const PUBLISHER_BYTES_PER_SECOND: usize = 512 << 10;
const COUNT_MAX: u64 = 1_000_000;
const SIZE_MAX: u64 = 64 << 20;
const DEFAULT_ROOM_SIZE: usize = 10;

const EXIT_CODES: &str = "\
Exit codes:
  0    The cluster carried the load, and every client received its events once and in order
  1    Events were lost, repeated or reordered
  2    The test could not start
  3    The load was not carried: publishes were rejected or fell behind, or clients dropped out
  130  The test was interrupted";

/// Load test for a Roomcast cluster: publishes at a fixed rate, and checks every delivery
#[derive(Parser)]
#[command(name = "roomcast-bench", version, after_help = EXIT_CODES, arg_required_else_help = true)]
pub(crate) struct Options {
    /// Nodes or load balancers, as http[s]://HOST[:PORT][/NAMESPACE][?QUERY]
    #[arg(value_name = "URL", required = true, value_parser = Target::parse)]
    pub(crate) targets: Vec<Target>,
    /// Receiving clients; each is in one room
    #[arg(long, value_name = "N", default_value = "100", value_parser = count::<usize>())]
    pub(crate) clients: usize,
    /// Rooms over which clients and events are spread evenly [default: one per 10 clients]
    #[arg(long, value_name = "N", value_parser = count::<usize>())]
    rooms: Option<usize>,
    /// Publishes per second, for all rooms together
    #[arg(long, value_name = "N", default_value = "100", value_parser = count::<u32>())]
    pub(crate) rate: u32,
    /// Bytes of text in each event
    #[arg(long, value_name = "BYTES", default_value = "128")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::from(0..=SIZE_MAX))]
    pub(crate) size: usize,
    /// How long to publish, such as 30s, 5m or 1h
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// Additional connections that publish [default: one per 100 publishes/s or 512 KiB/s]
    #[arg(long, value_name = "N", value_parser = count::<usize>())]
    publishers: Option<usize>,
    /// Client token for all connections
    #[arg(long, env = "ROOMCAST_BENCH_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// File with one client token per line, which the connections use in turn; overrides --token
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// PEM certificates to trust instead of the system's
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// HTTP path of Socket.IO
    #[arg(long, default_value = roomcast_load::websocket::PATH, value_parser = path)]
    pub(crate) path: String,
    /// Start of each room's name; a random ID of the run and a number follow
    #[arg(long, value_name = "TEXT", default_value = "bench:", value_parser = room_prefix)]
    pub(crate) room_prefix: String,
    /// How long to wait for connects at the start, and for publishes and deliveries at the end
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Print the report as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl Options {
    pub(crate) fn rooms(&self) -> usize {
        self.rooms
            .unwrap_or(self.clients.div_ceil(DEFAULT_ROOM_SIZE))
    }

    pub(crate) fn publishers(&self) -> usize {
        let rate = self.rate as usize;
        let for_events = rate.div_ceil(PUBLISHER_EVENTS_PER_SECOND);
        let for_bytes = (rate * self.size).div_ceil(PUBLISHER_BYTES_PER_SECOND);
        self.publishers
            .unwrap_or(for_events.max(for_bytes).max(self.targets.len()))
    }

    pub(crate) fn connections(&self) -> usize {
        self.clients + self.publishers()
    }

    pub(crate) fn publishes(&self) -> u64 {
        u64::from(self.rate) * self.duration.as_secs()
    }

    /// Rejects options that contradict each other.
    pub(crate) fn check(&self) -> io::Result<()> {
        let targets = &self.targets;
        let problem = if self.rooms() > self.clients {
            "--rooms exceeds --clients; expected: at least one client per room"
        } else if targets
            .iter()
            .any(|each| each.namespace != targets[0].namespace)
        {
            "the URLs name different namespaces; expected: the same path in each URL"
        } else if self.ca_file.is_some() && !targets.iter().any(|each| each.has_tls) {
            "--ca-file needs a URL that begins with https://"
        } else {
            return Ok(());
        };
        Err(io::Error::other(problem))
    }

    pub(crate) fn read_tokens(&self) -> io::Result<Vec<String>> {
        let Some(file) = &self.token_file else {
            return Ok(self
                .token
                .iter()
                .map(|token| token.trim().to_owned())
                .collect());
        };
        let failure = |why| io::Error::other(format!("--token-file {}: {why}", file.display()));
        let text = std::fs::read_to_string(file).map_err(|error| failure(error.to_string()))?;
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        let tokens: Vec<_> = lines.map(str::to_owned).collect();
        match tokens.is_empty() {
            true => Err(failure("no token; expected: one per line".to_owned())),
            false => Ok(tokens),
        }
    }
}

fn count<T: TryFrom<u64>>() -> RangedU64ValueParser<T> {
    (1..=COUNT_MAX).into()
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let units = [("s", 1), ("m", 60), ("h", 3600), ("", 1)];
    let seconds = units.into_iter().find_map(|(unit, seconds)| {
        let number: u32 = text.strip_suffix(unit)?.parse().ok()?;
        number.checked_mul(seconds).filter(|seconds| *seconds > 0)
    });
    let seconds = seconds.ok_or("expected: a positive whole number with s, m or h, such as 30s")?;
    Ok(Duration::from_secs(seconds.into()))
}

fn path(text: &str) -> Result<String, &'static str> {
    match text.starts_with('/') && text.chars().all(|c| c.is_ascii_graphic() && c != '?') {
        true => Ok(format!("{}/", text.trim_end_matches('/'))),
        false => Err("expected: a path such as /socket.io/"),
    }
}

fn room_prefix(text: &str) -> Result<String, &'static str> {
    match text.contains(|c: char| c.is_control() || "\"\\".contains(c)) {
        true => Err("expected: text without double quotes, backslashes and control characters"),
        false => Ok(text.to_owned()),
    }
}
