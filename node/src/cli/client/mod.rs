//! `roomcast client`: joins rooms, prints their events and publishes the lines of standard input.
//!
//! - `args`: the flags, and the client that they describe.
//! - `input`: publishes lines.
//! - `output`: prints events, gaps and the connection state.

mod args;
mod input;
mod output;

use std::io::{self, IsTerminal};
use std::pin::pin;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) use args::Args;
use roomcast_client::{Socket, Subscription};
use roomcast_platform::edge;
use roomcast_platform::process::EndSignals;
use tokio::time::{sleep, timeout};

use super::Failure;

/// How long the last event may take to be printed and saved.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds the wait for the backlog, because a backend may never respond to `leave`.
const BACKLOG_ATTEMPTS: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn run(args: &Args) -> Result<ExitCode, Failure> {
    let mut signals = EndSignals::take()?;
    let client = args.client()?;
    let (socket, events) = args.subscription(&client)?.open().await?;
    let states = edge::spawn(output::report_states(socket.state()));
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
    let (ending, is_published) = (output::Ending::default(), AtomicBool::new(false));
    let mut printing = pin!(output::print_events(events, args.json, &ending));
    let publishing = async {
        input::publish_lines(args, socket.pubsub()).await?;
        is_published.store(true, Ordering::Relaxed);
        if !args.follow {
            if args.has_backlog() {
                wait_for_backlog(socket).await;
            }
            ending.drain.cancel();
        }
        std::future::pending::<Result<(), Failure>>().await
    };
    let published = tokio::select! { biased;
        printed = &mut printing => {
            let code = printed?;
            return match is_published.load(Ordering::Relaxed) || io::stdin().is_terminal() {
                true => Ok(code),
                false => Err("standard output was closed before all input was published".into()),
            };
        }
        published = publishing => published,
        _ = signals.next() => Ok(()),
    };
    ending.stop.cancel();
    let printed = timeout(STOP_TIMEOUT, printing).await;
    published?;
    printed.map_err(|_| "the last event could not be printed and saved in time")?
}

/// Waits until all earlier events have arrived. A node acknowledges a leave in log order, and
/// leaving a room that the socket is not in changes nothing.
async fn wait_for_backlog(socket: &Socket) {
    let pubsub = socket.pubsub();
    for _ in 0..BACKLOG_ATTEMPTS {
        match pubsub.leave("roomcast:none").await {
            Ok(_) => return,
            Err(error) if error.is_temporary() => sleep(RETRY_PAUSE).await,
            // An error is not sent in log order.
            Err(_) => break,
        }
    }
    output::report("WARNING: more events may be waiting; use --follow");
}
