//! Seeded mutation fuzzing for the tests of decoders. Only the feature `testing` includes it.
//!
//! - `mutator`: changes valid input, with knowledge of its structure.
//! - `watchdog`: stops the process if a case hangs or its memory grows without bound.
//!
//! A fuzzer is a test named `fuzz_…` that calls [`run`]. Each case depends only on its seed. By
//! default the seeds start at 0, so a test always runs the same cases. Three variables change that:
//!
//! | Variable | Meaning |
//! |---|---|
//! | `ROOMCAST_FUZZ_SEED` | The first seed |
//! | `ROOMCAST_FUZZ_CASES` | The number of cases of each fuzzer |
//! | `ROOMCAST_FUZZ_SECONDS` | How long each fuzzer runs, if the number of cases is not set |

mod mutator;
mod watchdog;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::time::Instant;

pub use mutator::Mutator;
use watchdog::Watchdog;

/// In a run of at least this many cases, the decoder must accept some input.
const ACCEPTS_WITHIN: u64 = 100;

thread_local! {
    /// The location and message of each panic in the current case; `None` outside of a case.
    static PANICS: RefCell<Option<Vec<(String, String)>>> = const { RefCell::new(None) };
}

/// Runs `case` once per seed. `case` returns whether the decoder accepted the input.
///
/// # Panics
/// If a case panics, even in a task that a runtime of this thread catches. The message names one
/// seed per location. Also if no input is accepted, because the fuzzer then tests only the
/// outermost check.
pub fn run(cases: u64, mut case: impl FnMut(&mut Mutator) -> bool) {
    record_panics();
    let first = variable("ROOMCAST_FUZZ_SEED").unwrap_or(0);
    let (cases, seconds) = match variable("ROOMCAST_FUZZ_CASES") {
        Some(cases) => (cases, u64::MAX),
        None => variable("ROOMCAST_FUZZ_SECONDS").map_or((cases, u64::MAX), |s| (u64::MAX, s)),
    };
    let (began, watchdog) = (Instant::now(), Watchdog::start());
    let (mut count, mut accepted) = (0, 0);
    let mut failures = BTreeMap::new();
    while count < cases && began.elapsed().as_secs() < seconds {
        let seed = first.wrapping_add(count);
        watchdog.begin_case(seed);
        PANICS.set(Some(Vec::new()));
        let outcome = panic::catch_unwind(AssertUnwindSafe(|| case(&mut Mutator::new(seed))));
        // Later panics of a case are usually consequences of the first.
        if let Some((location, message)) = PANICS.take().into_iter().flatten().next() {
            let failure = format!("{location}: {message}\n  {}", repeat_with(seed));
            failures.entry(location).or_insert(failure);
        } else if let Err(unrecorded) = outcome {
            eprintln!("{}", repeat_with(seed));
            panic::resume_unwind(unrecorded);
        }
        accepted += u64::from(matches!(outcome, Ok(true)));
        count += 1;
    }
    println!("{count} cases from seed {first}; {accepted} accepted");
    let failures = Vec::from_iter(failures.into_values());
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
    assert!(
        accepted > 0 || count < ACCEPTS_WITHIN,
        "the decoder rejected every input"
    );
}

/// Writes the input file of a case. Overwriting a file would make ext4 wait for the disk.
///
/// # Panics
/// If the file cannot be written.
pub fn replace_file(path: &std::path::Path, bytes: &[u8]) {
    std::fs::remove_file(path).ok();
    std::fs::write(path, bytes).expect("the test's directory is writable");
}

fn repeat_with(seed: u64) -> String {
    format!("repeat this case with ROOMCAST_FUZZ_SEED={seed} ROOMCAST_FUZZ_CASES=1")
}

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} is `{text}`; expected a number")))
}

/// Installs a panic hook that records the panics of cases, and passes all others on.
fn record_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let recorded = PANICS.try_with(|panics| {
                let location = info.location().map(ToString::to_string);
                let panic = (location.unwrap_or_default(), message(info.payload()));
                panics.borrow_mut().as_mut().map(|all| all.push(panic))
            });
            if recorded != Ok(Some(())) || std::env::var_os("ROOMCAST_FUZZ_CASES").is_some() {
                previous(info);
            }
        }));
    });
}

fn message(payload: &dyn std::any::Any) -> String {
    let literal = payload.downcast_ref::<&str>().copied();
    let text = literal.or(payload.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or_default().chars().take(500).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caught_panic_fails_the_run_and_names_its_seed() {
        let mut count = 0;
        let failed = panic::catch_unwind(AssertUnwindSafe(|| {
            run(5, |_| {
                count += 1;
                panic::catch_unwind(|| assert!(count < 4, "case {count}")).is_ok()
            });
        }));
        let message = message(&*failed.unwrap_err());
        assert!(message.contains("case 4"), "{message}");
        assert!(message.contains("ROOMCAST_FUZZ_SEED=3 "), "{message}");
    }
}
