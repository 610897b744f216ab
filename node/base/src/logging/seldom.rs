//! Throttles log lines about events that can affect thousands of clients at once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use roomcast_core::limits;

/// The delay before the first line, so that a burst is logged as one line with a count.
const GATHER: Duration = Duration::from_secs(1);
/// The minimum interval between lines about one subject.
const EVERY: Duration = Duration::from_secs(60);
/// Replaces subjects beyond the limit. The limit exists because clients can choose subject names.
const OTHERS: &str = "(others)";

/// Counts one kind of event by subject (such as a namespace or URL), and logs each subject at most
/// once a minute.
#[derive(Debug)]
pub struct Seldom {
    /// The number of events not logged yet, for each active subject.
    unsaid: Mutex<BTreeMap<String, u64>>,
}

impl Seldom {
    pub const fn new() -> Self {
        Self {
            unsaid: Mutex::new(BTreeMap::new()),
        }
    }

    /// Counts an event. `say` later receives the subject and the count since the previous line.
    pub fn count(&'static self, subject: &str, say: fn(&str, u64)) {
        let subject = {
            let mut unsaid = self.unsaid.lock();
            let is_full = unsaid.len() >= limits::SELDOM_SUBJECTS_MAX;
            let subject = match is_full && !unsaid.contains_key(subject) {
                true => OTHERS,
                false => subject,
            };
            if let Some(count) = unsaid.get_mut(subject) {
                *count += 1;
                return;
            }
            unsaid.insert(subject.to_owned(), 1);
            subject.to_owned()
        };
        tokio::spawn(async move {
            tokio::time::sleep(GATHER).await;
            while let Some(count) = self.take(&subject) {
                say(&subject, count);
                tokio::time::sleep(EVERY).await;
            }
        });
    }

    /// Takes the pending count. If it is zero, forgets the subject and returns `None`.
    fn take(&self, subject: &str) -> Option<u64> {
        let mut unsaid = self.unsaid.lock();
        let count = unsaid.get_mut(subject).map(std::mem::take)?;
        if count == 0 {
            unsaid.remove(subject);
            return None;
        }
        Some(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static SAID: Mutex<Vec<(String, u64)>> = Mutex::new(Vec::new());

    fn say(subject: &str, count: u64) {
        SAID.lock().push((subject.to_owned(), count));
    }

    /// Returns the lines logged since the last call, sorted by subject.
    fn said() -> Vec<(String, u64)> {
        let mut said = std::mem::take(&mut *SAID.lock());
        said.sort();
        said
    }

    #[tokio::test(start_paused = true)]
    async fn thousands_are_one_line_a_minute_with_their_count() {
        static REFUSED: Seldom = Seldom::new();
        for _ in 0..212 {
            REFUSED.count("/support", say);
        }
        REFUSED.count("/chat", say);
        tokio::time::sleep(2 * GATHER).await;
        assert_eq!(
            said(),
            [("/chat".to_owned(), 1), ("/support".to_owned(), 212)]
        );
        for _ in 0..30 {
            REFUSED.count("/support", say);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(said(), []);
        tokio::time::sleep(EVERY).await;
        assert_eq!(said(), [("/support".to_owned(), 30)]);
        tokio::time::sleep(2 * EVERY).await;
        assert!(
            REFUSED.unsaid.lock().is_empty(),
            "a quiet subject costs nothing"
        );

        for number in 0..2 * limits::SELDOM_SUBJECTS_MAX {
            REFUSED.count(&format!("/{number}"), say);
        }
        tokio::time::sleep(2 * GATHER).await;
        let lines = said();
        assert_eq!(lines.len(), limits::SELDOM_SUBJECTS_MAX + 1);
        let counts = lines.iter().map(|(_, count)| *count as usize);
        assert_eq!(counts.sum::<usize>(), 2 * limits::SELDOM_SUBJECTS_MAX);
    }
}
