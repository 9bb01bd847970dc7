//! When a shard ticks: every few milliseconds while work is in flight, rarely while the shard is idle (*rests*).
//!
//! [`EventLoop::rests`] decides whether the shard rests. New work ends the rest.

use super::{EventLoop, ShardThread, clocks::judge_clocks, timer::Timer};
use crate::{
    limits::{LATE_TICK_MS, PUBLISH_MS, REST_EARLY_MS, REST_MS, TICK_MS},
    system::process::monotonic_ns as now_ns,
};
use std::{io, rc::Rc};
use tokio::task::yield_now;

const NS_A_MS: u64 = 1_000_000;

/// The timer of a shard.
#[derive(Debug)]
pub(crate) struct Ticker {
    timer: Timer,
    /// When the next tick is due, in nanoseconds of the kernel's monotonic clock.
    due_ns: u64,
    rests: bool,
    /// The timer is set to a time before the next tick, for a delayed batch.
    is_early: bool,
    /// When the gauges were set, in monotonic milliseconds.
    published_ms: u64,
}

impl Ticker {
    /// The first tick is due immediately.
    pub(super) fn start() -> io::Result<Ticker> {
        let mut ticker =
            Ticker { timer: Timer::new()?, due_ns: 0, rests: false, is_early: false, published_ms: 0 };
        ticker.set(now_ns());
        Ok(ticker)
    }

    /// How long ago the last tick was due, in milliseconds. `None`: no tick is due.
    pub(super) fn late_ms(&self) -> Option<u64> {
        Some(now_ns().checked_sub(self.due_ns)? / NS_A_MS)
    }

    /// Schedules the next tick. Missed ticks are skipped.
    fn next(&mut self, rests: bool) {
        self.rests = rests;
        let every_ns = NS_A_MS * if rests { REST_MS } else { TICK_MS };
        let late_ns = now_ns().saturating_sub(self.due_ns);
        self.set(self.due_ns + late_ns - late_ns % every_ns + every_ns);
    }

    fn set(&mut self, due_ns: u64) {
        self.due_ns = due_ns;
        self.is_early = false;
        self.timer.set(due_ns);
    }
}

/// Ticks whenever the timer expires.
pub(super) async fn tick_loop(shard: Rc<ShardThread>) {
    let ticks = match shard.ticker.borrow().timer.expiries() {
        Ok(ticks) => ticks,
        Err(error) => {
            let why = format!("a shard's timer cannot be used: {error}");
            return shard.driver.borrow().shared.lifecycle.fail(why);
        }
    };
    // The loop ends only with the runtime.
    while ticks.next().await.is_ok() {
        // Requests that have waited for a long step get their replies first, because the tick may begin the next long step.
        if shard.ticker.borrow().late_ms().is_some_and(|late_ms| late_ms >= TICK_MS) {
            // The sockets may not have been polled since that step. The first yield polls them, and the second lets the flush run.
            yield_now().await;
            yield_now().await;
        }
        let mut step = shard.step();
        step.driver.begin();
        // The timer was early, or another task has set it again in the same wake-up.
        let Some(late_ms) = step.ticker.late_ms() else {
            let due_ns = step.ticker.due_ns;
            step.ticker.set(due_ns);
            step.driver.end_batch_delays();
            continue;
        };
        if late_ms > LATE_TICK_MS {
            step.driver.metrics.late_ticks.one();
            tracing::warn!(
                shard = step.driver.id,
                late_ms,
                "this shard did not run for a while: too little CPU, or a long step"
            );
        }
        step.tick();
    }
}

impl EventLoop<'_> {
    /// Passes the time to all parts of the shard, and sets the next tick.
    fn tick(&mut self) {
        let driver = &mut *self.driver;
        driver.shared.health.note_tick(driver.id, driver.reading.now.mono_ms);
        driver.shared.policy.on_tick(driver.reading.now.mono_ms);
        self.clients.on_tick(driver);
        driver.report_entered();
        if driver.id == 0 {
            judge_clocks(driver);
        }
        driver.on_tick();
        if driver.core().is_some() {
            self.gossip.run(driver, true);
            driver.flush_if_needed();
        }
        self.clients.limit_memory(driver);
        self.admit_waiters(true);
        self.gossip.update_routing_map(&self.driver);
        self.publish();
        self.masters.borrow_mut().run(&mut self.driver, false);
        let rests = self.rests();
        self.ticker.next(rests);
    }

    /// Once a second: publishes the state of the shard for other threads, and picks up the state that they have published.
    fn publish(&mut self) {
        let driver = &mut *self.driver;
        let (now_ms, published_ms) = (driver.reading.now.mono_ms, self.ticker.published_ms);
        if driver.core().is_none() || now_ms < published_ms + PUBLISH_MS && published_ms > 0 {
            return;
        }
        self.ticker.published_ms = now_ms.max(1);
        if driver.id == 0 {
            if !driver.shared.lifecycle.awaits_upgrade() {
                driver.shared.identity.confirm_alone(driver.reading.now, false);
            }
            driver.shared.metrics.measure_rates(now_ms);
            let record = driver.shared.record();
            let members = record.as_ref().map_or(&[][..], |record| &record.layout().spec().members);
            let is_member = members.iter().any(|member| member.node == driver.shared.node);
            let members = if is_member { members.len() as u32 } else { 0 };
            driver.shared.history.sample(&driver.shared.metrics, members, driver.reading.now);
        }
        let (up, needed) = self.links.count();
        driver.metrics.links_up.set(up);
        driver.metrics.links_wanted.set(needed);
        driver.publish_gauges();
        self.clients.on_second(driver);
        self.gossip.publish_membership(driver);
        crate::peer::check_links(&mut self.links, driver, &mut self.io.dirty_links);
        driver.repair_damage();
        clockwise_heap::ThreadCache::clear();
    }

    /// Whether nothing is in flight, so that the next tick may come later.
    fn rests(&self) -> bool {
        self.driver.rests() && self.clients.rests(&self.driver) && self.gossip.rests()
    }

    /// A peer has woken the shard. If the shard rests and its tick is near, it ticks now. That saves a wake-up, and its pings
    /// leave together with its answers.
    pub(super) fn tick_if_near(&mut self) {
        if self.ticker.rests
            && self
                .ticker
                .due_ns
                .checked_sub(now_ns())
                .is_some_and(|left_ns| left_ns <= REST_EARLY_MS * NS_A_MS)
        {
            self.ticker.due_ns = now_ns();
            self.tick();
        }
    }

    /// Returns to the short tick interval if the shard was resting and has work again. Sets the timer for a delayed batch.
    pub(super) fn end_rest(&mut self) {
        if self.ticker.rests && !self.rests() {
            self.ticker.rests = false;
            self.ticker.set(now_ns() + TICK_MS * NS_A_MS);
        }
        if std::mem::take(&mut self.driver.delays_batch) && !self.ticker.is_early {
            self.ticker.is_early = true;
            self.ticker.timer.set(self.ticker.due_ns.min(now_ns() + NS_A_MS));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_keep_their_distance_and_leave_out_missed_ones() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let mut ticker = Ticker::start().expect("a timer");
            let ticks = ticker.timer.expiries().expect("a runtime with I/O");
            let first_ns = ticker.due_ns;
            for _ in 0..3 {
                ticks.next().await.expect("ticks do not end");
                assert!(now_ns() >= ticker.due_ns, "no tick comes early");
                ticker.next(false);
            }
            assert_eq!((ticker.due_ns - first_ns) % (TICK_MS * NS_A_MS), 0);
            ticker.due_ns = now_ns() - 10 * TICK_MS * NS_A_MS - 1;
            ticker.next(false);
            let left_ns = ticker.due_ns - now_ns().min(ticker.due_ns);
            assert!(left_ns < TICK_MS * NS_A_MS, "the next one, not those before it");
        });
    }
}
