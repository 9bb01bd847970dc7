//! Failure detection by gossip: spreads the heartbeats of all members and judges which members are down.
//! `docs/internals/gossip.md` explains it.
//!
//! Each server has one [`Gossip`]. In each round it increments its own heartbeat and exchanges what it knows of all
//! members with a few random members. It writes only its own [`GossipEntry`]. A heartbeat that has stalled for too long
//! is *stale*. Its member is *down* if another live server has seen no higher heartbeat either, and the member does not
//! answer this server.
//!
//! A verdict never changes who owns a slot or how many answers are a quorum. Whatever a peer sends, no message exceeds
//! [`GOSSIP_BYTES`](crate::limits::GOSSIP_BYTES), no member is added that is not in the layout, and no heartbeat
//! decreases.
//!
//! This module has no links and sends no pings: the caller says which members answer. It does not install layouts
//! either, but only says which member has a newer one.

mod exchange;
mod judge;
mod known;
mod view;

use crate::protocol::message::{Beat, GossipEntry, GossipMessage, GossipState, MemberProgress, Suspicion};
pub use judge::Verdict;
pub use view::{MemberState, MemberView};

use crate::{
    base::ids::{Epoch, MemberNumber},
    base::random::Random,
    limits::{GOSSIP_LOAD_MS, GOSSIP_STALL_MS, HEARTBEATS},
    membership::layout_log::LayoutRecord,
    placement::layout::Addresses,
    protocol::message::MemberLoad,
};
use alloc::vec::Vec;
use known::KnownMember;
use smallvec::SmallVec;

/// How many members a round contacts.
pub const FANOUT: usize = 3;

/// Settings, fixed at the start.
#[derive(Clone, Debug)]
pub struct GossipConfig {
    /// This server's number in the layout.
    pub me: MemberNumber,
    /// How many processes have started on this server's folder, this one included.
    pub starts: u32,
    /// Milliseconds between two rounds.
    pub interval_ms: u64,
    /// A heartbeat that stalls for this long is stale, in milliseconds. The limit is higher for a member whose
    /// heartbeats usually arrive at long intervals.
    pub down_after_ms: u64,
    /// This server's addresses.
    pub addresses: Addresses,
    /// Seeds the choice of partners.
    pub seed: u64,
}

/// What gossip needs to know of the layout record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// The layout's number.
    pub epoch: Epoch,
    /// A hash of the record. It reveals two different layouts with the same number, which must never exist.
    pub digest: u64,
    /// The members' numbers, ascending.
    pub numbers: Vec<MemberNumber>,
}

impl Membership {
    /// Extracts the membership from a layout record. During a layout change, the new members are included.
    pub fn of(record: &LayoutRecord) -> Membership {
        Membership {
            epoch: record.epoch(),
            digest: record.digest() as u64,
            numbers: record.everyone().iter().map(|member| member.number).collect(),
        }
    }
}

/// What the caller must do after an input.
#[derive(Debug, Default)]
pub struct GossipOut {
    /// Messages to send, each to some members.
    pub sends: Vec<(SmallVec<MemberNumber, 4>, GossipMessage)>,
    /// Changed verdicts, for every shard of this server.
    pub verdicts: Vec<(MemberNumber, Verdict)>,
    /// Members to ask for their newer layout.
    pub pulls: Vec<MemberNumber>,
    /// Members that have another layout with the same number.
    pub conflicts: Vec<MemberNumber>,
    /// Another member knows a later process of this server: the local data folder is a copy or outdated.
    pub outlived: bool,
    /// Members whose entries have changed.
    pub changed: Vec<MemberNumber>,
}

/// The gossip of a server.
#[derive(Debug)]
pub struct Gossip {
    config: GossipConfig,
    epoch: Epoch,
    digest: u64,
    /// All members including this server, by number.
    members: Vec<KnownMember>,
    /// This server's load, as it will be gossiped.
    load: MemberLoad,
    load_due_ms: u64,
    pull_due_ms: u64,
    random: Random,
    /// The index of the member with which the next digest begins.
    cursor: usize,
    next_round_ms: u64,
    awake_ms: Option<u64>,
    /// `GossipOut::outlived` was reported. It is reported only once.
    outlived: bool,
    stalls: u64,
}

impl Gossip {
    /// Starts with no knowledge except the members. `now_ms` is monotonic.
    pub fn new(config: GossipConfig, membership: &Membership, now_ms: u64) -> Gossip {
        let mut gossip = Gossip {
            random: Random::new(config.seed),
            epoch: Epoch(0),
            digest: 0,
            members: Vec::new(),
            load: MemberLoad::default(),
            load_due_ms: 0,
            pull_due_ms: 0,
            cursor: 0,
            next_round_ms: now_ms,
            awake_ms: None,
            outlived: false,
            stalls: 0,
            config,
        };
        gossip.cursor = gossip.random.below(membership.numbers.len());
        gossip.on_layout(membership, now_ms);
        gossip
    }

    /// Switches to a new layout, and forgets the members that are not in it.
    pub fn on_layout(&mut self, membership: &Membership, now_ms: u64) {
        (self.epoch, self.digest) = (membership.epoch, membership.digest);
        let mut before = core::mem::take(&mut self.members).into_iter().peekable();
        let interval_ms = self.config.interval_ms;
        for &number in &membership.numbers {
            while before.peek().is_some_and(|known| known.member < number) {
                before.next();
            }
            let known = before.next_if(|known| known.member == number);
            self.members.push(known.unwrap_or_else(|| KnownMember::new(number, interval_ms, now_ms)));
        }
        self.cursor = self.cursor.min(self.members.len().saturating_sub(1));
    }

    /// This server has done its part for a layout change, under the record of this epoch.
    pub fn set_ready(&mut self, epoch: Epoch) {
        self.load.ready = epoch;
    }

    /// Each member with the last epoch for which it has reported ready.
    pub fn reports(&self) -> impl Iterator<Item = (MemberNumber, Epoch)> + '_ {
        self.members.iter().map(|known| (known.member, known.contents.load.ready))
    }

    /// Sets this server's figures, except the two that have their own methods.
    pub fn set_load(&mut self, load: MemberLoad) {
        self.load = MemberLoad { ready: self.load.ready, condition: self.load.condition, ..load };
    }

    /// Sets [`MemberLoad::condition`]. A new value goes out with the next heartbeat.
    pub fn set_condition(&mut self, condition: u64) {
        if self.load.condition.replace(condition) != Some(condition) {
            self.load_due_ms = 0;
        }
    }

    /// Time passed; to be called about every 10 ms. `answers` says whether a member answers this server's pings.
    pub fn on_tick(&mut self, now_ms: u64, answers: &dyn Fn(MemberNumber) -> bool, out: &mut GossipOut) {
        self.detect_own_stall(now_ms);
        if now_ms >= self.next_round_ms {
            // Jitter, so that servers that started together do not all send at the same time.
            let interval_ms = self.config.interval_ms;
            let spread = usize::try_from(interval_ms / 4).unwrap_or(0);
            self.next_round_ms = now_ms + interval_ms - interval_ms / 8 + self.random.below(spread) as u64;
            self.beat(now_ms);
            self.begin_round(now_ms, answers, out);
        }
        self.judge(now_ms, answers, out);
    }

    /// Handles a message from a member.
    pub fn on_message(
        &mut self,
        from: MemberNumber,
        message: GossipMessage,
        now_ms: u64,
        out: &mut GossipOut,
    ) {
        self.detect_own_stall(now_ms);
        if from == self.config.me || self.index_of(from).is_none() {
            return;
        }
        self.merge(from, message, now_ms, out);
    }

    /// If this server itself was stalled, restarts the time limits of all members.
    fn detect_own_stall(&mut self, now_ms: u64) {
        let before_ms = self.awake_ms.replace(now_ms).unwrap_or(now_ms);
        if now_ms.saturating_sub(before_ms) <= GOSSIP_STALL_MS {
            return;
        }
        self.stalls += 1;
        self.members.iter_mut().for_each(|known| known.restart_window(now_ms));
    }

    /// Increments this server's heartbeat, and rewrites its entry if the state has changed.
    fn beat(&mut self, now_ms: u64) {
        let suspects = self.suspicions(now_ms);
        let starts = self.config.starts;
        let Some(own) = self.index_of(self.config.me) else { return };
        let contents = &self.members[own].contents;
        let is_ready = contents.load.ready != self.load.ready;
        let load_due = is_ready || now_ms >= self.load_due_ms && contents.load != self.load;
        let fresh = self.members[own].written.generation != starts;
        let own = &mut self.members[own];
        if own.beat.generation != starts {
            own.beat = Beat { generation: starts, heartbeat: 0 };
        }
        own.beat.heartbeat = (own.beat.heartbeat + 1).min(HEARTBEATS);
        own.increased_ms = now_ms;
        let changed = fresh
            || load_due
            || own.contents.epoch != self.epoch
            || own.contents.layout != self.digest
            || own.contents.suspects != suspects;
        if !changed {
            return;
        }
        if load_due || fresh {
            self.load_due_ms = now_ms + GOSSIP_LOAD_MS;
            own.contents.load = self.load;
        }
        own.contents.epoch = self.epoch;
        own.contents.layout = self.digest;
        own.contents.suspects = suspects;
        if fresh {
            own.contents.addresses = self.config.addresses.clone();
        }
        own.written = own.beat;
    }

    /// The index of a member in the list.
    fn index_of(&self, member: MemberNumber) -> Option<usize> {
        self.members.binary_search_by_key(&member, |known| known.member).ok()
    }
}
