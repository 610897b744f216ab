//! Runs a plan on a new cluster, and collects what the checks find.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use futures_util::future::{OptionFuture, join3};

use super::alerts;
use super::budget::has_room_for_neighbour;
use super::bystanders::Bystander;
use super::cost;
use super::driver::{Load, Measured};
use super::nodes::{Nodes, Peak, watch_unaccounted};
use super::plan::Plan;
use super::site::Finding;

#[derive(Default)]
pub(super) struct Run {
    pub(super) findings: Vec<Finding>,
    pub(super) measured: Measured,
    /// The phases of the plan at a tenth of its size.
    pub(super) tenth: Option<Measured>,
    pub(super) peak: Peak,
    /// The largest value of the gauge, if the nodes have it.
    pub(super) unaccounted_bytes: Option<u64>,
    /// The longest wait of a bystander, relative to its limit.
    pub(super) worst_wait: f64,
    pub(super) intact_events: usize,
    /// The percentage of the time that other programs took, if that is much.
    pub(super) disturbance: Option<u64>,
    /// Why the kernel does not enforce the memory limit.
    pub(super) cap_remark: Option<String>,
}

impl Run {
    /// Runs the plan and restarts its cluster. Then compares its cost with that of a tenth.
    pub(super) async fn of(plan: &Plan) -> io::Result<Self> {
        let mut run = Self::once(plan, true).await?;
        // The phases before a node's death still have their costs.
        if let Some(mut tenth) = plan.tenth()
            && run.measured.costs.len() > plan.set_up.len()
        {
            tenth
                .phases
                .truncate(run.measured.costs.len() - plan.set_up.len());
            let small = Self::once(&tenth, false).await?;
            for mut finding in small.findings {
                if run
                    .findings
                    .iter()
                    .all(|known| known.check != finding.check)
                {
                    finding.text += " of the run at a tenth of the size";
                    run.findings.push(finding);
                }
            }
            let finding = cost::judge(plan, &run.measured.costs, &small.measured.costs);
            run.findings.extend(finding);
            run.tenth = Some(small.measured);
        }
        Ok(run)
    }

    async fn once(plan: &Plan, restarts: bool) -> io::Result<Self> {
        let mut nodes = Nodes::start(plan).await?;
        let (site, mut run) = (Arc::clone(&nodes.site), Self::default());
        let quiet = Bystander::of_quiet_customer(&site).await?;
        let neighbour = has_room_for_neighbour(plan).then(|| Bystander::neighbour(&site));
        let (mut load, is_over) = (Load::start(&site, plan)?, Cell::new(false));
        let loaded = async {
            // A panic of the generator is reported when the load is stopped.
            let _ended = (&mut load.done).await;
            is_over.set(true);
        };
        let beside = OptionFuture::from(neighbour.as_ref().map(|user| user.run(&is_over)));
        let watched = async {
            tokio::select! {
                _ = join3(loaded, quiet.run(&is_over), beside) => {}
                () = alerts::sample(&site) => {}
                () = watch_unaccounted(&site, &mut run.unaccounted_bytes) => {}
            }
        };
        let supervised = nodes.supervise(watched).await;
        run.measured = load.stop()?;
        supervised?;
        alerts::judge(&site);
        if restarts && nodes.restart().await? {
            "after the restart".clone_into(&mut site.activity.lock());
            let verified = site.ledger.verify(&site, plan.retention_count.is_some());
            run.intact_events = nodes.supervise(verified).await?.unwrap_or_default();
        }
        let waits = neighbour
            .iter()
            .chain([&quiet])
            .map(|user| user.worst.get());
        Ok(Self {
            findings: std::mem::take(&mut *site.findings.lock()),
            peak: nodes.peak,
            worst_wait: waits.fold(0.0, f64::max),
            disturbance: site.clock.disturbance(),
            cap_remark: nodes.cgroups.memory_remark(),
            ..run
        })
    }
}
