//! Rounds of gossip: which members to contact, what to send, and what to merge from their messages.
//!
//! The size of messages is limited. A digest that cannot list all members lists this server and a window of the others,
//! and the next digest continues after that window. If not all entries fit into a message, a random subset is sent, and
//! the receiver requests the rest again. So everything arrives eventually, however many members there are.

use super::{
    Beat, FANOUT, Gossip, GossipEntry, GossipMessage, GossipOut, GossipState, MemberProgress,
    known::KnownMember,
};
use crate::{
    base::ids::MemberNumber,
    limits::{GOSSIP_BYTES, GOSSIP_PULL_MS, GOSSIP_SUSPECTS, HEARTBEATS, NAME_BYTES},
    protocol::message::{FRAME_BYTES, member_bytes},
};
use alloc::vec::Vec;
use smallvec::SmallVec;

/// One round in this many also contacts a member that does not answer, even if enough others do.
const RETRY_ROUNDS: usize = 4;

impl Gossip {
    /// Sends a digest to a few members.
    pub(super) fn begin_round(
        &mut self,
        now_ms: u64,
        answers: &dyn Fn(MemberNumber) -> bool,
        out: &mut GossipOut,
    ) {
        let to = self.partners(answers);
        if !to.is_empty() {
            let marks = self.window();
            out.sends.push((to, GossipMessage::Digest { marks }));
        }
        self.pull(now_ms, answers, out);
    }

    /// Chooses the members to contact: random ones that answer, one that is down but answers again, and now and then
    /// one that does not answer.
    fn partners(&mut self, answers: &dyn Fn(MemberNumber) -> bool) -> SmallVec<MemberNumber, 4> {
        let (mut healthy, mut returning, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        for known in self.members.iter().filter(|known| known.member != self.config.me) {
            match (known.down.is_some(), answers(known.member)) {
                (false, true) => healthy.push(known.member),
                (true, true) => returning.push(known.member),
                _ => silent.push(known.member),
            }
        }
        let mut to = SmallVec::from(self.draw(&mut healthy, FANOUT));
        if !returning.is_empty() {
            to.push(returning[self.random.below(returning.len())]);
        }
        // A member that this server cannot hear may still hear this server. So members that do not answer fill the rest
        // of the fan-out.
        let spare = FANOUT.saturating_sub(to.len()).max(usize::from(self.random.below(RETRY_ROUNDS) == 0));
        to.extend(self.draw(&mut silent, spare));
        to
    }

    /// Draws up to `count` different members at random.
    fn draw<'a>(&mut self, members: &'a mut [MemberNumber], count: usize) -> &'a [MemberNumber] {
        let count = count.min(members.len());
        for place in 0..count {
            members.swap(place, place + self.random.below(members.len() - place));
        }
        &members[..count]
    }

    /// The progress list of a digest: this server, and the next window of the other members.
    fn window(&mut self) -> Vec<MemberProgress> {
        let mut marks = Vec::new();
        let mut left = GOSSIP_BYTES.get() - FRAME_BYTES;
        let own = self.index_of(self.config.me);
        if let Some(own) = own {
            let mark = self.members[own].mark();
            left -= mark.bytes();
            marks.push(mark);
        }
        for _ in 0..self.members.len() {
            let at = self.cursor % self.members.len();
            if Some(at) != own {
                let mark = self.members[at].mark();
                if mark.bytes() > left {
                    break;
                }
                left -= mark.bytes();
                marks.push(mark);
            }
            self.cursor = (at + 1) % self.members.len();
        }
        marks
    }

    /// Merges a message into the local state, and answers it.
    pub(super) fn merge(
        &mut self,
        from: MemberNumber,
        message: GossipMessage,
        now_ms: u64,
        out: &mut GossipOut,
    ) {
        match message {
            GossipMessage::Digest { marks } => {
                if let Some(news) = self.compare(from, &marks, now_ms, out) {
                    out.sends.push((SmallVec::from([from]), news));
                }
            }
            GossipMessage::News { marks, entries, wants } => {
                self.merge_marks(from, &marks, now_ms, out);
                self.merge_entries(entries, now_ms, out);
                let requested = Vec::from_iter(wants.into_iter().filter_map(|member| self.index_of(member)));
                let entries = self.gather(&requested, GOSSIP_BYTES.get() - FRAME_BYTES);
                if !entries.is_empty() {
                    out.sends.push((SmallVec::from([from]), GossipMessage::Entries { entries }));
                }
            }
            GossipMessage::Entries { entries } => self.merge_entries(entries, now_ms, out),
        }
    }

    /// The reply to a digest: what its sender lacks, and which entries this server needs. `None` if both know the same.
    fn compare(
        &mut self,
        from: MemberNumber,
        marks: &[MemberProgress],
        now_ms: u64,
        out: &mut GossipOut,
    ) -> Option<GossipMessage> {
        let (mut ahead, mut lacks, mut wants) = (Vec::new(), Vec::new(), Vec::new());
        for mark in marks.iter().filter(|mark| is_valid(mark)) {
            let Some(at) = self.index_of(mark.member) else { continue };
            let known = &self.members[at];
            let held = Beat { generation: mark.beat.generation, heartbeat: mark.held };
            if known.beat > mark.beat {
                ahead.push(known.mark());
            }
            if known.written > held {
                lacks.push(at);
            } else if known.written < held && mark.held > 0 && known.beat.generation <= held.generation {
                wants.push(mark.member);
            }
        }
        self.merge_marks(from, marks, now_ms, out);
        // A quarter of the message is reserved for requested members and a quarter for entries. If heartbeats could
        // fill the message, epochs and suspicions would not get through.
        let quarter = GOSSIP_BYTES.get() / 4;
        let wants = self.fitting_subset(&wants, quarter, |&member| member_bytes(member));
        let free_bytes = GOSSIP_BYTES.get()
            - FRAME_BYTES
            - wants.iter().map(|&member| member_bytes(member)).sum::<usize>();
        let kept = if lacks.is_empty() { 0 } else { quarter };
        let marks = self.fitting_subset(&ahead, free_bytes - kept, MemberProgress::bytes);
        let entries =
            self.gather(&lacks, free_bytes - marks.iter().map(MemberProgress::bytes).sum::<usize>());
        let empty = marks.is_empty() && entries.is_empty() && wants.is_empty();
        (!empty).then_some(GossipMessage::News { marks, entries, wants })
    }

    /// As many items as fit, from a random start, so that no item starves.
    fn fitting_subset<T: Clone>(
        &mut self,
        all: &[T],
        free_bytes: usize,
        bytes: impl Fn(&T) -> usize,
    ) -> Vec<T> {
        let (behind, before) = all.split_at(if all.is_empty() { 0 } else { self.random.below(all.len()) });
        let mut left = free_bytes;
        let fits = |item: &&T| {
            let bytes = bytes(item);
            let fits = bytes <= left;
            left -= if fits { bytes } else { 0 };
            fits
        };
        before.iter().chain(behind).filter(fits).cloned().collect()
    }

    /// The entries of these members, as many as fit, beginning with a random one.
    fn gather(&mut self, places: &[usize], free_bytes: usize) -> Vec<GossipEntry> {
        let entry = |&at: &usize| {
            let KnownMember { member, written, ref contents, .. } = self.members[at];
            (written.generation > 0).then(|| GossipEntry {
                member,
                written,
                contents: GossipState::clone(contents),
            })
        };
        let all = Vec::from_iter(places.iter().map(entry));
        let bytes = |entry: &Option<GossipEntry>| entry.as_ref().map_or(0, GossipEntry::bytes);
        self.fitting_subset(&all, free_bytes, bytes).into_iter().flatten().collect()
    }

    fn merge_marks(
        &mut self,
        from: MemberNumber,
        marks: &[MemberProgress],
        now_ms: u64,
        out: &mut GossipOut,
    ) {
        for mark in marks.iter().filter(|mark| is_valid(mark)) {
            let Some(at) = self.index_of(mark.member) else { continue };
            if mark.member == self.config.me {
                self.on_own_beat(mark.beat, out);
                continue;
            }
            let down_after_ms = self.config.down_after_ms;
            let known = &mut self.members[at];
            // Only an equal heartbeat confirms that the member's heartbeat has stalled. A lower one may mean that the
            // sender has just started.
            if !known.advance(mark.beat, now_ms) && mark.beat == known.beat && from != mark.member {
                known.agree(from, down_after_ms, now_ms);
            }
        }
    }

    fn merge_entries(&mut self, entries: Vec<GossipEntry>, now_ms: u64, out: &mut GossipOut) {
        for entry in entries {
            let Some(at) = self.index_of(entry.member) else { continue };
            if entry.member == self.config.me {
                self.on_own_beat(entry.written, out);
                continue;
            }
            let known = &mut self.members[at];
            let old = entry.written <= known.written || entry.written.generation < known.beat.generation;
            if old || !is_within_caps(&entry) {
                continue;
            }
            known.advance(entry.written, now_ms);
            known.written = entry.written;
            let layout_of = |contents: &GossipState| (contents.epoch, contents.layout);
            let before = layout_of(&known.contents);
            *known.contents = entry.contents;
            let (epoch, digest) = layout_of(&known.contents);
            // A conflict is reported only once for each layout of a member.
            if epoch == self.epoch && digest != self.digest && before != (epoch, digest) {
                out.conflicts.push(entry.member);
            }
            out.changed.push(entry.member);
        }
    }

    /// Handles this server's own beat as another member reports it. A beat of a later process means that the local data
    /// folder is a copy or outdated. A higher heartbeat of the current process is forged; this server then continues
    /// above the forged value, so that its real heartbeats are not ignored.
    fn on_own_beat(&mut self, beat: Beat, out: &mut GossipOut) {
        if beat.generation > self.config.starts {
            out.outlived |= !core::mem::replace(&mut self.outlived, true);
        }
        if let Some(own) = self.index_of(self.config.me)
            && beat.generation == self.members[own].beat.generation
            && beat.heartbeat <= HEARTBEATS
        {
            let own = &mut self.members[own].beat;
            own.heartbeat = own.heartbeat.max(beat.heartbeat);
        }
    }

    /// Requests a newer layout from a random member that answers and gossips a higher epoch.
    fn pull(&mut self, now_ms: u64, answers: &dyn Fn(MemberNumber) -> bool, out: &mut GossipOut) {
        let newer = self.members.iter().filter(|known| known.contents.epoch > self.epoch);
        let newer: Vec<MemberNumber> =
            newer.map(|known| known.member).filter(|&member| answers(member)).collect();
        if !newer.is_empty() && now_ms >= self.pull_due_ms {
            self.pull_due_ms = now_ms + GOSSIP_PULL_MS;
            out.pulls.push(newer[self.random.below(newer.len())]);
        }
    }
}

/// Whether a member's reported progress is valid.
fn is_valid(mark: &MemberProgress) -> bool {
    mark.beat.heartbeat <= HEARTBEATS && mark.held <= mark.beat.heartbeat
}

fn is_within_caps(entry: &GossipEntry) -> bool {
    let GossipState { addresses, suspects, .. } = &entry.contents;
    let texts = [&addresses.peer, &addresses.cluster, &addresses.plain, &addresses.http];
    entry.written.heartbeat <= HEARTBEATS
        && entry.written.generation > 0
        && suspects.len() <= GOSSIP_SUSPECTS
        && texts.iter().all(|text| text.len() <= NAME_BYTES)
}
