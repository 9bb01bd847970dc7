//! What gossip knows of the members, for status and metrics.

use super::{Beat, Gossip, GossipState};
use crate::base::ids::MemberNumber;
use alloc::vec::Vec;

/// How a member is doing, as this server sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemberState {
    /// Its heartbeat increases.
    Up,
    /// Its heartbeat has stalled for too long, but the member answers, or no other server has confirmed the stall yet.
    Stale,
    /// See [`Verdict::Down`](super::Verdict::Down).
    Down,
}

/// A member as this server sees it.
#[derive(Clone, Debug)]
pub struct MemberView {
    /// The member's number.
    pub member: MemberNumber,
    /// How it is doing.
    pub state: MemberState,
    /// Its highest known beat.
    pub beat: Beat,
    /// Milliseconds since that beat arrived.
    pub age_ms: u64,
    /// The time limit for the next beat, in milliseconds.
    pub window_ms: u64,
    /// Other live servers that confirm the stale heartbeat.
    pub said_by: Vec<MemberNumber>,
    /// The state that the member gossips; `None` if it has not arrived.
    pub contents: Option<GossipState>,
}

impl Gossip {
    /// All members but this server.
    pub fn views(&self, now_ms: u64) -> impl Iterator<Item = MemberView> {
        (0..self.members.len())
            .filter(|&at| self.members[at].member != self.config.me)
            .map(move |at| self.view_at(at, now_ms))
    }

    /// One member.
    pub fn view(&self, member: MemberNumber, now_ms: u64) -> Option<MemberView> {
        self.index_of(member).map(|at| self.view_at(at, now_ms))
    }

    fn view_at(&self, at: usize, now_ms: u64) -> MemberView {
        let known = &self.members[at];
        let down_after_ms = self.config.down_after_ms;
        let stale = known.is_stale(down_after_ms, now_ms);
        let mut said_by: Vec<MemberNumber> =
            if stale { self.accusers(at, now_ms).collect() } else { Vec::new() };
        said_by.extend(known.agreed);
        said_by.sort_unstable();
        said_by.dedup();
        MemberView {
            member: known.member,
            state: match known.down {
                Some(_) => MemberState::Down,
                None if stale => MemberState::Stale,
                None => MemberState::Up,
            },
            beat: known.beat,
            age_ms: now_ms.saturating_sub(known.increased_ms),
            window_ms: known.window_ms(down_after_ms),
            said_by,
            contents: (known.written.generation > 0).then(|| GossipState::clone(&known.contents)),
        }
    }

    /// The state that a member gossips; `None` if it has not arrived.
    pub fn contents(&self, member: MemberNumber) -> Option<&GossipState> {
        let known = &self.members[self.index_of(member)?];
        (known.written.generation > 0).then_some(&known.contents)
    }

    /// Which process of a member wrote its [`Gossip::contents`], counted from 1; 0 if none have arrived.
    pub fn written_by(&self, member: MemberNumber) -> u32 {
        self.index_of(member).map_or(0, |at| self.members[at].written.generation)
    }

    /// Whether a member is down.
    pub fn is_down(&self, member: MemberNumber) -> bool {
        self.index_of(member).is_some_and(|at| self.members[at].down.is_some())
    }

    /// How often this server stalled for so long that the time limits of all members were restarted.
    pub fn stalls(&self) -> u64 {
        self.stalls
    }
}
