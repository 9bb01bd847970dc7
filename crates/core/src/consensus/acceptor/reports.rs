//! An owner's promises, and its reports on the keys of a question (rules R50, R73 and R80).

use crate::{
    base::ids::{Actor, Lsn, MemberNumber},
    bug::Bug,
    limits::REPORTED_RECORDS,
    local::replica::proposals::Acceptor,
    local::replica::proposals::decision::may_answer_early,
    local::replica::proposals::loaded::{BoundedLoader, NotLoaded, load, prefetch},
    local::replica::proposals::placeholders::Placeholders,
    local::replica::proposals::table::Accepted,
    local::replica::proposals::{Leases, held},
    local::replica::{Context, Current, key_hash, size},
    protocol::message::{BatchAnswer, BatchFate, BatchId, HeldProposal, KeysQuestion, KeysReport, Purpose},
    protocol::request::Level,
    records::key::is_flush_marker,
    records::slot::Slot,
    records::version::Record,
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// An answer with the log position that it relies on.
pub(crate) type Answered = Result<(Lsn, BatchAnswer), NotLoaded>;

pub(super) const REFUSED: Answered = Ok((Lsn(0), BatchAnswer::Refused));

pub(super) fn preempted(number: u64) -> Answered {
    Ok((Lsn(0), BatchAnswer::Preempted { number }))
}

/// The highest number that was decided for any of these records under the present layout.
pub(super) fn highest_decided<'r>(records: impl Iterator<Item = &'r Record>, cx: &Context<'_>) -> u64 {
    let actor = Actor::decider(cx.layout.epoch());
    records.map(|record| record.seen.top(actor)).max().unwrap_or(0)
}

/// The names of keys in the table of promises.
pub(super) fn hashes<'k>(keys: impl Iterator<Item = &'k Bytes>, cx: &Context<'_>) -> Vec<u64> {
    keys.map(|key| key_hash(&cx.layout.spec().digest_key, key)).collect()
}

/// Promises a ballot for the keys with these hashes. Rule R30: what is proposed already has more room in the table than a new run, so that
/// proposals that are being settled do not push each other out.
pub(super) fn promise_all(hashes: &[u64], ballot: u64, to: MemberNumber, is_new: bool, cx: &mut Context<'_>) {
    let most = cx.config.capacity.promises + if is_new { 0 } else { 2 * crate::limits::PROPOSALS };
    for &hash in hashes {
        // A refusal means that this ballot is promised already, or that the table has just forgotten keys with it.
        let _promised = cx.replica.acceptor.promises.give(hash, ballot, to, most);
    }
}

/// Why an owner gives no promise.
enum NoPromise {
    /// The ballot is beyond the persisted range of the clock, so a restart could break the promise.
    ClockNotReserved,
    /// The owner has granted a lease to another proposer (rule R115).
    Granted,
    /// The owner has promised, accepted or learned this number.
    Preempted(u64),
}

/// A question at this owner.
#[derive(Clone, Copy)]
pub(super) struct Asked<'q> {
    pub(super) from: MemberNumber,
    pub(super) slot: Slot,
    pub(super) question: &'q KeysQuestion,
}

impl<'q> Asked<'q> {
    pub(super) fn keys(self) -> impl Iterator<Item = &'q Bytes> + Clone {
        self.question.keys.iter().map(|(key, _)| key)
    }

    /// Answers the question. A promise is given for all keys or for none.
    pub(super) fn answer(self, cx: &mut Context<'_>) -> Answered {
        let Asked { from, slot, question } = self;
        // An owner that is barred from voting still settles what it holds, and needs its own records for that.
        let settles = from == cx.config.me && !question.purpose.checks_run();
        if !(Acceptor::may_vote(slot, cx)
            || settles && cx.replica.acceptor.is_barred(slot) && cx.holds(slot) && !cx.withholds(slot))
        {
            return REFUSED;
        }
        let records = self.load(cx)?;
        let (lsn, answer) = self.report(&records, cx);
        // If the question is about a predecessor, that batch or its successor holds each of the keys.
        match (answer, self.keys().next().and_then(|key| held::predecessor_at(slot, key, cx))) {
            (BatchAnswer::Report(report), Some(predecessor))
                if matches!(question.purpose, Purpose::Settle { .. }) =>
            {
                Ok((lsn, BatchAnswer::ReportInChain { predecessor, report }))
            }
            (answer, _) => Ok((lsn, answer)),
        }
    }

    /// The records of the keys.
    pub(super) fn load(self, cx: &mut Context<'_>) -> Result<Vec<Current>, NotLoaded> {
        // Rule R5: raise the watermarks first, then read.
        cx.raise_watermarks(self.slot, self.question.watermarks);
        prefetch(self.slot, self.keys(), cx);
        let mut records = BoundedLoader::load_all(self.slot, self.keys(), cx)?;
        // The report has the first records that differ.
        let (mut bytes, mut loads) = (0, Ok(()));
        for ((key, digest), current) in self.question.keys.iter().zip(&mut records) {
            if Placeholders::of(cx).is_in(&current.record)
                && bytes < crate::limits::REPORT_BYTES as i64
                && cx.layout.spec().digest_key.digest(self.slot, key, &current.record) != *digest
            {
                bytes += size::of_record(key, &current.record);
                loads = load(self.slot, key, cx).map(|whole| *current = whole).and(loads);
            }
        }
        loads.map(|()| records)
    }

    /// The answer, and the log position that it relies on.
    pub(super) fn report(self, records: &[Current], cx: &mut Context<'_>) -> (Lsn, BatchAnswer) {
        let Asked { from, slot, question } = self;
        let (held, held_lsn) = self.highest_held(cx);
        match self.promise(held, records.iter().map(|it| &it.record), cx) {
            Ok(()) => {}
            Err(NoPromise::ClockNotReserved | NoPromise::Granted) => return (Lsn(0), BatchAnswer::Refused),
            Err(NoPromise::Preempted(number)) => return (Lsn(0), BatchAnswer::Preempted { number }),
        }
        if question.purpose.checks_run() && held.is_some() {
            self.keys().for_each(|key| held::note_blocker(slot, key, cx));
        }
        let has_records = match question.purpose {
            // Rule R122: the base of a later batch of one key may be on this owner's disk alone.
            Purpose::Settle { .. } => {
                question.keys.len() == 1
                    && from != cx.config.me
                    && held.is_some()
                    && !cx.config.bug.is(Bug::BaseNotReported)
                    || cx.config.bug.is(Bug::FetchFromPromises)
            }
            Purpose::Fetch { .. } => from != cx.config.me,
            _ => held.is_none() || cx.config.bug.is(Bug::OpenProposalIgnored),
        };
        let fate = match question.purpose {
            Purpose::Fetch { origin } => cx.replica.acceptor.commits.fate(slot, origin),
            _ => BatchFate::Forgotten,
        };
        let decided = records.iter().filter_map(|current| current.record.last_decided()).max();
        let (covered, stamp) = (records.len() as u32, cx.stamp(slot));
        let mut report = KeysReport { stamp, held, decided, records: Vec::new(), covered, fate };
        if has_records {
            add_differing(&mut report, slot, &question.keys, records, cx);
        }
        let lsn = self.relies_on(records.iter().map(|it| (&it.record, it.lsn)), cx);
        (lsn.max(held_lsn), BatchAnswer::Report(report))
    }

    /// The highest proposal that conflicts with the question, and the highest log position of such proposals.
    fn highest_held(self, cx: &Context<'_>) -> (Option<HeldProposal>, Lsn) {
        let is_entered = |origin| cx.replica.acceptor.held.unentered(self.slot, origin).is_none();
        let is_ignored = |held: HeldProposal| match (self.question.purpose, held.origin) {
            (Purpose::PrepareNext { predecessor, .. }, origin) => {
                origin == predecessor && held::is_entered(self.slot, origin, cx)
            }
            (Purpose::ReadBefore { undecided }, origin) if origin == undecided => held.dot == origin.dot,
            (Purpose::Read | Purpose::ReadBefore { .. }, origin) => is_entered(origin),
            _ => false,
        };
        // In a chain all entries are of one batch, and to see that is faster than to search for each key.
        let all = cx.replica.acceptor.proposals.of_slot(self.slot);
        if all.len() <= 8 * self.question.keys.len()
            && all.chunk_by(|a, b| a.origin == b.origin).all(|same| is_ignored(same[0].proposal()))
        {
            return (None, Lsn(0));
        }
        let is_read = matches!(self.question.purpose, Purpose::Read | Purpose::ReadBefore { .. });
        let entries = self.keys().filter_map(|key| cx.replica.acceptor.proposals.get(self.slot, key));
        // Every run of a namespace reads the flush marker, so otherwise each batch would be in the way of all reads at the other owners.
        let only_reads_marker = |it: &Accepted| is_read && it.is_learned && is_flush_marker(&it.write.key);
        let obstacles = entries.filter(|it| !is_ignored(it.proposal()) && !only_reads_marker(it));
        obstacles.fold((None, Lsn(0)), |(held, lsn), it| (held.max(Some(it.proposal())), lsn.max(it.lsn)))
    }

    /// Gives the promise, if the question asks for one.
    fn promise<'r>(
        self,
        held: Option<HeldProposal>,
        records: impl Iterator<Item = &'r Record>,
        cx: &mut Context<'_>,
    ) -> Result<(), NoPromise> {
        let Some(ballot) = self.question.purpose.ballot() else { return Ok(()) };
        if !cx.clock.covers(Hlc(ballot)) {
            cx.clock.need(Hlc(ballot), cx.now);
            return Err(NoPromise::ClockNotReserved);
        }
        if !Leases::admit(self.from, self.slot, cx) {
            return Err(NoPromise::Granted);
        }
        let hashes = hashes(self.keys(), cx);
        let promised = hashes.iter().map(|hash| cx.replica.acceptor.promises.of(*hash));
        let rivals =
            promised.filter(|promise| *promise != (ballot, Some(self.from))).map(|(number, _)| number);
        let accepted = held.map(|it| it.dot).filter(|dot| dot.actor == Actor::decider(cx.layout.epoch()));
        let highest =
            rivals.chain(accepted.map(|dot| dot.counter)).fold(highest_decided(records, cx), u64::max);
        if highest >= ballot {
            return Err(NoPromise::Preempted(highest));
        }
        promise_all(&hashes, ballot, self.from, self.question.purpose.checks_run(), cx);
        Ok(())
    }

    /// The log position up to which these records must be durable.
    fn relies_on<'r>(self, records: impl Iterator<Item = (&'r Record, Lsn)>, cx: &Context<'_>) -> Lsn {
        let answerable = cx.answerable();
        let awaited = records.filter(|(record, lsn)| *lsn > answerable && !self.survives_crash(record, cx));
        awaited.map(|(_, lsn)| lsn).max().unwrap_or_default()
    }

    /// Whether a record has nothing but a write of one of the sender's batches, and a crash of this owner cannot undo that write.
    fn survives_crash(self, record: &Record, cx: &Context<'_>) -> bool {
        let Some((_, dot)) = record.mark else { return false };
        let origin = BatchId { dot, proposer: self.from };
        let decision = cx.replica.acceptor.commits.of(self.slot, origin);
        let is_released = decision.released.is_some();
        decision.time == Some(record.hi)
            && record.versions.iter().all(|version| version.dot == dot)
            && match self.question.purpose {
                Purpose::Prepare { .. } => is_released,
                Purpose::PrepareNext { predecessor, .. } => is_released || origin == predecessor,
                Purpose::Read | Purpose::ReadBefore { .. } => {
                    is_released || may_answer_early(self.slot, Level::MAJORITY, cx)
                }
                Purpose::Settle { .. } | Purpose::Fetch { .. } => false,
            }
    }
}

/// The fast path of a proposer's question to itself, about records that it has just read. False: it must ask in the usual way.
pub(crate) fn confirms_own<'r>(
    slot: Slot,
    question: &KeysQuestion,
    records: impl Iterator<Item = (&'r Record, Lsn)> + Clone,
    cx: &mut Context<'_>,
) -> bool {
    let asked = Asked { from: cx.config.me, slot, question };
    Acceptor::may_vote(slot, cx)
        && cx.replica.acceptor.inbox.is_idle(slot)
        && asked.highest_held(cx).0.is_none()
        // Rule R122: a batch of one key replaces its base, so the copy at the owner that checks it is enough.
        && (question.keys.len() == 1 && question.purpose.ballot().is_some() || cx.may_answer(asked.relies_on(records.clone(), cx)))
        && asked.promise(None, records.map(|(record, _)| record), cx).is_ok()
}

fn add_differing(
    report: &mut KeysReport,
    slot: Slot,
    keys: &[(Bytes, u128)],
    own: &[Current],
    cx: &Context<'_>,
) {
    let mut bytes = 0;
    for (at, ((key, digest), current)) in keys.iter().zip(own).enumerate() {
        if cx.layout.spec().digest_key.digest(slot, key, &current.record) == *digest {
            continue;
        }
        bytes += key.len() + current.encoded.len();
        if (bytes > crate::limits::REPORT_BYTES || report.records.len() >= REPORTED_RECORDS.get())
            && !report.records.is_empty()
            || Placeholders::of(cx).is_in(&current.record)
        {
            report.covered = at as u32;
            return;
        }
        report.records.push((key.clone(), current.encoded.clone()));
    }
}
