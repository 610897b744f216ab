//! Tests how concurrent reads share a slow disk.

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// The entries 3 to 22, with 50 events each. Loading one takes `delay`.
struct Disk {
    entries: BTreeMap<u64, Bytes>,
    delay: Duration,
    loader: Arc<Loader>,
    loaded: Mutex<Vec<u64>>,
}

impl Disk {
    fn new(delay: Duration) -> Self {
        let mut group = Group::new();
        for _ in 0..20 {
            group.batch((0..50).map(|op| Kind::Publish(publish("/", 1 + 20 * op))));
        }
        Self {
            entries: group.entries,
            delay,
            loader: Arc::default(),
            loaded: Mutex::default(),
        }
    }

    async fn read(&self, namespace: &str, indexes: impl Iterator<Item = u64>, op: u32) -> Found {
        let read = Read {
            positions: indexes.map(|index| Position::new(index, op)).collect(),
            namespace: namespace.into(),
            log_id: 0,
            wait: Wait::Unlimited,
        };
        let source = |indexes: Vec<u64>| {
            self.loaded.lock().push(indexes[0]);
            let entry = BTreeMap::from([(indexes[0], self.entries[&indexes[0]].clone())]);
            sleep(self.delay).map(|()| Some((entry, 1))).boxed()
        };
        let positions = &read.positions;
        self.loader
            .load(&read, positions, 15_000, DISK_READ_MAX, &source)
            .await
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_reads_load_each_entry_once_and_do_not_retain_it() {
    let disk = Disk::new(SECOND);
    let pages = join_all((0..30).map(|op| disk.read("/", 3..23, op))).await;
    assert_eq!(*disk.loaded.lock(), Vec::from_iter(3..23));
    assert!(pages.iter().all(|page| page.len() == 20));
    for (at, logged) in pages.iter().flatten() {
        let event = decode(*at, logged).unwrap().event;
        assert_eq!(event.len(), 1 + 20 * at.op as usize);
        let entry = disk.entries[&at.index].as_ptr_range();
        assert!(!entry.contains(&event.as_ptr()));
    }
    disk.read("/", 3..4, 0).await;
    assert_eq!(disk.loaded.lock().len(), 21, "no event has been kept");
}

#[tokio::test(start_paused = true)]
async fn a_quiet_namespace_waits_for_one_load_of_a_busy_one() {
    let disk = Disk::new(SECOND);
    let namespace = |index| if index < 22 { "/busy" } else { "/quiet" };
    join_all((3..23).map(|index| disk.read(namespace(index), index..index + 1, 0))).await;
    assert_eq!(disk.loaded.lock()[..3], [3, 22, 4]);
}

#[tokio::test(start_paused = true)]
async fn reads_leave_a_hung_disk_and_start_no_further_load() {
    let (disk, began) = (Disk::new(1000 * SECOND), Instant::now());
    for index in 3..9 {
        assert!(disk.read("/", index..23, 0).await.is_empty());
    }
    assert_eq!(began.elapsed(), DISK_READ_MAX);
    assert_eq!(*disk.loaded.lock(), [3]);
}

#[tokio::test(start_paused = true)]
async fn a_read_of_unknown_size_ends_with_the_event_that_fills_its_page() {
    let disk = Disk::new(SECOND);
    assert_eq!(disk.read("/", (3..23).rev(), 47).await.len(), 16);
    assert_eq!(*disk.loaded.lock(), Vec::from_iter((7..23).rev()));
}
