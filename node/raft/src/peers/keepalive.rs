//! Lets the peer port count a client's pings as signs of life.
//!
//! hyper counts only messages, so both ends of an idle connection would send pings.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::Timer;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

use super::settings::KEEPALIVE_SERVER_INTERVAL;

/// A timer that expires only after [`KEEPALIVE_SERVER_INTERVAL`] without any received byte.
#[derive(Clone)]
pub(super) struct SilenceTimer(Arc<Mutex<Instant>>);

struct Silence {
    timer: SilenceTimer,
    sleep: Pin<Box<Sleep>>,
}

impl SilenceTimer {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(super) fn received(&self) {
        *self.0.lock() = Instant::now();
    }
}

impl Timer for SilenceTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        Box::pin(Silence {
            timer: self.clone(),
            sleep: Box::pin(sleep_until(deadline.into())),
        })
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into()
    }
}

impl Future for Silence {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.sleep.as_mut().poll(cx));
            let earliest = *self.timer.0.lock() + KEEPALIVE_SERVER_INTERVAL;
            if earliest <= self.sleep.deadline() {
                return Poll::Ready(());
            }
            self.sleep.as_mut().reset(earliest);
        }
    }
}

impl hyper::rt::Sleep for Silence {}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::super::settings::KEEPALIVE_DATA_INTERVAL;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_server_pings_only_after_the_pings_of_its_client_have_stopped() {
        let timer = SilenceTimer::new();
        let mut ping = timer.sleep(KEEPALIVE_SERVER_INTERVAL);
        for _ in 0..5 {
            assert!(timeout(KEEPALIVE_DATA_INTERVAL, &mut ping).await.is_err());
            timer.received();
        }
        let last = Instant::now();
        ping.await;
        assert_eq!(last.elapsed(), KEEPALIVE_SERVER_INTERVAL);
    }
}
