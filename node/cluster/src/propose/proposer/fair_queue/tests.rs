//! Tests the order, the shares and the bookkeeping of the fair queue.

use proptest::prelude::*;

use super::*;

const URGENT: u32 = 0;
const BARRIER: u32 = 1;
const BYTES_MAX: usize = 1000;

impl Key for u32 {
    fn is_urgent(&self) -> bool {
        *self == URGENT
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Job {
    lane: u32,
    bytes: usize,
    /// Ascends with the arrival.
    number: u64,
}

impl Item for Job {
    const COST_MIN: usize = 10;

    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Takes `count` jobs, and skips one lane.
struct Take {
    count: usize,
    skipped: Option<u32>,
}

impl Rule<u32, Job> for Take {
    fn is_barrier(&self, lane: &u32) -> bool {
        *lane == BARRIER
    }

    fn examine(&mut self, job: &Job, lane_bytes: usize) -> Verdict {
        assert!(lane_bytes >= job.bytes);
        if self.skipped == Some(job.lane) {
            return Verdict::SkipLane;
        }
        let Some(rest) = self.count.checked_sub(1) else {
            return Verdict::Stop;
        };
        self.count = rest;
        Verdict::Take
    }

    fn count_max(&self) -> usize {
        self.count + 1
    }
}

type Jobs = FairQueue<u32, Job, bool>;

fn push(queue: &mut Jobs, lane: u32, bytes: usize) -> Job {
    let number = queue.arrivals;
    let job = Job {
        lane,
        bytes,
        number,
    };
    assert_eq!(queue.push(lane, job, |_, _| true), None);
    job
}

fn take(queue: &mut Jobs, count: usize, skipped: Option<u32>) -> Vec<u32> {
    let taken = queue.take(&mut Take { count, skipped });
    taken.iter().map(|job| job.lane).collect()
}

#[test]
fn a_skipped_lane_keeps_its_turn() {
    let mut queue = Jobs::default();
    for lane in [2, 3, 3, 3] {
        push(&mut queue, lane, 100);
    }
    assert_eq!(take(&mut queue, 2, Some(2)), [3, 3]);
    assert_eq!(take(&mut queue, 1, None), [2]);
}

#[test]
fn an_urgent_lane_passes_a_backlog() {
    let mut queue = Jobs::default();
    for lane in [2, 3].repeat(10) {
        push(&mut queue, lane, 100);
    }
    take(&mut queue, 4, None);
    for _ in 0..3 {
        push(&mut queue, URGENT, BYTES_MAX);
    }
    assert_eq!(take(&mut queue, 3, None), [URGENT; 3]);
}

#[test]
fn new_lanes_do_not_starve_a_long_one() {
    let mut queue = Jobs::default();
    for _ in 0..100 {
        push(&mut queue, 2, 100);
    }
    let mut served = 0;
    for lane in 3..103 {
        push(&mut queue, lane, 100);
        served += usize::from(take(&mut queue, 1, None) == [2]);
    }
    assert!(served >= 5, "{served}");
}

#[test]
fn a_lane_reports_its_progress_and_keeps_its_state_until_it_is_empty() {
    let mut queue = Jobs::default();
    let [_, second, _] = [100, 20, 3].map(|bytes| push(&mut queue, 2, bytes));
    take(&mut queue, 1, None);
    queue.sift(|job, lane| {
        assert_eq!((lane.bytes, lane.served_bytes), (23, 100));
        *lane.state = true;
        Some(job).filter(|job| *job != second)
    });
    let admits = |bytes, is_marked: &bool| (bytes, *is_marked) != (3, true);
    assert_eq!(queue.push(2, second, admits), Some(second));
    take(&mut queue, 1, None);
    assert_eq!(queue.push(2, second, |_, _| false), None);
    assert_eq!(queue.push(2, second, |_, is_marked| !is_marked), None);
}

#[derive(Debug, Clone)]
enum Step {
    Push(u32, usize),
    Take(usize, Option<u32>),
    /// Removes the jobs whose number is a multiple of this.
    Sift(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..5u32, 0..BYTES_MAX).prop_map(|(lane, bytes)| Step::Push(lane, bytes)),
        3 => (0..6usize, proptest::option::of(0..5u32)).prop_map(|it| Step::Take(it.0, it.1)),
        1 => (2..5u64).prop_map(Step::Sift),
    ]
}

/// Checks a take against `waiting`, the jobs in the order of their arrival, and updates them.
fn check_take(queue: &mut Jobs, waiting: &mut Vec<Job>, count: usize, skipped: Option<u32>) {
    let taken = queue.take(&mut Take { count, skipped });
    assert!(taken.is_sorted_by_key(|job| job.number) && taken.len() <= count);
    let before = waiting.len();
    waiting.retain(|job| !taken.contains(job));
    assert_eq!(waiting.len() + taken.len(), before);
    for job in &taken {
        let mut passed = waiting.iter().filter(|other| other.number < job.number);
        assert!(passed.all(|other| other.lane != job.lane && job.lane != BARRIER));
    }
    let is_held = |job: &Job| Some(job.lane) == skipped || job.lane == BARRIER;
    assert!(taken.len() == count || waiting.iter().all(is_held));
}

proptest! {
    #[test]
    fn no_job_is_lost_or_passes_its_lane_and_a_barrier_passes_nothing(
        steps in proptest::collection::vec(step(), 0..200),
    ) {
        let (mut queue, mut waiting) = (Jobs::default(), Vec::new());
        for step in steps {
            match step {
                Step::Push(lane, bytes) => waiting.push(push(&mut queue, lane, bytes)),
                Step::Take(count, skipped) => check_take(&mut queue, &mut waiting, count, skipped),
                Step::Sift(divisor) => {
                    let stays = |job: &Job| !job.number.is_multiple_of(divisor);
                    queue.sift(|job, _| Some(job).filter(stays));
                    waiting.retain(stays);
                }
            }
            prop_assert_eq!(queue.items().count(), waiting.len());
            for (key, lane) in &queue.lanes {
                let jobs = waiting.iter().filter(|job| job.lane == *key);
                prop_assert_eq!(lane.bytes, jobs.map(|job| job.bytes).sum::<usize>());
            }
        }
        for _ in 0..waiting.len() {
            check_take(&mut queue, &mut waiting, 1, None);
        }
        prop_assert!(waiting.is_empty() && queue.lanes.is_empty() && queue.turns.is_empty());
    }

    #[test]
    fn the_service_of_waiting_lanes_differs_by_at_most_one_job(
        lanes in proptest::collection::vec(proptest::collection::vec(0..BYTES_MAX, 1..40), 2..5),
    ) {
        let mut queue = Jobs::default();
        for (lane, sizes) in (2..).zip(&lanes) {
            for bytes in sizes {
                push(&mut queue, lane, *bytes);
            }
        }
        let mut costs = vec![0; lanes.len()];
        while queue.lanes.len() == lanes.len() {
            let job = queue.take(&mut Take { count: 1, skipped: None })[0];
            costs[job.lane as usize - 2] += job.bytes.max(Job::COST_MIN);
            let spread = costs.iter().max().unwrap() - costs.iter().min().unwrap();
            prop_assert!(spread <= BYTES_MAX, "{costs:?}");
        }
    }
}
