//! One request to the owners of a slot, and their answers so far.

use super::{super::Results, run::Run};
use crate::{
    ids::MemberNumber,
    limits::{BATCH_ROUND_MS, PAXOS_BACKOFF_MS, PAXOS_PATIENCE_MS},
    message::{Batch, BatchRequest, Body, KeysQuestion, KeysReport, StampedRecord},
    random::Random,
    replica::{
        Context,
        batch::{self, Unsettled},
    },
    request::Level,
    slot::Slot,
    task::Members,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

/// What a round waits for.
#[derive(Debug)]
pub(super) enum RoundPhase {
    /// For a majority that has the records of a run, and holds no proposal for its keys.
    Check { run: Run, question: Arc<KeysQuestion>, is_blocked: bool },
    /// For a majority that accepts the batch.
    Accept(Arc<Batch>),
    /// For the owners to store the writes of a decided batch.
    Commit { batch: Arc<Batch>, is_released: bool },
    /// For the end of a pause, after which the proposal is settled.
    Backoff(Unsettled),
    /// For a majority of promises, to settle a proposal.
    Settle { subject: Unsettled, ballot: u64, reports: Vec<KeysReport> },
    /// For the records of a majority, because the proposal is overtaken.
    Fetch { fetch: Fetch, reports: Vec<KeysReport> },
    /// For this server's disk, to join these records.
    Join { fetch: Fetch, records: Vec<(Bytes, StampedRecord)> },
}

/// The progress of dropping an overtaken proposal.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) subject: Unsettled,
    /// How many of its keys have been fetched.
    pub(super) done: usize,
    /// One of its keys has a later decision, so it cannot be decided any more.
    pub(super) is_obsolete: bool,
}

/// The requests in a batch that this server has proposed.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) results: Results,
    /// The owners of the slot in each layout since the proposal. A majority of any of them may have committed the batch.
    pub(super) owners: Vec<Members>,
}

/// What the rounds for one batch have in common.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) slot: Slot,
    pub(super) level: Level,
    /// The queue of the slot waits for this job.
    pub(super) holds_queue: bool,
    /// `None` before the proposal, after the answers, and for the batches of other proposers.
    pub(super) clients: Option<Clients>,
    pub(super) failures: u8,
    /// The highest number with which an owner has refused a round.
    pub(super) preempted: u64,
}

/// A round in progress.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) job: Job,
    pub(super) phase: RoundPhase,
    pub(super) votes: Votes,
}

/// The answers to a round.
#[derive(Debug)]
pub(super) struct Votes {
    pub(super) outstanding: Members,
    /// The owners whose answers count.
    pub(super) counted: Members,
    /// When the round is given up, in monotonic milliseconds.
    pub(super) until_ms: u64,
}

impl Votes {
    /// Waits for these owners. The time for that doubles with the first failures.
    pub(super) fn expect(outstanding: Members, failures: u8, cx: &Context<'_>) -> Votes {
        let until_ms = cx.now.mono_ms + (BATCH_ROUND_MS << failures.min(3)) + trip_ms(&outstanding, cx);
        Votes { outstanding, counted: Members::new(), until_ms }
    }

    /// Waits for nobody, but only for a time with jitter, so that duelling proposers do not retry in lockstep.
    pub(super) fn pause(failures: u8, cx: &Context<'_>) -> Votes {
        Votes { outstanding: Members::new(), counted: Members::new(), until_ms: backoff_end_ms(failures, cx) }
    }

    /// Whether the answers so far meet a level.
    pub(super) fn meet(&self, slot: Slot, level: Level, cx: &Context<'_>) -> bool {
        cx.tally(slot, level, self.counted.iter().copied()) >= cx.needed(slot, level.need)
    }

    /// An answer does not count. Returns whether the other owners can still meet the level. They may be stalled, so the wait for them is
    /// short.
    pub(super) fn may_succeed(&mut self, job: &Job, cx: &Context<'_>) -> bool {
        let patience_ms = (PAXOS_PATIENCE_MS << job.failures.min(3)) + trip_ms(&self.outstanding, cx);
        self.until_ms = self.until_ms.min(cx.now.mono_ms + patience_ms);
        let possible = self.counted.iter().chain(&self.outstanding).copied();
        cx.tally(job.slot, job.level, possible) >= cx.needed(job.slot, job.level.need)
    }
}

fn trip_ms(members: &[MemberNumber], cx: &Context<'_>) -> u64 {
    members.iter().map(|member| cx.liveness.fastest_ms(*member)).max().unwrap_or(0)
}

/// When a back-off that begins now ends, in monotonic milliseconds.
pub(super) fn backoff_end_ms(failures: u8, cx: &Context<'_>) -> u64 {
    let seed = u64::from(cx.config.me.0) << 48 ^ cx.now.mono_ms << 8 ^ u64::from(failures);
    cx.now.mono_ms + PAXOS_BACKOFF_MS * (1 + Random::new(seed).below(4) as u64)
}

/// Sends a request to owners. This server may be among them; its answer comes as a step.
pub(super) fn send(
    to: &[MemberNumber],
    (slot, round): (Slot, u64),
    request: BatchRequest,
    cx: &mut Context<'_>,
) {
    let me = cx.config.me;
    let others: Members = to.iter().copied().filter(|member| *member != me).collect();
    if !others.is_empty() {
        cx.send_all(others, Some(slot), 0, Body::Batch { round, request: Box::new(request.clone()) });
    }
    if to.contains(&me) {
        batch::receive(me, slot, round, request, cx);
    }
}
