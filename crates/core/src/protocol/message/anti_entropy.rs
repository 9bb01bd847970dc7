//! Messages with which one owner finds out what it lacks and fetches it from another: for anti-entropy, GC rounds and
//! rebuilds.
//!
//! Every request carries the requester's session id, which the answer echoes. The slot is in the enclosing message.

use super::{ListEnd, Stamp};
use crate::{
    records::tree::{HashSpan, Sum},
    records::version::Write,
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Write fence and GC watermark of a slot at one owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Watermarks {
    /// The write fence.
    pub fence: Hlc,
    /// The GC watermark.
    pub watermark: Hlc,
}

/// A request or an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Exchange {
    /// Asks whether the receiver has the same total of roots, over all slots of a cell that both servers own. The message's slot identifies
    /// the cell.
    Roots {
        /// The session.
        session: u64,
        /// The sum, modulo 2^128.
        root: u128,
    },
    /// The answer to `Roots`: a sum for each group of slots of the cell; none if the total is the same.
    Groups {
        /// The session.
        session: u64,
        /// The sums, in the order of the groups.
        groups: Vec<u128>,
    },
    /// Asks for the roots of the slots of a group.
    Slots {
        /// The session.
        session: u64,
        /// The group.
        group: u8,
    },
    /// The answer to `Slots`.
    SlotRoots {
        /// The session.
        session: u64,
        /// The group.
        group: u8,
        /// The roots of the slots that both own, in order.
        roots: Vec<u128>,
    },
    /// Asks for the sums of a slot.
    Sums {
        /// The session.
        session: u64,
        /// The requester's write fence and GC watermark.
        watermarks: Watermarks,
        /// The requester wants to fetch everything that differs. So the answering owner notes whether a repair changes the
        /// slot meanwhile.
        watch: bool,
    },
    /// The answer to `Sums`.
    SlotSums {
        /// The session.
        session: u64,
        /// Write fence and GC watermark of the owner that answers.
        watermarks: Watermarks,
        /// Its sums; `None` if they are not known or too many.
        sums: Option<Vec<Sum>>,
    },
    /// Asks for the keys in some sums of a slot.
    Keys {
        /// The session.
        session: u64,
        /// The names of the sums, in order; empty: all.
        names: Vec<u64>,
        /// Only keys above this one.
        after: Option<Bytes>,
        /// Set if the list must be complete: then keys with a time above this one are included whichever sum they are
        /// in, and a record that cannot be read ends the list with [`Exchange::Unreadable`].
        above: Option<Hlc>,
    },
    /// The answer to `Keys`.
    KeyList {
        /// The session.
        session: u64,
        /// Keys in order, with the upper half of the digest of each record.
        keys: Vec<(Bytes, u64)>,
        /// The key after which the next list begins, if there is more.
        end: ListEnd<Bytes>,
    },
    /// Asks for range sums of a large slot.
    Ranges {
        /// The session.
        session: u64,
        /// The number of the request within the session.
        step: u64,
        /// The names of the ranges, in order.
        names: Vec<u32>,
    },
    /// The answer to `Ranges`.
    RangeSums {
        /// The session.
        session: u64,
        /// The number of the request within the session.
        step: u64,
        /// The depth of the answering owner's narrowest ranges.
        depth: u8,
        /// A sum for each name; none if the owner does not have them.
        sums: Vec<u64>,
    },
    /// Asks for the keys of a large slot that have certain hashes.
    RangeKeys {
        /// The session.
        session: u64,
        /// The number of the request within the session.
        step: u64,
        /// The hashes, in order.
        spans: Vec<HashSpan>,
    },
    /// The answer to `RangeKeys`.
    RangeList {
        /// The session.
        session: u64,
        /// The number of the request within the session.
        step: u64,
        /// Keys with the upper half of the digest of each record.
        keys: Vec<(Bytes, u64)>,
        /// The hash with which the next list begins, if the spans have more keys.
        end: ListEnd<u32>,
    },
    /// Asks for the records of a slot whose time is in a span, for a resync.
    Newer {
        /// The session.
        session: u64,
        /// The number of the request within the session.
        step: u64,
        /// The requester's write fence and GC watermark.
        watermarks: Watermarks,
        /// Only times above this one.
        since: Hlc,
        /// Only times up to this one.
        until: Hlc,
        /// Only keys above this one.
        after: Option<Bytes>,
    },
    /// The answer to `Newer`.
    NewerRecords {
        /// The session.
        session: u64,
        /// The number of the request within the session.
        step: u64,
        /// The state of the answering owner's slot before it read the records.
        stamp: Stamp,
        /// Keys in order with their encoded records.
        records: Vec<(Bytes, Bytes)>,
        /// The key after which the next page begins, if there is more.
        end: ListEnd<Bytes>,
    },
    /// Asks for records of a slot.
    Want {
        /// The session.
        session: u64,
        /// The requester's write fence and GC watermark.
        watermarks: Watermarks,
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// The answer to `Want`. Records that cannot be read, or do not fit into one answer, are missing.
    Records {
        /// The session.
        session: u64,
        /// The state of the answering owner's slot before it read the records.
        stamp: Stamp,
        /// Keys with their encoded records.
        records: Vec<(Bytes, Bytes)>,
    },
    /// Asks for all records of a slot, in pages, to rebuild it.
    Rebuild {
        /// The session.
        session: u64,
        /// The requester's write fence and GC watermark.
        watermarks: Watermarks,
        /// Only keys above this one.
        after: Option<Bytes>,
    },
    /// The answer of an owner whose copy is complete.
    Rebuilt {
        /// The session.
        session: u64,
        /// The state of the answering owner's slot before it read the records.
        stamp: Stamp,
        /// Keys in order with their encoded records.
        records: Vec<(Bytes, Bytes)>,
        /// The key after which the next page begins, if there is more.
        end: ListEnd<Bytes>,
    },
    /// Precedes a page of a large slot, so that the requester can size its sums. It may be lost.
    SlotSize {
        /// The session.
        session: u64,
        /// The live keys of the slot.
        keys: u64,
    },
    /// Like `Rebuild`, from a requester that gets all records from another owner (rule R110).
    Supplement {
        /// The session.
        session: u64,
        /// The requester's write fence and GC watermark.
        watermarks: Watermarks,
        /// Only records that have changed after this time. `None`: no records.
        since: Option<Hlc>,
        /// Only keys above this one.
        after: Option<Bytes>,
    },
    /// The answer to `Supplement` of an owner whose copy is complete.
    Supplemented {
        /// The session.
        session: u64,
        /// The state of the answering owner's slot before it read the records.
        stamp: Stamp,
        /// Keys in order with their encoded records.
        records: Vec<(Bytes, Bytes)>,
        /// The key after which the next page begins, if there is more.
        end: ListEnd<Bytes>,
        /// The sum of all records that were not sent. Without `since`, the root of the slot.
        omitted: u128,
    },
    /// The answer of an owner that is rebuilding the slot itself: the writes in its buffer.
    Buffered {
        /// The session.
        session: u64,
        /// In the order of their keys.
        writes: Vec<Write>,
        /// The key after which the next page begins, if there is more.
        end: ListEnd<Bytes>,
    },
    /// The answering owner's copy of the slot is incomplete, so nothing can be compared.
    Incomplete {
        /// The session.
        session: u64,
    },
    /// The answering owner is too busy.
    Busy {
        /// The session.
        session: u64,
    },
    /// A part of the slot cannot be read.
    Unreadable {
        /// The session.
        session: u64,
    },
}

impl Exchange {
    /// Whether this is an answer and not a request.
    pub fn is_answer(&self) -> bool {
        match self {
            Exchange::Roots { .. }
            | Exchange::Slots { .. }
            | Exchange::Sums { .. }
            | Exchange::Keys { .. }
            | Exchange::Newer { .. }
            | Exchange::Ranges { .. }
            | Exchange::RangeKeys { .. }
            | Exchange::Want { .. }
            | Exchange::Rebuild { .. }
            | Exchange::Supplement { .. } => false,
            Exchange::Groups { .. }
            | Exchange::SlotRoots { .. }
            | Exchange::SlotSums { .. }
            | Exchange::NewerRecords { .. }
            | Exchange::KeyList { .. }
            | Exchange::RangeSums { .. }
            | Exchange::RangeList { .. }
            | Exchange::Records { .. }
            | Exchange::Rebuilt { .. }
            | Exchange::SlotSize { .. }
            | Exchange::Supplemented { .. }
            | Exchange::Buffered { .. }
            | Exchange::Incomplete { .. }
            | Exchange::Busy { .. }
            | Exchange::Unreadable { .. } => true,
        }
    }

    /// Whether this answer shows which keys of a slot may differ.
    pub(crate) fn is_listing(&self) -> bool {
        matches!(self, Exchange::KeyList { .. } | Exchange::RangeSums { .. } | Exchange::RangeList { .. })
    }

    /// The requester's session.
    pub fn session(&self) -> u64 {
        match self {
            Exchange::Roots { session, .. }
            | Exchange::Groups { session, .. }
            | Exchange::Slots { session, .. }
            | Exchange::SlotRoots { session, .. }
            | Exchange::Sums { session, .. }
            | Exchange::SlotSums { session, .. }
            | Exchange::Keys { session, .. }
            | Exchange::KeyList { session, .. }
            | Exchange::Newer { session, .. }
            | Exchange::NewerRecords { session, .. }
            | Exchange::Ranges { session, .. }
            | Exchange::RangeSums { session, .. }
            | Exchange::RangeKeys { session, .. }
            | Exchange::RangeList { session, .. }
            | Exchange::Want { session, .. }
            | Exchange::Records { session, .. }
            | Exchange::Rebuild { session, .. }
            | Exchange::Rebuilt { session, .. }
            | Exchange::SlotSize { session, .. }
            | Exchange::Supplement { session, .. }
            | Exchange::Supplemented { session, .. }
            | Exchange::Buffered { session, .. }
            | Exchange::Incomplete { session }
            | Exchange::Busy { session }
            | Exchange::Unreadable { session } => *session,
        }
    }

    /// The approximate encoded size, in bytes.
    pub fn bytes(&self) -> usize {
        48 + match self {
            Exchange::Groups { groups: roots, .. } | Exchange::SlotRoots { roots, .. } => 16 * roots.len(),
            Exchange::SlotSums { sums, .. } => 18 * sums.as_ref().map_or(0, Vec::len),
            Exchange::Keys { names, .. } => 2 * names.len(),
            Exchange::Ranges { names, .. } => 3 * names.len(),
            Exchange::RangeSums { sums, .. } => 8 * sums.len(),
            Exchange::RangeKeys { spans, .. } => 10 * spans.len(),
            Exchange::KeyList { keys, .. } | Exchange::RangeList { keys, .. } => {
                keys.iter().map(|(key, _)| key.len() + 9).sum()
            }
            Exchange::Want { keys, .. } => keys.iter().map(|key| key.len() + 1).sum(),
            Exchange::Buffered { writes, .. } => {
                writes.iter().map(|write| write.key.len() + write.value_bytes() + 32).sum()
            }
            Exchange::NewerRecords { records, .. }
            | Exchange::Records { records, .. }
            | Exchange::Rebuilt { records, .. }
            | Exchange::Supplemented { records, .. } => {
                records.iter().map(|(key, record)| key.len() + record.len() + 4).sum()
            }
            _ => 0,
        }
    }
}
