//! Messages with which one owner finds out what it lacks, and pulls it from another: for anti-entropy, resyncs, GC rounds, layout
//! changes and rebuilds. The slot is in the enclosing message.

use super::{ListEnd, Stamp};
use crate::{
    records::tree::{HashSpan, Sum},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// Write fence and GC watermark of a slot at one owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermarks {
    /// The write fence.
    pub fence: Hlc,
    /// The GC watermark.
    pub watermark: Hlc,
}

/// A question or its answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Exchange {
    /// A question.
    Ask {
        /// The answer repeats it.
        id: QuestionId,
        /// What the asking owner needs the answer for.
        asker: Asker,
        /// What it wants to know.
        question: Question,
    },
    /// The only answer to a question.
    Answer {
        /// That of the question.
        id: QuestionId,
        /// The content.
        answer: Answer,
    },
}

/// Names a question.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct QuestionId {
    /// The asking server never uses a number twice.
    pub number: u64,
    /// Its monotonic time when it asked. So an answer shows how slow the link is, even if it comes too late.
    pub asked_ms: u64,
}

/// The part of repair that asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Asker {
    /// Anti-entropy, or a resync.
    AntiEntropy,
    /// A GC round. It frees space, so it waits for no budget.
    Round,
    /// A new owner, before the old ones give the slot up.
    CatchUp,
    /// An owner without a copy.
    Rebuild,
}

/// What an owner asks another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Question {
    /// Whether the roots of the slots of a cell that both servers own have this total. The message's slot identifies the cell.
    Roots(u128),
    /// The roots of the slots in this group of the cell.
    Slots(u8),
    /// The sums of a slot, under these watermarks at least.
    Sums(Watermarks),
    /// The range sums of a large slot that have these names, in order.
    Ranges(Vec<u32>),
    /// A page of the slot.
    Pull(Box<Pull>),
    /// The sizes of the slots of a cell.
    Sizes,
}

/// The request for a page of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pull {
    /// The same for all pages of a fetch.
    pub fetch: u64,
    /// The requester's write fence and GC watermark.
    pub watermarks: Watermarks,
    /// Which records.
    pub filter: Filter,
    /// Where the last page has ended: its last key, or the next hash for [`Filter::Spans`].
    pub after: Option<Bytes>,
    /// The page ends once it has this size.
    pub bytes: u32,
    /// The page must not be longer, although records are sent whole.
    pub most_bytes: u32,
}

/// The records that a pull covers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Filter {
    /// All.
    All,
    /// Those with a time in a span.
    Times {
        /// Only times above this one.
        since: Hlc,
        /// Only times up to this one.
        until: Hlc,
    },
    /// Those in some sums. Only their digests are sent.
    Sums {
        /// The names of the sums, in order; empty: all.
        names: Vec<u64>,
        /// Also the records with a time above this one: a write may have moved them to another sum.
        above: Hlc,
        /// From [`Answer::Sums`]. If a repair has changed the slot since, any record may have moved, and all are covered.
        repairs: u64,
    },
    /// Those of a large slot whose keys have these hashes, in order. Only their digests are sent.
    Spans(Vec<HashSpan>),
    /// Those of these keys. Records that are gone, or do not fit into the page, are missing.
    Keys(Vec<Bytes>),
    /// The buffer of an owner that is rebuilding the slot itself.
    Buffer,
}

impl Filter {
    /// Whether its pages have digests instead of records.
    pub fn lists(&self) -> bool {
        matches!(self, Filter::Sums { .. } | Filter::Spans(_))
    }
}

/// What an owner answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// To [`Question::Roots`]: a sum for each group of slots of the cell; none if the total is the same.
    Groups(Vec<u128>),
    /// To [`Question::Slots`].
    Roots {
        /// The group.
        group: u8,
        /// The roots of the slots that both own, in order.
        roots: Vec<u128>,
    },
    /// To [`Question::Sums`].
    Sums {
        /// The state of the answering owner's slot.
        stamp: Stamp,
        /// For [`Filter::Sums`].
        repairs: u64,
        /// `None` if they are not known or too many.
        sums: Option<Vec<Sum>>,
    },
    /// To [`Question::Ranges`].
    Ranges {
        /// The depth of the answering owner's narrowest ranges.
        depth: u8,
        /// A sum for each name; none if the owner does not have them.
        sums: Vec<u64>,
    },
    /// To [`Question::Pull`].
    Page(Box<PulledPage>),
    /// To [`Question::Sizes`], in the order of the slots. `None` for those of which the owner has no complete copy.
    Sizes(Vec<Option<SlotSize>>),
    /// To any question.
    Declined(Declined),
}

/// A page that has passed the sender's [audit](crate::local::audit).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PulledPage {
    /// The state of the answering owner's slot before it read the records.
    pub stamp: Stamp,
    /// Keys in order, with their encoded records.
    pub records: Vec<(Bytes, Bytes)>,
    /// In their place, if the filter [lists](Filter::lists). Collectable records are left out: the requester may have collected them.
    pub digests: Vec<KeyDigest>,
    /// Where the next page begins, if there is more.
    pub end: ListEnd<Bytes>,
    /// For [`Filter::Times`]: the sum of all records that were not sent.
    pub omitted: u128,
    /// The live keys of the slot, so that a new copy can size its sums.
    pub live: u64,
}

/// How much a slot holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SlotSize {
    /// Its live keys, pages of collections included.
    pub keys: u64,
    /// Their mean size if the slot has a namespace; otherwise that is not known, and 0.
    pub key_bytes: u64,
}

/// A record in short.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyDigest {
    /// Its key.
    pub key: Bytes,
    /// The upper half of its digest.
    pub digest: u64,
    /// The size of key and record; 0 if the record has no value.
    pub bytes: u32,
}

/// Why a question gets no other answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Declined {
    /// It may succeed later. The asking server gives this answer itself if none comes.
    Busy,
    /// The copy is not complete, or cannot be read.
    Incomplete,
    /// The owner is rebuilding the slot itself, and can send only its buffer.
    Rebuilding,
    /// The next record needs a page of this size.
    TooLong(u32),
}

impl Exchange {
    /// The approximate encoded size, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Exchange::Ask { question, .. } => question.bytes(),
            Exchange::Answer { answer, .. } => answer.bytes(),
        }
    }
}

impl Question {
    pub(crate) fn bytes(&self) -> usize {
        48 + match self {
            Question::Ranges(names) => 3 * names.len(),
            Question::Pull(pull) => match &pull.filter {
                Filter::Sums { names, .. } => 2 * names.len(),
                Filter::Spans(spans) => 10 * spans.len(),
                Filter::Keys(keys) => keys.iter().map(|key| key.len() + 1).sum(),
                Filter::All | Filter::Times { .. } | Filter::Buffer => 0,
            },
            Question::Roots(_) | Question::Slots(_) | Question::Sums(_) | Question::Sizes => 0,
        }
    }
}

impl Answer {
    /// The state of the slot from which sums or records were taken.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        match self {
            Answer::Sums { stamp, .. } => Some(*stamp),
            Answer::Page(page) => Some(page.stamp),
            _ => None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        48 + match self {
            Answer::Groups(roots) | Answer::Roots { roots, .. } => 16 * roots.len(),
            Answer::Sums { sums, .. } => 18 * sums.as_ref().map_or(0, Vec::len),
            Answer::Ranges { sums, .. } => 8 * sums.len(),
            Answer::Page(page) => {
                let records = page.records.iter().map(|(key, record)| key.len() + record.len() + 4);
                records.chain(page.digests.iter().map(|listed| listed.key.len() + 11)).sum()
            }
            Answer::Sizes(sizes) => 3 * sizes.len(),
            Answer::Declined(_) => 0,
        }
    }
}
