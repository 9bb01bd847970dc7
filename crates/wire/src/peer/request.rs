//! A whole request, as one server forwards it to another.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{Fixed, Key, List, Prefixed},
};
use crate::limits::CHANGE_BYTES;
use alloc::vec::Vec;
use clockwise_core::{
    base::varint::{Malformed, Reader},
    limits::{LISTED_DELETES, VALUE_BYTES},
    protocol::request::{Basis, Level, Need, Op, Request},
    records::version::{RetryToken, Token},
};

fields! { Request { key: Key, level: Level, timeout_ms: u64, op: Op } }

variants! {
    Op {
        0 => Get,
        1 => Set { basis: Basis, expires_ms: Option<u64>, value: Prefixed<VALUE_BYTES> },
        2 => Delete { basis: Basis },
        3 => Explain,
        4 => Rmw { change: Prefixed<CHANGE_BYTES> },
        5 => Once { token: RetryToken, change: Prefixed<CHANGE_BYTES> },
        6 => Await { change: Prefixed<CHANGE_BYTES> },
        7 => Sweep { pages: Prefixed<VALUE_BYTES> },
        9 => DeleteListed { keys: List<(Key, Fixed<u64>), { LISTED_DELETES.real }> },
    }
}

fields! { RetryToken { name: u128, number: u64 } }

variants! {
    Basis {
        0 => Plain,
        1 => Causal(token: Token),
        2 => Checked(token: Token),
    }
}

const COUNT: u8 = 0;
const ONE: u8 = 1;
const QUORUM: u8 = 2;
const ALL: u8 = 3;
const LOCAL_QUORUM: u8 = 4;
const EACH_QUORUM: u8 = 5;

/// Two bytes: the first holds `strict` and the kind of `Need`, the second the count of `Need::Count`.
pub(super) fn level_bytes(level: Level) -> [u8; 2] {
    let (need, count) = match level.need {
        Need::Count(count) => (COUNT, count),
        Need::One => (ONE, 0),
        Need::Quorum => (QUORUM, 0),
        Need::All => (ALL, 0),
        Need::LocalQuorum => (LOCAL_QUORUM, 0),
        Need::EachQuorum => (EACH_QUORUM, 0),
    };
    [u8::from(level.strict) | need << 1, count]
}

pub(super) fn level_of([flags, count]: [u8; 2]) -> Result<Level, Malformed> {
    let need = match (flags >> 1, count) {
        (COUNT, count) => Need::Count(count),
        (ONE, 0) => Need::One,
        (QUORUM, 0) => Need::Quorum,
        (ALL, 0) => Need::All,
        (LOCAL_QUORUM, 0) => Need::LocalQuorum,
        (EACH_QUORUM, 0) => Need::EachQuorum,
        _ => return Err(Malformed),
    };
    Ok(Level { need, strict: flags & 1 == 1 })
}

impl Field for Level {
    type Value = Level;

    fn put(level: &Level, out: &mut Vec<u8>) {
        out.extend_from_slice(&level_bytes(*level));
    }

    fn get(reader: &mut Reader) -> Result<Level, Malformed> {
        level_of(reader.array()?)
    }
}
