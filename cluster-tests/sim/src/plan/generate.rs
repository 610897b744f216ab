//! Generates the plan of a seed. Each seed enables only a random subset of the faults and
//! operations, so that rare combinations occur often within one run.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::{
    Action, Damage, Edit, Fault, Fence, Moment, NEWEST_FEATURE_LEVEL, OLDEST_FEATURE_LEVEL,
    Operation, Pace, Plan, Retention, Setup, Step, Who,
};

/// Every fourth seed has scarce resources. An eighth has fences, and an eighth has damaged files.
/// A third of those has fences too. An eighth starts on the data of a release. An eighth edits the
/// document, and so does a fifth of the other seeds with ample resources.
pub(crate) fn generate(seed: u64) -> Plan {
    let plan = match seed % 8 {
        1 => return generate_edited(seed),
        3 | 7 => return generate_scarce(seed),
        4 => generate_migration(seed),
        5 => add_fences(generate_ordinary(seed)),
        6 => generate_damaged(seed),
        _ => generate_ordinary(seed),
    };
    match StdRng::seed_from_u64(seed ^ 0x646f_6373).random_ratio(1, 5) {
        true => add_edits(plan),
        false => plan,
    }
}

pub(crate) fn generate_edited(seed: u64) -> Plan {
    let mut plan = generate_ordinary(seed);
    plan.setup.has_access = true;
    add_edits(plan)
}

pub(crate) fn generate_scarce(seed: u64) -> Plan {
    let mut plan = add_access(super::scarcity::add_to(generate_ample(seed)));
    plan.setup.has_backend = StdRng::seed_from_u64(seed ^ 0x6b65_7074).random();
    plan
}

pub(crate) fn generate_migration(seed: u64) -> Plan {
    let mut plan = add_access(add_upgrade(generate_ample(seed)));
    let (setup, releases) = (&mut plan.setup, crate::migration::releases());
    // The fixed seeds then visit all releases.
    setup.release = Some(releases[(seed / 8) as usize % releases.len()].clone());
    // These values are those of the stored data, whose events must outlast the migration.
    (setup.founders, setup.groups, setup.uses_seeds) = (3, 4, false);
    setup.retention = Retention::Everything;
    plan
}

pub(crate) fn generate_damaged(seed: u64) -> Plan {
    use Operation::{
        AddNode, ChangeSettings, Drain, MoveNode, Snapshot, StartGateway, StopGateway,
        TransferLeader, Upgrade,
    };
    let mut plan = generate_ordinary(seed);
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x666c_6970);
    plan.setup.founders = plan.setup.founders.max(3);
    // The other operations remove copies, so the damaged one could be the last.
    plan.steps.retain(|step| match step.action {
        Action::Operation(it) => matches!(
            it,
            AddNode
                | ChangeSettings
                | Drain
                | MoveNode
                | Snapshot
                | StartGateway
                | StopGateway
                | TransferLeader
                | Upgrade
        ),
        _ => true,
    });
    for _ in 0..rng.random_range(1..4) {
        let damage = Action::Damage(of(rng, Damage::ALL));
        let for_ms = of(rng, &[0, 0, 500, 4_000]);
        plan.steps.push(Step {
            for_ms,
            ..step(rng, damage, 15_000)
        });
    }
    plan.steps.sort_by_key(|step| step.at_ms);
    match rng.random_ratio(1, 3) {
        true => add_fences(plan),
        false => plan,
    }
}

fn generate_ample(seed: u64) -> Plan {
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x706c_616e);
    let mut setup = setup(rng);
    let interval_rng = &mut StdRng::seed_from_u64(seed ^ 0x7772_6974);
    setup.write_interval_ms = of(interval_rng, &[0, 0, 0, 20, 250]);
    let span_ms = of(rng, &[10_000, 20_000, 30_000]);
    let mut steps = Vec::new();
    let faults = subset(rng, Fault::ALL, &[0, 1, 2, 3, 4, 6, 10]);
    for _ in 0..rng.random_range(2..16) {
        let fault = faults.choose(rng).copied().map(Action::Fault);
        steps.extend(fault.map(|fault| step(rng, fault, span_ms)));
    }
    let operations = subset(rng, Operation::ALL, &[0, 1, 1, 2, 3, 5]);
    for _ in 0..rng.random_range(1..7) {
        let operation = operations.choose(rng).copied().map(Action::Operation);
        steps.extend(operation.map(|operation| step(rng, operation, span_ms)));
    }
    // Some steps follow another one closely.
    for index in 1..steps.len() {
        if rng.random_ratio(1, 4) {
            steps[index].at_ms = steps[rng.random_range(0..index)].at_ms + rng.random_range(0..400);
        }
    }
    add_prerequisites(rng, &setup, &mut steps);
    if setup.founders > 1 && rng.random_ratio(1, 3) {
        aim_at_moment(rng, &mut setup, &mut steps);
    }
    if rng.random_ratio(1, 12) {
        let fault = of(rng, &Fault::NEED_FAILOVER);
        begin_with_outage(rng, fault, &mut steps);
    } else if rng.random_ratio(1, 20) {
        let_readers_fall_behind(rng, &mut setup, &mut steps);
    } else if setup.founders > 1 && rng.random_ratio(1, 12) {
        begin_with_outage(rng, Fault::BrokenLink, &mut steps);
    }
    steps.sort_by_key(|step| step.at_ms);
    Plan {
        about: String::new(),
        seed,
        planted: None,
        setup,
        steps,
    }
}

fn generate_ordinary(seed: u64) -> Plan {
    add_access(add_long_retention(add_upgrade(generate_ample(seed))))
}

fn add_access(mut plan: Plan) -> Plan {
    let rng = &mut StdRng::seed_from_u64(plan.seed ^ 0x6a77_7473);
    plan.setup.has_access = rng.random_ratio(2, 3);
    plan
}

/// Upgrades most clusters that start at an earlier level. The others hold their level.
fn add_upgrade(mut plan: Plan) -> Plan {
    let rng = &mut StdRng::seed_from_u64(plan.seed ^ 0x6e65_7765);
    if plan.setup.feature_level < NEWEST_FEATURE_LEVEL && rng.random_ratio(2, 3) {
        let upgrade = Action::Operation(Operation::Upgrade);
        plan.steps.push(step(rng, upgrade, 15_000));
        plan.steps.sort_by_key(|step| step.at_ms);
    }
    plan
}

/// Adds what only runs with ample resources can check.
fn add_long_retention(mut plan: Plan) -> Plan {
    let rng = &mut StdRng::seed_from_u64(plan.seed ^ 0x6b65_7074);
    let setup = &mut plan.setup;
    setup.has_backend = rng.random_ratio(2, 3);
    setup.rests = setup.has_backend && setup.snapshots_eagerly;
    if rng.random_ratio(1, 10) {
        insert_idle_period(rng, &mut plan.steps);
    }
    plan.setup.has_size_limit = plan.setup.has_backend && rng.random_ratio(1, 4);
    plan
}

/// Adds fences shortly before other steps, so that they overlap.
fn add_fences(mut plan: Plan) -> Plan {
    let rng = &mut StdRng::seed_from_u64(plan.seed ^ 0x6665_6e63);
    for _ in 0..rng.random_range(2..5) {
        let other_ms = plan.steps.choose(rng).map_or(0, |it| it.at_ms);
        let fence = Action::Fence(of(rng, Fence::ALL));
        plan.steps.push(Step {
            at_ms: other_ms.saturating_sub(rng.random_range(0..3_000)),
            for_ms: of(rng, &[0, 300, 2_000, 8_000]),
            ..step(rng, fence, 1)
        });
    }
    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

/// Adds edits that overlap with other steps. Some get a fault of their own: one that hits the
/// committing member, or one that silences a node for longer than its lease.
fn add_edits(mut plan: Plan) -> Plan {
    use Fault::{ClockJump, HungDisk, Kill, OneWayPartition, Partition, Pause, PowerLoss};
    let rng = &mut StdRng::seed_from_u64(plan.seed ^ 0x6564_6974);
    for _ in 0..rng.random_range(2..5) {
        let other_ms = plan.steps.choose(rng).map_or(0, |it| it.at_ms);
        let at_ms = (other_ms + rng.random_range(0..2_000)).saturating_sub(1_000);
        let edit = Action::Edit(of(rng, Edit::ALL));
        plan.steps.push(Step {
            at_ms,
            who: of(rng, &[Who::Any, Who::Any, Who::Leader, Who::Last]),
            for_ms: of(rng, &[0, 3_000, 8_000]),
            ..step(rng, edit, 1)
        });
        let (after, who, faults, for_ms): (_, _, &[Fault], _) = match rng.random_range(0..4) {
            0 => {
                let faults = &[Kill, PowerLoss, Pause, Partition, HungDisk, ClockJump];
                (Some(Moment::Commit), Who::Involved, faults, 10..7_000)
            }
            1 => (
                None,
                Who::Any,
                &[Partition, OneWayPartition, Pause],
                6_000..11_000,
            ),
            _ => continue,
        };
        plan.steps.push(Step {
            at_ms,
            after,
            action: Action::Fault(of(rng, faults)),
            who,
            for_ms: rng.random_range(for_ms),
            traffic: None,
        });
    }
    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

/// Postpones the later steps, so that the first of them can meet a cluster that has long been idle.
fn insert_idle_period(rng: &mut StdRng, steps: &mut Vec<Step>) {
    let idle = Step {
        for_ms: of(rng, &[20_000, 80_000]),
        ..step(rng, Action::Pace(Pace::Idle), 15_000)
    };
    let later = steps.partition_point(|step| step.at_ms < idle.at_ms);
    let by_ms = idle.for_ms - rng.random_range(0..5_000);
    steps[later..]
        .iter_mut()
        .for_each(|step| step.at_ms += by_ms);
    steps.insert(later, idle);
}

pub(super) fn of<T: Copy>(rng: &mut StdRng, values: &[T]) -> T {
    *values.choose(rng).expect("there are values")
}

fn subset<T: Copy>(rng: &mut StdRng, all: &[T], sizes: &[usize]) -> Vec<T> {
    let size = of(rng, sizes);
    all.choose_multiple(rng, size).copied().collect()
}

fn setup(rng: &mut StdRng) -> Setup {
    use Retention::{Everything, Short, Unacknowledged};
    let tick_ms = of(rng, &[2, 5, 5, 10, 10, 10]);
    Setup {
        founders: of(rng, &[1, 1, 3, 3, 3, 3, 3, 5]),
        gateways: of(rng, &[0, 0, 0, 1, 1, 2]),
        groups: of(rng, &[1, 1, 2, 2, 3]),
        uses_seeds: rng.random(),
        founder_keeps_config: rng.random(),
        feature_level: match rng.random_ratio(1, 3) {
            true => OLDEST_FEATURE_LEVEL,
            false => NEWEST_FEATURE_LEVEL,
        },
        release: None,
        retention: of(rng, &[Everything, Everything, Unacknowledged, Short]),
        snapshot_every_entries: of(rng, &[100, 100, 100_000]),
        snapshots_eagerly: rng.random_ratio(1, 3),
        log_segment_bytes: of(rng, &[8 << 10, 32 << 10, 256 << 10]),
        log_cache_bytes: of(rng, &[0, 16 << 10, 1 << 20]),
        outbox_frames: of(rng, &[16, 16, 4096]),
        write_interval_ms: 0,
        clients: rng.random_range(3..8),
        has_backend: false,
        has_size_limit: false,
        has_access: false,
        rests: false,
        pace_ms: of(rng, &[150, 400, 800, 1500]),
        tick_ms,
        latency_ms: of(rng, &[1, 10, 30]),
        sync_ms: of(rng, &[0, 5, 30]),
        tcp_window_bytes: of(rng, &[4 << 10, 128 << 10]),
        strains_gateways: rng.random(),
        scarcity: None,
    }
}

fn step(rng: &mut StdRng, action: Action, span_ms: u64) -> Step {
    use Who::{All, Any, First, Last, Leader, Some};
    let longest_ms = of(rng, &[300, 2_000, 8_000, 16_000]);
    Step {
        at_ms: rng.random_range(0..span_ms),
        after: None,
        action,
        who: of(
            rng,
            &[
                Any, Any, Any, Leader, Leader, Leader, First, Last, Some, All,
            ],
        ),
        for_ms: rng.random_range(longest_ms / 8..longest_ms),
        traffic: None,
    }
}

/// Gives the operations what they need: a copy to put back, and a cluster that has grown.
fn add_prerequisites(rng: &mut StdRng, setup: &Setup, steps: &mut Vec<Step>) {
    let mut add = |operation, steps: &mut Vec<Step>, within_ms| {
        steps.insert(0, step(rng, Action::Operation(operation), within_ms));
    };
    if setup.founders == 1
        && steps
            .iter()
            .any(|it| matches!(it.action, Action::Operation(_)))
    {
        add(Operation::AddNode, steps, 4_000);
        add(Operation::AddNode, steps, 4_000);
    }
    let needs_copy = [Operation::PutBackCopy, Operation::RollBackDisk].map(Action::Operation);
    if steps.iter().any(|step| needs_copy.contains(&step.action)) {
        add(
            Operation::CopyDisk,
            steps,
            if setup.founders == 1 { 1_000 } else { 8_000 },
        );
    }
}

/// Provokes a moment, and adds crashes and delays that wait for it.
fn aim_at_moment(rng: &mut StdRng, setup: &mut Setup, steps: &mut Vec<Step>) {
    use Fault::{Delay, HungDisk, Kill, OneWayPartition, Partition, Pause, PowerLoss};
    let moment = of(
        rng,
        &[Moment::Vote, Moment::Detach, Moment::SnapshotInstall],
    );
    let (cause, who, for_ms) = match moment {
        Moment::Vote => (of(rng, &[Kill, Partition, Pause]), Who::Leader, 2_500),
        Moment::Detach => (of(rng, &[Kill, Fault::SilenceUntilDetach]), Who::Any, 7_000),
        _ => {
            (setup.snapshots_eagerly, setup.pace_ms) = (true, setup.pace_ms.min(400));
            (of(rng, &[Kill, Partition]), Who::Last, 7_000)
        }
    };
    let cause = Step {
        who,
        for_ms,
        ..step(rng, Action::Fault(cause), 10_000)
    };
    for _ in 0..rng.random_range(1..4) {
        let faults = [
            Kill,
            PowerLoss,
            PowerLoss,
            Pause,
            Delay,
            HungDisk,
            OneWayPartition,
        ];
        steps.push(Step {
            at_ms: cause.at_ms,
            after: Some(moment),
            action: Action::Fault(of(rng, &faults)),
            who: of(
                rng,
                &[
                    Who::Involved,
                    Who::Involved,
                    Who::Involved,
                    Who::Leader,
                    Who::All,
                ],
            ),
            // After a short crash, a node returns within the same election.
            for_ms: of(rng, &[0_u64, 300, 3_000]) + rng.random_range(10..100),
            traffic: None,
        });
    }
    steps.push(cause);
}

/// Adds slow readers that fill their buffers, which needs a heavy load and a long pause together.
/// In most of these seeds, the retention is too short for them.
fn let_readers_fall_behind(rng: &mut StdRng, setup: &mut Setup, steps: &mut Vec<Step>) {
    (setup.outbox_frames, setup.tcp_window_bytes, setup.pace_ms) = (16, 4 << 10, 150);
    setup.retention = of(rng, &[setup.retention, Retention::Short]);
    steps.push(Step {
        for_ms: rng.random_range(6_000..10_000),
        ..step(rng, Action::Fault(Fault::SlowReader), 10_000)
    });
}

/// Begins with one long fault that nothing overlaps with, so that a failover can be demanded.
fn begin_with_outage(rng: &mut StdRng, fault: Fault, steps: &mut Vec<Step>) {
    const OUTAGE_MS: u64 = 12_500;
    steps.iter_mut().for_each(|step| step.at_ms += OUTAGE_MS);
    steps.push(Step {
        at_ms: 0,
        after: None,
        action: Action::Fault(fault),
        who: of(rng, &[Who::Leader, Who::Leader, Who::Any]),
        for_ms: OUTAGE_MS,
        traffic: None,
    });
}
