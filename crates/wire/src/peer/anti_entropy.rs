//! The messages of an anti-entropy exchange. The first field of each is the requester's session.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{EncodedRecord, Fixed, Key, List},
};
use crate::limits::{
    EXCHANGE_KEYS, EXCHANGE_RECORDS, EXCHANGE_ROOTS, EXCHANGE_SUMS, REBUILD_RECORDS, REBUILD_WRITES,
};
use alloc::vec::Vec;
use clockwise_core::{
    base::varint::{Malformed, Reader},
    limits::RANGE_SPANS,
    protocol::message::{Exchange, ListEnd, Stamp, Watermarks},
    records::tree::{self, HashSpan, Sum},
    records::version::Write,
    time::hlc::Hlc,
};

variants! {
    Exchange {
        0 => Roots { session: u64, root: u128 },
        1 => Groups { session: u64, groups: List<u128, EXCHANGE_ROOTS> },
        2 => Slots { session: u64, group: u8 },
        3 => SlotRoots { session: u64, group: u8, roots: List<u128, EXCHANGE_ROOTS> },
        4 => Sums { session: u64, watermarks: Watermarks, watch: bool },
        5 => SlotSums {
            session: u64,
            watermarks: Watermarks,
            sums: Option<List<Sum, EXCHANGE_SUMS>> where sums.as_deref().is_none_or(tree::is_sound),
        },
        6 => Keys {
            session: u64,
            names: List<u64, EXCHANGE_SUMS> where tree::are_names(&names),
            after: Option<Key>,
            above: Option<Hlc>,
        },
        7 => KeyList { session: u64, keys: List<(Key, Fixed<u64>), EXCHANGE_KEYS>, end: ListEnd<Key> },
        8 => Want { session: u64, watermarks: Watermarks, keys: List<Key, EXCHANGE_RECORDS> },
        9 => Records { session: u64, stamp: Stamp, records: List<(Key, EncodedRecord), EXCHANGE_RECORDS> },
        10 => Busy { session: u64 },
        11 => Unreadable { session: u64 },
        12 => Rebuild { session: u64, watermarks: Watermarks, after: Option<Key> },
        13 => Rebuilt {
            session: u64,
            stamp: Stamp,
            records: List<(Key, EncodedRecord), REBUILD_RECORDS>,
            end: ListEnd<Key>,
        },
        14 => Buffered { session: u64, writes: List<Write, REBUILD_WRITES>, end: ListEnd<Key> },
        15 => Incomplete { session: u64 },
        16 => Ranges { session: u64, step: u64, names: List<u32, EXCHANGE_SUMS> where names.is_sorted_by(|a, b| a < b) },
        17 => RangeSums { session: u64, step: u64, depth: u8, sums: List<Fixed<u64>, EXCHANGE_SUMS> },
        18 => RangeKeys { session: u64, step: u64, spans: List<HashSpan, { RANGE_SPANS.real }> where HashSpan::are_ordered(&spans) },
        19 => RangeList { session: u64, step: u64, keys: List<(Key, Fixed<u64>), EXCHANGE_KEYS>, end: ListEnd<u32> },
        20 => Newer { session: u64, step: u64, watermarks: Watermarks, since: Hlc, until: Hlc, after: Option<Key> },
        21 => NewerRecords {
            session: u64,
            step: u64,
            stamp: Stamp,
            records: List<(Key, EncodedRecord), EXCHANGE_KEYS>,
            end: ListEnd<Key>,
        },
        22 => Supplement { session: u64, watermarks: Watermarks, since: Option<Hlc>, after: Option<Key> },
        23 => Supplemented {
            session: u64,
            stamp: Stamp,
            records: List<(Key, EncodedRecord), REBUILD_RECORDS>,
            end: ListEnd<Key>,
            omitted: u128,
        },
        24 => SlotSize { session: u64, keys: u64 },
    }
}

fields! { HashSpan { from: u32, to: u32 } }
fields! { Sum { name: u64, value: u128 } }

impl<F: Field> Field for ListEnd<F> {
    type Value = ListEnd<F::Value>;

    fn put(end: &Self::Value, out: &mut Vec<u8>) {
        match end {
            ListEnd::Complete => out.push(0),
            ListEnd::More(cursor) => {
                out.push(1);
                F::put(cursor, out);
            }
        }
    }

    fn get(reader: &mut Reader) -> Result<Self::Value, Malformed> {
        if bool::get(reader)? { F::get(reader).map(ListEnd::More) } else { Ok(ListEnd::Complete) }
    }
}
