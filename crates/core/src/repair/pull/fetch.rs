//! Fetches the records of a slot that a peer has and this server lacks. A fetch compares the sums, lists the digests in those that differ,
//! and pulls and joins the differing records. Its user may choose another filter instead.
//!
//! A fetch is complete only if every record that differed is joined, and its receipt agrees (rule R105).

use super::descent::Descent;
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{EXCHANGE_RECORDS, EXCHANGE_SUMS, RANGE_SPANS},
    local::audit::Receipt,
    local::replica::{Context, Current, Questions, Throttle, report_receipt},
    protocol::message::{
        Answer, Asker, Declined, Filter, ListEnd, Pull, PulledPage, Question, RepairVerdict, Stamp,
        StampedRecord, Watermarks,
    },
    protocol::task::{FetchId, FetchTask, Task},
    records::slot::Slot,
    records::storage::{LoadError, Refusal, SpaceUse},
    records::tree::{self, HashSpan, Sum},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use bytes::Bytes;

/// How often a fetch asks again for records whose stamp is below this server's watermarks.
const RETRIES: u8 = 8;

/// A part of repair that has fetches. The shard passes it their answers and lookups.
pub(crate) trait Fetches {
    /// `None` if the fetch has been dropped.
    fn fetch(&mut self, id: FetchId) -> Option<&mut Fetch>;

    /// The fetch waits for nothing any more.
    fn go_on(&mut self, id: FetchId, cx: &mut Context<'_>);

    fn answered(&mut self, id: FetchId, answer: Answer, cx: &mut Context<'_>) {
        if self.fetch(id).is_some_and(|fetch| fetch.take_answer(answer, cx)) {
            self.go_on(id, cx);
        }
    }

    /// Runs a task with this server's record of its key.
    fn run(
        &mut self,
        id: FetchId,
        task: FetchTask,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        if self.fetch(id).is_some() {
            let result = task.run(id, current, cx);
            self.task_ended(id, result, cx);
        }
    }

    fn task_ended(&mut self, id: FetchId, result: FetchResult, cx: &mut Context<'_>) {
        if self.fetch(id).is_some_and(|fetch| fetch.task_ended(result)) {
            self.go_on(id, cx);
        }
    }
}

/// Where [`Fetch::advance`] has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Progress {
    /// At an answer or a lookup. [`Fetches::go_on`] follows.
    Waiting,
    /// The user calls again after an answer or a tick.
    Throttled(Throttle),
    /// The sums differ. The user chooses a filter, or another call compares them again.
    Differs,
    /// Another call compares the sums again.
    Complete,
    /// Another call repeats the last question.
    Failed(Declined),
}

#[derive(Debug)]
enum Stage {
    /// The sums are to be asked for.
    Comparing,
    /// The peer's sums are to be compared.
    Summed(Option<Vec<Sum>>),
    Searching(Descent),
    Pulling {
        filter: Filter,
        after: Option<Bytes>,
    },
    Ended,
}

/// The result of a [`FetchTask`].
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum FetchResult {
    /// This server has the peer's record of the key, or one that includes it.
    Stored(Bytes),
    /// The record of this key and size must be pulled.
    Differs(Bytes, u32),
    /// It must be pulled again, because its stamp is below this server's watermarks.
    Outdated(Bytes, u32),
    Failed,
}

/// A fetch of one slot from one other owner.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) id: FetchId,
    stage: Stage,
    /// The names of the sums that have differed; empty if an owner does not know its sums.
    pub(crate) names: Vec<u64>,
    /// See [`Filter::Sums`].
    repairs: u64,
    /// The differing ranges that follow those of the filter.
    spans: VecDeque<HashSpan>,
    /// The end of the page whose records are being stored.
    end: Option<ListEnd<Bytes>>,
    /// The keys of that page whose records are still to be pulled, with their sizes.
    wanted: VecDeque<(Bytes, u32)>,
    /// How many of them the open question names.
    requested: usize,
    /// The size of the record that did not fit into the last page.
    needed_bytes: usize,
    /// How many answers and tasks are awaited.
    open: usize,
    retries: u8,
    failure: Option<Declined>,
    /// Anti-entropy goes on past a record that it cannot store: a full disk still takes deletes.
    has_skipped: bool,
    receipt: Receipt,
    pub(crate) pages: u64,
    /// See [`PulledPage::omitted`].
    pub(crate) omitted: u128,
}

impl Fetch {
    /// A fetch that begins by comparing the sums.
    pub(crate) fn new(asker: Asker, slot: Slot, peer: MemberNumber, cx: &mut Context<'_>) -> Fetch {
        Fetch {
            id: FetchId { asker, slot, peer, number: cx.next_request_id() },
            stage: Stage::Comparing,
            names: Vec::new(),
            repairs: 0,
            spans: VecDeque::new(),
            end: None,
            wanted: VecDeque::new(),
            requested: 0,
            needed_bytes: 0,
            open: 0,
            retries: RETRIES,
            failure: None,
            has_skipped: false,
            receipt: Receipt::default(),
            pages: 0,
            omitted: 0,
        }
    }

    /// Goes on by pulling what a filter covers.
    pub(crate) fn pull(&mut self, filter: Filter) {
        self.stage = Stage::Pulling { filter, after: None };
    }

    /// Goes on by listing what differs. A small slot also lists the records with a time above `above`.
    pub(crate) fn list(&mut self, above: Hlc, cx: &Context<'_>) {
        if cx.range_sums(self.id.slot).is_some() {
            self.stage = Stage::Searching(Descent::new(above));
        } else {
            self.list_sums(above);
        }
    }

    fn list_sums(&mut self, above: Hlc) {
        let names = if self.names.len() <= EXCHANGE_SUMS.get() { self.names.clone() } else { Vec::new() };
        self.pull(Filter::Sums { names, above, repairs: self.repairs });
    }

    fn list_next_spans(&mut self) {
        let spans = Vec::from_iter(self.spans.drain(..self.spans.len().min(RANGE_SPANS.get())));
        if spans.is_empty() { self.stage = Stage::Ended } else { self.pull(Filter::Spans(spans)) }
    }

    /// The filter whose pages are being pulled.
    pub(crate) fn filter(&self) -> Option<&Filter> {
        if let Stage::Pulling { filter, .. } = &self.stage { Some(filter) } else { None }
    }

    /// Whether an answer or a task is awaited.
    pub(crate) fn is_waiting(&self) -> bool {
        self.open > 0
    }

    /// Whether the next call of [`Fetch::advance`] compares the sums.
    pub(crate) fn has_sums(&self) -> bool {
        matches!(self.stage, Stage::Summed(_))
    }

    /// Like [`Fetch::advance`], and [lists](Fetch::list) what differs.
    pub(crate) fn advance_listing(&mut self, above: Hlc, cx: &mut Context<'_>) -> Progress {
        match self.advance(cx) {
            Progress::Differs => self.list(above, cx),
            other => return other,
        }
        self.advance(cx)
    }

    /// Asks the next question, if there is one and it may be asked.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> Progress {
        if self.open > 0 {
            return Progress::Waiting;
        }
        if let Some(why) = self.failure.take() {
            (self.end, self.retries) = (None, RETRIES);
            self.wanted.clear();
            return Progress::Failed(why);
        }
        if let Some(end) = self.end.take_if(|_| self.wanted.is_empty()) {
            match (end, &mut self.stage) {
                _ if cx.config.bug.is(Bug::CursorDropped) => self.stage = Stage::Ended,
                (ListEnd::More(last), Stage::Pulling { after, .. }) => *after = Some(last),
                _ => self.list_next_spans(),
            }
        }
        if let Stage::Summed(theirs) = &mut self.stage {
            let (slot, theirs) = (self.id.slot, theirs.take());
            let (own, watermark) = (cx.storage().sums(slot), cx.watermarks(slot).watermark);
            (self.stage, self.receipt) = (Stage::Comparing, Receipt::default());
            self.names.clear();
            let (Some(own), Some(theirs)) = (own, theirs) else { return Progress::Differs };
            self.names = tree::differing(&own, &theirs, watermark);
            self.receipt.note_sums([&own, &theirs], watermark, &self.names);
            if !self.names.is_empty() {
                return Progress::Differs;
            }
            self.stage = Stage::Ended;
        }
        if matches!(self.stage, Stage::Ended) {
            return self.close(cx);
        }
        Questions::admit(self.id, cx).map_or_else(Progress::Throttled, |()| self.ask(cx))
    }

    /// Rule R105: the fetch counts only if its receipt agrees.
    fn close(&mut self, cx: &mut Context<'_>) -> Progress {
        self.stage = Stage::Comparing;
        if core::mem::take(&mut self.has_skipped) {
            return Progress::Failed(Declined::Busy);
        }
        let is_complete = core::mem::take(&mut self.receipt).is_complete();
        report_receipt(self.id.slot, self.id.peer, is_complete, cx);
        if is_complete { Progress::Complete } else { Progress::Failed(Declined::Busy) }
    }

    fn ask(&mut self, cx: &mut Context<'_>) -> Progress {
        let watermarks = cx.watermarks(self.id.slot);
        let (bytes, most_bytes) = Questions::page_bytes(self.id.peer, cx);
        let mut known_bytes = core::mem::take(&mut self.needed_bytes);
        let question = match &self.stage {
            Stage::Searching(descent) => Question::Ranges(descent.names()),
            Stage::Pulling { filter, after } => {
                let (mut keys, mut wanted_bytes) = (Vec::new(), 0);
                for (key, size) in self.wanted.iter().take(EXCHANGE_RECORDS.get()) {
                    if wanted_bytes < bytes {
                        keys.push(key.clone());
                        wanted_bytes += *size as usize;
                    }
                }
                (self.requested, known_bytes) = (keys.len(), known_bytes.max(wanted_bytes));
                let (filter, after) = if keys.is_empty() {
                    (filter.clone(), after.clone())
                } else {
                    (Filter::Keys(keys), None)
                };
                // A record that is written meanwhile may grow.
                let most_bytes = most_bytes.max(known_bytes + known_bytes / 8) as u32;
                let (fetch, bytes) = (self.id.number, bytes as u32);
                Question::Pull(Box::new(Pull { fetch, watermarks, filter, after, bytes, most_bytes }))
            }
            _ => Question::Sums(watermarks),
        };
        self.receipt.note_question(&question);
        self.open = 1;
        Questions::ask(self.id, question, known_bytes, cx);
        Progress::Waiting
    }

    /// Takes the answer to the open question. Returns whether the fetch waits for nothing any more.
    pub(crate) fn take_answer(&mut self, answer: Answer, cx: &mut Context<'_>) -> bool {
        if let Some((stamp, records)) = self.take_records(answer, cx) {
            self.join(stamp, records, cx);
        }
        self.open == 0
    }

    /// Like [`Fetch::take_answer`], but leaves the records of a page to the caller. Each must be [joined](Fetch::join), or
    /// [stored](Fetch::add_tasks) in another way.
    pub(crate) fn take_records(
        &mut self,
        answer: Answer,
        cx: &mut Context<'_>,
    ) -> Option<(Stamp, Vec<(Bytes, Bytes)>)> {
        let FetchId { slot, peer, .. } = self.id;
        self.open = 0;
        self.receipt.note_answer(&answer, cx.range_sums(slot));
        match (answer, &mut self.stage) {
            (Answer::Sums { stamp, repairs, sums }, Stage::Comparing) => {
                cx.raise_watermarks(slot, Watermarks { fence: stamp.fence, watermark: stamp.watermark });
                (self.stage, self.repairs) = (Stage::Summed(sums), repairs);
            }
            (Answer::Ranges { depth, sums }, Stage::Searching(descent)) => {
                let above = descent.above;
                match descent.compare(cx.range_sums(slot), depth, &sums) {
                    Ok(None) => {}
                    Ok(Some(spans)) => {
                        self.spans = spans.into();
                        self.list_next_spans();
                    }
                    Err(_) => self.list_sums(above),
                }
            }
            (Answer::Page(page), Stage::Pulling { .. }) if page.stamp.sender == peer => {
                return Some((page.stamp, self.take_page(*page, cx)));
            }
            (Answer::Declined(Declined::TooLong(bytes)), _) => self.needed_bytes = bytes as usize,
            (Answer::Declined(why), _) => self.failure = Some(why),
            _ => self.failure = Some(Declined::Busy),
        }
        None
    }

    fn take_page(&mut self, page: PulledPage, cx: &mut Context<'_>) -> Vec<(Bytes, Bytes)> {
        let PulledPage { mut records, mut digests, end, omitted, .. } = page;
        if !records.is_sorted_by(|left, right| left.0 < right.0)
            || records.iter().any(|(key, _)| Slot::of(key) != self.id.slot)
        {
            self.failure = Some(Declined::Busy);
            return Vec::new();
        }
        if self.requested > 0 {
            let requested = Vec::from_iter(self.wanted.drain(..self.requested));
            let has_come = |key: &Bytes| records.binary_search_by(|(other, _)| other.cmp(key)).is_ok();
            if requested.iter().any(|(key, _)| has_come(key)) {
                self.wanted.extend(requested.into_iter().filter(|(key, _)| !has_come(key)));
            } else {
                // The peer has collected the records meanwhile, or cannot read them.
                self.miss();
            }
            return records;
        }
        if cx.config.bug.is(Bug::RecordNotStored) {
            _ = (records.pop(), digests.pop());
        }
        (self.end, self.omitted, self.pages) = (Some(end), omitted, self.pages + 1);
        for listed in digests {
            self.look_up(listed.key.clone(), FetchTask::Compare(listed), cx);
        }
        records
    }

    pub(crate) fn join(&mut self, stamp: Stamp, records: Vec<(Bytes, Bytes)>, cx: &mut Context<'_>) {
        for (key, record) in records {
            self.look_up(key.clone(), FetchTask::Join(key, StampedRecord { stamp, record }), cx);
        }
    }

    fn look_up(&mut self, key: Bytes, task: FetchTask, cx: &mut Context<'_>) {
        self.open += 1;
        cx.look_up(self.id.slot, key, Task::Fetch(Box::new((self.id, task))));
    }

    /// The user stores records itself, and calls [`Fetch::task_ended`] for each.
    pub(crate) fn add_tasks(&mut self, count: usize) {
        self.open += count;
    }

    /// Returns whether the fetch waits for nothing any more.
    pub(crate) fn task_ended(&mut self, result: FetchResult) -> bool {
        match result {
            FetchResult::Stored(key) => self.receipt.note_stored(&key),
            FetchResult::Differs(key, bytes) => self.wanted.push_back((key, bytes)),
            // The next question raises the peer's watermarks.
            FetchResult::Outdated(key, bytes) if self.retries > 0 => {
                self.retries -= 1;
                self.wanted.push_back((key, bytes));
            }
            FetchResult::Outdated(..) | FetchResult::Failed => self.miss(),
        }
        self.open -= 1;
        self.open == 0
    }

    fn miss(&mut self) {
        match self.id.asker {
            Asker::AntiEntropy => self.has_skipped = true,
            _ => self.failure = Some(Declined::Busy),
        }
    }
}

impl FetchTask {
    /// Compares or joins this server's record of the key.
    pub(crate) fn run(
        self,
        id: FetchId,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) -> FetchResult {
        let is_needed = matches!(id.asker, Asker::Round | Asker::CatchUp);
        let usage = if is_needed { SpaceUse::CatchUp } else { SpaceUse::Data };
        let has_no_room = |key| cx.storage().admits_for(usage.for_key(key)) == Err(Refusal::DiskFull);
        match (self, current) {
            (FetchTask::Compare(listed), Ok(current))
                if (cx.item(id.slot, &listed.key, &current.record).digest >> 64) as u64 == listed.digest =>
            {
                FetchResult::Stored(listed.key)
            }
            // The tombstone here may replace the value, and then the join needs no room.
            (FetchTask::Compare(listed), Ok(current))
                if current.record.hi > Hlc::ZERO && !current.record.has_value() =>
            {
                FetchResult::Differs(listed.key, listed.bytes)
            }
            // A full disk would have the value sent again and again.
            (FetchTask::Compare(listed), _) if listed.bytes > 0 && has_no_room(&listed.key) => {
                FetchResult::Failed
            }
            // A damaged record counts as a missing one, though only a rebuild repairs it.
            (FetchTask::Compare(listed), Ok(_) | Err(LoadError::Damaged)) => {
                FetchResult::Differs(listed.key, listed.bytes)
            }
            (FetchTask::Join(key, record), Ok(current)) => {
                let bytes = (key.len() + record.record.len()) as u32;
                match cx.join_records(id.slot, &key, &[record], current, usage) {
                    Ok(_) => FetchResult::Stored(key),
                    Err(RepairVerdict::Again { .. }) => FetchResult::Outdated(key, bytes),
                    Err(_) => FetchResult::Failed,
                }
            }
            (_, Err(_)) => FetchResult::Failed,
        }
    }
}
