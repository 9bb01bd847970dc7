//! Takes the place of `timer.rs` on systems without timerfd, and uses tokio's timers. Tests compile it on Linux too.

use crate::system::process::monotonic_ns;
use std::{cell::Cell, io, rc::Rc, time::Duration};
use tokio::{sync::Notify, time::timeout};

/// Expires once for each time that it is set.
#[derive(Debug)]
pub(super) struct Timer(Rc<Expiries>);

/// The expiries of a [`Timer`].
#[derive(Debug, Default)]
pub(super) struct Expiries {
    due_ns: Cell<Option<u64>>,
    was_set: Notify,
}

impl Timer {
    pub(super) fn new() -> io::Result<Timer> {
        Ok(Timer(Rc::default()))
    }

    /// Replaces the time of the next expiry, in nanoseconds of the system's monotonic clock.
    pub(super) fn set(&self, due_ns: u64) {
        self.0.due_ns.set(Some(due_ns));
        self.0.was_set.notify_one();
    }

    pub(super) fn expiries(&self) -> io::Result<Rc<Expiries>> {
        Ok(Rc::clone(&self.0))
    }
}

impl Expiries {
    /// Waits for the next expiry.
    pub(super) async fn next(&self) -> io::Result<()> {
        loop {
            match self.due_ns.get().map(|due_ns| due_ns.saturating_sub(monotonic_ns())) {
                None => self.was_set.notified().await,
                Some(0) => break,
                Some(left_ns) => drop(timeout(Duration::from_nanos(left_ns), self.was_set.notified()).await),
            }
        }
        self.due_ns.set(None);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timer_fires_once_at_the_time_that_was_set_last() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(async {
            let timer = Timer::new().expect("a timer");
            let expiries = timer.expiries().expect("a timer");
            timer.set(u64::MAX);
            let due_ns = monotonic_ns() + 5_000_000;
            // `join` polls in order, so the timer is set while its expiry is awaited.
            let expiry = timeout(Duration::from_secs(60), expiries.next());
            let (expiry, ()) = tokio::join!(expiry, async { timer.set(due_ns) });
            assert!(expiry.is_ok() && monotonic_ns() >= due_ns);
            assert!(timeout(Duration::from_millis(20), expiries.next()).await.is_err(), "a second expiry");
        });
    }
}
