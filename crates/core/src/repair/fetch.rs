//! Fetches the records of a slot that a peer has and this server lacks: lists the keys in differing sums, compares
//! their digests, and joins the differing records. An anti-entropy exchange has a fetch for each differing slot, a GC
//! round for each differing owner. The caller sends the requests and sets their pace.
//!
//! The fetch of a GC round is **strict**: it succeeds only if every record that differs is joined (rule R7). Its lists
//! also contain every key written after the round's instant, whichever sum the key is in: a write or a repair may have
//! moved it from a sum that differs to one that was equal.
//!
//! In a large slot the keys are those of the differing ranges instead. No key moves between ranges.

mod descent;

use crate::{
    bug::Bug,
    limits::EXCHANGE_RECORDS,
    local::replica::{Context, Current},
    protocol::message::{Exchange, ListEnd, RepairVerdict, Stamp, StampedRecord, Watermarks},
    protocol::task::{ExchangeTask, FetchTask, GcTask, Task},
    records::slot::Slot,
    records::storage::{LoadError, SpaceUse},
    records::tree::{self, Sum, UnreadSpans},
    time::hlc::Hlc,
};
use alloc::{
    boxed::Box,
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use bytes::Bytes;
use descent::Descent;

/// How often a strict fetch asks again for records whose stamp is below this server's watermarks.
const RETRIES: u8 = 8;

/// Whether a fetch may miss records.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FetchMode {
    /// For anti-entropy: a later exchange finds what was missed.
    BestEffort,
    /// For GC rounds and layout changes. Keys with a write after `above` are listed whichever sum they are in.
    Strict { above: Hlc },
}

impl FetchMode {
    pub(crate) fn is_strict(self) -> bool {
        matches!(self, FetchMode::Strict { .. })
    }
}

/// A fetch of one slot from one other owner.
#[derive(Debug)]
pub(crate) struct Fetch {
    session: u64,
    slot: Slot,
    mode: FetchMode,
    /// The names of the sums that differ; empty: all keys are compared.
    pub(crate) names: Vec<u64>,
    pub(crate) awaits_answer: bool,
    /// How many tasks have not ended yet.
    tasks: usize,
    /// Keys whose records are still to be requested.
    to_request: VecDeque<Bytes>,
    /// Keys whose records were requested.
    requested: BTreeSet<Bytes>,
    unlisted: Unlisted,
    /// The number that the next answer about ranges must have. Such an answer does not name its ranges.
    step: u64,
    retries: u8,
    /// A record of the other owner could not be compared or joined. A strict fetch has failed then.
    pub(crate) has_missed_records: bool,
}

/// The keys that the peer has yet to list.
#[derive(Debug)]
enum Unlisted {
    /// The list is complete, or has not begun.
    Nothing,
    /// Those in the differing sums, after a key or from the start.
    Keys { after: Option<Bytes> },
    /// Those in the differing ranges, which are not known yet.
    Searching(Descent),
    /// Those in these ranges.
    Spans(UnreadSpans),
    /// Those with a time in this span. The peer sends their records at once.
    Newer { since: Hlc, until: Hlc, after: Option<Bytes> },
}

/// The result of a [`FetchTask`].
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum FetchResult {
    /// Both owners have the same record.
    Same,
    /// The records of this key differ.
    Differs(Bytes),
    /// The record was joined.
    Joined,
    /// The record of this key was not joined: its stamp is below this server's watermarks.
    Outdated(Bytes),
    /// The record could not be compared or joined.
    Failed,
}

impl Fetch {
    pub(crate) fn new(session: u64, slot: Slot, mode: FetchMode) -> Fetch {
        Fetch {
            session,
            slot,
            mode,
            names: Vec::new(),
            awaits_answer: false,
            tasks: 0,
            to_request: VecDeque::new(),
            requested: BTreeSet::new(),
            unlisted: Unlisted::Nothing,
            step: 0,
            retries: if mode.is_strict() { RETRIES } else { 0 },
            has_missed_records: false,
        }
    }

    /// The request for the sums.
    pub(crate) fn ask_sums(&mut self, cx: &Context<'_>) -> Exchange {
        self.awaits_answer = true;
        let watermarks = cx.watermarks(self.slot);
        Exchange::Sums { session: self.session, watermarks, watch: self.mode.is_strict() }
    }

    /// Raises this server's watermarks to the peer's, and returns the names of the differing sums;
    /// `None` if either side does not know its sums.
    pub(crate) fn differing(
        &self,
        watermarks: Watermarks,
        theirs: Option<&[Sum]>,
        cx: &mut Context<'_>,
    ) -> Option<Vec<u64>> {
        cx.raise_watermarks(self.slot, watermarks);
        let watermark = cx.slot_meta(self.slot).watermark;
        Some(tree::differing(&cx.storage().sums(self.slot)?, theirs?, watermark))
    }

    /// The first request after the sums.
    pub(crate) fn ask_keys(&mut self, cx: &Context<'_>) -> Exchange {
        self.unlisted = match cx.range_sums(self.slot).is_some() {
            true => Unlisted::Searching(Descent::new()),
            false => Unlisted::Keys { after: None },
        };
        self.ask_unlisted(cx).expect("nothing is listed yet")
    }

    /// The first request for the records with a time above `since`, up to `until`.
    pub(crate) fn ask_newer(&mut self, since: Hlc, until: Hlc, cx: &Context<'_>) -> Exchange {
        self.unlisted = Unlisted::Newer { since, until, after: None };
        self.ask_unlisted(cx).expect("nothing is listed yet")
    }

    /// Joins an answer to [`Fetch::ask_newer`], and returns the size of its records in bytes. A repeated answer is ignored.
    pub(crate) fn join_newer(&mut self, answer: Exchange, cx: &mut Context<'_>) -> usize {
        let Exchange::NewerRecords { step, stamp, records, end, .. } = answer else { return 0 };
        let Unlisted::Newer { after, .. } = &mut self.unlisted else { return 0 };
        if step != self.step {
            return 0;
        }
        match end {
            ListEnd::More(last) => *after = Some(last),
            ListEnd::Complete => self.unlisted = Unlisted::Nothing,
        }
        (self.awaits_answer, self.tasks) = (false, records.len());
        self.begin_joins(stamp, records, cx)
    }

    fn ask_unlisted(&mut self, cx: &Context<'_>) -> Option<Exchange> {
        let session = self.session;
        let request = match &self.unlisted {
            Unlisted::Keys { after } => Exchange::Keys {
                session,
                names: self.names.clone(),
                after: after.clone(),
                above: match self.mode {
                    FetchMode::Strict { above } => Some(above),
                    FetchMode::BestEffort => None,
                },
            },
            Unlisted::Searching(descent) => {
                self.step += 1;
                Exchange::Ranges { session, step: self.step, names: descent.names() }
            }
            Unlisted::Spans(spans) if !spans.is_empty() => {
                self.step += 1;
                Exchange::RangeKeys { session, step: self.step, spans: spans.front() }
            }
            &Unlisted::Newer { since, until, ref after } => {
                self.step += 1;
                let watermarks = cx.watermarks(self.slot);
                Exchange::Newer { session, step: self.step, watermarks, since, until, after: after.clone() }
            }
            Unlisted::Spans(_) | Unlisted::Nothing => return None,
        };
        self.awaits_answer = true;
        Some(request)
    }

    /// Compares range sums or a list of keys with this server's. Returns the number of keys. A repeated answer is ignored.
    pub(crate) fn compare(&mut self, answer: Exchange, cx: &mut Context<'_>) -> usize {
        let mut keys = match (answer, &mut self.unlisted) {
            (Exchange::KeyList { keys, end, .. }, Unlisted::Keys { .. }) if self.requested.is_empty() => {
                self.unlisted = match end {
                    ListEnd::More(last) => Unlisted::Keys { after: Some(last) },
                    ListEnd::Complete => Unlisted::Nothing,
                };
                keys
            }
            (Exchange::RangeSums { step, depth, sums, .. }, Unlisted::Searching(descent))
                if step == self.step =>
            {
                if let Some(unlisted) = descent.compare(cx.range_sums(self.slot), depth, &sums) {
                    self.unlisted = unlisted;
                }
                Vec::new()
            }
            (Exchange::RangeList { step, keys, end, .. }, Unlisted::Spans(spans)) if step == self.step => {
                spans.advance(end);
                keys
            }
            _ => return 0,
        };
        if cx.config.bug.is(Bug::CursorDropped) && !keys.is_empty() {
            self.unlisted = Unlisted::Nothing;
        }
        if cx.config.bug.is(Bug::RecordNotStored) {
            keys.pop();
        }
        self.step += 1;
        (self.awaits_answer, self.tasks) = (false, keys.len());
        for (key, digest) in keys {
            self.look_up(key.clone(), FetchTask::Compare { key, digest }, cx);
        }
        self.tasks
    }

    /// Joins the requested records, and returns their size in bytes.
    pub(crate) fn join(&mut self, stamp: Stamp, records: Vec<(Bytes, Bytes)>, cx: &mut Context<'_>) -> usize {
        let mut requested = core::mem::take(&mut self.requested);
        let records: Vec<_> = records.into_iter().filter(|(key, _)| requested.remove(key)).collect();
        (self.awaits_answer, self.tasks) = (false, records.len());
        if records.is_empty() {
            // The other owner has collected the records meanwhile, or cannot read them.
            self.has_missed_records |= self.mode.is_strict() || !requested.is_empty();
            return 0;
        }
        // Records that did not fit into the answer are requested again.
        self.to_request.extend(requested);
        self.begin_joins(stamp, records, cx)
    }

    fn begin_joins(&self, stamp: Stamp, records: Vec<(Bytes, Bytes)>, cx: &mut Context<'_>) -> usize {
        let bytes = records.iter().map(|(key, record)| key.len() + record.len()).sum();
        for (key, record) in records {
            self.look_up(key, FetchTask::Join(StampedRecord { stamp, record }), cx);
        }
        bytes
    }

    fn look_up(&self, key: Bytes, task: FetchTask, cx: &mut Context<'_>) {
        let task = match self.mode {
            FetchMode::Strict { .. } => Task::Gc(Box::new(GcTask::Fetch(self.session, task))),
            FetchMode::BestEffort => Task::Exchange(Box::new(ExchangeTask::Fetch(self.session, task))),
        };
        cx.look_up(self.slot, key, task);
    }

    /// A task has ended.
    pub(crate) fn task_ended(&mut self, result: FetchResult) {
        self.tasks = self.tasks.saturating_sub(1);
        match result {
            FetchResult::Same | FetchResult::Joined => {}
            FetchResult::Differs(key) => self.to_request.push_back(key),
            // The next request raises the peer's watermarks.
            FetchResult::Outdated(key) if self.retries > 0 => {
                self.retries -= 1;
                self.to_request.push_back(key);
            }
            FetchResult::Outdated(_) | FetchResult::Failed => self.has_missed_records = true,
        }
    }

    /// Whether the fetch waits neither for an answer nor for a task.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks == 0 && !self.awaits_answer
    }

    /// The next request of an idle fetch; `None` at its end.
    pub(crate) fn ask_next(&mut self, cx: &Context<'_>) -> Option<Exchange> {
        if self.to_request.is_empty() {
            return self.ask_unlisted(cx);
        }
        let count = self.to_request.len().min(EXCHANGE_RECORDS.get());
        let keys: Vec<Bytes> = self.to_request.drain(..count).collect();
        self.requested = keys.iter().cloned().collect();
        self.awaits_answer = true;
        Some(Exchange::Want { session: self.session, watermarks: cx.watermarks(self.slot), keys })
    }
}

impl FetchTask {
    /// Compares or joins this server's record of the key.
    pub(crate) fn run(
        self,
        slot: Slot,
        key: &Bytes,
        current: Current,
        usage: SpaceUse,
        cx: &mut Context<'_>,
    ) -> FetchResult {
        match self {
            FetchTask::Compare { digest, .. } => {
                let own = cx.item(slot, key, &current.record).digest;
                if (own >> 64) as u64 == digest {
                    FetchResult::Same
                } else {
                    FetchResult::Differs(key.clone())
                }
            }
            FetchTask::Join(record) => match cx.join_records(slot, key, &[record], current, usage) {
                Ok(_) => FetchResult::Joined,
                Err(RepairVerdict::Again { .. }) => FetchResult::Outdated(key.clone()),
                Err(_) => FetchResult::Failed,
            },
        }
    }

    /// This server's record cannot or must not be read.
    pub(crate) fn refused(self, error: LoadError) -> FetchResult {
        match self {
            // A damaged record counts as a missing one, though only a rebuild repairs it.
            FetchTask::Compare { key, .. } if error == LoadError::Damaged => FetchResult::Differs(key),
            _ => FetchResult::Failed,
        }
    }
}
