//! Lets a busy thread yield its core between two batches.
//!
//! If a server shares its cores with its clients or with other servers, a thread that goes to sleep is woken by the very next
//! request, and takes the core from the sender. If it yields first, the others finish their batches, and it finds a whole batch
//! when it goes on. On a core of its own a yield returns at once.
//!
//! A thread that never waits, such as that of a merge, would keep the core for milliseconds each time. So after a long yield
//! there is none for a while.

use crate::limits::{YIELD_LONG_US, YIELD_REST};
use std::{
    thread,
    time::{Duration, Instant},
};

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Yielder {
    rests_until: Option<Instant>,
}

impl Yielder {
    /// Yields, unless that has taken long lately.
    pub(crate) fn give_way(&mut self) {
        self.give_way_at(Instant::now(), || {
            thread::yield_now();
            Instant::now()
        });
    }

    fn give_way_at(&mut self, now: Instant, yield_until: impl FnOnce() -> Instant) {
        if self.rests_until.is_some_and(|until| now < until) {
            return;
        }
        // More than this means that the whole process stood still.
        let most = Duration::from_micros(10 * YIELD_LONG_US);
        let took = yield_until().saturating_duration_since(now).min(most);
        self.rests_until = (took > Duration::from_micros(YIELD_LONG_US)).then(|| now + took * YIELD_REST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of time that goes to yields of this length, between batches of 100 microseconds.
    fn share(yield_us: u64) -> f64 {
        let (mut yielder, began) = (Yielder::default(), Instant::now());
        let (mut now, mut yielded) = (began, Duration::ZERO);
        for _ in 0..100_000 {
            now += Duration::from_micros(100);
            yielder.give_way_at(now, || {
                yielded += Duration::from_micros(yield_us);
                now += Duration::from_micros(yield_us);
                now
            });
        }
        yielded.div_duration_f64(now - began)
    }

    #[test]
    fn long_yields_stay_out_of_the_p99() {
        assert!(share(100) > 0.49);
        assert!((0.001..0.01).contains(&share(3_000)));
    }
}
