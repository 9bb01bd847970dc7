//! Answers the questions of other owners about one slot. Sums come from memory at once. Pulls wait in one queue, for the shard's budget
//! and for the disk. Apart from the audits, nothing is kept between two questions.

use super::{
    page::PageFill,
    read_ahead::ReadAhead,
    undecided::{BlockedOwners, Verdict},
};
use crate::{
    Knob,
    base::ids::{Lsn, MemberNumber},
    knob,
    limits::{EXCHANGE_SUMS, PULLS_QUEUED, PULLS_SERVED},
    local::replica::{Context, Partial, transfers},
    protocol::message::{Answer, Asker, Body, Declined, Exchange, Filter, ListEnd, Question, QuestionId},
    protocol::task::Task,
    records::storage::{JobId, Page},
    records::{slot::Slot, tree::RangeSums, version::Record},
};
use alloc::{
    borrow::Cow,
    collections::{BTreeMap, VecDeque},
};
use bytes::Bytes;

/// The last repair is noted for so many classes of slots. A repair in another slot of the class only lengthens a list.
const REPAIR_CLASSES: Knob<u16> = knob!(REPAIR_CLASSES, 1_021, 1..=4);

/// Who has asked, and about what.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub(crate) from: MemberNumber,
    pub(crate) id: QuestionId,
    pub(crate) asker: Asker,
    pub(crate) slot: Slot,
}

impl Asked {
    pub(crate) fn answer(self, answer: Answer, cx: &mut Context<'_>) {
        let mut lsn = Lsn(0);
        if self.asker == Asker::Rebuild {
            // The requester has lost its votes. So it must not become the only owner with the writes of a batch (rule R36).
            lsn = cx.acceptor().entered_lsn;
        } else {
            cx.replica.questions.sent_bytes += answer.bytes() as u64;
        }
        cx.answer(self.from, self.slot, lsn, Body::Exchange(Exchange::Answer { id: self.id, answer }));
    }

    /// Whether this server's copy may answer the question.
    fn check(self, question: &Question, cx: &Context<'_>) -> Result<(), Declined> {
        let Asked { from, asker, slot, .. } = self;
        let filter = if let Question::Pull(pull) = question { Some(&pull.filter) } else { None };
        let is_search =
            matches!(question, Question::Ranges(_)) || matches!(filter, Some(Filter::Sums { .. }));
        let is_rebuilding = Partial::has_new_copy(slot, cx) && cx.withholds(slot);
        let may_answer = match filter {
            _ if !cx.holds(slot) || !cx.layout_record.holders(slot).contains(&from) => false,
            Some(Filter::Buffer) => is_rebuilding,
            _ if is_rebuilding => return Err(Declined::Rebuilding),
            // During a removal the peer would fetch the flushed records that it has removed.
            _ if cx.withholds(slot) || cx.replica.removals.is_running(slot) => false,
            _ if asker == Asker::Rebuild => true,
            _ if cx.acceptor().may_lack_earlier_decision(slot) => false,
            // The peer would search the slot, only to find what this server has missed.
            _ => {
                !(asker == Asker::AntiEntropy
                    && is_search
                    && cx.replica.backlog.is_resyncing(slot, cx.now.mono_ms))
            }
        };
        if may_answer { Ok(()) } else { Err(Declined::Incomplete) }
    }
}

/// The questions of other owners that have no answer yet.
#[derive(Debug, Default)]
pub(crate) struct PullServer {
    /// Each question with the time of its arrival, in monotonic milliseconds.
    waiting: VecDeque<(Asked, Question, u64)>,
    reading: BTreeMap<JobId, (Asked, PageFill)>,
    /// By number, each with the count of its open lookups.
    looking_up: BTreeMap<u64, (Asked, PageFill, usize)>,
    /// The size of recent pages. One that is being read is expected to have it.
    average_bytes: Option<usize>,
    blocked: BlockedOwners,
    ahead: ReadAhead,
    /// For each class of slots, a number that rises with each repair and each restart.
    repairs: BTreeMap<u16, u64>,
}

impl PullServer {
    /// The layout has changed. Questions under the old layout get no answer.
    pub(crate) fn forget(&mut self) {
        *self = PullServer { repairs: core::mem::take(&mut self.repairs), ..PullServer::default() };
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Another owner's record was joined into a record of the slot.
    pub(crate) fn note_repair(&mut self, slot: Slot, cx: &mut Context<'_>) {
        self.repairs.insert(slot.number() % REPAIR_CLASSES.get(), cx.next_request_id());
    }

    fn repairs(&self, slot: Slot, cx: &Context<'_>) -> u64 {
        let last = self.repairs.get(&(slot.number() % REPAIR_CLASSES.get()));
        last.copied().unwrap_or(u64::from(cx.config.starts) << u32::BITS)
    }

    pub(crate) fn asked(&mut self, asked: Asked, question: Question, cx: &mut Context<'_>) {
        if asked.asker == Asker::Rebuild && !matches!(&question, Question::Pull(pull) if pull.after.is_some())
        {
            self.blocked.begin_pass(asked.from, asked.slot, cx.now.mono_ms);
        }
        if self.waiting.len() >= PULLS_QUEUED.get() {
            return asked.answer(Answer::Declined(Declined::Busy), cx);
        }
        match is_paced(asked, &question) {
            true => self.waiting.push_back((asked, question, cx.now.mono_ms)),
            false => self.waiting.push_front((asked, question, cx.now.mono_ms)),
        }
        self.serve_waiting(cx);
    }

    /// Serves the queue while the budget lasts.
    pub(crate) fn serve_waiting(&mut self, cx: &mut Context<'_>) {
        self.ahead.expire(cx.now.mono_ms);
        for _ in 0..self.waiting.len() {
            let reads = self.reading.len() + self.looking_up.len();
            let bytes = reads * self.average_bytes.unwrap_or(transfers::step_bytes(cx));
            let may_begin = |(asked, question, _): &mut (Asked, Question, u64)| match question {
                Question::Pull(_) if reads >= PULLS_SERVED.get() => false,
                _ => !is_paced(*asked, question) || transfers::may_read_beside(bytes, cx),
            };
            let Some((asked, question, arrived_ms)) = self.waiting.pop_front_if(may_begin) else { return };
            let may_be_undecided = asked.asker == Asker::Rebuild && cx.is_complete(asked.slot);
            let served =
                match may_be_undecided.then(|| self.blocked.judge(asked.from, asked.slot, arrived_ms, cx)) {
                    None | Some(Verdict::Serve) => self.serve(asked, question, cx),
                    Some(Verdict::Busy) => Err(Declined::Busy),
                    Some(Verdict::Wait) => {
                        self.waiting.push_back((asked, question, arrived_ms));
                        Ok(())
                    }
                };
            if let Err(why) = served {
                self.answer(asked, Answer::Declined(why), cx);
            }
        }
    }

    fn serve(&mut self, asked: Asked, question: Question, cx: &mut Context<'_>) -> Result<(), Declined> {
        let slot = asked.slot;
        asked.check(&question, cx)?;
        match question {
            Question::Sums(watermarks) => {
                cx.raise_watermarks(slot, watermarks);
                let sums = cx.storage().sums(slot).filter(|sums| sums.len() <= EXCHANGE_SUMS.get());
                let (stamp, repairs, sums) =
                    (cx.stamp(slot), self.repairs(slot, cx), sums.map(Cow::into_owned));
                self.answer(asked, Answer::Sums { stamp, repairs, sums }, cx);
            }
            Question::Ranges(names) => {
                let sums = |own: &RangeSums| {
                    Some((own.depth(), names.iter().map(|name| own.sum(*name)).collect::<Option<_>>()?))
                };
                let (depth, sums) = cx.range_sums(slot).and_then(sums).unwrap_or_default();
                self.answer(asked, Answer::Ranges { depth, sums }, cx);
            }
            Question::Pull(pull) => self.begin_page(asked, PageFill::new(slot, asked.from, *pull, cx), cx)?,
            Question::Roots(_) | Question::Slots(_) | Question::Sizes => unreachable!("they are about cells"),
        }
        Ok(())
    }

    fn begin_page(&mut self, asked: Asked, mut fill: PageFill, cx: &mut Context<'_>) -> Result<(), Declined> {
        if let Filter::Keys(keys) = &mut fill.pull.filter {
            let (number, keys) = (cx.next_request_id(), core::mem::take(keys));
            self.looking_up.insert(number, (asked, fill, keys.len() + 1));
            keys.into_iter().for_each(|key| cx.look_up(asked.slot, key, Task::Serve(number)));
            self.add_record(number, None, cx);
        } else if let Some((job, page)) = self.ahead.take(fill.transfer, fill.pull.after.as_ref(), cx) {
            self.reading.insert(job, (asked, fill));
            if let Some(page) = page {
                self.take_read(&page, cx);
            }
        } else {
            self.reading.insert(fill.begin(cx)?, (asked, fill));
        }
        Ok(())
    }

    /// A lookup for [`Filter::Keys`] has ended. `None`: the record cannot be read.
    pub(crate) fn looked_up(&mut self, number: u64, record: Option<(Bytes, Bytes)>, cx: &mut Context<'_>) {
        self.add_record(number, record, cx);
        self.serve_waiting(cx);
    }

    fn add_record(&mut self, number: u64, record: Option<(Bytes, Bytes)>, cx: &mut Context<'_>) {
        let Some((_, fill, open)) = self.looking_up.get_mut(&number) else { return };
        if let Some((key, record)) = record.filter(|(_, record)| !record.is_empty()) {
            fill.add_record(&key, &record);
        }
        *open -= 1;
        if *open == 0
            && let Some((asked, mut fill, _)) = self.looking_up.remove(&number)
        {
            fill.page.records.sort_unstable();
            let checked =
                if cx.withholds(asked.slot) { Err(Declined::Incomplete) } else { fill.check_length() };
            self.answer(asked, checked.map_or_else(Answer::Declined, |()| Answer::Page(fill.page)), cx);
        }
    }

    /// Returns false if the page was read for something else.
    pub(crate) fn paged(&mut self, read: &Page, cx: &mut Context<'_>) -> bool {
        let is_taken = self.take_read(read, cx);
        if is_taken {
            self.serve_waiting(cx);
        }
        is_taken || self.ahead.keep(read)
    }

    fn take_read(&mut self, read: &Page, cx: &mut Context<'_>) -> bool {
        let Some((asked, mut fill)) = self.reading.remove(&read.job) else { return false };
        let Asked { from, slot, asker, .. } = asked;
        match &mut fill.pull.filter {
            Filter::Sums { names, repairs, .. }
                if asker != Asker::AntiEntropy && *repairs != self.repairs(slot, cx) =>
            {
                names.clear()
            }
            // The scan may have passed many older records, which it does not return.
            Filter::Times { since, .. }
                if read.records.last().is_some_and(|(_, it)| Record::time_of(it) <= Some(*since)) =>
            {
                transfers::charge(transfers::step_bytes(cx), cx)
            }
            _ => {}
        }
        match fill.take(read, cx) {
            Ok(Some(job)) => _ = self.reading.insert(job, (asked, fill)),
            Ok(None) => {
                let voted_until_ms = self.blocked.voted_until_ms(from, slot, cx.now.mono_ms);
                if fill.pull.filter == Filter::All
                    && cx.acceptor().newest_uncommitted(slot, Some(voted_until_ms)).is_none()
                {
                    self.ahead.begin(&fill, cx);
                }
                self.answer(asked, Answer::Page(fill.page), cx);
            }
            Err(why) => self.answer(asked, Answer::Declined(why), cx),
        }
        true
    }

    fn answer(&mut self, asked: Asked, answer: Answer, cx: &mut Context<'_>) {
        if let Answer::Page(_) = &answer {
            let bytes = answer.bytes();
            self.average_bytes = Some((3 * self.average_bytes.unwrap_or(bytes) + bytes) / 4);
            transfers::charge_answer(asked.asker, &answer, cx);
        }
        let has_ended = match &answer {
            Answer::Page(page) => page.end == ListEnd::Complete,
            other => !matches!(other, Answer::Declined(_)),
        };
        if asked.asker == Asker::Rebuild && has_ended {
            self.blocked.end_pass(asked.from, asked.slot);
        }
        asked.answer(answer, cx);
    }
}

/// A GC round frees space, and sums cost nothing.
fn is_paced(asked: Asked, question: &Question) -> bool {
    asked.asker != Asker::Round && matches!(question, Question::Pull(_))
}
