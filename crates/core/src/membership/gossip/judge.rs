//! Judges which members are down.
//!
//! A member is down if three conditions hold together: its heartbeat has stalled for longer than its time limit,
//! another live server has seen no higher heartbeat either, and the member does not answer this server. If no other
//! server is live, the second condition is waived.
//!
//! A member is up again after a higher heartbeat and an answer, or after two higher heartbeats. It is also up if it has
//! answered for a whole time limit, because its heartbeats may have started again at a lower number.

use super::{Gossip, GossipOut, Suspicion, known::Down};
use crate::{
    base::{ids::MemberNumber, small_sort::SmallSort},
    limits::GOSSIP_SUSPECTS,
};
use alloc::vec::Vec;

/// Whether this server considers a member up or down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The member is up, or there is not enough evidence against it.
    Up,
    /// The member is down.
    Down,
}

impl Gossip {
    /// Judges all members and reports changed verdicts.
    pub(super) fn judge(&mut self, now_ms: u64, answers: &dyn Fn(MemberNumber) -> bool, out: &mut GossipOut) {
        for at in 0..self.members.len() {
            let number = self.members[at].member;
            if number == self.config.me {
                continue;
            }
            let is_down = self.members[at].down.is_some();
            if !is_down && self.has_failed(at, now_ms, answers) {
                let known = &mut self.members[at];
                known.down = Some(Down { at: known.beat, increases: 0, answers_ms: None });
                out.verdicts.push((number, Verdict::Down));
            } else if is_down && self.has_returned(at, now_ms, answers(number)) {
                let known = &mut self.members[at];
                known.down = None;
                // The member may be up only because it answers, so its heartbeat gets a full time limit again.
                known.increased_ms = now_ms;
                out.verdicts.push((number, Verdict::Up));
            }
        }
    }

    fn has_failed(&self, at: usize, now_ms: u64, answers: &dyn Fn(MemberNumber) -> bool) -> bool {
        let known = &self.members[at];
        known.is_stale(self.config.down_after_ms, now_ms)
            && !answers(known.member)
            && (known.agreed.is_some() || self.accusers(at, now_ms).next().is_some() || self.is_alone(now_ms))
    }

    fn has_returned(&mut self, at: usize, now_ms: u64, answers: bool) -> bool {
        let window_ms = self.members[at].window_ms(self.config.down_after_ms);
        let known = &mut self.members[at];
        let Some(down) = &mut known.down else { return false };
        if !answers {
            down.answers_ms = None;
            return down.increases >= 2;
        }
        let since_ms = *down.answers_ms.get_or_insert(now_ms);
        known.beat > down.at || now_ms.saturating_sub(since_ms) >= window_ms
    }

    /// The live servers whose entries report a member's heartbeat as stale, at or above the beat that this server
    /// knows.
    pub(super) fn accusers(&self, at: usize, now_ms: u64) -> impl Iterator<Item = MemberNumber> {
        let suspect = &self.members[at];
        self.members.iter().filter_map(move |witness| {
            let accuses = |s: &Suspicion| s.member == suspect.member && s.beat >= suspect.beat;
            let live = witness.member != self.config.me
                && witness.member != suspect.member
                && witness.down.is_none()
                // The entry is from the witness's current process.
                && witness.written.generation == witness.beat.generation
                && !witness.is_stale(self.config.down_after_ms, now_ms);
            (live && witness.contents.suspects.iter().any(accuses)).then_some(witness.member)
        })
    }

    /// Whether no other server is live.
    fn is_alone(&self, now_ms: u64) -> bool {
        let others = self.members.iter().filter(|known| known.member != self.config.me);
        others.into_iter().all(|known| known.is_stale(self.config.down_after_ms, now_ms))
    }

    /// The stale heartbeats, for this server's entry, sorted by member. If there are too many, the most recently
    /// stalled are kept.
    pub(super) fn suspicions(&self, now_ms: u64) -> Vec<Suspicion> {
        let stale = self.members.iter().filter(|known| {
            known.member != self.config.me && known.is_stale(self.config.down_after_ms, now_ms)
        });
        let mut stale: Vec<_> = stale.collect();
        stale.small_sort_by_key(|known| core::cmp::Reverse(known.increased_ms));
        stale.truncate(GOSSIP_SUSPECTS);
        let mut suspicions: Vec<Suspicion> =
            stale.iter().map(|known| Suspicion { member: known.member, beat: known.beat }).collect();
        suspicions.sort_unstable();
        suspicions
    }
}
