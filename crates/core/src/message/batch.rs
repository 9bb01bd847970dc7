//! The messages about batches: proposals for several keys of a slot (rules R49 to R54).

use super::{OpId, Stamp, Watermarks};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::{Actor, Dot, MemberNumber},
    limits::{
        BATCH_KEY_BYTES, BATCH_KEY_MS, BATCH_KEYS, LARGE_KEYS_PER_MS, SMALL_BATCH_BYTES, SMALL_BATCH_KEYS,
        STORED_KEY_BYTES,
    },
    varint::{Malformed, Reader, put_bytes, put_u64},
    version::Write,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// The *origin* of a batch: its first proposal. The batch keeps it when it is proposed again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BatchId {
    /// The dot of the writes in the first proposal.
    pub dot: Dot,
    /// The first proposer. Two proposers may use the same number for different keys.
    pub proposer: MemberNumber,
}

/// One proposal for several keys of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// See [`BatchId`].
    pub origin: BatchId,
    /// The GC watermark under which it is proposed.
    pub watermark: Hlc,
    /// The keys that are only read.
    pub reads: Vec<Bytes>,
    /// At least one write. All have the same dot and time.
    pub writes: Vec<Arc<Write>>,
}

impl Batch {
    /// The dot of its writes, which holds the number of the proposal.
    pub fn dot(&self) -> Dot {
        self.writes[0].dot
    }

    /// The keys that it writes, and then those that it only reads.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> + Clone {
        self.writes.iter().map(|write| &write.key).chain(&self.reads)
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
        let BatchId { dot: Dot { actor, counter }, proposer } = self.origin;
        let origin = [actor.member.0.into(), actor.incarnation.into(), counter, proposer.0.into()];
        origin.into_iter().chain([self.watermark.0, self.reads.len() as u64]).for_each(|it| put_u64(out, it));
        self.reads.iter().for_each(|key| put_bytes(out, key));
        put_u64(out, self.writes.len() as u64);
        self.writes.iter().for_each(|write| write.encode(out));
    }

    /// Reads what [`Batch::encode`] has written.
    pub fn decode(reader: &mut Reader) -> Result<Batch, Malformed> {
        let actor = Actor { member: MemberNumber(reader.u32()?), incarnation: reader.u32()? };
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
            first.dot.actor.decides() && writes.iter().all(|write| write.dot == first.dot)
        });
        if is_sound { Ok(Batch { origin, watermark, reads, writes }) } else { Err(Malformed) }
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
        origin: Option<BatchId>,
    },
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
    /// Paxos prepare and accept in one (rule R57). Any answer but `Stored` and `Refused` says that the owner never accepts this proposal.
    Attached {
        /// The prepare.
        question: Arc<KeysQuestion>,
        /// Accepted only if the owner's report would confirm the question.
        batch: Arc<Batch>,
    },
    /// The sender has a large change for the slot (rule R58). Not acknowledged, and valid under any layout.
    Reserve {
        /// False ends the reservation.
        is_active: bool,
        /// Requests that the receiver has forwarded, and whose deadlines the sender has extended.
        extended: Vec<OpId>,
    },
}

impl BatchRequest {
    /// The batch that the request carries.
    pub fn batch(&self) -> Option<&Arc<Batch>> {
        match self {
            BatchRequest::Accept(batch) | BatchRequest::Attached { batch, .. } => Some(batch),
            BatchRequest::Commit { batch, .. } => batch.as_ref(),
            BatchRequest::Ask(_) | BatchRequest::Release { .. } | BatchRequest::Reserve { .. } => None,
        }
    }

    /// Whether the request gets an answer. Such a request is valid only under one layout.
    pub(crate) fn is_answered(&self) -> bool {
        !matches!(self, BatchRequest::Release { .. } | BatchRequest::Reserve { .. })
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
    /// `None` for a proposal of one key.
    pub origin: Option<BatchId>,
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
    /// For [`Purpose::Fetch`] with an origin.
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
    /// The batch is accepted, or committed, and that is on the owner's disk.
    Stored,
    /// The owner lacks the batch that a commit names, or cannot accept an attached batch.
    NotHeld,
    /// The owner has promised, accepted or learned a higher number.
    Preempted {
        /// That number.
        number: u64,
    },
    /// The owner cannot take part at the moment, or holds another proposal.
    Refused,
}
