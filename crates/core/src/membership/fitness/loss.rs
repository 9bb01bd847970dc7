//! Whether a shard's links lose packets.
//!
//! TCP hides a loss, but a retransmission takes 200 ms or more. So a lossy link has *spikes*: an answer to a ping is much later
//! than the one before. A long queue delays all answers, and an outage makes only one spike. A busy thread does make spikes, and so
//! does a copy that fills the link, but the shard knows of both.

use super::IDLE_TICK_MS;
use crate::base::{ids::MemberNumber, small_map::SmallMap};

/// An answer is late from this delay beyond the fastest round trip on, ...
const RETRANSMITTED_MS: u64 = 180;
/// ... and a spike if the delay has also grown by so much.
const JUMP_MS: u64 = 130;
/// A link is lossy with this many spikes ...
const SPIKES: usize = 4;
/// ... in this time.
const SPIKES_MS: u64 = 15_000;
/// A link that had a late answer within this time keeps the verdict alive.
const RECENT_MS: u64 = 5_000;
/// A tick that is so late shows that the thread is busy.
const LATE_TICK_MS: u64 = 80;
/// For so long a busy thread or link explains late answers.
const BUSY_MS: u64 = 1_000;

#[derive(Debug, Default)]
struct LinkDelays {
    last_delay_ms: u64,
    /// When the last spikes stop counting, the oldest first.
    spikes_until_ms: [u64; SPIKES],
    /// Until when the last late answer is recent, ...
    late_until_ms: u64,
    /// ... and the last one that neither end has explained.
    unexplained_until_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct LossWatch {
    links: SmallMap<MemberNumber, LinkDelays>,
    /// From when on the next tick is late.
    tick_late_ms: Option<u64>,
    busy_until_ms: u64,
    /// The latest [`LinkDelays::late_until_ms`].
    late_until_ms: u64,
}

impl LossWatch {
    /// Time passed. Returns whether the shard loses packets.
    pub(crate) fn tick(&mut self, is_serving: bool, is_held: bool, now_ms: u64) -> bool {
        if self.is_tick_late(now_ms) {
            self.note_busy(now_ms);
        }
        self.tick_late_ms = Some(now_ms + LATE_TICK_MS + if is_serving { 0 } else { IDLE_TICK_MS });
        let until_ms = |link: &LinkDelays| match is_held {
            true => link.unexplained_until_ms,
            false => link.unexplained_until_ms.min(link.spikes_until_ms[0]),
        };
        self.most_links(until_ms, now_ms)
    }

    /// The shard's own work may delay answers.
    pub(crate) fn note_busy(&mut self, now_ms: u64) {
        self.busy_until_ms = now_ms + BUSY_MS;
    }

    /// Whether this shard's answers may be late for a reason at its own end.
    pub(crate) fn is_delayed(&self, now_ms: u64) -> bool {
        self.is_busy(now_ms) || self.most_links(|link| link.late_until_ms, now_ms)
    }

    /// A peer has answered a ping so much later than its fastest answer. `is_excused`: it says that it is delayed.
    pub(crate) fn answered(&mut self, peer: MemberNumber, delay_ms: u64, is_excused: bool, now_ms: u64) {
        let is_explained = is_excused || self.is_busy(now_ms);
        let link = self.links.entry(peer).or_default();
        let has_jumped = core::mem::replace(&mut link.last_delay_ms, delay_ms) + JUMP_MS <= delay_ms;
        if delay_ms < RETRANSMITTED_MS {
            return;
        }
        self.late_until_ms = now_ms + RECENT_MS;
        link.late_until_ms = self.late_until_ms;
        if !is_explained {
            link.unexplained_until_ms = self.late_until_ms;
            if has_jumped {
                link.spikes_until_ms.rotate_left(1);
                link.spikes_until_ms[SPIKES - 1] = now_ms + SPIKES_MS;
            }
        }
    }

    /// Forgets the links to all other peers.
    pub(crate) fn retain(&mut self, keeps: impl Fn(MemberNumber) -> bool) {
        self.links.retain(|peer, _| keeps(*peer));
    }

    fn is_tick_late(&self, now_ms: u64) -> bool {
        self.tick_late_ms.is_some_and(|late_ms| late_ms <= now_ms)
    }

    fn is_busy(&self, now_ms: u64) -> bool {
        now_ms < self.busy_until_ms || self.is_tick_late(now_ms)
    }

    /// Whether a state lasts on most links. A single link does not tell which end is the cause.
    fn most_links(&self, until_ms: impl Fn(&LinkDelays) -> u64, now_ms: u64) -> bool {
        now_ms < self.late_until_ms
            && self.links.values().filter(|link| now_ms < until_ms(link)).count()
                > (self.links.len() / 2).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the verdict ever comes. Each of two peers repeats its delays. A serving shard that ticks so rarely is busy.
    fn finds_loss(delays_ms: [&[u64]; 2], is_serving: bool, is_excused: bool) -> bool {
        let mut watch = LossWatch::default();
        (0..200).any(|ping| {
            let now_ms = ping as u64 * 250;
            for (peer, delays_ms) in (1..).map(MemberNumber).zip(delays_ms) {
                watch.answered(peer, delays_ms[ping % delays_ms.len()], is_excused, now_ms);
            }
            watch.tick(is_serving, false, now_ms)
        })
    }

    #[test]
    fn only_unexplained_spikes_on_most_links_count() {
        let lossy: &[u64] = &[0, 1, 204, 0, 620, 370];
        assert!(finds_loss([lossy; 2], false, false));
        assert!(!finds_loss([lossy, &[0]], false, false), "one link");
        assert!(!finds_loss([lossy; 2], true, false), "this shard is busy");
        assert!(!finds_loss([lossy; 2], false, true), "the peers are busy");
        assert!(!finds_loss([&[0, 90, 200, 320, 200, 90]; 2], false, false), "queues grow and shrink");
    }

    #[test]
    fn spikes_count_only_after_a_copy_has_ended() {
        let (mut watch, copy_ends_ms) = (LossWatch::default(), 20_000);
        let found_ms = (0..200).map(|ping| ping * 250).find(|&now_ms| {
            if now_ms < copy_ends_ms {
                watch.note_busy(now_ms);
            }
            for peer in [1, 2].map(MemberNumber) {
                watch.answered(peer, now_ms % 500, false, now_ms);
            }
            watch.tick(false, false, now_ms)
        });
        assert!(found_ms > Some(copy_ends_ms + BUSY_MS), "{found_ms:?}");
    }
}
