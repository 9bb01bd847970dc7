//! The hybrid logical clock of one shard. It never goes back, never passes its reservation on disk, and ignores
//! timestamps of other servers that are too far ahead.
//!
//! Ballots and promises rely on that. The times of writes do not, so they follow wall clocks that are set far back (rule R141).

use crate::{
    limits::{CLOCK_AHEAD_MS, CLOCK_SKEW_MS, HLC_MARGIN_MS, HLC_RESERVE_MS},
    time::hlc::{Hlc, Now},
};

#[derive(Debug)]
pub(crate) struct Clock {
    last: Hlc,
    reserved: Hlc,
    asked: Hlc,
    /// A Paxos number that this server could not promise, because it is above the reservation.
    needed: Hlc,
    /// This process has made a reservation, which it does only when its wall clock has been compared with others. From
    /// then on a leap of the wall clock beyond the reservation is not followed until a new reservation is on disk.
    follows: bool,
    /// While `last` is far ahead of the wall clock: the latest time for a write, which is near the wall clock.
    corrected: Option<Hlc>,
}

impl Clock {
    /// Gives out times above `floor`, up to `reserved`.
    pub(crate) fn new(floor: Hlc, reserved: Hlc) -> Clock {
        Clock { last: floor, reserved, asked: reserved, needed: Hlc::ZERO, follows: false, corrected: None }
    }

    /// The time to put on a message. It may be given out again.
    pub(crate) fn read(&self, now: Now) -> Hlc {
        self.last.max(Hlc::from_wall_ms(now.wall_ms))
    }

    /// How far this clock is ahead of the wall clock, in milliseconds.
    pub(crate) fn lead_ms(&self, now: Now) -> u64 {
        self.last.wall_ms().saturating_sub(now.wall_ms)
    }

    /// Time passed. `is_vouched`: other clocks confirm the wall clock.
    pub(crate) fn follow_correction(&mut self, is_vouched: bool, now: Now) {
        let is_ahead = |time: Hlc| time.wall_ms() > now.wall_ms + CLOCK_AHEAD_MS;
        if !is_ahead(self.last) {
            self.corrected = None;
        } else if is_vouched && self.corrected.is_none_or(is_ahead) {
            self.corrected = Some(Hlc::from_wall_ms(now.wall_ms));
        }
    }

    /// Like [`Clock::read`], but near the wall clock after a correction.
    pub(crate) fn present(&self, now: Now) -> Hlc {
        self.corrected.unwrap_or(self.last).max(Hlc::from_wall_ms(now.wall_ms))
    }

    /// Raises a minted time to one that stand-ins accept, whatever they have promised before a correction.
    pub(crate) fn uncorrected(&self, minted: Hlc) -> Hlc {
        minted.max(self.last)
    }

    /// A time for a write, above all earlier ones since the last correction; `None` if none is reserved. If the wall clock leaps
    /// beyond the reservation, times continue below it until a new one is on disk, so that writes need not wait.
    pub(crate) fn mint(&mut self, now: Now) -> Option<Hlc> {
        if self.corrected.is_some() && self.present(now).next() < self.last {
            self.corrected = Some(self.present(now).next());
            return self.corrected;
        }
        self.last = self.next(now)?;
        Some(self.last)
    }

    /// Whether [`Clock::mint`] would return a time.
    pub(crate) fn may_mint(&self, now: Now) -> bool {
        self.next(now).is_some()
    }

    /// Whether writes or promises must wait for a reservation that is being written.
    pub(crate) fn awaits_reservation(&self, now: Now) -> bool {
        self.asked > self.reserved && (self.needed > self.reserved || !self.may_mint(now))
    }

    fn next(&self, now: Now) -> Option<Hlc> {
        let (next, wall) = (self.last.next(), Hlc::from_wall_ms(now.wall_ms));
        let time = if self.follows && wall > self.reserved { next } else { next.max(wall) };
        (time <= self.reserved).then_some(time)
    }

    /// Raises the clock to a peer's time. False: the time was ignored, because it is too far ahead, or because all wall
    /// clocks have leapt beyond the reservation: then writes would have to wait for a new one.
    pub(crate) fn observe(&mut self, time: Hlc, now: Now) -> bool {
        if time <= self.last {
            if let Some(corrected) = &mut self.corrected
                && time.wall_ms() <= now.wall_ms + CLOCK_SKEW_MS
            {
                *corrected = time.max(*corrected);
            }
            return true;
        }
        let leaps = self.follows && time > self.reserved;
        if leaps || time > Hlc::from_wall_ms(now.wall_ms.saturating_add(CLOCK_SKEW_MS)) {
            return false;
        }
        self.last = time;
        true
    }

    /// The next reservation to make, once half of the present one is used up. Each is returned once. Reservations follow the wall clock. If
    /// this clock is ahead of the wall clock, it gets only a small margin: a process starts above the reservation, so a larger margin would
    /// push the clock further ahead with every restart.
    pub(crate) fn wants(&mut self, now: Now) -> Option<Hlc> {
        let (wall_ms, last_ms) = (now.wall_ms, self.last.max(self.needed).wall_ms());
        let enough = (wall_ms + HLC_RESERVE_MS / 2).max(last_ms + HLC_MARGIN_MS / 2);
        if Hlc::from_wall_ms(enough) <= self.asked {
            return None;
        }
        self.asked = Hlc::from_wall_ms((wall_ms + HLC_RESERVE_MS).max(last_ms + HLC_MARGIN_MS));
        Some(self.asked)
    }

    /// The latest time below which a stand-in may promise to create and accept no writes. A process that starts later derives the promise
    /// from the reservation that it finds on disk.
    pub(crate) fn promisable(&self, now: Now) -> Hlc {
        self.present(now).min(promisable(self.reserved))
    }

    /// Whether the clock of the next process begins above this time.
    pub(crate) fn covers(&self, time: Hlc) -> bool {
        time <= self.reserved
    }

    /// Makes the next reservation cover `time`, unless no correct clock can have produced it. The clock of a process that has just started
    /// is ahead by up to one reservation.
    pub(crate) fn need(&mut self, time: Hlc, now: Now) {
        if time.wall_ms() <= now.wall_ms + HLC_RESERVE_MS + 2 * CLOCK_SKEW_MS {
            self.needed = self.needed.max(time);
        }
    }

    /// A reservation is on disk.
    pub(crate) fn reserve(&mut self, reserved: Hlc) {
        self.follows = true;
        self.reserved = self.reserved.max(reserved);
        self.asked = self.asked.max(reserved);
    }
}

/// The latest promise that can have been made under a reservation: about the time of the wall clock when the
/// reservation was made.
pub(crate) fn promisable(reserved: Hlc) -> Hlc {
    Hlc::from_wall_ms(reserved.wall_ms().saturating_sub(HLC_RESERVE_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall_ms: u64) -> Now {
        Now { wall_ms, ..Now::default() }
    }

    #[test]
    fn awaits_only_a_reservation_that_holds_up_work() {
        let mut clock = Clock::new(Hlc::from_wall_ms(1_000), Hlc::from_wall_ms(1_000));
        assert!(!clock.awaits_reservation(at(1_000)));
        let first = clock.wants(at(1_000)).unwrap();
        assert!(clock.awaits_reservation(at(1_000)));
        clock.reserve(first);
        let later = at(first.wall_ms() - 1);
        clock.wants(later).unwrap();
        assert!(!clock.awaits_reservation(later));
        clock.need(first.next(), later);
        assert!(clock.awaits_reservation(later));
    }

    #[test]
    fn never_goes_back_when_the_wall_clock_does() {
        let mut clock = Clock::new(Hlc::ZERO, Hlc::from_wall_ms(1_000_000));
        let first = clock.mint(at(1_000)).unwrap();
        let second = clock.mint(at(500)).unwrap();
        assert!(second > first);
    }

    #[test]
    fn only_the_times_of_writes_follow_a_correction_that_others_vouch_for() {
        let (ahead, now) = (Hlc::from_wall_ms(3_600_000), at(1_000));
        let mut clock = Clock::new(ahead, Hlc::from_wall_ms(4_000_000));
        clock.follow_correction(false, now);
        assert!(clock.mint(now).unwrap() > ahead);
        clock.follow_correction(true, now);
        let (first, second) = (clock.mint(now).unwrap(), clock.mint(now).unwrap());
        assert!(first < second && second.wall_ms() == 1_000 && clock.promisable(now) <= second);
        assert!(clock.read(now) > ahead && clock.uncorrected(second) > ahead);
        assert!(
            clock.mint(at(3_700_000)).unwrap() > ahead,
            "the wall clock leaps again before the next tick"
        );
        clock.follow_correction(true, at(3_700_000));
        assert_eq!(clock.present(now), clock.read(now));
    }

    #[test]
    fn ignores_a_time_that_is_too_far_ahead() {
        let mut clock = Clock::new(Hlc::ZERO, Hlc::from_wall_ms(1_000_000));
        assert!(clock.observe(Hlc::from_wall_ms(1_000 + CLOCK_SKEW_MS), at(1_000)));
        assert!(!clock.observe(Hlc::from_wall_ms(1_001 + CLOCK_SKEW_MS), at(1_000)));
        assert!(clock.mint(at(1_000)).unwrap() > Hlc::from_wall_ms(1_000 + CLOCK_SKEW_MS));
    }

    #[test]
    fn stays_below_its_reservation_and_asks_for_the_next_once() {
        let mut clock = Clock::new(Hlc::ZERO, Hlc::from_wall_ms(100));
        assert_eq!(clock.mint(at(101)), None);
        let wanted = clock.wants(at(101)).unwrap();
        assert_eq!(clock.wants(at(101)), None, "asked for once");
        clock.reserve(wanted);
        assert!(clock.mint(at(101)).is_some());
    }

    #[test]
    fn continues_below_its_reservation_when_the_wall_clock_leaps() {
        let (hour_ms, mut clock) = (3_600_000, Clock::new(Hlc::ZERO, Hlc::ZERO));
        assert_eq!(clock.mint(at(1_000)), None, "nothing is reserved yet");
        let wanted = clock.wants(at(1_000)).unwrap();
        clock.reserve(wanted);
        let before = clock.mint(at(1_000)).unwrap();
        assert!(
            !clock.observe(Hlc::from_wall_ms(1_000 + hour_ms), at(1_000 + hour_ms)),
            "a peer has followed the leap already"
        );
        let leaping = clock.mint(at(1_000 + hour_ms)).unwrap();
        assert!(before < leaping && leaping <= wanted, "{leaping}");
        let wanted = clock.wants(at(1_000 + hour_ms)).unwrap();
        clock.reserve(wanted);
        assert_eq!(clock.mint(at(1_000 + hour_ms)), Some(Hlc::from_wall_ms(1_000 + hour_ms)));
        assert!(
            clock.mint(at(1_000)).unwrap() > Hlc::from_wall_ms(1_000 + hour_ms),
            "the wall clock is set back"
        );
    }
}
