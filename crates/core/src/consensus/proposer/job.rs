//! A *job*: the work on one batch, over all its rounds.

use crate::{
    operations::rmw::Results, protocol::request::Level, protocol::task::Members, records::slot::Slot,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The requests in a batch that this server has proposed.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) results: Results,
    /// See `Run::writers`.
    pub(super) writers: Vec<(Bytes, u64)>,
    /// The owners of the slot in each layout record since the proposal. A release under a record needs majorities of both sets, which
    /// differ only in Joint.
    pub(super) owners: Vec<[Members; 2]>,
    /// The batch was attached or GC has advanced since its check, and no owner is known to hold it.
    pub(super) is_unchecked: bool,
}

/// Why this server works on a proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JobKind {
    /// It has the first requests of its slot, whose queue waits for it.
    HeadOfQueue,
    /// It is released, and the queue has gone on. Slow owners may still ask for it.
    Released,
    /// It overtakes an unchecked batch (rule R57).
    Seal,
    /// This owner has held it for too long (rule R53).
    Recovery,
    /// It is decided, and its successor cannot be settled before the release (rule R73).
    Predecessor,
}

/// What the rounds for one batch have in common.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) slot: Slot,
    pub(super) level: Level,
    pub(super) kind: JobKind,
    /// `None` before the proposal, after the answers, and for the batches of other proposers.
    pub(super) clients: Option<Clients>,
    pub(super) failures: u8,
    /// The highest number with which an owner has refused a round.
    pub(super) preempted: u64,
}

impl Job {
    pub(super) fn without_clients(slot: Slot, kind: JobKind) -> Job {
        Job { slot, level: Level::MAJORITY, kind, clients: None, failures: 0, preempted: 0 }
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.clients.as_ref().is_some_and(|clients| clients.is_unchecked)
    }
}
