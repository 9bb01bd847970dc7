//! Decides which time a server uses (its *effective time*), and whose clock is wrong.
//!
//! Each server measures the wall clocks of the others by the round trips of its pings, relative to its own monotonic
//! clock, which does not step. Clocks that are at most [`CLOCK_SKEW_MS`] apart agree. A clock is right if it agrees
//! with more than half of all members, itself counted. This is Marzullo's algorithm, as in the clock selection of NTP.
//!
//! - A server whose own clock is right uses that clock.
//! - A server whose own clock is wrong uses the time of the majority, and forwards requests to others where it can.
//! - If no majority agrees, a server keeps the time that it had, and does not follow steps of its own clock.
//!
//! Between two measurements the time runs on with the monotonic clock, so that a step of the wall clock has no effect
//! before it has been judged. [`crate::time::clock`] makes the timestamps of writes from this time, but the safety of writes
//! does not depend on it.
//!
//! See `docs/internals/clocks.md`.

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::{
        CLOCK_AHEAD_MS, CLOCK_JUDGE_MS, CLOCK_LEAP_REST_MS, CLOCK_MEMORY_MS, CLOCK_PATIENCE_MS,
        CLOCK_SETTLE_MS, CLOCK_SKEW_MS, CLOCK_TRIP_MS,
    },
    time::hlc::{Hlc, Now},
};
use alloc::vec::Vec;

/// Two clocks agree if these margins around them touch.
const MARGIN_MS: i64 = CLOCK_SKEW_MS as i64 / 2;
/// The margin for a clock that was wrong: hysteresis, so that the verdict on a clock near the limit does not flap.
const RETURN_MARGIN_MS: i64 = MARGIN_MS / 2;

/// The answer to a ping.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pong {
    /// The member that answered.
    pub from: MemberNumber,
    /// When the ping was sent, in monotonic milliseconds of this server.
    pub sent_ms: u64,
    /// When the answer arrived, in monotonic milliseconds of this server.
    pub heard_ms: u64,
    /// What the other machine's wall clock showed in between.
    pub wall_ms: u64,
    /// The other server's [`Judgement::leap_ms`].
    pub leap_ms: u64,
}

/// How this server's wall clock compares with those of the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Standing {
    /// The process has just started and has not compared it yet.
    Unknown,
    /// It agrees with a majority, or no other clock contradicts it.
    #[default]
    Right,
    /// A majority agrees on another time, and the server uses that time.
    Wrong,
    /// Clocks differ, and no majority agrees: the server keeps the time that it had.
    Apart,
}

/// The result for all shards of a server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Judgement {
    /// This server's clock.
    pub standing: Standing,
    /// Other members whose clocks are wrong, by number.
    pub wrong: Vec<MemberNumber>,
    /// The effective time has jumped forward within [`CLOCK_LEAP_REST_MS`]. GC pauses meanwhile: if the jump was a mistake, the values that
    /// it made expire are still there when the clocks are set back, unless a command has found them expired.
    pub leapt: bool,
    /// By how many milliseconds it has jumped, or 0.
    pub leap_ms: u64,
    /// The largest leap that this server or a peer has seen. A process that has started since knows of none itself.
    pub known_leap_ms: u64,
    /// About how far the effective time is ahead of the monotonic clock, in milliseconds. `None`: that rests on one machine's clock (rule R140).
    pub vouched_ahead_ms: Option<i64>,
    /// How far the effective time may be ahead of the true time, in milliseconds. 0 once a majority has agreed on a time.
    pub doubt_ms: u64,
}

impl Judgement {
    /// That of a process that has measured no clock yet.
    pub const UNKNOWN: Judgement = Judgement {
        standing: Standing::Unknown,
        wrong: Vec::new(),
        leapt: false,
        leap_ms: 0,
        known_leap_ms: 0,
        vouched_ahead_ms: None,
        doubt_ms: u64::MAX,
    };

    /// Whether this server forwards requests to servers whose clocks are right.
    pub(crate) fn defers_to_peers(&self) -> bool {
        matches!(self.standing, Standing::Unknown | Standing::Wrong)
    }

    /// Whether the clock of a member is wrong, perhaps that of this server itself.
    pub(crate) fn is_wrong(&self, member: MemberNumber, me: MemberNumber) -> bool {
        match member == me {
            true => self.standing == Standing::Wrong,
            false => self.wrong.contains(&member),
        }
    }

    /// A wall-clock time that has passed even if one clock is wrong.
    pub(crate) fn vouched_ms(&self, now: Now) -> Option<u64> {
        // A shard may see a leap of the time before it gets the judgement about that leap.
        let judged_ms = wall_ms(now.mono_ms, self.vouched_ahead_ms?);
        Some(now.wall_ms.min(judged_ms))
    }

    /// The time by which a value has expired even if the last leap was a mistake. One that was written after the leap has lived its time.
    pub(crate) fn certain_ms(&self, written: Hlc, now: Now) -> Option<u64> {
        let vouched_ms = self.vouched_ms(now)?;
        let unleapt_ms = vouched_ms.saturating_sub(self.known_leap_ms);
        let after_leap = unleapt_ms + CLOCK_AHEAD_MS..vouched_ms + CLOCK_AHEAD_MS;
        Some(if after_leap.contains(&written.wall_ms()) { vouched_ms } else { unleapt_ms })
    }

    /// Whether this server may coordinate GC rounds, which need a time that can be relied upon.
    pub fn may_collect(&self) -> bool {
        matches!(self.standing, Standing::Right | Standing::Wrong) && !self.leapt
    }
}

/// The range in which a clock's lead over this server's monotonic clock must be, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Interval {
    low: i64,
    high: i64,
}

impl Interval {
    fn at(ahead_ms: i64) -> Interval {
        Interval { low: ahead_ms, high: ahead_ms }
    }

    fn widened(self, by_ms: i64) -> Interval {
        Interval { low: self.low - by_ms, high: self.high + by_ms }
    }

    fn common(self, other: Interval) -> Option<Interval> {
        let both = Interval { low: self.low.max(other.low), high: self.high.min(other.high) };
        (both.low <= both.high).then_some(both)
    }

    fn middle(self) -> i64 {
        self.low + (self.high - self.low) / 2
    }
}

#[derive(Clone, Copy, Debug)]
struct Measured {
    span: Interval,
    heard_ms: u64,
    leap_ms: u64,
}

/// Measures and judges the clocks. One for each process.
#[derive(Debug)]
pub struct Timekeeper {
    members: usize,
    clocks: SmallMap<MemberNumber, Measured>,
    /// How far the server's effective time is ahead of its monotonic clock, in milliseconds.
    ahead_ms: i64,
    /// How far the machine's wall clock is ahead of the monotonic clock, in milliseconds.
    own_ms: i64,
    /// When the server first had a layout, in monotonic milliseconds.
    began_ms: Option<u64>,
    judged_ms: u64,
    /// When the machine's wall clock last stepped, in monotonic milliseconds.
    stepped_ms: Option<u64>,
    /// When the effective time last jumped forward, in monotonic milliseconds.
    leapt_ms: u64,
    /// A majority has agreed on a time since the start.
    is_confirmed: bool,
    judgement: Judgement,
}

impl Timekeeper {
    /// For a process that starts. It uses its machine's clock until it has measured other clocks.
    pub fn new(mono_ms: u64, machine_ms: u64) -> Timekeeper {
        let own_ms = ahead(machine_ms, mono_ms);
        Timekeeper {
            members: 0,
            clocks: SmallMap::new(),
            ahead_ms: own_ms,
            own_ms,
            began_ms: None,
            judged_ms: mono_ms,
            stepped_ms: None,
            leapt_ms: 0,
            is_confirmed: false,
            judgement: Judgement::UNKNOWN,
        }
    }

    /// How far the server's effective time is ahead of its monotonic clock, in milliseconds.
    pub fn ahead_ms(&self) -> i64 {
        self.ahead_ms
    }

    /// The server's effective time.
    pub fn wall_ms(&self, mono_ms: u64) -> u64 {
        wall_ms(mono_ms, self.ahead_ms)
    }

    /// The latest judgement.
    pub fn judgement(&self) -> &Judgement {
        &self.judgement
    }

    /// How far the machine's own clock is ahead of the server's effective time, in milliseconds.
    pub fn own_off_ms(&self) -> i64 {
        self.own_ms - self.ahead_ms
    }

    /// How far each recently measured clock is ahead of the server's effective time, in milliseconds.
    pub fn off_ms(&self, mono_ms: u64) -> impl Iterator<Item = (MemberNumber, i64)> + '_ {
        let fresh = self.clocks.iter().filter(move |(_, clock)| is_fresh(clock, mono_ms));
        fresh.map(|(&member, clock)| (member, clock.span.middle() - self.ahead_ms))
    }

    /// A peer has answered a ping with a reading of its wall clock.
    pub fn on_pong(&mut self, pong: Pong) {
        let Pong { from, sent_ms, heard_ms, wall_ms, leap_ms } = pong;
        if heard_ms.checked_sub(sent_ms).is_none_or(|trip_ms| trip_ms > CLOCK_TRIP_MS) {
            return;
        }
        // Widened by 1, because clocks are read in whole milliseconds.
        let new = Interval { low: ahead(wall_ms, heard_ms), high: ahead(wall_ms, sent_ms) }.widened(1);
        // The overlap of both measurements is more precise. If there is none, the clock has stepped.
        let before = self.clocks.get(&from).filter(|clock| is_fresh(clock, heard_ms));
        let span = before.and_then(|clock| clock.span.common(new)).unwrap_or(new);
        self.clocks.insert(from, Measured { span, heard_ms, leap_ms });
    }

    /// Time passed. `others` are the other members of the layout, `None` while there is no layout. Returns whether the
    /// judgement has changed.
    pub fn on_tick(&mut self, others: Option<&[MemberNumber]>, now: Now) -> bool {
        let unknown = self.judgement.standing == Standing::Unknown;
        let own_ms = ahead(now.machine_ms, now.mono_ms);
        let Some(others) = others else {
            (self.own_ms, self.ahead_ms) = (own_ms, own_ms);
            return false;
        };
        if !unknown && now.mono_ms < self.judged_ms + CLOCK_JUDGE_MS {
            return false;
        }
        self.began_ms.get_or_insert(now.mono_ms);
        self.judged_ms = now.mono_ms;
        self.members = others.len() + 1;
        self.clocks.retain(|member, clock| others.contains(member) && is_fresh(clock, now.mono_ms));
        let step_ms = own_ms - core::mem::replace(&mut self.own_ms, own_ms);
        if step_ms.abs() > MARGIN_MS && !others.is_empty() {
            self.stepped_ms = Some(now.mono_ms);
        }
        if !unknown && self.stepped_ms.is_some_and(|stepped_ms| now.mono_ms < stepped_ms + CLOCK_SETTLE_MS) {
            // Perhaps all clocks are being set, or all machines were suspended. The next pongs will show that.
            return false;
        }
        let (before_ms, was_confirmed) = (self.ahead_ms, self.is_confirmed);
        let (standing, wrong) = self.judge(now.mono_ms);
        // A server that had no majority's time before only learns the right one.
        let leap_ms = self.leap_ms(if was_confirmed { self.ahead_ms - before_ms } else { 0 }, now.mono_ms);
        let is_vouched = matches!(standing, Standing::Right | Standing::Wrong) && self.is_vouched();
        // It stays while it is near, so that the judgement does not change with each measurement.
        let kept_ms = self.judgement.vouched_ahead_ms.filter(|it| (it - self.ahead_ms).abs() <= MARGIN_MS);
        let vouched_ahead_ms = is_vouched.then(|| kept_ms.unwrap_or(self.ahead_ms));
        let judgement = Judgement {
            standing,
            wrong,
            leapt: leap_ms > 0,
            leap_ms,
            known_leap_ms: self.clocks.iter().map(|(_, clock)| clock.leap_ms).fold(leap_ms, u64::max),
            vouched_ahead_ms,
            doubt_ms: self.doubt_ms(),
        };
        let news = judgement != self.judgement;
        self.judgement = judgement;
        news
    }

    /// Sets the effective time. Returns the standing of this server's clock, and the members whose clocks are wrong.
    fn judge(&mut self, mono_ms: u64) -> (Standing, Vec<MemberNumber>) {
        let margin = |was_wrong| if was_wrong { RETURN_MARGIN_MS } else { MARGIN_MS };
        let own = Interval::at(self.own_ms).widened(margin(self.judgement.standing == Standing::Wrong));
        let known_wrong = |member: &MemberNumber| self.judgement.wrong.contains(member);
        let others: Vec<(MemberNumber, Interval)> = self
            .clocks
            .iter()
            .map(|(&member, clock)| (member, clock.span.widened(margin(known_wrong(&member)))))
            .collect();
        let mut spans: Vec<Interval> = others.iter().map(|(_, span)| *span).collect();
        spans.push(own);
        let agreed = shared_by(&spans, self.members / 2 + 1);
        let agrees = |span: Interval| agreed.iter().any(|agreed| agreed.common(span).is_some());
        let Some(nearest) = agreed.iter().copied().min_by_key(|span| distance(*span, self.ahead_ms)) else {
            spans.pop();
            return (self.undecided(&spans, mono_ms), Vec::new());
        };
        self.is_confirmed = true;
        let wrong = others.iter().filter(|(_, span)| !agrees(*span)).map(|(member, _)| *member).collect();
        if agrees(own) {
            self.ahead_ms = self.own_ms;
            return (Standing::Right, wrong);
        }
        if distance(nearest, self.ahead_ms) > 0 {
            self.ahead_ms = nearest.middle();
        }
        (Standing::Wrong, wrong)
    }

    /// What is left of the recent leaps after the effective time has moved by `step_ms`. A step back undoes them.
    fn leap_ms(&mut self, step_ms: i64, mono_ms: u64) -> u64 {
        let leap_ms = if mono_ms < self.leapt_ms + CLOCK_LEAP_REST_MS { self.judgement.leap_ms } else { 0 };
        if step_ms.unsigned_abs() <= CLOCK_SKEW_MS {
            return leap_ms;
        }
        if step_ms > 0 {
            self.leapt_ms = mono_ms;
        }
        Some(leap_ms.saturating_add_signed(step_ms)).filter(|left_ms| *left_ms > CLOCK_SKEW_MS).unwrap_or(0)
    }

    /// Whether two machines show the effective time now, and a majority has agreed before.
    fn is_vouched(&self) -> bool {
        let spans = self.clocks.iter().map(|(_, clock)| clock.span).chain([Interval::at(self.own_ms)]);
        let agreeing = spans.filter(|span| distance(*span, self.ahead_ms) <= CLOCK_SKEW_MS as i64).count();
        agreeing >= self.members.min(2) && self.is_confirmed
    }

    /// The lead over the slowest known clock. It is rounded, so that the judgement does not change with each measurement.
    fn doubt_ms(&self) -> u64 {
        let slowest = self.clocks.iter().map(|(_, clock)| clock.span.high).min();
        match slowest.map(|it| self.ahead_ms - it.min(self.own_ms)) {
            _ if self.is_confirmed => 0,
            None => u64::MAX,
            Some(lead_ms) if lead_ms <= CLOCK_SKEW_MS as i64 => 0,
            Some(lead_ms) => lead_ms.unsigned_abs().next_power_of_two(),
        }
    }

    /// No majority agrees, because too few servers answer or because their clocks differ.
    fn undecided(&mut self, others: &[Interval], mono_ms: u64) -> Standing {
        if self.judgement.standing == Standing::Unknown {
            self.ahead_ms = self.own_ms;
            if self.began_ms.is_none_or(|began_ms| mono_ms < began_ms + CLOCK_PATIENCE_MS) {
                return Standing::Unknown;
            }
            // A clock is most often wrong when its machine has just started, so the clocks of the others are more
            // likely to be right.
            let most = (1..=others.len()).rev().find_map(|count| shared_by(others, count).first().copied());
            if let Some(most) = most.filter(|most| distance(*most, self.own_ms) > MARGIN_MS) {
                self.ahead_ms = most.middle();
            }
        }
        let skew_ms = CLOCK_SKEW_MS as i64;
        let stepped = (self.own_ms - self.ahead_ms).abs() > skew_ms;
        if !stepped {
            self.ahead_ms = self.own_ms;
        }
        // These spans are already widened by half of the allowed skew.
        let differs = others.iter().any(|span| distance(*span, self.ahead_ms) > MARGIN_MS);
        if stepped || differs { Standing::Apart } else { Standing::Right }
    }
}

/// The time that is `ahead_ms` ahead of a monotonic clock.
pub fn wall_ms(mono_ms: u64, ahead_ms: i64) -> u64 {
    mono_ms.saturating_add_signed(ahead_ms)
}

fn ahead(wall_ms: u64, mono_ms: u64) -> i64 {
    i64::try_from(wall_ms).unwrap_or(i64::MAX / 4).min(i64::MAX / 4) - i64::try_from(mono_ms).unwrap_or(0)
}

fn is_fresh(clock: &Measured, mono_ms: u64) -> bool {
    mono_ms.saturating_sub(clock.heard_ms) < CLOCK_MEMORY_MS
}

fn distance(span: Interval, point: i64) -> i64 {
    (span.low - point).max(point - span.high).max(0)
}

/// Where at least `count` of the spans overlap, in order.
fn shared_by(spans: &[Interval], count: usize) -> Vec<Interval> {
    let mut edges: Vec<(i64, bool)> = Vec::with_capacity(spans.len() * 2);
    // At the same point, beginnings sort before ends, so that spans that touch overlap.
    spans.iter().for_each(|span| edges.extend([(span.low, false), (span.high, true)]));
    edges.sort_unstable();
    let (mut open, mut low, mut shared) = (0, 0, Vec::new());
    for (at, ends) in edges {
        if ends {
            if open == count {
                shared.push(Interval { low, high: at });
            }
            open -= 1;
        } else {
            open += 1;
            if open == count {
                low = at;
            }
        }
    }
    shared
}

#[cfg(test)]
mod tests;
