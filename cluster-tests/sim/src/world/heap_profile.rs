//! With `LOG=heap`, shows which code held the memory of a node when it exceeded its limit.

use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::process::Process;
use super::{IS_ACTIVE, switched_off};

/// One sample stands for this many allocated bytes.
const SAMPLE_BYTES: usize = 64 << 10;
const FRAMES_SHOWN: usize = 4;
const PLACES_SHOWN: usize = 12;

struct Sample {
    owner: Rc<Process>,
    bytes: usize,
    stack: Backtrace,
}

thread_local! {
    pub(super) static IS_SAMPLING: Cell<bool> = const { Cell::new(false) };
    static UNSAMPLED_BYTES: Cell<usize> = const { Cell::new(0) };
    static SAMPLES: RefCell<BTreeMap<*mut u8, Sample>> = const { RefCell::new(BTreeMap::new()) };
}

/// Runs `work` outside the simulation, if sampling is on.
fn with_samples(work: impl FnOnce(&mut BTreeMap<*mut u8, Sample>)) {
    if IS_SAMPLING.get() {
        switched_off(&IS_SAMPLING, || {
            switched_off(&IS_ACTIVE, || SAMPLES.with_borrow_mut(work))
        });
    }
}

pub(super) fn allocated(process: &Rc<Process>, block: *mut u8, size: usize) {
    with_samples(|samples| {
        let total = UNSAMPLED_BYTES.get() + size;
        UNSAMPLED_BYTES.set(total % SAMPLE_BYTES);
        if let bytes @ 1.. = total - total % SAMPLE_BYTES {
            let (owner, stack) = (Rc::clone(process), Backtrace::force_capture());
            samples.insert(
                block,
                Sample {
                    owner,
                    bytes,
                    stack,
                },
            );
        }
        if process.heap_bytes() > process.machine.memory_bytes {
            print(samples.values().filter(|it| Rc::ptr_eq(&it.owner, process)));
        }
    });
    if process.heap_bytes() > process.machine.memory_bytes {
        IS_SAMPLING.set(false);
    }
}

pub(super) fn freed(block: *mut u8) {
    with_samples(|samples| drop(samples.remove(&block)));
}

fn print<'a>(samples: impl Iterator<Item = &'a Sample>) {
    let mut places = BTreeMap::<String, usize>::new();
    for sample in samples {
        let stack = sample.stack.to_string();
        let names = stack
            .lines()
            .filter_map(|line| Some(line.split_once(": ")?.1));
        let plumbing = [
            "sim::",
            "__rust",
            "alloc::",
            "core::",
            "std::",
            "bytes::",
            "tokio::runtime",
        ];
        let is_telling = |name: &&str| {
            !plumbing
                .iter()
                .any(|it| name.trim_start_matches('<').starts_with(it))
        };
        let names = Vec::from_iter(names.filter(is_telling).take(FRAMES_SHOWN));
        *places.entry(names.join(" < ")).or_default() += sample.bytes;
    }
    let mut places = Vec::from_iter(places);
    places.sort_by_key(|(_, bytes)| *bytes);
    for (place, bytes) in places.iter().rev().take(PLACES_SHOWN) {
        eprintln!("{:8} KiB  {place}", bytes >> 10);
    }
}
