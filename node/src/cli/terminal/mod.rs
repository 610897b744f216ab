//! `roomcast client`: joins rooms, prints their events and publishes the lines of standard input.
//!
//! - `args`: the flags, and the client that they describe.
//! - `input`: publishes lines.
//! - `output`: prints events, gaps and the connection state.

mod args;
mod input;
mod output;

use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

pub(super) use args::Args;
use roomcast_base::process::EndSignals;
use roomcast_client::{Socket, Subscription};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Failure;

/// How long the last event may take to be printed and saved.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(args: &Args) -> Result<ExitCode, Failure> {
    let mut signals = EndSignals::take()?;
    let client = args.client()?;
    let (socket, events) = args.subscription(&client)?.open().await?;
    let states = tokio::spawn(output::report_states(socket.state()));
    let outcome = exchange(args, &socket, events, &mut signals).await;
    states.abort();
    match args.state_file {
        Some(_) => client.suspend().await,
        None => client.close().await,
    }
    outcome
}

async fn exchange(
    args: &Args,
    socket: &Socket,
    mut events: Subscription,
    signals: &mut EndSignals,
) -> Result<ExitCode, Failure> {
    tokio::select! {
        ready = events.ready() => ready?,
        _ = signals.next() => return Err("stopped before the client was ready".into()),
    }
    output::report("ready");
    let stop = CancellationToken::new();
    let mut printing = pin!(output::print_events(events, args.json, &stop));
    let publishing = async {
        input::publish_lines(args, socket.pubsub()).await?;
        match args.follow {
            true => std::future::pending().await,
            false => Ok::<(), Failure>(()),
        }
    };
    let published = tokio::select! { biased;
        printed = &mut printing => return printed,
        published = publishing => published,
        _ = signals.next() => Ok(()),
    };
    stop.cancel();
    let printed = timeout(STOP_TIMEOUT, printing).await;
    published?;
    printed.map_err(|_| "the last event could not be printed and saved in time")?
}
