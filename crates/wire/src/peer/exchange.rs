//! The questions and answers with which owners compare their copies and pull records.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{Boxed, EncodedRecord, Fixed, Key, List},
};
use crate::limits::{EXCHANGE_KEYS, EXCHANGE_RECORDS, EXCHANGE_ROOTS, EXCHANGE_SUMS, REBUILD_RECORDS};
use alloc::vec::Vec;
use clockwise_core::{
    base::varint::{Malformed, Reader},
    limits::RANGE_SPANS,
    protocol::message::{
        Answer, Asker, Declined, Exchange, Filter, KeyDigest, ListEnd, Pull, PulledPage, Question,
        QuestionId, SlotSize, Stamp, Watermarks,
    },
    records::tree::{self, HashSpan, Sum},
    time::hlc::Hlc,
};

variants! {
    Exchange {
        0 => Ask { id: QuestionId, asker: Asker, question: Question },
        1 => Answer { id: QuestionId, answer: Answer },
    }
}

variants! { Asker { 0 => AntiEntropy, 1 => Round, 2 => CatchUp, 3 => Rebuild } }

variants! {
    Question {
        0 => Roots(root: u128),
        1 => Slots(group: u8),
        2 => Sums(watermarks: Watermarks),
        3 => Ranges(names: List<u32, EXCHANGE_SUMS>),
        4 => Pull(pull: Boxed<Pull>),
        5 => Sizes,
    }
}

fields! {
    Pull {
        fetch: u64,
        watermarks: Watermarks,
        filter: Filter where !matches!(&filter, Filter::Spans(spans) if !HashSpan::are_ordered(spans)),
        after: Option<Key>,
        bytes: u32,
        most_bytes: u32,
    }
}

variants! {
    Filter {
        0 => All,
        1 => Times { since: Hlc, until: Hlc },
        2 => Sums { names: List<u64, EXCHANGE_SUMS> where tree::are_names(&names), above: Hlc, repairs: u64 },
        3 => Spans(spans: List<HashSpan, { RANGE_SPANS.real }>),
        4 => Keys(keys: List<Key, EXCHANGE_RECORDS>),
        5 => Buffer,
    }
}

variants! {
    Answer {
        0 => Groups(groups: List<u128, EXCHANGE_ROOTS>),
        1 => Roots { group: u8, roots: List<u128, EXCHANGE_ROOTS> },
        2 => Sums {
            stamp: Stamp,
            repairs: u64,
            sums: Option<List<Sum, EXCHANGE_SUMS>> where sums.as_deref().is_none_or(tree::is_sound),
        },
        3 => Ranges { depth: u8, sums: List<Fixed<u64>, EXCHANGE_SUMS> },
        4 => Page(page: Boxed<PulledPage>),
        5 => Declined(why: Declined),
        6 => Sizes(sizes: List<Option<SlotSize>, EXCHANGE_ROOTS>),
    }
}

fields! {
    PulledPage {
        stamp: Stamp,
        records: List<(Key, EncodedRecord), REBUILD_RECORDS>,
        digests: List<KeyDigest, EXCHANGE_KEYS>,
        end: ListEnd<Key>,
        omitted: u128,
        live: u64,
    }
}

variants! { Declined { 0 => Busy, 1 => Incomplete, 2 => Rebuilding, 3 => TooLong(bytes: u32) } }

fields! { SlotSize { keys: u64, key_bytes: u64 } }
fields! { QuestionId { number: u64, asked_ms: u64 } }
fields! { KeyDigest { key: Key, digest: Fixed<u64>, bytes: u32 } }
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
