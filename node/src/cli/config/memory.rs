//! Checks that the state of the running cluster fits a node's memory limit.

use std::time::Duration;

use roomcast_platform::tls::MemberTls;
use roomcast_platform::{printable, process};
use roomcast_proto::peer::MeasureStateResponse;
use roomcast_raft::measure_state;
use roomcast_state::{MemoryDemand, StateBytes};
use roomcast_types::units::show_mebibytes;

use super::Unusable;
use crate::app::{memory_of, node_limit};
use crate::cli::serving::{self, Serving};
use crate::cli::{Failure, retry};
use crate::config::{Role, ServeConfig};

/// The suggested limit lets the state grow by this fraction, so that it still passes a later check.
const GROWTH_DIVISOR: u64 = 8;
/// This fraction of the capacity must stay unused. The groups reject growth a little early, because
/// they know each other's size only with a delay.
const MARGIN_DIVISOR: u64 = 10;

/// The reason for each address.
#[derive(Debug, thiserror::Error)]
#[error(
    "no node reported the size of the cluster's state\n  {}",
    Vec::from_iter(.0.iter().map(|reason| printable::line(reason))).join("\n  ")
)]
struct Unmeasured(Vec<String>);

/// Returns the text to print. It needs no measurement if the client port `service` shows that no
/// cluster serves, because the change may then create or repair the cluster.
pub(super) async fn check(
    config: &ServeConfig,
    tls: &MemberTls,
    wait: Duration,
    service: Option<&str>,
) -> Result<String, Failure> {
    let mut addresses = config.identity.seeds.clone();
    if addresses.is_empty() {
        let members = config.identity.initial_cluster.iter();
        addresses.extend(members.map(|member| member.address.clone()));
    }
    let limit = node_limit(config.memory_limit, process::memory_max_bytes());
    let measure = async || measure_state(&addresses, tls).await.map_err(Unmeasured);
    match (retry::within(wait, measure, |_| true).await, service) {
        (Ok(running), _) => Ok(judge(config.role, limit, &running).map_err(Unusable)?),
        // A network policy can reject both ports at first, so this counts only after the wait.
        (Err(_), Some(service)) if serving::probe(service).await == Serving::No => Ok(format!(
            "no cluster serves at {service}, so there is no state to compare the memory limit with"
        )),
        (Err(reason), _) => Err(format!(
            "the memory limit was not checked, because {reason}\ncheck the secret, and that this \
             machine or pod may reach the peer ports. To repair a cluster that is down, omit \
             --cluster, or set configCheck.scope=none in the Helm chart"
        )
        .into()),
    }
}

fn judge(role: Role, limit: u64, running: &MeasureStateResponse) -> Result<String, String> {
    let demand = MemoryDemand {
        all: StateBytes {
            total: running.bytes,
            sessions: running.session_bytes,
        },
        namespace_events: running.namespace_event_bytes,
        namespace_sessions: running.namespace_session_bytes,
    };
    if role == Role::Gateway {
        let size = show_mebibytes(running.bytes);
        return Ok(format!(
            "the cluster's state takes {size}, which a gateway does not hold"
        ));
    }
    let memory = memory_of(role, limit);
    let capacity = memory.state_bytes() as u64;
    let grown = running.bytes.saturating_add(running.bytes / GROWTH_DIVISOR);
    let [size, limit, part, needed] = [
        running.bytes,
        limit,
        capacity,
        memory.limit_for_state(grown),
    ]
    .map(show_mebibytes);
    let facts = format!(
        "the cluster's state takes {size}, and a memory limit of {limit} has {part} for it"
    );
    if demand.fits(capacity - capacity / MARGIN_DIVISOR) {
        Ok(facts)
    } else if capacity >= running.capacity {
        Ok(format!(
            "WARNING  {facts}, so the state is full or nearly full; raise memory-limit, or the \
             container's limit, to {needed}"
        ))
    } else {
        Err(format!(
            "{facts}, so publishes or connects could be rejected; keep the present limit, or set \
             memory-limit, or the container's limit, to at least {needed}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster whose members have 512 MiB. Each of its namespaces holds an equal part.
    fn running(events: u64, sessions: u64, namespaces: u64) -> MeasureStateResponse {
        MeasureStateResponse {
            capacity: 180 << 20,
            bytes: (events + sessions) << 20,
            session_bytes: sessions << 20,
            namespace_event_bytes: (events << 20) / namespaces,
            namespace_session_bytes: (sessions << 20) / namespaces,
            applied: 1,
        }
    }

    #[test]
    fn only_a_lower_limit_with_a_full_state_is_rejected() {
        // A limit of 256 MiB has 84 MiB for the state.
        for (role, mebibytes, state, passes) in [
            (Role::All, 256, running(60, 0, 40), true),
            // Real clusters reject a lone namespace from about 65%.
            (Role::All, 256, running(54, 0, 1), false),
            (Role::All, 256, running(50, 0, 1), true),
            (Role::All, 256, running(64, 0, 40), false),
            (Role::Core, 256, running(64, 0, 40), true),
            (Role::All, 256, running(0, 48, 40), true),
            (Role::All, 256, running(0, 65, 40), false),
            (Role::All, 511, running(400, 0, 1), false),
            (Role::All, 512, running(400, 0, 1), true),
            (Role::All, 600, running(400, 0, 1), true),
            (Role::Gateway, 128, running(400, 0, 1), true),
        ] {
            let outcome = judge(role, mebibytes << 20, &state);
            assert_eq!(outcome.is_ok(), passes, "{outcome:?} for {state:?}");
        }
    }

    #[test]
    fn the_suggested_limit_passes() {
        for (events, sessions) in [(40, 0), (0, 40), (30, 30), (900, 5), (5, 900)] {
            for (role, namespaces) in [(Role::All, 1), (Role::Core, 1), (Role::All, 5000)] {
                let mut state = running(events, sessions, namespaces);
                state.capacity = u64::MAX;
                let error = judge(role, 128 << 20, &state).unwrap_err();
                let needed = error.rsplit(' ').next().unwrap().trim_end_matches("MiB");
                judge(role, needed.parse::<u64>().unwrap() << 20, &state).unwrap();
            }
        }
    }
}
