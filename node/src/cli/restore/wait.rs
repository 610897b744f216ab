//! Keeps a node from starting while an operator restores or recovers its disk. These functions run
//! in an init container, where the operator runs the command with `kubectl exec`.

use std::path::Path;
use std::time::Duration;

use roomcast_platform::process::EndSignals;
use roomcast_raft::offline::{OfflineError, Reserved};
use tokio::time::sleep;

use crate::cli::Failure;
use crate::cli::serving::{self, Serving};

/// A restore writes this file last, and every node's directory has it.
pub(super) const IDENTITY_FILE: &str = "node.json";
/// Pause between two checks.
const STEP: Duration = Duration::from_secs(1);

/// Waits until `dir` has a node's data, or until a cluster serves at `service`. In the second case,
/// the node joins that cluster with its empty disk.
pub(super) fn for_data(dir: &Path, service: &str) -> Result<String, Failure> {
    until_signal(async {
        if has_data(dir)? {
            return Ok(format!(
                "{} already holds data; no restore is needed",
                dir.display()
            ));
        }
        eprintln!(
            "waiting for `roomcast restore --from -` in this container, or for a cluster at \
             {service}"
        );
        loop {
            if serving::probe(service).await == Serving::Yes {
                return Ok(format!(
                    "a cluster is running at {service}; this node will join it"
                ));
            }
            // The directory is locked until the restore has finished.
            let is_restored = has_data(dir).unwrap_or(false);
            // After a restore, this lets it print its report before the container ends.
            sleep(STEP).await;
            if is_restored {
                return Ok(format!("{} was restored", dir.display()));
            }
        }
    })
}

/// Fails if a cluster may serve at `service`, because a restore would create a second one.
pub(super) fn require_no_cluster(service: &str) -> Result<(), Failure> {
    match until_signal(async { Ok(serving::observe(service).await) })? {
        Serving::Yes => {
            Err(format!("a cluster is running at {service}; nothing was restored").into())
        }
        Serving::Unknown => Err(format!(
            "cannot tell whether a cluster is running at {service}; nothing was restored\n\
             let this pod reach that port, or run `roomcast restore --from -` in the waiting pod"
        )
        .into()),
        Serving::No => Ok(()),
    }
}

/// Waits for SIGINT or SIGTERM.
pub(in crate::cli) fn pause() -> Result<String, Failure> {
    until_signal(async {
        eprintln!("the node is paused; run `roomcast recover` here to inspect its disk");
        std::future::pending().await
    })
}

fn has_data(dir: &Path) -> Result<bool, OfflineError> {
    // Locking an empty directory could make the operator's restore fail.
    if !dir.join(IDENTITY_FILE).exists() {
        return Ok(false);
    }
    match Reserved::empty(dir) {
        Ok(_) => Ok(false),
        Err(OfflineError::HasData { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

/// A signal is a failure: after a success, Kubernetes would start the node.
fn until_signal<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build()?;
    let outcome = runtime.block_on(async {
        let mut signals = EndSignals::take()?;
        tokio::select! {
            outcome = work => outcome,
            signal = signals.next() => Err(format!("the wait was interrupted by {signal}").into()),
        }
    });
    // A name lookup may still be running.
    runtime.shutdown_background();
    outcome
}
