//! Exponential backoff for a node that lost leadership involuntarily.
//!
//! Without it, a node with a slow disk or network would get a group back after each loss. Each loss
//! costs the group's clients a second.

use std::time::Duration;

use roomcast_types::limits;
use tokio::time::Instant;

/// A period in which this node declines leadership.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeadershipBackoff {
    until: Instant,
    length: Duration,
}

impl LeadershipBackoff {
    /// Starts a backoff. It is twice as long as the `earlier` one, if that was recent.
    pub(super) fn after(earlier: Option<Self>) -> Self {
        let now = Instant::now();
        let again = earlier.filter(|earlier| now < earlier.until + limits::LEADERS_REST);
        let length = again.map_or(limits::LEADER_SHY, |earlier| {
            (2 * earlier.length).min(limits::LEADERS_REST)
        });
        Self {
            until: now + length,
            length,
        }
    }

    pub(super) fn is_active(&self) -> bool {
        Instant::now() < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_backoff_doubles_up_to_its_maximum_and_resets_after_a_quiet_period() {
        let mut shy = None;
        let mut lasted = Vec::new();
        for _ in 0..8 {
            let next = LeadershipBackoff::after(shy);
            assert!(next.is_active());
            tokio::time::advance(next.length).await;
            assert!(!next.is_active());
            lasted.push(next.length.as_secs());
            shy = Some(next);
        }
        assert_eq!(lasted, [10, 20, 40, 80, 160, 320, 600, 600]);
        tokio::time::advance(limits::LEADERS_REST).await;
        assert_eq!(LeadershipBackoff::after(shy).length, limits::LEADER_SHY);
    }
}
