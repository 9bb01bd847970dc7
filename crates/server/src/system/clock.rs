//! The clocks that every input of `core` carries: the monotonic clock, and the server's time as `core::time::timekeeper`
//! determines it. Shard 0 updates the server's time, and all shards read it.

use crate::{limits::ROUND_TRIP_KEEP_MS, system::sync::Mutex};
use clockwise_admin::view::ClockView;
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    time::hlc::{Now, steady_ms},
    time::timekeeper::{self, Judgement, Pong, Timekeeper},
};
use rustix::time::{ClockId, clock_gettime};
use std::{
    sync::atomic::{AtomicI64, AtomicU64, Ordering},
    time::{SystemTime, UNIX_EPOCH},
};

/// Reads the machine's clocks. All shards of a server share it.
#[derive(Debug)]
pub(crate) struct Clock {
    started_us: u64,
    /// How far the server's time is ahead of the monotonic clock, in milliseconds.
    ahead_ms: AtomicI64,
    /// The latest time that was returned, in milliseconds. After a small step back of the clock it is returned again,
    /// so that values that have expired stay hidden.
    latest_ms: AtomicU64,
    /// Changed by shard 0, and read for the status.
    timekeeper: Mutex<Timekeeper>,
    /// The last answer of each member to a ping.
    pongs: Mutex<SmallMap<MemberNumber, Pong>>,
}

/// One reading.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reading {
    /// The time in the form that `core` uses.
    pub(crate) now: Now,
    /// Monotonic microseconds since the start, for latencies.
    pub(crate) mono_us: u64,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        let timekeeper = Timekeeper::new(0, wall_ms());
        Clock {
            started_us: since_boot_us(),
            ahead_ms: AtomicI64::new(timekeeper.ahead_ms()),
            latest_ms: AtomicU64::new(0),
            timekeeper: Mutex::new(timekeeper),
            pongs: Mutex::default(),
        }
    }

    pub(crate) fn read(&self) -> Reading {
        self.read_after(None)
    }

    /// Monotonic milliseconds since the start. Cheaper than `read`.
    pub(crate) fn mono_ms(&self) -> u64 {
        since_boot_us().saturating_sub(self.started_us) / 1000
    }

    /// Like `read`, but reuses the wall clock of `last` within the same millisecond.
    pub(crate) fn read_after(&self, last: Option<Now>) -> Reading {
        let mono_us = since_boot_us().saturating_sub(self.started_us);
        let mono_ms = mono_us / 1000;
        let machine_ms =
            last.filter(|last| last.mono_ms == mono_ms).map_or_else(wall_ms, |last| last.machine_ms);
        Reading { now: Now { mono_ms, wall_ms: self.shown_ms(mono_ms), machine_ms }, mono_us }
    }

    /// The server's time. After a small step back, the time does not advance until the clock has caught up.
    fn shown_ms(&self, mono_ms: u64) -> u64 {
        let latest_ms = self.latest_ms.load(Ordering::Acquire);
        let shown_ms =
            steady_ms(latest_ms, timekeeper::wall_ms(mono_ms, self.ahead_ms.load(Ordering::Acquire)));
        if shown_ms > latest_ms {
            self.latest_ms.fetch_max(shown_ms, Ordering::AcqRel);
        } else if shown_ms < latest_ms {
            self.latest_ms.store(shown_ms, Ordering::Release);
        }
        shown_ms
    }

    /// Passes measurements of the peers' clocks and a tick to the timekeeper; called by shard 0. Returns the new judgement if the
    /// clocks were judged again.
    pub(crate) fn judge(
        &self,
        pongs: &mut Vec<Pong>,
        others: Option<&[MemberNumber]>,
        now: Now,
    ) -> Option<Judgement> {
        if !pongs.is_empty() {
            self.pongs.lock().extend(pongs.iter().map(|pong| (pong.from, *pong)));
        }
        let mut timekeeper = self.timekeeper.lock();
        pongs.drain(..).for_each(|pong| timekeeper.on_pong(pong));
        let news = timekeeper.on_tick(others, now);
        self.ahead_ms.store(timekeeper.ahead_ms(), Ordering::Release);
        news.then(|| timekeeper.judgement().clone())
    }

    /// The round trip of the last ping to a member in milliseconds, if the member has answered lately.
    pub(crate) fn round_trip_ms(&self, member: MemberNumber) -> Option<u64> {
        let pong = *self.pongs.lock().get(&member)?;
        let is_recent = self.read().now.mono_ms < pong.heard_ms + ROUND_TRIP_KEEP_MS;
        is_recent.then(|| pong.heard_ms.saturating_sub(pong.sent_ms))
    }

    /// The last judgement.
    pub(crate) fn judgement(&self) -> Judgement {
        self.timekeeper.lock().judgement().clone()
    }

    /// The status of this server's own clock.
    pub(crate) fn status(&self) -> ClockView {
        let timekeeper = self.timekeeper.lock();
        let state = ClockView::STATES[timekeeper.judgement().standing as usize].to_owned();
        ClockView { state, off_ms: timekeeper.own_off_ms() }
    }

    /// How far the clocks of the servers that answer are ahead of this server's time, in milliseconds.
    pub(crate) fn off_ms(&self) -> Vec<(MemberNumber, i64)> {
        let mono_ms = self.read().now.mono_ms;
        self.timekeeper.lock().off_ms(mono_ms).collect()
    }
}

/// A monotonic clock that counts a suspend, as leases demand (rule R115). `Instant` does not.
#[inline]
fn since_boot_us() -> u64 {
    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::Boottime;
    // On macOS this clock goes on while the system sleeps.
    #[cfg(not(target_os = "linux"))]
    const CLOCK: ClockId = ClockId::Monotonic;
    let now = clock_gettime(CLOCK);
    now.tv_sec as u64 * 1_000_000 + now.tv_nsec as u64 / 1_000
}

/// What the machine's wall clock shows, right or wrong, in milliseconds since the Unix epoch; 0 for a clock that is set
/// to an earlier time.
pub(crate) fn wall_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
