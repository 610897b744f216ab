//! `roomcast apply --watch`.

use std::future::{IntoFuture, pending};
use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::SystemTime;

use axum::Router;
use http::StatusCode;
use roomcast_platform::logging::start_log;
use roomcast_platform::process::EndSignals;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::Args;
use crate::cli::{Failure, run_service};
use crate::config::{DocumentSource, OperatorSettings};
use crate::document::Watcher;

pub(super) fn run(args: &Args, node: &OperatorSettings) -> Result<ExitCode, Failure> {
    start_log()?;
    run_service(None, async {
        let mut signals = EndSignals::take()?;
        let source = DocumentSource::File(args.file.clone());
        let operator = super::operator(node)?;
        let watcher = Watcher::new(source, node.mode, operator, may_create(args), args.confirm);
        let state = watcher.state();
        tokio::select! {
            served = serve_readiness(args.ready_addr, state) => served?,
            () = watcher.run() => {}
            _ = signals.next() => {}
        }
        Ok::<_, Failure>(ExitCode::SUCCESS)
    })
}

/// A watcher's flags outlive the first install. With `--create`, its restart after the loss of all
/// disks would start an empty cluster.
fn may_create(args: &Args) -> bool {
    let Some(until) = &args.create_until else {
        return args.creates;
    };
    let may_create = SystemTime::now() < **until;
    if !may_create {
        tracing::info!(%until, "the time to create a cluster has passed, so empty disks wait");
    }
    may_create
}

async fn serve_readiness(
    address: Option<SocketAddr>,
    state: watch::Receiver<Result<u64, String>>,
) -> io::Result<()> {
    let Some(address) = address else {
        return pending().await;
    };
    let respond = move || {
        std::future::ready(match state.borrow().clone() {
            Ok(version) => (StatusCode::OK, format!("version {version} is in effect\n")),
            Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        })
    };
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|it| io::Error::other(format!("{address}: {it}")))?;
    let router = Router::new().fallback(respond);
    axum::serve(listener, router).into_future().await
}
