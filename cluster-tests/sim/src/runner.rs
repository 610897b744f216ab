//! Runs plans in child processes. Each run needs a process, because nodes have global state.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::outcome::{Outcome, Violation};
use crate::plan::Plan;

/// A run that takes this much real time is blocked, or loops without waiting.
const REAL_TIME_MAX: Duration = Duration::from_secs(900);

/// Runs a plan in a new process and a new directory.
pub(crate) fn run(plan: &Plan) -> Outcome {
    run_child(plan).unwrap_or_else(|error| Outcome {
        violation: Some(Violation {
            promise: "the simulator".to_owned(),
            detail: error.to_string(),
        }),
        ..Outcome::default()
    })
}

fn run_child(plan: &Plan) -> Result<Outcome, crate::api::Failure> {
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg("child")
        .env_clear()
        .envs(std::env::vars().filter(|(name, _)| name == "LOG" || name == "RUST_BACKTRACE"))
        .current_dir(&directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn()?;
    child
        .stdin
        .take()
        .expect("stdin is a pipe")
        .write_all(&serde_json::to_vec(plan)?)?;
    let output = child.wait_with_output()?;
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout)?),
        false => Err(format!("the run has ended with {}", output.status).into()),
    }
}

/// The child process: reads a plan from stdin, and writes the outcome to stdout.
pub(crate) fn child() -> Result<(), crate::api::Failure> {
    let plan: Plan = serde_json::from_reader(std::io::stdin())?;
    if let Some(release) = &plan.setup.release {
        crate::migration::unpack(release)?;
    }
    let (sender, outcome) = mpsc::sync_channel(1);
    crate::run::start(plan, sender)?;
    let outcome = outcome
        .recv_timeout(REAL_TIME_MAX)
        .map_err(|_| "the run does not advance")?;
    println!("{}", serde_json::to_string(&outcome)?);
    Ok(())
}

/// Runs plans on all cores. Passes the outcomes to `consume` in the order of the plans, until it
/// returns false.
pub(crate) fn run_all(
    plans: impl Iterator<Item = Plan> + Send,
    mut consume: impl FnMut(&Plan, Outcome) -> bool,
) {
    let plans = Mutex::new(plans.enumerate());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (sender, finished) = mpsc::sync_channel(0);
    std::thread::scope(|scope| {
        for sender in vec![sender; cores] {
            let next = || plans.lock().next();
            scope.spawn(move || {
                while let Some((number, plan)) = next()
                    && sender.send((number, (run(&plan), plan))).is_ok()
                {}
            });
        }
        let (mut waiting, mut due) = (std::collections::BTreeMap::new(), 0);
        for (number, result) in finished {
            waiting.insert(number, result);
            while let Some((outcome, plan)) = waiting.remove(&due) {
                due += 1;
                if !consume(&plan, outcome) {
                    return;
                }
            }
        }
    });
}
