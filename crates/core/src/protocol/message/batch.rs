//! The messages about batches: Paxos proposals for keys of one slot.

use super::{OpId, Stamp, Watermarks};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    bug::Bug,
    limits::{
        BATCH_KEY_BYTES, BATCH_KEY_MS, BATCH_KEYS, LARGE_KEYS_PER_MS, SMALL_BATCH_BYTES, SMALL_BATCH_KEYS,
        STORED_KEY_BYTES,
    },
    records::version::Write,
    time::hlc::Hlc,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// Begins a batch with a predecessor. Other batches begin with a member number.
const CHAINED: u64 = 1 << 32;

/// How many proposal numbers one ballot covers. Small, so that the numbers do not run ahead of the clock.
pub(crate) const PROPOSALS_PER_BALLOT: u64 = 256;

/// The ballot under which a proposal with this number is made.
#[inline]
pub(crate) fn ballot_of(number: u64) -> u64 {
    number - number % PROPOSALS_PER_BALLOT
}

/// The *origin* of a batch: its first proposal. The batch keeps it when it is proposed again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BatchId {
    /// The dot of the writes in the first proposal.
    pub dot: Dot,
    /// The first proposer. Two proposers may use the same number for different keys.
    pub proposer: MemberNumber,
}

/// One proposal for one or more keys of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// See [`BatchId`].
    pub origin: BatchId,
    /// A decided batch of the same proposer that a majority may not have entered yet (rule R73). Only a first proposal has one.
    pub predecessor: Option<BatchId>,
    /// The GC watermark under which it is proposed.
    pub watermark: Hlc,
    /// The keys that are only read.
    pub reads: Vec<Bytes>,
    /// At least one write. All have the same dot and time.
    pub writes: Vec<Arc<Write>>,
}

impl Batch {
    /// The first proposal of a batch that writes one key, and reads no other.
    pub(crate) fn of_one(proposer: MemberNumber, watermark: Hlc, write: Write) -> Batch {
        let origin = BatchId { dot: write.dot, proposer };
        Batch {
            origin,
            predecessor: None,
            watermark,
            reads: Vec::new(),
            writes: alloc::vec![Arc::new(write)],
        }
    }

    /// The dot of its writes, which holds the number of the proposal.
    pub fn dot(&self) -> Dot {
        self.writes[0].dot
    }

    /// The keys that it writes, and then those that it only reads.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> + Clone {
        self.writes.iter().map(|write| &write.key).chain(&self.reads)
    }

    /// Its write of a key.
    pub(crate) fn write_of(&self, key: &Bytes) -> Option<&Arc<Write>> {
        self.writes.binary_search_by(|write| write.key.cmp(key)).ok().map(|at| &self.writes[at])
    }

    /// The length of its keys and values.
    pub(crate) fn bytes(&self) -> usize {
        self.keys().map(Bytes::len).chain(self.writes.iter().map(|write| write.value_bytes())).sum()
    }

    /// How long a busy owner may work on the batch in one round, in milliseconds.
    pub(crate) fn work_ms(&self) -> u64 {
        work_ms(self.key_count().max(self.bytes() / BATCH_KEY_BYTES))
    }

    pub(crate) fn key_count(&self) -> usize {
        self.writes.len() + self.reads.len()
    }

    /// Whether the batch is large (rule R58), if a small one has at most `small_keys`.
    pub(crate) fn is_large(&self, small_keys: usize) -> bool {
        self.key_count() > small_keys || self.bytes() > SMALL_BATCH_BYTES
    }

    /// Appends the form in messages and on disk.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        self.writes.iter().for_each(|write| write.encode(out));
    }

    /// Appends what precedes the writes.
    pub(crate) fn encode_head(&self, out: &mut Vec<u8>) {
        if let Some(predecessor) = self.predecessor {
            put_u64(out, CHAINED);
            put_u64(out, predecessor.dot.counter);
        }
        let BatchId { dot: Dot { actor, counter }, proposer } = self.origin;
        let origin = [actor.member.0.into(), actor.incarnation.into(), counter, proposer.0.into()];
        origin.into_iter().chain([self.watermark.0, self.reads.len() as u64]).for_each(|it| put_u64(out, it));
        self.reads.iter().for_each(|key| put_bytes(out, key));
        put_u64(out, self.writes.len() as u64);
    }

    /// Reads what [`Batch::encode`] has written.
    pub fn decode(reader: &mut Reader) -> Result<Batch, Malformed> {
        let (predecessor, member) = match reader.u64()? {
            CHAINED => (Some(reader.u64()?), reader.u32()?),
            member => (None, u32::try_from(member).or(Err(Malformed))?),
        };
        let actor = Actor { member: MemberNumber(member), incarnation: reader.u32()? };
        let dot = Dot { actor, counter: reader.u64()? };
        let (origin, watermark) =
            (BatchId { dot, proposer: MemberNumber(reader.u32()?) }, Hlc(reader.u64()?));
        let count =
            |reader: &mut Reader| reader.u64().ok().filter(|it| *it <= BATCH_KEYS as u64).ok_or(Malformed);
        let key = |reader: &mut Reader| reader.bytes().ok().filter(|it| it.len() <= STORED_KEY_BYTES);
        let reads =
            (0..count(reader)?).map(|_| key(reader).ok_or(Malformed)).collect::<Result<Vec<_>, _>>()?;
        let writes = (0..count(reader)?).map(|_| Write::decode(reader).map(Arc::new));
        let writes = writes.collect::<Result<Vec<_>, _>>()?;
        let is_sound = writes.first().is_some_and(|first| {
            first.dot.actor.decides()
                && writes.iter().all(|write| write.dot == first.dot)
                && predecessor.is_none_or(|counter| counter < dot.counter && first.dot == dot)
        });
        let predecessor = predecessor.map(|counter| BatchId { dot: Dot { actor, counter }, ..origin });
        if is_sound { Ok(Batch { origin, predecessor, watermark, reads, writes }) } else { Err(Malformed) }
    }
}

/// A batch in which some values are deltas against the proposer's records (rule R81).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompressedBatch {
    /// The batch with the deltas in place of the values.
    pub outline: Arc<Batch>,
    /// The positions of the writes that have a delta.
    pub deltas: Vec<u32>,
}

impl From<&Arc<Batch>> for CompressedBatch {
    fn from(batch: &Arc<Batch>) -> CompressedBatch {
        CompressedBatch { outline: Arc::clone(batch), deltas: Vec::new() }
    }
}

fn work_ms(keys: usize) -> u64 {
    let small = keys.min(SMALL_BATCH_KEYS);
    small as u64 * BATCH_KEY_MS + (keys - small) as u64 / LARGE_KEYS_PER_MS
}

/// Why a proposer asks about keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// To answer requests that write nothing. No promise is given.
    Read,
    /// Paxos prepare, for a new batch.
    Prepare {
        /// The ballot.
        ballot: u64,
    },
    /// Paxos prepare, for a proposal without a known decision. The digests are ignored.
    Settle {
        /// The ballot.
        ballot: u64,
    },
    /// To get the records before a proposal is dropped. No promise is given.
    Fetch {
        /// The batch whose [`BatchFate`] is wanted.
        origin: BatchId,
    },
    /// Paxos prepare, for the next batch of a chain (rule R73).
    PrepareNext {
        /// The ballot.
        ballot: u64,
        /// See [`Batch::predecessor`].
        predecessor: BatchId,
    },
    /// Like `Read`, for requests that are ordered before a batch of the asker (rule R80).
    ReadBefore {
        /// The asker has not declared it decided.
        undecided: BatchId,
    },
}

impl Purpose {
    /// The prepare of a new batch.
    pub(crate) fn prepare(ballot: u64, predecessor: Option<BatchId>) -> Purpose {
        predecessor
            .map_or(Purpose::Prepare { ballot }, |predecessor| Purpose::PrepareNext { ballot, predecessor })
    }

    /// The ballot that is to be promised.
    pub(crate) fn ballot(self) -> Option<u64> {
        match self {
            Purpose::Prepare { ballot }
            | Purpose::PrepareNext { ballot, .. }
            | Purpose::Settle { ballot } => Some(ballot),
            Purpose::Read | Purpose::ReadBefore { .. } | Purpose::Fetch { .. } => None,
        }
    }

    /// Whether the question checks the records of a run.
    pub(crate) fn checks_run(self) -> bool {
        !matches!(self, Purpose::Settle { .. } | Purpose::Fetch { .. })
    }
}

/// A question about some keys of a slot. The answer is a [`KeysReport`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeysQuestion {
    /// Why it is asked.
    pub purpose: Purpose,
    /// The proposer's watermarks for the slot.
    pub watermarks: Watermarks,
    /// Each key with the digest of the proposer's record.
    pub keys: Vec<(Bytes, u128)>,
}

impl KeysQuestion {
    /// The prepare of an attached batch of one key, which was computed from a record with this digest.
    pub(crate) fn of_one(write: &Write, watermarks: Watermarks, digest: u128) -> KeysQuestion {
        let purpose = Purpose::Prepare { ballot: ballot_of(write.dot.counter) };
        KeysQuestion { purpose, watermarks, keys: alloc::vec![(write.key.clone(), digest)] }
    }
}

/// Asks whether an owner has the proposer's copy of a whole slot (rule R114). The answer is [`BatchAnswer::Compared`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotCheck {
    /// The proposer's watermarks for the slot.
    pub watermarks: Watermarks,
    /// The root of its digest tree at that GC watermark.
    pub root: u128,
    /// The batch on whose first proposal it awaits votes. The reads are ordered before this batch.
    pub undecided: Option<BatchId>,
    /// The proposer asks for a lease (rule R115).
    pub wants_lease: bool,
}

/// The result of a [`SlotCheck`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotVerdict {
    /// The owner has the same records, and no proposal is in the way.
    Same,
    /// The roots differ at the same GC watermark.
    Differs,
    /// A proposal, a layout change, another GC watermark or unknown sums leave the question open.
    Unclear,
    /// Like [`SlotVerdict::Same`], and the owner has granted a lease.
    Granted,
}

/// What a proposer asks of an owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchRequest {
    /// See [`KeysQuestion`].
    Ask(Arc<KeysQuestion>),
    /// Paxos accept.
    Accept(Arc<Batch>),
    /// The batch is decided: its writes enter the records.
    Commit {
        /// Its origin.
        origin: BatchId,
        /// The dot under which it was decided.
        dot: Dot,
        /// `None` for an owner that probably holds the batch.
        batch: Option<Arc<Batch>>,
    },
    /// A majority has all writes of the batch. Not acknowledged, and valid under any layout.
    Release {
        /// Its origin.
        origin: BatchId,
        /// The dot under which it was decided.
        dot: Dot,
    },
    /// The sender has a large change for the slot (rule R58). Not acknowledged, and valid under any layout.
    Reserve {
        /// False ends the reservation.
        is_active: bool,
        /// Requests that the receiver has forwarded, and whose deadlines the sender has extended.
        extended: Vec<OpId>,
    },
    /// An `Accept` that may have deltas. With a question it is prepare and accept in one (rule R57): then any answer but `Checked`,
    /// `Stored` and `Refused` says that the owner never accepts this proposal. An owner that lacks the base of a delta answers `NotHeld`.
    Offer {
        /// The prepare. The batch is accepted only if the owner's report would confirm it.
        question: Option<Arc<KeysQuestion>>,
        /// The proposal.
        batch: CompressedBatch,
        /// An owner that accepts first answers [`BatchAnswer::Checked`].
        reports_check: bool,
    },
    /// The first proposal of a batch is decided. Not acknowledged, and valid under any layout.
    Decided {
        /// The batch.
        origin: BatchId,
        /// The batch has one key, and no chain follows: the owner drops it as soon as it has entered it (rule R122).
        is_last: bool,
    },
    /// See [`SlotCheck`].
    Check(SlotCheck),
}

impl BatchRequest {
    /// The batch that the request carries. Its values may be deltas.
    pub fn batch(&self) -> Option<&Arc<Batch>> {
        match self {
            BatchRequest::Accept(batch) => Some(batch),
            BatchRequest::Commit { batch, .. } => batch.as_ref(),
            BatchRequest::Offer { batch, .. } => Some(&batch.outline),
            BatchRequest::Ask(_)
            | BatchRequest::Check(_)
            | BatchRequest::Decided { .. }
            | BatchRequest::Release { .. }
            | BatchRequest::Reserve { .. } => None,
        }
    }

    /// Whether the request gets an answer. Such a request is valid only under one layout.
    pub(crate) fn is_answered(&self) -> bool {
        !matches!(
            self,
            BatchRequest::Decided { .. } | BatchRequest::Release { .. } | BatchRequest::Reserve { .. }
        )
    }

    /// How long a busy owner may work on the request, in milliseconds.
    pub(crate) fn work_ms(&self) -> u64 {
        match self {
            BatchRequest::Ask(question) => work_ms(question.keys.len()),
            other => other.batch().map_or(0, |batch| batch.work_ms()),
        }
    }
}

/// A proposal that an owner holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct HeldProposal {
    /// Its dot.
    pub dot: Dot,
    /// Its batch.
    pub origin: BatchId,
    /// The time of its writes.
    pub time: Hlc,
}

/// Whether an owner has been told that a batch is decided.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchFate {
    /// It has.
    Committed,
    /// It has certainly acknowledged no commit of the batch.
    NotCommitted,
    /// It does not remember so far back.
    Forgotten,
}

/// What an owner knows of the keys in a [`KeysQuestion`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeysReport {
    /// The state of its slot.
    pub stamp: Stamp,
    /// The highest proposal that it holds for any of the keys.
    pub held: Option<HeldProposal>,
    /// The latest decided write in any of the records.
    pub decided: Option<Dot>,
    /// Its records that differ from the digests, among the first `covered` keys. Empty if a held proposal makes them useless.
    pub records: Vec<(Bytes, Bytes)>,
    /// Less than the number of keys if further records would not fit.
    pub covered: u32,
    /// For [`Purpose::Fetch`].
    pub fate: BatchFate,
}

impl KeysReport {
    /// Whether the owner has the proposer's records, and holds no proposal (rule R50).
    pub(crate) fn confirms(&self, question: &KeysQuestion, bug: Bug) -> bool {
        self.stamp.watermark == question.watermarks.watermark
            && (self.held.is_none() || bug.is(Bug::OpenProposalIgnored))
            && (self.records.is_empty() || bug.is(Bug::BaseNotAgreed))
    }
}

/// An owner's answer to a [`BatchRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchAnswer {
    /// The answer to a question, with the promise if one was asked for.
    Report(KeysReport),
    /// The request is done, and that is on the disk. The code says `ACCEPTED` for a vote, and `COMMITTED` for a commit.
    Stored,
    /// The owner does not hold the batch. The code says `DECLINED` for a vote, and `BATCH_MISSING` for a commit.
    NotHeld,
    /// The owner has promised, accepted or learned a higher number.
    Preempted {
        /// That number.
        number: u64,
    },
    /// The owner cannot take part at the moment, or holds another proposal.
    Refused,
    /// The owner has confirmed the check of an attached batch. Its vote follows after the sync (rule R74).
    Checked,
    /// The answer to [`Purpose::Settle`] of an owner that keeps a predecessor for one of the keys (rule R73).
    ReportInChain {
        /// It is decided, and the report must not count for settling it.
        predecessor: BatchId,
        /// The report.
        report: KeysReport,
    },
    /// The answer to a [`SlotCheck`].
    Compared {
        /// The state of the owner's slot.
        stamp: Stamp,
        /// What it has found.
        verdict: SlotVerdict,
    },
}
