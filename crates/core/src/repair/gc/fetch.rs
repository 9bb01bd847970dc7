//! Fetches for GC rounds and for layout changes, a few at a time. A failed fetch voids its round.
//!
//! All are charged to the scheduler of transfers. Only those of a layout change wait for it: a round could time out meanwhile.

use super::GarbageCollector;
use crate::{
    base::ids::MemberNumber,
    limits::{EXCHANGE_SUMS, EXCHANGE_WAIT_MS, ROUND_FETCH_MS, ROUND_FETCHES},
    local::audit::FetchReceipt,
    local::replica::transfers,
    local::replica::{Context, Current, report_receipt},
    protocol::message::{Body, Exchange},
    protocol::task::{FetchOutcome, FetchTask, GcTask, Step},
    records::slot::Slot,
    records::storage::{LoadError, SpaceUse},
    repair::fetch::{Fetch, FetchMode, FetchResult},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The GC round that a fetch belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchRound {
    pub(super) id: u64,
    /// The incarnation in which the peer takes part.
    pub(super) incarnation: u32,
    /// The time to which the round raises the GC watermark.
    pub(super) upto: Hlc,
}

/// Who fetches, and why.
#[derive(Clone, Copy, Debug)]
pub(super) enum FetchPurpose {
    /// The coordinator fetches what an owner has.
    Pull(FetchRound),
    /// An owner fetches what the coordinator has.
    Push(FetchRound),
    /// A new owner fetches the records of an old owner, for a layout change.
    CatchUp,
}

impl FetchPurpose {
    fn mode(self) -> FetchMode {
        match self {
            Self::Pull(round) | Self::Push(round) => FetchMode::Strict { above: round.upto },
            // All keys are compared, not only the keys in differing sums: without a write fence, a late
            // write can move a key to another sum meanwhile.
            Self::CatchUp => FetchMode::Strict { above: Hlc::ZERO },
        }
    }

    fn is_paced(self) -> bool {
        matches!(self, Self::CatchUp)
    }

    /// Whether records count that the peer has sent in this incarnation.
    fn accepts(self, incarnation: u32) -> bool {
        match self {
            Self::Pull(round) | Self::Push(round) => round.incarnation == incarnation,
            Self::CatchUp => true,
        }
    }
}

/// What to fetch, and from which peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchSpec {
    pub(super) slot: Slot,
    pub(super) peer: MemberNumber,
    pub(super) purpose: FetchPurpose,
}

/// A fetch under way.
#[derive(Debug)]
pub(super) struct RoundFetch {
    spec: FetchSpec,
    progress_ms: u64,
    fetch: Fetch,
    receipt: FetchReceipt,
    /// The sums have arrived, so the fetch has chosen what it lists.
    has_sums: bool,
}

impl GarbageCollector {
    /// Begins a fetch, or queues it while too many others are under way.
    pub(super) fn fetch(&mut self, spec: FetchSpec, cx: &mut Context<'_>) {
        if self.fetches.len() >= ROUND_FETCHES.get() {
            return self.queue.push_back(spec);
        }
        let session = cx.next_request_id();
        let mut fetch = Fetch::new(session, spec.slot, spec.purpose.mode());
        let request = fetch.ask_sums(cx);
        self.fetches.insert(
            session,
            RoundFetch {
                spec,
                progress_ms: cx.now.mono_ms,
                fetch,
                receipt: FetchReceipt::default(),
                has_sums: false,
            },
        );
        self.counters.fetches += 1;
        self.send_request(spec.peer, spec.slot, request, cx);
    }

    /// Fetches the records of a slot that an old owner has and this server lacks. The result is [`Step::CaughtUp`].
    pub(crate) fn catch_up(&mut self, slot: Slot, peer: MemberNumber, cx: &mut Context<'_>) {
        self.fetch(FetchSpec { slot, peer, purpose: FetchPurpose::CatchUp }, cx);
    }

    /// Time passed: fails stalled fetches, continues paused ones and starts queued ones.
    pub(super) fn fetches_tick(&mut self, cx: &mut Context<'_>) {
        let late = |fetch: &RoundFetch| fetch.progress_ms + ROUND_FETCH_MS < cx.now.mono_ms;
        let open = self.fetches.iter();
        let late: Vec<u64> = open.filter(|(_, fetch)| late(fetch)).map(|(&session, _)| session).collect();
        late.into_iter().for_each(|session| self.end_fetch(session, FetchOutcome::Failed, cx));
        let paused = self.fetches.iter().filter(|(_, it)| it.spec.purpose.is_paced() && it.fetch.is_idle());
        for session in paused.map(|(&session, _)| session).collect::<Vec<_>>() {
            self.advance_fetch(session, cx);
        }
        // A fetch in a large slot may take longer than a round may last.
        let running = self.fetches.values().map(|fetch| fetch.spec);
        for spec in running.filter(|spec| self.is_needed(spec)).collect::<Vec<_>>() {
            match spec.purpose {
                FetchPurpose::Pull(_) => self.renew_round(spec.slot, cx),
                FetchPurpose::Push(_) => self.renew_participation(spec.slot, cx),
                FetchPurpose::CatchUp => {}
            }
        }
        while self.fetches.len() < ROUND_FETCHES.get()
            && let Some(spec) = self.queue.pop_front()
        {
            if self.is_needed(&spec) {
                self.fetch(spec, cx);
            }
        }
    }

    pub(super) fn fail_fetches_from(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        let open = self.fetches.iter();
        let lost: Vec<u64> =
            open.filter(|(_, fetch)| fetch.spec.peer == peer).map(|(&session, _)| session).collect();
        lost.into_iter().for_each(|session| self.end_fetch(session, FetchOutcome::Failed, cx));
    }

    fn is_needed(&self, spec: &FetchSpec) -> bool {
        match spec.purpose {
            FetchPurpose::Pull(round) => self.is_pulling(spec.slot, round.id),
            FetchPurpose::Push(round) => self.is_in_push(spec.slot, spec.peer, round.id),
            FetchPurpose::CatchUp => true,
        }
    }

    fn is_fetch_needed(&self, session: u64) -> bool {
        self.fetches.get(&session).is_some_and(|fetch| self.is_needed(&fetch.spec))
    }

    /// Ends a fetch. If it has failed, its round is void.
    fn end_fetch(&mut self, session: u64, mut outcome: FetchOutcome, cx: &mut Context<'_>) {
        let fetch = self.fetches.remove(&session).expect("only a running fetch ends");
        let FetchSpec { slot, peer, purpose } = fetch.spec;
        if outcome == FetchOutcome::Complete {
            // Rule R105: the fetch counts only if its receipt agrees.
            report_receipt(slot, peer, fetch.receipt.is_complete(), cx);
            if !fetch.receipt.is_complete() {
                outcome = FetchOutcome::Failed;
            }
        }
        self.counters.fetches_failed += u64::from(outcome == FetchOutcome::Failed);
        match purpose {
            FetchPurpose::Pull(round) => self.pull_ended(slot, peer, round.id, outcome, cx),
            FetchPurpose::Push(round) => self.push_ended(slot, peer, round.id, outcome, cx),
            FetchPurpose::CatchUp => cx.queue_step(Step::CaughtUp(slot, peer, outcome)),
        }
    }

    /// Whether the session belongs to a fetch of a GC round, and not to an exchange.
    pub(crate) fn is_fetch(&self, session: u64) -> bool {
        self.fetches.contains_key(&session)
    }

    /// The peer of a fetch has answered.
    pub(crate) fn fetch_answered(
        &mut self,
        from: MemberNumber,
        slot: Option<Slot>,
        answer: Exchange,
        cx: &mut Context<'_>,
    ) {
        let session = answer.session();
        let is_needed = self.is_fetch_needed(session);
        let Some(RoundFetch { spec, progress_ms, fetch, receipt, has_sums }) = self.fetches.get_mut(&session)
        else {
            return;
        };
        let spec = *spec;
        if spec.peer != from || slot != Some(spec.slot) || !fetch.awaits_answer {
            return;
        }
        *progress_ms = cx.now.mono_ms;
        self.counters.fetched_bytes += answer.bytes() as u64;
        transfers::charge(answer.bytes(), cx);
        if !is_needed {
            return self.end_fetch(session, FetchOutcome::Failed, cx);
        }
        receipt.note_answer(&answer, cx.range_sums(spec.slot));
        match answer {
            // A duplicate must not start the lists again with other names.
            Exchange::SlotSums { .. } if *has_sums => return,
            Exchange::SlotSums { watermarks, sums, .. } => {
                *has_sums = true;
                let names = fetch.differing(watermarks, sums.as_deref(), cx);
                if let (Some(own), Some(theirs), Some(names)) = (cx.storage().sums(spec.slot), &sums, &names)
                {
                    receipt.note_sums([&own, theirs], cx.watermarks(spec.slot).watermark, names);
                }
                if names.as_ref().is_some_and(Vec::is_empty) {
                    return self.end_fetch(session, FetchOutcome::Complete, cx);
                }
                fetch.names = names.filter(|names| names.len() <= EXCHANGE_SUMS.get()).unwrap_or_default();
                let request = fetch.ask_keys(cx);
                return self.send_request(spec.peer, spec.slot, request, cx);
            }
            answer if answer.is_listing() => _ = fetch.compare(answer, cx),
            Exchange::Records { stamp, records, .. }
                if stamp.sender == spec.peer && spec.purpose.accepts(stamp.incarnation) =>
            {
                fetch.join(stamp, records, cx);
            }
            // The peer is too busy, cannot read something, or answers in another incarnation.
            _ => fetch.has_missed_records = true,
        }
        self.advance_fetch(session, cx);
    }

    /// Compares or joins this server's record of a key.
    pub(super) fn fetch_task(
        &mut self,
        session: u64,
        (slot, key): (Slot, &Bytes),
        task: FetchTask,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        // Nothing is joined for a round that has ended.
        if self.is_fetch_needed(session) || matches!(task, FetchTask::Compare { .. }) {
            let result = task.run(slot, key, current, SpaceUse::CatchUp, cx);
            if matches!(result, FetchResult::Same | FetchResult::Joined)
                && let Some(fetch) = self.fetches.get_mut(&session)
            {
                fetch.receipt.note_stored(key);
            }
            self.fetch_task_ended(session, result, cx);
        }
    }

    /// This server's record of a key could not be read.
    pub(crate) fn refused(&mut self, task: GcTask, error: LoadError, cx: &mut Context<'_>) {
        if let GcTask::Fetch(session, task) = task {
            self.fetch_task_ended(session, task.refused(error), cx);
        }
    }

    fn fetch_task_ended(&mut self, session: u64, result: FetchResult, cx: &mut Context<'_>) {
        let Some(RoundFetch { progress_ms, fetch, .. }) = self.fetches.get_mut(&session) else { return };
        *progress_ms = cx.now.mono_ms;
        fetch.task_ended(result);
        self.advance_fetch(session, cx);
    }

    /// Sends a request of a fetch.
    fn send_request(&mut self, peer: MemberNumber, slot: Slot, request: Exchange, cx: &mut Context<'_>) {
        self.fetches
            .get_mut(&request.session())
            .expect("only a running fetch asks")
            .receipt
            .note_request(&request);
        self.sent_bytes += request.bytes() as u64;
        cx.send(peer, Some(slot), 0, Body::Exchange(request));
    }

    /// Asks for what is needed next, or ends the fetch. Does nothing while an answer or the scheduler is awaited.
    fn advance_fetch(&mut self, session: u64, cx: &mut Context<'_>) {
        let RoundFetch { spec, fetch, progress_ms, .. } =
            self.fetches.get_mut(&session).expect("only a running fetch advances");
        if fetch.has_missed_records {
            return self.end_fetch(session, FetchOutcome::Failed, cx);
        }
        let may_wait = spec.purpose.is_paced() && cx.now.mono_ms < *progress_ms + EXCHANGE_WAIT_MS;
        if !fetch.is_idle() || may_wait && !transfers::may_step(cx) {
            return;
        }
        *progress_ms = cx.now.mono_ms;
        let (peer, slot) = (spec.peer, spec.slot);
        match fetch.ask_next(cx) {
            Some(request) => self.send_request(peer, slot, request, cx),
            None => self.end_fetch(session, FetchOutcome::Complete, cx),
        }
    }
}
