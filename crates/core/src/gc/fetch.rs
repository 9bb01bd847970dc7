//! Fetches for GC rounds and for changes of the layout, a few at a time. If one fails, its round is void.

use super::Collector;
use crate::{
    fetch::{Fetch, FetchResult},
    hlc::Hlc,
    ids::MemberNumber,
    limits::{EXCHANGE_SUMS, ROUND_FETCH_MS, ROUND_FETCHES},
    message::Exchange,
    replica::{Context, Current},
    slot::Slot,
    storage::{LoadError, SpaceUse},
    task::{CollectTask, FetchTask, Step},
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Which side of a GC round fetches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// The coordinator fetches what an owner has.
    Pull,
    /// An owner fetches what the coordinator has.
    Push,
    /// A new owner fetches what an old one has, for a change of the layout and not for a round.
    CatchUp,
}

/// What a GC round has to fetch, and from which peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Fetching {
    pub(super) slot: Slot,
    pub(super) peer: MemberNumber,
    /// The incarnation in which the peer takes part in the round; `None` if there is no round.
    pub(super) incarnation: Option<u32>,
    /// The time to which the round raises the GC watermark.
    pub(super) upto: Hlc,
    pub(super) round: u64,
    pub(super) purpose: Purpose,
}

/// A fetch under way.
#[derive(Debug)]
pub(super) struct RoundFetch {
    what: Fetching,
    moved_ms: u64,
    fetch: Fetch,
}

impl Collector {
    /// Begins a fetch, or queues it while too many others are under way.
    pub(super) fn fetch(&mut self, what: Fetching, cx: &mut Context<'_>) {
        if self.fetches.len() >= ROUND_FETCHES {
            return self.queue.push_back(what);
        }
        let session = cx.name();
        let mut fetch = Fetch::new(session, what.slot, Some(what.upto));
        let ask = fetch.ask_sums(cx);
        self.fetches.insert(session, RoundFetch { what, moved_ms: cx.now.mono_ms, fetch });
        self.tally.fetches += 1;
        self.ask(what.peer, what.slot, ask, cx);
    }

    /// Fetches all that an old owner of a slot has and this server lacks. The result is [`Step::CaughtUp`].
    pub(crate) fn catch_up(&mut self, slot: Slot, peer: MemberNumber, cx: &mut Context<'_>) {
        // All keys are compared, not only those in sums that differ: no write fence keeps late writes from moving a key
        // from one sum to another meanwhile.
        let (purpose, upto) = (Purpose::CatchUp, Hlc::ZERO);
        self.fetch(Fetching { slot, peer, incarnation: None, upto, round: 0, purpose }, cx);
    }

    /// Time passed: fails the fetches that make no progress, and begins queued ones.
    pub(super) fn fetches_tick(&mut self, cx: &mut Context<'_>) {
        let late = |fetch: &RoundFetch| fetch.moved_ms + ROUND_FETCH_MS < cx.now.mono_ms;
        let open = self.fetches.iter();
        let late: Vec<u64> = open.filter(|(_, fetch)| late(fetch)).map(|(&session, _)| session).collect();
        late.into_iter().for_each(|session| self.fetch_ends(session, false, cx));
        while self.fetches.len() < ROUND_FETCHES
            && let Some(what) = self.queue.pop_front()
        {
            if self.still_wanted(&what) {
                self.fetch(what, cx);
            }
        }
    }

    pub(super) fn fail_fetches_from(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        let open = self.fetches.iter();
        let lost: Vec<u64> =
            open.filter(|(_, fetch)| fetch.what.peer == peer).map(|(&session, _)| session).collect();
        lost.into_iter().for_each(|session| self.fetch_ends(session, false, cx));
    }

    fn still_wanted(&self, what: &Fetching) -> bool {
        match what.purpose {
            Purpose::Pull => self.pulls(what.slot, what.round),
            Purpose::Push => self.is_pushed(what.slot, what.peer, what.round),
            Purpose::CatchUp => true,
        }
    }

    fn is_fetch_wanted(&self, session: u64) -> bool {
        self.fetches.get(&session).is_some_and(|fetch| self.still_wanted(&fetch.what))
    }

    /// Ends a fetch. If it has failed, its round is void.
    fn fetch_ends(&mut self, session: u64, well: bool, cx: &mut Context<'_>) {
        let Some(fetch) = self.fetches.remove(&session) else { return };
        self.tally.failed_fetches += u64::from(!well);
        let Fetching { slot, peer, round, purpose, .. } = fetch.what;
        match purpose {
            Purpose::Pull => self.pulled(slot, peer, round, well, cx),
            Purpose::Push => self.pushed(slot, peer, round, well, cx),
            Purpose::CatchUp => cx.leave(Step::CaughtUp(slot, peer, well)),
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
        let wanted = self.is_fetch_wanted(session);
        let Some(RoundFetch { what, moved_ms, fetch }) = self.fetches.get_mut(&session) else { return };
        let what = *what;
        if what.peer != from || slot != Some(what.slot) || !fetch.asked {
            return;
        }
        *moved_ms = cx.now.mono_ms;
        self.tally.bytes += answer.bytes() as u64;
        if !wanted {
            return self.fetch_ends(session, false, cx);
        }
        match answer {
            Exchange::SlotSums { lines, sums, .. } => {
                let names = fetch.differing(lines, sums, cx);
                if names.as_ref().is_some_and(Vec::is_empty) {
                    return self.fetch_ends(session, true, cx);
                }
                fetch.names = names.filter(|names| names.len() <= EXCHANGE_SUMS).unwrap_or_default();
                let ask = fetch.ask_keys(None);
                return self.ask(what.peer, what.slot, ask, cx);
            }
            Exchange::KeyList { keys, upto, .. } => fetch.compare(keys, upto, cx),
            Exchange::Records { stamp, records, .. }
                if stamp.sender == what.peer && what.incarnation.is_none_or(|it| it == stamp.incarnation) =>
            {
                fetch.join(stamp, records, cx);
            }
            // The peer is too busy, cannot read something, or answers in another incarnation.
            _ => fetch.incomplete = true,
        }
        self.fetch_on(session, cx);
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
        if self.is_fetch_wanted(session) || matches!(task, FetchTask::Compare { .. }) {
            let result = task.run(slot, key, current, SpaceUse::CatchUp, cx);
            self.fetch_task_ended(session, result, cx);
        }
    }

    /// This server's record of a key could not be read.
    pub(crate) fn refused(&mut self, task: CollectTask, error: LoadError, cx: &mut Context<'_>) {
        if let CollectTask::Fetch(session, task) = task {
            self.fetch_task_ended(session, task.refused(error), cx);
        }
    }

    fn fetch_task_ended(&mut self, session: u64, result: FetchResult, cx: &mut Context<'_>) {
        let Some(RoundFetch { moved_ms, fetch, .. }) = self.fetches.get_mut(&session) else { return };
        *moved_ms = cx.now.mono_ms;
        fetch.task_ended(result);
        self.fetch_on(session, cx);
    }

    /// Asks for what is needed next, or ends the fetch. Does nothing while an answer is awaited.
    fn fetch_on(&mut self, session: u64, cx: &mut Context<'_>) {
        let Some(RoundFetch { what, fetch, .. }) = self.fetches.get_mut(&session) else { return };
        if fetch.incomplete {
            return self.fetch_ends(session, false, cx);
        }
        if !fetch.is_idle() {
            return;
        }
        let (peer, slot) = (what.peer, what.slot);
        match fetch.ask_next(cx) {
            Some(ask) => self.ask(peer, slot, ask, cx),
            None => self.fetch_ends(session, true, cx),
        }
    }
}
