//! The flags of `roomcast client`, and the client that they describe.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use roomcast_client::{
    Auth, Client, FileStore, Publish, SocketOptions, SubscriptionBuilder, Tls, Transports,
};
use roomcast_proto::offset::ResumeOffset;
use serde_json::json;

use crate::cli::Failure;
use crate::cli::check::{CheckError, read_token};
use crate::spelling;

/// Join rooms, print their events and publish the lines of standard input
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Rooms to join
    #[arg(value_name = "ROOM", value_parser = NonEmptyStringValueParser::new())]
    rooms: Vec<String>,
    /// URL of a node or a load balancer. Repeat the flag to fail over between nodes
    #[arg(
        long,
        value_name = "URL",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:3000"
    )]
    url: Vec<String>,
    /// Namespace to connect to
    #[arg(long, value_name = "NAME", default_value = "/")]
    namespace: String,
    /// Room to publish to; can be repeated [default: the joined rooms]
    #[arg(long, value_name = "ROOM")]
    to: Vec<String>,
    /// Name of the published events
    #[arg(long, value_name = "NAME", default_value = "chat")]
    pub(super) event: String,
    /// Read each line as a JSON value, and print each event as a JSON object with its metadata
    #[arg(long)]
    pub(super) json: bool,
    /// Keep printing events after the end of standard input
    #[arg(long)]
    pub(super) follow: bool,
    /// First print the rooms' retained events after this offset, unless --state-file has a position
    #[arg(long, value_name = "OFFSET", requires = "rooms")]
    after: Option<ResumeOffset>,
    /// File that stores the position, so that the next run continues after the last printed event
    #[arg(long, value_name = "FILE")]
    pub(super) state_file: Option<PathBuf>,
    /// Connect as the durable subscriber with this name
    #[arg(long, value_name = "NAME")]
    subscriber: Option<String>,
    /// Identity to declare, for development mode
    #[arg(long, value_name = "NAME", conflicts_with = "client_token_file")]
    identity: Option<String>,
    /// File with the client token. It is read again for each connect and before the token expires
    #[arg(long, value_name = "FILE")]
    client_token_file: Option<String>,
    /// PEM file with certificate authorities to trust in addition to the system's
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// How to connect (upgrade starts with long-polling and switches to WebSocket if it can)
    #[arg(long, value_name = "NAME", default_value = "websocket")]
    transport: Transport,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Transport {
    Websocket,
    Polling,
    Upgrade,
}

impl Args {
    pub(super) fn client(&self) -> Result<Client, Failure> {
        let mut builder = Client::builder(&self.url).transports(match self.transport {
            Transport::Websocket => Transports::WebSocket,
            Transport::Polling => Transports::Polling,
            Transport::Upgrade => Transports::Upgrade,
        });
        if let Some(path) = &self.ca_file {
            let invalid = |wrong: String| format!("flag --ca-file `{}` {wrong}", path.display());
            let pem = roomcast_platform::files::text::read(path).map_err(invalid)?;
            let tls = Tls::new().with_authorities(pem);
            builder = builder.tls(tls.map_err(|error| invalid(format!("is {error}")))?);
        }
        Ok(builder
            .build()
            .map_err(|error| CheckError::from(error).to_string())?)
    }

    pub(super) fn subscription(&self, client: &Client) -> Result<SubscriptionBuilder, Failure> {
        let options = SocketOptions {
            subscriber: self.subscriber.clone(),
            ..SocketOptions::default()
        };
        let mut builder = client
            .subscribe(&spelling::namespace(&self.namespace))
            .rooms(&self.rooms)
            .options(options);
        if let Some(identity) = &self.identity {
            builder = builder.auth(json!({ "identity": identity }));
        }
        if let Some(path) = self.client_token_file.clone() {
            let first = read_token(&path)?;
            builder = builder.auth(match std::path::Path::new(&path).is_file() {
                true => Auth::fresh_token(move || std::future::ready(read_token(&path))),
                // A pipe can be read only once.
                false => Auth::token(first),
            });
        }
        if let Some(after) = self.after {
            builder = builder.after(after.to_string());
        }
        if let Some(path) = &self.state_file {
            let store =
                FileStore::open(path).map_err(|error| format!("flag --state-file {error}"))?;
            builder = builder.store(store);
        }
        Ok(builder)
    }

    /// Whether the command asks for events from before its start.
    pub(super) fn has_backlog(&self) -> bool {
        self.after.is_some() || self.state_file.is_some() || self.subscriber.is_some()
    }

    /// The rooms to publish to, if there are any.
    pub(super) fn target(&self) -> Option<Publish> {
        let (first, others) = self.to.split_first().or(self.rooms.split_first())?;
        Some(others.iter().fold(Publish::to(first), Publish::and_to))
    }
}
