//! The commands of this program. Each returns whether all promises held.

use std::ops::Range;
use std::path::Path;

use crate::api::Failure;
use crate::plan::{self, Plan};
use crate::report::{self, Totals};
use crate::{RunArgs, migration, planted, runner};

type Generator = fn(u64) -> Plan;

/// The seeds of `check`.
const FIXED_SEEDS: Range<u64> = 0..100;
/// The first of the fixed seeds also run a second time, and must have the same traces.
const REPEATED_SEEDS: u64 = 10;
/// Each regression scenario runs with this many seeds, because any change of the node changes the
/// timing of the original run.
const SCENARIO_SEEDS: u64 = 5;
/// Bugs that the search finds within a few seeds.
const QUICK_BUGS: [&str; 7] = [
    "served-without-snapshot",
    "last-values-expire",
    "granted-vote-not-stored",
    "delivery-after-leave",
    "replay-starts-late",
    "idempotency-key-ignored",
    "resume-without-fence",
];
/// Bugs that it finds as quickly if every seed has scarce resources.
const OVERLOAD_BUGS: [&str; 3] = [
    "state-ignores-memory-limit",
    "replay-reads-whole-batches",
    "leader-ignores-slow-disk",
];
/// Bugs that it finds as quickly if every seed edits the document.
const DOCUMENT_BUGS: [&str; 4] = [
    "apply-does-not-wait",
    "apply-ignores-version",
    "lower-limit-not-held",
    "stale-document-admits",
];

fn read_plan(path: &Path) -> Result<Plan, Failure> {
    let read = || -> Result<Plan, Failure> { Ok(serde_json::from_slice(&std::fs::read(path)?)?) };
    read().map_err(|error| format!("{}: {error}", path.display()).into())
}

pub(crate) fn run(args: &RunArgs) -> Result<bool, Failure> {
    let saved = args.plan.as_deref().map(read_plan).transpose()?;
    let first = args.seed.or(saved.as_ref().map(|plan| plan.seed));
    let first = first.unwrap_or_else(|| rand::random_range(1_000_000..1_000_000_000));
    let generate = if args.scarce {
        plan::generate_scarce
    } else if args.damage {
        plan::generate_damaged
    } else if args.migration {
        plan::generate_migration
    } else if args.edits {
        plan::generate_edited
    } else {
        plan::generate
    };
    let plan_of = |seed| {
        let mut plan = saved.clone().unwrap_or_else(|| generate(seed));
        plan.setup.gateways = args.gateways.unwrap_or(plan.setup.gateways);
        Plan {
            seed,
            planted: args.bug.clone().or(plan.planted),
            ..plan
        }
    };
    let mut options = args
        .plan
        .iter()
        .map(|path| format!(" PLAN={}", path.display()))
        .collect::<String>();
    options.extend(args.bug.iter().map(|bug| format!(" BUG={bug}")));
    options.extend(args.gateways.map(|count| format!(" GATEWAYS={count}")));
    options.extend(args.scarce.then_some(" SCARCE=1"));
    options.extend(args.damage.then_some(" DAMAGE=1"));
    options.extend(args.migration.then_some(" MIGRATION=1"));
    options.extend(args.edits.then_some(" EDITS=1"));
    let Some(count) = args.seeds else {
        let (plan, outcome) = (plan_of(first), runner::run(&plan_of(first)));
        let (passed, trace) = (outcome.violation.is_none(), outcome.trace.clone());
        let seconds = outcome.simulated_ms as f64 / 1e3;
        println!("{:?}", plan.setup);
        report::print_run(&outcome);
        if !passed && std::env::var_os("LOG").is_none_or(|filter| filter.is_empty()) {
            report::explain(&plan, outcome, &format!("make sim SEED={first}{options}"))?;
        }
        let verdict = if passed { "passed" } else { "failed" };
        println!("seed {first} {verdict} after {seconds:.1} simulated seconds, trace {trace}");
        return Ok(passed);
    };
    println!("searching {count} seeds from {first}");
    let mut totals = Totals::new();
    let plans = (first..first.saturating_add(count)).map(plan_of);
    let passed = search(plans, &options, args.keep_going, &mut totals)?;
    totals.print();
    Ok(passed)
}

/// Runs plans, and explains the first failure. `options` completes the command that repeats it.
fn search(
    plans: impl Iterator<Item = Plan> + Send,
    options: &str,
    keeps_going: bool,
    totals: &mut Totals,
) -> Result<bool, Failure> {
    let mut failed = None;
    runner::run_all(plans, |plan, outcome| {
        totals.add(&outcome);
        if let Some(violation) = &outcome.violation {
            let detail = violation.detail.replace('\n', "; ");
            println!("seed {} breaks {}: {detail}", plan.seed, violation.promise);
            failed = Some((plan.clone(), outcome));
        }
        keeps_going || failed.is_none()
    });
    let passed = failed.is_none();
    if let Some((plan, outcome)) = failed.filter(|_| !keeps_going) {
        report::explain(
            &plan,
            outcome,
            &format!("make sim SEED={}{options}", plan.seed),
        )?;
    }
    Ok(passed)
}

/// Searches the ordinary seeds from 0 for each bug.
pub(crate) fn planted(bugs: &[String], seeds: u64) -> bool {
    let all = planted::BUGS
        .iter()
        .filter(|bug| bugs.is_empty() || bugs.iter().any(|it| it == **bug));
    all.filter(|bug| !is_found(bug, seeds, plan::generate))
        .count()
        == 0
}

fn is_found(bug: &str, seeds: u64, generate: Generator) -> bool {
    let plans = (0..seeds).map(|seed| Plan {
        planted: Some(bug.to_owned()),
        ..generate(seed)
    });
    let mut found = None;
    runner::run_all(plans, |plan, outcome| {
        // The failure counts only if the seed passes without the bug.
        let passes = || runner::run(&generate(plan.seed)).violation.is_none();
        found = outcome
            .violation
            .filter(|_| passes())
            .map(|it| (plan.seed + 1, it.promise));
        found.is_none()
    });
    match &found {
        Some((count, promise)) => println!("{bug}: found after {count} seeds; it breaks {promise}"),
        None => println!("{bug}: NOT FOUND in {seeds} seeds"),
    }
    found.is_some()
}

fn is_deterministic() -> bool {
    let (mut previous, mut are_equal) = (String::new(), true);
    let seeds = (0..REPEATED_SEEDS).flat_map(|seed| [seed, seed]);
    let mut is_second = false;
    runner::run_all(seeds.map(plan::generate), |plan, outcome| {
        if is_second && (outcome.trace != previous || previous.is_empty()) {
            println!(
                "seed {} has the traces {previous} and {}",
                plan.seed, outcome.trace
            );
            are_equal = false;
        }
        (previous, is_second) = (outcome.trace, !is_second);
        true
    });
    are_equal
}

pub(crate) fn check(scenarios: &Path) -> Result<bool, Failure> {
    let mut results = Vec::new();
    let mut record = |name: &str, passed: bool| {
        println!("{name} ... {}", if passed { "ok" } else { "FAILED" });
        results.push(passed);
    };
    let paths = std::fs::read_dir(scenarios)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<Result<Vec<_>, Failure>>()?;
    paths.sort();
    for path in paths {
        let plan = read_plan(&path)?;
        let plans = (plan.seed..plan.seed + SCENARIO_SEEDS).map(|seed| Plan {
            seed,
            ..plan.clone()
        });
        let options = format!(" PLAN={}", path.display());
        record(
            &path.display().to_string(),
            search(plans, &options, false, &mut Totals::new())?,
        );
    }
    let fixed = FIXED_SEEDS.map(plan::generate);
    let mut totals = Totals::new();
    record("fixed seeds", search(fixed, "", false, &mut totals)?);
    for probe in migration::CRASHES
        .into_iter()
        .chain(["feature level raised"])
    {
        record(probe, totals.has_reached(probe));
    }
    record("equal traces in two processes", is_deterministic());
    let searches: [(&[&str], Generator); 3] = [
        (&QUICK_BUGS, plan::generate),
        (&OVERLOAD_BUGS, plan::generate_scarce),
        (&DOCUMENT_BUGS, plan::generate_edited),
    ];
    for (bugs, generate) in searches {
        for bug in bugs {
            let is_found = is_found(bug, FIXED_SEEDS.end, generate);
            record(&format!("planted {bug}"), is_found);
        }
    }
    let failed = results.iter().filter(|passed| !**passed).count();
    println!("sim: {} passed, {failed} failed", results.len() - failed);
    Ok(failed == 0)
}
