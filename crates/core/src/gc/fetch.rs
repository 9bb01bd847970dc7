//! Fetches for GC rounds and for layout changes, a few at a time. A failed fetch voids its round.

use super::GarbageCollector;
use crate::{
    audit::FetchReceipt,
    fetch::{Fetch, FetchResult},
    hlc::Hlc,
    ids::MemberNumber,
    limits::{EXCHANGE_SUMS, ROUND_FETCH_MS, ROUND_FETCHES},
    message::{Body, Exchange},
    replica::{Context, Current, report_receipt},
    slot::Slot,
    storage::{LoadError, SpaceUse},
    task::{FetchTask, GcTask, Step},
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Which side of a GC round fetches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FetchPurpose {
    /// The coordinator fetches what an owner has.
    Pull,
    /// An owner fetches what the coordinator has.
    Push,
    /// A new owner fetches the records of an old owner, for a layout change and not for a round.
    CatchUp,
}

/// What a GC round has to fetch, and from which peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct FetchSpec {
    pub(super) slot: Slot,
    pub(super) peer: MemberNumber,
    /// The incarnation in which the peer takes part in the round; `None` if there is no round.
    pub(super) incarnation: Option<u32>,
    /// The time to which the round raises the GC watermark.
    pub(super) upto: Hlc,
    pub(super) round: u64,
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
        let mut fetch = Fetch::new(session, spec.slot, Some(spec.upto));
        let ask = fetch.ask_sums(cx);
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
        self.ask(spec.peer, spec.slot, ask, cx);
    }

    /// Fetches the records of a slot that an old owner has and this server lacks. The result is [`Step::CaughtUp`].
    pub(crate) fn catch_up(&mut self, slot: Slot, peer: MemberNumber, cx: &mut Context<'_>) {
        // All keys are compared, not only the keys in differing sums: without a write fence, a late
        // write can move a key to another sum meanwhile.
        let (purpose, upto) = (FetchPurpose::CatchUp, Hlc::ZERO);
        self.fetch(FetchSpec { slot, peer, incarnation: None, upto, round: 0, purpose }, cx);
    }

    /// Time passed: fails stalled fetches and starts queued ones.
    pub(super) fn fetches_tick(&mut self, cx: &mut Context<'_>) {
        let late = |fetch: &RoundFetch| fetch.progress_ms + ROUND_FETCH_MS < cx.now.mono_ms;
        let open = self.fetches.iter();
        let late: Vec<u64> = open.filter(|(_, fetch)| late(fetch)).map(|(&session, _)| session).collect();
        late.into_iter().for_each(|session| self.end_fetch(session, false, cx));
        // A fetch in a large slot may take longer than a round may last.
        let running = self.fetches.values().map(|fetch| fetch.spec);
        for spec in running.filter(|spec| self.is_needed(spec)).collect::<Vec<_>>() {
            match spec.purpose {
                FetchPurpose::Pull => self.renew_round(spec.slot, cx),
                FetchPurpose::Push => self.renew_participation(spec.slot, cx),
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
        lost.into_iter().for_each(|session| self.end_fetch(session, false, cx));
    }

    fn is_needed(&self, spec: &FetchSpec) -> bool {
        match spec.purpose {
            FetchPurpose::Pull => self.pulls(spec.slot, spec.round),
            FetchPurpose::Push => self.is_pushed(spec.slot, spec.peer, spec.round),
            FetchPurpose::CatchUp => true,
        }
    }

    fn is_fetch_needed(&self, session: u64) -> bool {
        self.fetches.get(&session).is_some_and(|fetch| self.is_needed(&fetch.spec))
    }

    /// Ends a fetch. If it has failed, its round is void.
    fn end_fetch(&mut self, session: u64, mut ok: bool, cx: &mut Context<'_>) {
        let fetch = self.fetches.remove(&session).expect("only a running fetch ends");
        let FetchSpec { slot, peer, round, purpose, .. } = fetch.spec;
        if ok {
            // Rule R105.
            ok = fetch.receipt.is_complete();
            report_receipt(slot, peer, ok, cx);
        }
        self.counters.failed_fetches += u64::from(!ok);
        match purpose {
            FetchPurpose::Pull => self.pulled(slot, peer, round, ok, cx),
            FetchPurpose::Push => self.pushed(slot, peer, round, ok, cx),
            FetchPurpose::CatchUp => cx.queue_step(Step::CaughtUp(slot, peer, ok)),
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
        if spec.peer != from || slot != Some(spec.slot) || !fetch.asked {
            return;
        }
        *progress_ms = cx.now.mono_ms;
        self.counters.bytes += answer.bytes() as u64;
        if !is_needed {
            return self.end_fetch(session, false, cx);
        }
        receipt.note_answer(&answer, cx.range_sums(spec.slot));
        match answer {
            // A duplicate must not start the lists again with other names.
            Exchange::SlotSums { .. } if *has_sums => return,
            Exchange::SlotSums { watermarks, sums, .. } => {
                *has_sums = true;
                let names = fetch.differing(watermarks, sums.as_deref(), cx);
                if let (Some(own), Some(theirs), Some(names)) = (cx.sums(spec.slot), &sums, &names) {
                    receipt.note_sums([&own, theirs], cx.watermarks(spec.slot).watermark, names);
                }
                if names.as_ref().is_some_and(Vec::is_empty) {
                    return self.end_fetch(session, true, cx);
                }
                fetch.names = names.filter(|names| names.len() <= EXCHANGE_SUMS.get()).unwrap_or_default();
                let ask = fetch.ask_keys(cx);
                return self.ask(spec.peer, spec.slot, ask, cx);
            }
            answer if answer.is_listing() => _ = fetch.compare(answer, cx),
            Exchange::Records { stamp, records, .. }
                if stamp.sender == spec.peer && spec.incarnation.is_none_or(|it| it == stamp.incarnation) =>
            {
                fetch.join(stamp, records, cx);
            }
            // The peer is too busy, cannot read something, or answers in another incarnation.
            _ => fetch.incomplete = true,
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
            if let (FetchResult::Same | FetchResult::Joined, Some(fetch)) =
                (&result, self.fetches.get_mut(&session))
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
    fn ask(&mut self, peer: MemberNumber, slot: Slot, ask: Exchange, cx: &mut Context<'_>) {
        self.fetches.get_mut(&ask.session()).expect("only a running fetch asks").receipt.note_request(&ask);
        self.counters.sent_bytes += ask.bytes() as u64;
        cx.send(peer, Some(slot), 0, Body::Exchange(ask));
    }

    /// Asks for what is needed next, or ends the fetch. Does nothing while an answer is awaited.
    fn advance_fetch(&mut self, session: u64, cx: &mut Context<'_>) {
        let RoundFetch { spec, fetch, .. } =
            self.fetches.get_mut(&session).expect("only a running fetch advances");
        if fetch.incomplete {
            return self.end_fetch(session, false, cx);
        }
        if !fetch.is_idle() {
            return;
        }
        let (peer, slot) = (spec.peer, spec.slot);
        match fetch.ask_next(cx) {
            Some(ask) => self.ask(peer, slot, ask, cx),
            None => self.end_fetch(session, true, cx),
        }
    }
}
