//! Which peers answer this server: the part of failure detection that is faster than gossip.
//!
//! A peer is *suspected* if its link is down, if it is shutting down, or if it has been silent for [`SILENT_MS`]. Suspected peers, and
//! those that are down according to gossip, are asked last and left out of the routing map. This changes neither who owns a slot nor how
//! many answers are a quorum. The owners of a slot with a large change may be silent for [`LONG_STEP_MS`].
//!
//! A peer that is not suspected or down is *live*. It can still be in any of these states, also in several. Delays count beyond the
//! fastest round trip of the link.
//!
//! | state | meaning | ends | effect |
//! |---|---|---|---|
//! | *slow* | a ping has taken [`SLOW_MS`] too long, and some other peer was on time | after [`SLOW_MEMORY_MS`] | others are preferred where there is a choice |
//! | *unresponsive* | a ping is unanswered for [`UNRESPONSIVE_MS`], which adapts to the peer's load | with the answer | it loses the requests of namespaces (rule R70) |
//! | *stalled* | a ping is unanswered for [`STALLED_MS`], so the peer probably makes no progress | with the answer | it loses the deletes of the sharded keyspace, which a slow peer keeps |
//! | *deaf* | a ping is unanswered for [`SILENT_MS`]. If the peer is live, the link works in one direction only | with the answer | no quorum is expected to include it |
//!
//! If all peers are late, this server is more likely the cause, and only one that is far later than another is slow. During a large change,
//! a peer is unresponsive or deaf only after [`LONG_STEP_MS`].
//!
//! These states are what this shard sees. What a peer says of itself is its [verdict](crate::membership::fitness).

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::{
        CLOCK_SKEW_MS, EARLY_PING_MS, HLC_RESERVE_MS, LATENESS_MEMORY_MS, LONG_STEP_MS,
        ORDERED_BROKEN_LINK_MS, PING_MS, SILENT_MS, SLOW_MEMORY_MS, SLOW_MS, STALLED_MS, UNRESPONSIVE_MS,
    },
    membership::fitness::{FitnessTable, LossWatch},
    membership::{connectivity::Connectivity, gossip::Verdict},
    protocol::message::{Body, SelfReport},
    protocol::outbox::Event,
    time::hlc::{Hlc, Now},
};
use alloc::{collections::BTreeSet, vec::Vec};

#[derive(Debug, Default)]
struct Peer {
    up: bool,
    heard_ms: u64,
    /// `None`: no ping was sent over this link yet. Then a ping is due immediately, because a server that has just started needs the answer
    /// to compare its clock.
    pinged_ms: Option<u64>,
    live: bool,
    /// While the peer is live: since when it has been so over this link.
    live_since_ms: u64,
    /// When the oldest ping without an answer was sent.
    asked_ms: Option<u64>,
    /// When the last answer to a ping came.
    answered_ms: u64,
    /// The shortest round trip of a ping over this link. Distant servers take longer than near ones.
    fastest_ms: Option<u64>,
    /// The round trip of the last ping that was answered.
    trip_ms: Option<u64>,
    /// A ping has taken too long, so the peer is *late* until then. A late peer is slow unless all peers are late.
    late_until_ms: u64,
    /// A silence that begins before this time may be a long step of a large change.
    busy_until_ms: u64,
    /// Until then a new process of the peer may have ruled out the ballots of this server's clock.
    restarted_until_ms: u64,
    /// The peer has sent `Stopping` over this link.
    stopping: bool,
    /// The peer's disk counts as full until then.
    full_until_ms: u64,
    /// While the peer's disk is full: it is too full even for deletes.
    exhausted: bool,
    /// How far this machine's clock is ahead of the peer's, by the last answer to a ping that was not late.
    behind_ms: Option<i64>,
    lateness: Lateness,
    is_unresponsive: bool,
    /// The peer was silent until it was suspected, and has been late since.
    was_lost: bool,
}

/// The longest recent wait for the answer to a ping. It tells a busy peer from a failed one.
#[derive(Debug, Default)]
struct Lateness {
    longest_ms: u64,
    /// Monotonic milliseconds.
    until_ms: u64,
}

impl Lateness {
    fn note(&mut self, late_ms: u64, now_ms: u64) {
        if self.until_ms <= now_ms {
            self.longest_ms = 0;
        }
        // A longer wait was an outage, which says nothing about the load.
        if (self.longest_ms / 2..SILENT_MS).contains(&late_ms) {
            self.longest_ms = self.longest_ms.max(late_ms);
            self.until_ms = now_ms + LATENESS_MEMORY_MS;
        }
    }

    fn patience_ms(&self) -> u64 {
        (2 * self.longest_ms).clamp(UNRESPONSIVE_MS.0, UNRESPONSIVE_MS.1)
    }
}

impl Peer {
    /// When the next answer to a ping was due, in monotonic milliseconds.
    fn answer_due_ms(&self) -> Option<u64> {
        Some(self.asked_ms?.max(self.answered_ms) + self.fastest_ms.unwrap_or(0))
    }

    /// Whether the peer was unresponsive at this time. While other messages arrive, the answer may be queued behind them.
    fn was_unresponsive_at(&self, at_ms: u64) -> bool {
        let patience_ms =
            if self.answered_ms < self.busy_until_ms { LONG_STEP_MS } else { self.lateness.patience_ms() };
        self.answer_due_ms()
            .is_some_and(|due_ms| self.heard_ms.clamp(due_ms, due_ms + patience_ms) + patience_ms <= at_ms)
    }

    /// Marks the peer as late if a ping, answered or still pending, takes much longer than the fastest one.
    fn note_round_trip(&mut self, trip_ms: u64, now: Now) {
        if trip_ms >= self.fastest_ms.unwrap_or(SILENT_MS) + SLOW_MS {
            self.late_until_ms = now.mono_ms + SLOW_MEMORY_MS;
        }
    }

    /// How long a silence may last that has begun at this time, in milliseconds.
    fn silence_limit_ms(&self, since_ms: u64) -> u64 {
        if since_ms < self.busy_until_ms { LONG_STEP_MS } else { SILENT_MS }
    }

    /// How much longer than the fastest one the last ping has taken, or the oldest open one takes.
    fn delay_ms(&self, now: Now) -> u64 {
        let open_ms = self.asked_ms.map(|asked_ms| now.mono_ms.saturating_sub(asked_ms));
        open_ms.max(self.trip_ms).unwrap_or(0).saturating_sub(self.fastest_ms.unwrap_or(0))
    }

    fn is_late(&self, now: Now) -> bool {
        now.mono_ms < self.late_until_ms
    }
}

/// What this shard knows of its peers.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    peers: SmallMap<MemberNumber, Peer>,
    /// Members that are down according to gossip.
    down: BTreeSet<MemberNumber>,
    /// The latest [`Peer::full_until_ms`].
    full_until_ms: u64,
    /// The latest [`Peer::late_until_ms`].
    late_until_ms: u64,
    /// When the last tick was, in monotonic milliseconds.
    ticked_ms: u64,
    /// This server had an earlier process, so even the first link to a peer may follow a restart of that peer.
    has_restarted: bool,
    pub(crate) connectivity: Connectivity,
    pub(crate) fitness: FitnessTable,
    pub(crate) loss: LossWatch,
}

impl Liveness {
    pub(crate) fn new(has_restarted: bool) -> Liveness {
        Liveness { has_restarted, ..Liveness::default() }
    }

    /// Whether the answer to a ping is much later than the peer's recent answers.
    pub(crate) fn is_unresponsive(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.is_unresponsive)
    }

    /// A request waits for a peer. Makes a ping due if the peer is silent and has none to answer.
    pub(crate) fn ping_early(&mut self, number: MemberNumber, now: Now) {
        if let Some(peer) = self.peers.get_mut(&number)
            && peer.asked_ms.is_none()
            && peer.heard_ms + EARLY_PING_MS <= now.mono_ms
        {
            peer.pinged_ms = None;
        }
    }

    /// Compares whom this shard reaches with the reports of its peers. Returns whether this shard's report has changed.
    pub(crate) fn compare_reach(
        &mut self,
        me: MemberNumber,
        members: impl Iterator<Item = MemberNumber>,
        now: Now,
    ) -> bool {
        // A peer is avoided for a while after its link has healed, so the others must still know. But while another link is broken,
        // that report could leave no owner that all reach. It is also needless then, because rule R71 ignores slowness.
        let responds = |peer: &Peer| peer.live && !peer.is_unresponsive;
        let end_responds = |end: MemberNumber| end == me || self.peers.get(&end).is_some_and(responds);
        let reports_healed = self.connectivity.broken_link_ends(now.mono_ms).all(end_responds);
        let is_reached = |peer: &Peer| responds(peer) && !(peer.was_lost && reports_healed);
        let unreached = members.filter(|it| *it != me && !self.peers.get(it).is_some_and(is_reached));
        // A report comes before the first answer to a ping.
        let reporters = self.peers.iter().filter(|(_, peer)| peer.live && peer.trip_ms.is_some());
        self.connectivity.tick(me, unreached.collect(), reporters.map(|(number, _)| *number), now.mono_ms)
    }

    /// Whether the peer answers and is not down according to gossip.
    pub(crate) fn is_live(&self, peer: MemberNumber) -> bool {
        self.answers(peer) && !self.is_down(peer)
    }

    /// Whether the link is up and something has arrived from the peer within [`SILENT_MS`].
    pub(crate) fn answers(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.live)
    }

    /// Whether the peer has been live over one link since this monotonic time, and so is the same process.
    pub(crate) fn is_live_since(&self, peer: MemberNumber, since_ms: u64) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.live && peer.live_since_ms <= since_ms)
    }

    /// Whether nothing has arrived from the peer for this long. That is normal if the peer has had no requests.
    pub(crate) fn is_silent(&self, peer: MemberNumber, for_ms: u64, now: Now) -> bool {
        self.peers.get(&peer).is_none_or(|peer| peer.heard_ms + for_ms <= now.mono_ms)
    }

    /// Whether the peer may have started so lately that its clock is still ahead.
    pub(crate) fn may_have_restarted(&self, peer: MemberNumber, now: Now) -> bool {
        self.peers.get(&peer).is_some_and(|peer| now.mono_ms < peer.restarted_until_ms)
    }

    /// The shortest round trip of a ping to a peer, in milliseconds; 0 if there was none yet.
    pub(crate) fn fastest_ms(&self, peer: MemberNumber) -> u64 {
        self.peers.get(&peer).and_then(|peer| peer.fastest_ms).unwrap_or(0)
    }

    /// Whether a peer has answered a ping over its present link.
    pub(crate) fn has_answered(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.trip_ms.is_some())
    }

    /// The peers that answer, in ascending order, each with its last round trip in milliseconds.
    pub(crate) fn round_trips(&self) -> impl Iterator<Item = (MemberNumber, u64)> + '_ {
        let live = self.peers.iter().filter(|(_, peer)| peer.live);
        live.filter_map(|(number, peer)| Some((*number, peer.trip_ms?)))
    }

    /// Whether a peer answers much later than usual, while some other peer does not.
    #[inline]
    pub(crate) fn is_late(&self, peer: MemberNumber, now: Now) -> bool {
        now.mono_ms < self.late_until_ms && self.is_later_than_others(peer, now)
    }

    /// The same, whether or not all others do too.
    #[inline]
    pub(crate) fn is_delayed(&self, peer: MemberNumber, now: Now) -> bool {
        now.mono_ms < self.late_until_ms && self.peers.get(&peer).is_some_and(|peer| peer.is_late(now))
    }

    #[cold]
    fn is_later_than_others(&self, peer: MemberNumber, now: Now) -> bool {
        let Some(peer) = self.peers.get(&peer).filter(|peer| peer.is_late(now)) else { return false };
        // One late answer of the others must not bring work back to a peer whose link has a long queue.
        let is_far_ahead = |other: &Peer| 2 * other.delay_ms(now) + SILENT_MS / 2 <= peer.delay_ms(now);
        self.peers.values().any(|other| other.live && (!other.is_late(now) || is_far_ahead(other)))
    }

    /// Whether a ping has been without an answer for [`STALLED_MS`].
    pub(crate) fn is_stalled(&self, peer: MemberNumber, now: Now) -> bool {
        self.is_unanswered(peer, STALLED_MS, now)
    }

    /// Whether a ping has been without an answer for [`SILENT_MS`]. Messages of the peer may arrive all the same.
    pub(crate) fn is_deaf(&self, peer: MemberNumber, now: Now) -> bool {
        self.is_unanswered(peer, SILENT_MS, now) && self.exceeds_silence_limit(peer, now)
    }

    #[cold]
    fn exceeds_silence_limit(&self, number: MemberNumber, now: Now) -> bool {
        self.peers
            .get(&number)
            .is_some_and(|peer| self.is_unanswered(number, peer.silence_limit_ms(peer.answered_ms), now))
    }

    /// A peer works on a large change, and may begin a long step soon. This gives no more time to a peer that is suspected already, or
    /// that answers other servers and not this one.
    pub(crate) fn expect_long_steps(&mut self, number: MemberNumber, now: Now) {
        let is_deaf = self.is_deaf(number, now);
        let is_cut_off = self.is_unresponsive(number)
            && self
                .connectivity
                .broken_link_ends(now.mono_ms.saturating_sub(ORDERED_BROKEN_LINK_MS))
                .any(|end| end == number);
        if let Some(peer) = self.peers.get_mut(&number).filter(|peer| peer.live && !is_deaf && !is_cut_off) {
            peer.busy_until_ms = now.mono_ms + LONG_STEP_MS;
        }
    }

    /// This shard has not read its links for so long. That time does not count as silence of the peers.
    pub(crate) fn discount_stall(&mut self, stalled_ms: u64, now: Now) {
        let later = |ms: u64| (ms + stalled_ms).min(now.mono_ms);
        for peer in self.peers.values_mut().filter(|peer| peer.live) {
            if peer.heard_ms < peer.busy_until_ms {
                peer.busy_until_ms += stalled_ms;
            }
            (peer.heard_ms, peer.answered_ms) = (later(peer.heard_ms), later(peer.answered_ms));
        }
    }

    /// Whether the answer to a ping has been due for so long.
    pub(crate) fn is_unanswered(&self, peer: MemberNumber, for_ms: u64, now: Now) -> bool {
        self.peers
            .get(&peer)
            .and_then(Peer::answer_due_ms)
            .is_some_and(|due_ms| due_ms + for_ms <= now.mono_ms)
    }

    /// A peer is shutting down. It is suspected until it has a new link.
    fn note_stopping(&mut self, number: MemberNumber, now: Now, events: &mut Vec<Event>) {
        if let Some(peer) = self.peers.get_mut(&number) {
            peer.stopping = true;
            Self::update_live(number, peer, now, events);
        }
    }

    /// Whether a peer has sent `Stopping`.
    pub(crate) fn is_stopping(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.stopping)
    }

    /// A peer has reported on itself. A full one repeats that with each answer to a ping.
    fn note_report(&mut self, number: MemberNumber, report: &SelfReport, now: Now) {
        self.fitness.reported(number, report.verdict);
        if let Some(peer) = self.peers.get_mut(&number).filter(|_| report.is_full) {
            self.full_until_ms = now.mono_ms + 2 * PING_MS;
            (peer.full_until_ms, peer.exhausted) = (self.full_until_ms, report.is_exhausted);
        }
    }

    /// Whether the disk of some peer is full.
    #[inline]
    pub(crate) fn has_full_peer(&self, now: Now) -> bool {
        now.mono_ms < self.full_until_ms
    }

    /// Whether the disk of a peer is full.
    pub(crate) fn is_full(&self, peer: MemberNumber, now: Now) -> bool {
        self.has_full_peer(now) && self.peers.get(&peer).is_some_and(|peer| now.mono_ms < peer.full_until_ms)
    }

    /// Whether a peer's full disk is too full even for deletes.
    pub(crate) fn is_exhausted(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.exhausted)
    }

    /// How much longer than usual a peer's message was in transit, judging by its timestamp, in milliseconds. 0 if that is unknown.
    pub(crate) fn delay_ms(&self, peer: MemberNumber, sent: Hlc, now: Now) -> u64 {
        let behind_ms = self.peers.get(&peer).and_then(|peer| peer.behind_ms);
        let Some(behind_ms) = behind_ms.filter(|ms| ms.unsigned_abs() <= 2 * CLOCK_SKEW_MS) else { return 0 };
        now.machine_ms.saturating_sub(sent.wall_ms().saturating_add_signed(behind_ms))
    }

    /// Whether a peer is down according to gossip.
    pub(crate) fn is_down(&self, peer: MemberNumber) -> bool {
        self.down.contains(&peer)
    }

    /// Records a verdict of gossip.
    pub(crate) fn judged(&mut self, peer: MemberNumber, verdict: Verdict) {
        self.loss.retain(|it| it != peer || verdict == Verdict::Up);
        match verdict {
            Verdict::Down => self.down.insert(peer),
            Verdict::Up => self.down.remove(&peer),
        };
    }

    /// Whether this process has ever had a link to the peer.
    pub(crate) fn was_met(&self, peer: MemberNumber) -> bool {
        self.peers.contains_key(&peer)
    }

    /// Whether some peer has become live within the last `ms` milliseconds.
    #[cold]
    pub(crate) fn has_new_peer(&self, ms: u64, now: Now) -> bool {
        self.peers.values().any(|peer| peer.live && now.mono_ms < peer.live_since_ms + ms)
    }

    /// Whether the link to a peer is up, so that a message can be sent.
    pub(crate) fn is_up(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.up)
    }

    /// The peers whose links are up.
    pub(crate) fn linked(&self) -> impl Iterator<Item = MemberNumber> + '_ {
        self.peers.iter().filter(|(_, peer)| peer.up).map(|(number, _)| *number)
    }

    /// A link came up or went down.
    pub(crate) fn link(&mut self, number: MemberNumber, up: bool, now: Now, events: &mut Vec<Event>) {
        let is_known = self.has_restarted || self.peers.contains_key(&number);
        let restarted_until_ms = if is_known { now.mono_ms + HLC_RESERVE_MS + CLOCK_SKEW_MS } else { 0 };
        let peer = self.peers.entry(number).or_default();
        peer.up = up;
        if up {
            // The peer may be a new process.
            self.connectivity.reported(number, &[], now.mono_ms);
            let Peer { live, late_until_ms, was_lost, .. } = *peer;
            *peer = Peer {
                up,
                live,
                late_until_ms,
                was_lost,
                restarted_until_ms,
                heard_ms: now.mono_ms,
                live_since_ms: now.mono_ms,
                ..Peer::default()
            };
        }
        Self::update_live(number, peer, now, events);
    }

    /// Something arrived from a peer.
    pub(crate) fn heard(&mut self, number: MemberNumber, now: Now, events: &mut Vec<Event>) {
        let peer = self.peers.entry(number).or_default();
        peer.heard_ms = now.mono_ms;
        if !peer.live {
            Self::update_live(number, peer, now, events);
        }
    }

    /// Notes what a message says about the state of its sender.
    #[inline]
    pub(crate) fn received(&mut self, from: MemberNumber, body: &Body, now: Now, events: &mut Vec<Event>) {
        self.heard(from, now, events);
        match *body {
            Body::Pong { sent_ms, wall_ms, ref report, .. } => {
                self.note_report(from, report, now);
                self.answered(from, sent_ms, wall_ms, report.is_delayed, now);
            }
            Body::Report(ref report) => self.note_report(from, report, now),
            Body::Unreached(ref members) => self.connectivity.reported(from, members, now.mono_ms),
            Body::Stopping => self.note_stopping(from, now, events),
            _ => {}
        }
    }

    /// A peer has answered the ping that was sent at this time, when its clock showed `wall_ms`.
    fn answered(&mut self, number: MemberNumber, sent_ms: u64, wall_ms: u64, is_delayed: bool, now: Now) {
        let Some(peer) = self.peers.get_mut(&number) else { return };
        let Some(trip_ms) = now.mono_ms.checked_sub(sent_ms) else { return };
        peer.note_round_trip(trip_ms, now);
        let delay_ms = trip_ms.saturating_sub(peer.fastest_ms.unwrap_or(trip_ms));
        self.loss.answered(number, delay_ms, is_delayed, now.mono_ms);
        if let Some(due_ms) = peer.answer_due_ms() {
            peer.lateness.note(now.mono_ms.saturating_sub(due_ms), now.mono_ms);
        }
        peer.is_unresponsive = false;
        self.late_until_ms = self.late_until_ms.max(peer.late_until_ms);
        (peer.answered_ms, peer.trip_ms) = (now.mono_ms, Some(trip_ms));
        if trip_ms < peer.fastest_ms.unwrap_or(0) + SLOW_MS {
            peer.behind_ms = i64::try_from(i128::from(now.machine_ms) - i128::from(wall_ms)).ok();
        }
        peer.fastest_ms = Some(peer.fastest_ms.map_or(trip_ms, |fastest_ms| fastest_ms.min(trip_ms)));
        // Pings are answered in order, and one was sent about every `PING_MS`.
        if peer.asked_ms.is_some_and(|asked_ms| asked_ms <= sent_ms) {
            peer.asked_ms = peer.pinged_ms.filter(|last_ms| *last_ms > sent_ms).map(|_| sent_ms + PING_MS);
        }
    }

    /// Time passed. Returns the peers to ping.
    pub(crate) fn tick(&mut self, now: Now, events: &mut Vec<Event>) -> Vec<MemberNumber> {
        let mut pings = Vec::new();
        // What has arrived since the last tick may be unread, if this shard has stalled itself.
        let read_ms = core::mem::replace(&mut self.ticked_ms, now.mono_ms);
        for (&number, peer) in &mut self.peers {
            Self::update_live(number, peer, now, events);
            if let Some(asked_ms) = peer.asked_ms {
                peer.note_round_trip(now.mono_ms.saturating_sub(asked_ms), now);
                self.late_until_ms = self.late_until_ms.max(peer.late_until_ms);
            }
            peer.is_unresponsive = peer.was_unresponsive_at(read_ms);
            peer.was_lost = peer.is_late(now) && (peer.was_lost || peer.is_unresponsive && !peer.live);
            if peer.up && peer.pinged_ms.is_none_or(|pinged_ms| now.mono_ms >= pinged_ms + PING_MS) {
                peer.pinged_ms = Some(now.mono_ms);
                peer.asked_ms.get_or_insert(now.mono_ms);
                pings.push(number);
            }
        }
        pings
    }

    /// Forgets peers that are no longer members.
    pub(crate) fn retain(&mut self, member: impl Fn(MemberNumber) -> bool) {
        self.peers.retain(|&number, _| member(number));
        self.down.retain(|&number| member(number));
        self.fitness.retain(&member);
        self.loss.retain(&member);
    }

    fn update_live(number: MemberNumber, peer: &mut Peer, now: Now, events: &mut Vec<Event>) {
        let live = peer.up
            && !peer.stopping
            && now.mono_ms.saturating_sub(peer.heard_ms) < peer.silence_limit_ms(peer.heard_ms);
        if live != peer.live {
            (peer.live, peer.live_since_ms) = (live, now.mono_ms);
            events.push(if live { Event::PeerAlive(number) } else { Event::PeerSuspected(number) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberNumber = MemberNumber(1);

    fn at(mono_ms: u64) -> Now {
        Now { mono_ms, ..Now::default() }
    }

    /// A peer that has got a ping at time 0, and never answers.
    fn silent() -> Liveness {
        let mut liveness = Liveness::default();
        liveness.link(A, true, at(0), &mut Vec::new());
        liveness.tick(at(0), &mut Vec::new());
        liveness
    }

    fn counts(liveness: &mut Liveness, now_ms: u64) -> (bool, bool) {
        liveness.tick(at(now_ms), &mut Vec::new());
        (liveness.is_live(A), !liveness.is_deaf(A, at(now_ms)))
    }

    #[test]
    fn a_large_change_excuses_a_limited_silence() {
        let mut busy = silent();
        for now_ms in [10, LONG_STEP_MS - 1] {
            busy.expect_long_steps(A, at(now_ms));
            assert_eq!(counts(&mut busy, now_ms), (true, true));
        }
        assert_eq!(counts(&mut busy, LONG_STEP_MS), (false, false));
        busy.heard(A, at(2 * LONG_STEP_MS), &mut Vec::new());
        assert!(!counts(&mut busy, 2 * LONG_STEP_MS + SILENT_MS).0, "the change is over");

        let mut suspected = silent();
        counts(&mut suspected, SILENT_MS);
        suspected.expect_long_steps(A, at(SILENT_MS));
        assert_eq!(counts(&mut suspected, SILENT_MS + 1), (false, false));

        let mut killed = silent();
        killed.expect_long_steps(A, at(1));
        killed.link(A, false, at(2), &mut Vec::new());
        assert!(!killed.is_live(A));
    }

    #[test]
    fn a_large_change_does_not_hide_a_broken_link() {
        let (me, reporter, mut liveness) = (MemberNumber(2), MemberNumber(3), silent());
        liveness.link(reporter, true, at(0), &mut Vec::new());
        for now_ms in (10..SILENT_MS).step_by(10) {
            counts(&mut liveness, now_ms);
            liveness.answered(reporter, now_ms, 0, false, at(now_ms));
            liveness.compare_reach(me, [A, me, reporter].into_iter(), at(now_ms));
            if now_ms > SILENT_MS - 100 {
                liveness.expect_long_steps(A, at(now_ms));
            }
        }
        assert!(liveness.connectivity.has_broken_link());
    }

    #[test]
    fn a_stall_of_this_shard_is_no_silence_of_its_peers() {
        let mut liveness = silent();
        liveness.discount_stall(2_000, at(2_100));
        assert_eq!(counts(&mut liveness, 2_000 + SILENT_MS - 1), (true, true));
        assert_eq!(counts(&mut liveness, 2_000 + SILENT_MS), (false, false));
    }

    #[test]
    fn a_peer_is_suspected_when_it_is_silent_or_its_link_closes() {
        let (mut liveness, mut events) = (Liveness::default(), Vec::new());
        liveness.link(A, true, at(0), &mut events);
        assert!(liveness.is_live(A));
        liveness.tick(at(SILENT_MS - 1), &mut events);
        assert!(liveness.is_live(A));
        liveness.tick(at(SILENT_MS), &mut events);
        assert!(!liveness.is_live(A));
        liveness.heard(A, at(SILENT_MS + 5), &mut events);
        assert!(liveness.is_live(A));
        liveness.link(A, false, at(SILENT_MS + 6), &mut events);
        assert!(!liveness.is_live(A));
        let expected =
            [Event::PeerAlive(A), Event::PeerSuspected(A), Event::PeerAlive(A), Event::PeerSuspected(A)];
        assert_eq!(events, expected);
    }

    #[test]
    fn a_peer_that_answers_later_than_before_is_slow_unless_all_do() {
        const B: MemberNumber = MemberNumber(2);
        let (mut liveness, mut now_ms) = (Liveness::default(), 0);
        let mut under_way: Vec<(u64, MemberNumber, u64)> = Vec::new();
        [A, B].into_iter().for_each(|peer| liveness.link(peer, true, at(0), &mut Vec::new()));
        // Lets time pass in ticks. Each peer answers its pings after some time. Returns which ones are slow.
        let mut pass = |until_ms, a_ms: u64, b_ms: u64| {
            while now_ms < until_ms {
                now_ms += 10;
                for (_, peer, sent_ms) in under_way.extract_if(.., |(at_ms, ..)| *at_ms <= now_ms) {
                    liveness.heard(peer, at(now_ms), &mut Vec::new());
                    liveness.answered(peer, sent_ms, 0, false, at(now_ms));
                }
                let pings = liveness.tick(at(now_ms), &mut Vec::new());
                let trip = |peer| if peer == A { a_ms } else { b_ms };
                under_way.extend(pings.into_iter().map(|peer| (now_ms + trip(peer), peer, now_ms)));
            }
            [A, B].map(|peer| liveness.is_late(peer, at(now_ms)))
        };
        assert_eq!(pass(5_000, 0, 300), [false, false], "one is far away");
        assert_eq!(
            pass(5_000 + PING_MS + SLOW_MS + 20, 600, 300),
            [true, false],
            "the answer need not arrive"
        );
        assert_eq!(pass(7_000, 600, 600), [false, false], "this server has perhaps stood still");
        assert_eq!(pass(8_000 + SLOW_MEMORY_MS, 600, 300), [true, false]);
        assert_eq!(pass(9_000 + 2 * SLOW_MEMORY_MS, 0, 300), [false, false]);
        assert_eq!(
            pass(14_000 + 2 * SLOW_MEMORY_MS, 2_000, 450),
            [true, false],
            "both are late, but one far more"
        );
    }
}
