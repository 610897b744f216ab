//! Throttles log lines about events that can affect thousands of clients at once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_types::limits;

/// The delay before the first line, so that a burst is logged as one line with a count.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// The minimum interval between lines about one subject.
const INTERVAL: Duration = Duration::from_secs(60);
/// Replaces subjects beyond the limit. The limit exists because clients can choose subject names.
const OTHERS: &str = "(others)";

/// Counts one kind of event by subject (such as a namespace or URL), and logs each subject at most
/// once a minute.
#[derive(Debug)]
pub struct LogThrottle {
    /// The number of events not logged yet, for each active subject.
    pending: Mutex<BTreeMap<String, u64>>,
}

impl Default for LogThrottle {
    fn default() -> Self {
        Self::new()
    }
}

impl LogThrottle {
    pub const fn new() -> Self {
        Self {
            pending: Mutex::new(BTreeMap::new()),
        }
    }

    /// Counts an event. `log` later receives the subject and the count since the previous line.
    pub fn count(&'static self, subject: &str, log: fn(&str, u64)) {
        let subject = {
            let mut pending = self.pending.lock();
            let is_full = pending.len() >= limits::SELDOM_SUBJECTS_MAX;
            let subject = match is_full && !pending.contains_key(subject) {
                true => OTHERS,
                false => subject,
            };
            if let Some(count) = pending.get_mut(subject) {
                *count += 1;
                return;
            }
            pending.insert(subject.to_owned(), 1);
            subject.to_owned()
        };
        tokio::spawn(async move {
            tokio::time::sleep(FIRST_DELAY).await;
            while let Some(count) = self.take(&subject) {
                log(&subject, count);
                tokio::time::sleep(INTERVAL).await;
            }
        });
    }

    /// Takes the pending count. If it is zero, forgets the subject and returns `None`.
    fn take(&self, subject: &str) -> Option<u64> {
        let mut pending = self.pending.lock();
        let count = pending.get_mut(subject).map(std::mem::take)?;
        if count == 0 {
            pending.remove(subject);
            return None;
        }
        Some(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static LOGGED: Mutex<Vec<(String, u64)>> = Mutex::new(Vec::new());

    fn log(subject: &str, count: u64) {
        LOGGED.lock().push((subject.to_owned(), count));
    }

    /// Returns the lines logged since the last call, sorted by subject.
    fn logged() -> Vec<(String, u64)> {
        let mut logged = std::mem::take(&mut *LOGGED.lock());
        logged.sort();
        logged
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_messages_are_logged_once_a_minute_with_their_count() {
        static REFUSED: LogThrottle = LogThrottle::new();
        for _ in 0..212 {
            REFUSED.count("/support", log);
        }
        REFUSED.count("/chat", log);
        tokio::time::sleep(2 * FIRST_DELAY).await;
        assert_eq!(
            logged(),
            [("/chat".to_owned(), 1), ("/support".to_owned(), 212)]
        );
        for _ in 0..30 {
            REFUSED.count("/support", log);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(logged(), []);
        tokio::time::sleep(INTERVAL).await;
        assert_eq!(logged(), [("/support".to_owned(), 30)]);
        tokio::time::sleep(2 * INTERVAL).await;
        assert!(
            REFUSED.pending.lock().is_empty(),
            "a quiet subject costs nothing"
        );

        for number in 0..2 * limits::SELDOM_SUBJECTS_MAX {
            REFUSED.count(&format!("/{number}"), log);
        }
        tokio::time::sleep(2 * FIRST_DELAY).await;
        let lines = logged();
        assert_eq!(lines.len(), limits::SELDOM_SUBJECTS_MAX + 1);
        let counts = lines.iter().map(|(_, count)| *count as usize);
        assert_eq!(counts.sum::<usize>(), 2 * limits::SELDOM_SUBJECTS_MAX);
    }
}
