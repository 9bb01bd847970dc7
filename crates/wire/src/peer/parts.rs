//! The forms of the fields that several messages share.

use super::field::{Field, fields};
use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{NAME_BYTES, RECORD_BYTES, STORED_KEY_BYTES},
    placement::layout::Addresses,
    protocol::message::{Batch, OpId, Stamp, StampedRecord, Watermarks},
    records::point::{POINT_HASH_BITS, Point},
    records::version::{Record, Token, Write},
    records::{counts::DatabaseCounts, key::Database, slot::Slot, storage::Probe},
    time::hlc::Hlc,
};
use core::{marker::PhantomData, ops::Deref};

/// A fixed-size integer in little-endian order. Integers without this wrapper are varints.
pub(super) struct Fixed<T>(PhantomData<T>);

/// A byte string: its length, at most `LIMIT`, then the bytes.
pub(super) struct Prefixed<const LIMIT: usize>;

/// A byte string without a length, at most `LIMIT` bytes. It fills the rest of the frame, so it must be the last field
/// of a message.
pub(super) struct Rest<const LIMIT: usize>;

/// A list: the number of items, at most `LIMIT`, then the items. `C` is the collection that holds them in memory.
pub(super) struct List<F: Field, const LIMIT: usize, C = Vec<<F as Field>::Value>>(PhantomData<(F, C)>);

/// A record with its stamp; `F` is the form of the record.
pub(super) struct Stamped<F>(PhantomData<F>);

/// `host:port`. Servers pass addresses on to clients unchanged, so only printable ASCII is accepted.
pub(super) struct Address;

pub(super) type Key = Prefixed<STORED_KEY_BYTES>;
pub(super) type EncodedRecord = Prefixed<RECORD_BYTES>;
pub(super) type LastRecord = Rest<RECORD_BYTES>;

fields! { Stamp { epoch: Epoch, sender: MemberNumber, incarnation: u32, fence: Hlc, watermark: Hlc } }
fields! { Watermarks { fence: Hlc, watermark: Hlc } }
fields! { Probe { memtable: bool, bloom_skips: u16, tables_read: u16, disk_reads: u16 } }
fields! { Addresses { peer: Address, cluster: Address, plain: Address, http: Address } }

macro_rules! integers {
    ($($type:ident)*) => {$(
        impl Field for $type {
            type Value = $type;

            fn put(value: &$type, out: &mut Vec<u8>) {
                put_u64(out, u64::from(*value));
            }

            fn get(reader: &mut Reader) -> Result<$type, Malformed> {
                $type::try_from(reader.u64()?).map_err(|_| Malformed)
            }
        }

        impl Field for Fixed<$type> {
            type Value = $type;

            fn put(value: &$type, out: &mut Vec<u8>) {
                out.extend_from_slice(&value.to_le_bytes());
            }

            fn get(reader: &mut Reader) -> Result<$type, Malformed> {
                reader.array().map($type::from_le_bytes)
            }
        }
    )*};
}

integers! { u16 u32 u64 }

/// Implements [`Field`] for newtypes. The form of the inner value is in parentheses.
macro_rules! newtypes {
    ($($type:ident($form:ty)),*) => {$(
        impl Field for $type {
            type Value = $type;

            fn put(value: &$type, out: &mut Vec<u8>) {
                <$form>::put(&value.0, out);
            }

            fn get(reader: &mut Reader) -> Result<$type, Malformed> {
                <$form>::get(reader).map($type)
            }
        }
    )*};
}

newtypes! { Epoch(u64), MemberNumber(u32), OpId(Fixed<u64>), Hlc(Fixed<u64>), NodeId([u8; 20]) }

/// Implements [`Field`] for types that `clockwise_core` encodes.
macro_rules! encoded {
    ($($type:ident)*) => {$(
        impl Field for $type {
            type Value = $type;

            fn put(value: &$type, out: &mut Vec<u8>) {
                value.encode(out);
            }

            fn get(reader: &mut Reader) -> Result<$type, Malformed> {
                $type::decode(reader)
            }
        }
    )*};
}

encoded! { Batch Database Token Write }

impl Field for bool {
    type Value = bool;

    fn put(value: &bool, out: &mut Vec<u8>) {
        out.push(u8::from(*value));
    }

    fn get(reader: &mut Reader) -> Result<bool, Malformed> {
        match reader.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed),
        }
    }
}

impl Field for u8 {
    type Value = u8;

    fn put(value: &u8, out: &mut Vec<u8>) {
        out.push(*value);
    }

    fn get(reader: &mut Reader) -> Result<u8, Malformed> {
        reader.u8()
    }
}

/// Digests and sums; always 16 bytes.
impl Field for u128 {
    type Value = u128;

    fn put(value: &u128, out: &mut Vec<u8>) {
        out.extend_from_slice(&value.to_le_bytes());
    }

    fn get(reader: &mut Reader) -> Result<u128, Malformed> {
        reader.array().map(u128::from_le_bytes)
    }
}

impl<const N: usize> Field for [u8; N] {
    type Value = [u8; N];

    fn put(value: &[u8; N], out: &mut Vec<u8>) {
        out.extend_from_slice(value);
    }

    fn get(reader: &mut Reader) -> Result<[u8; N], Malformed> {
        reader.array()
    }
}

impl Field for Slot {
    type Value = Slot;

    fn put(slot: &Slot, out: &mut Vec<u8>) {
        Fixed::<u16>::put(&slot.number(), out);
    }

    fn get(reader: &mut Reader) -> Result<Slot, Malformed> {
        Slot::new(Fixed::<u16>::get(reader)?).ok_or(Malformed)
    }
}

/// Six bytes.
impl Field for Point {
    type Value = Point;

    fn put(point: &Point, out: &mut Vec<u8>) {
        Slot::put(&point.slot, out);
        Fixed::<u32>::put(&point.hash, out);
    }

    fn get(reader: &mut Reader) -> Result<Point, Malformed> {
        let point = Point { slot: Slot::get(reader)?, hash: Fixed::<u32>::get(reader)? };
        if point.hash >> POINT_HASH_BITS == 0 { Ok(point) } else { Err(Malformed) }
    }
}

impl<F: Field> Field for Option<F> {
    type Value = Option<F::Value>;

    fn put(value: &Option<F::Value>, out: &mut Vec<u8>) {
        out.push(u8::from(value.is_some()));
        if let Some(value) = value {
            F::put(value, out);
        }
    }

    fn get(reader: &mut Reader) -> Result<Option<F::Value>, Malformed> {
        if bool::get(reader)? { F::get(reader).map(Some) } else { Ok(None) }
    }
}

/// A large field that is kept on the heap, behind a pointer `P`.
pub(super) struct Boxed<F: Field, P = Box<<F as Field>::Value>>(PhantomData<(F, P)>);

/// A field in an `Arc`.
pub(super) type Shared<F> = Boxed<F, Arc<<F as Field>::Value>>;

impl<F: Field, P: Deref<Target = F::Value> + From<F::Value>> Field for Boxed<F, P> {
    type Value = P;

    fn put(value: &P, out: &mut Vec<u8>) {
        F::put(value, out);
    }

    fn get(reader: &mut Reader) -> Result<P, Malformed> {
        F::get(reader).map(P::from)
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    type Value = (A::Value, B::Value);

    fn put((first, second): &(A::Value, B::Value), out: &mut Vec<u8>) {
        A::put(first, out);
        B::put(second, out);
    }

    fn get(reader: &mut Reader) -> Result<(A::Value, B::Value), Malformed> {
        Ok((A::get(reader)?, B::get(reader)?))
    }
}

impl<F: Field, const LIMIT: usize, C> Field for List<F, LIMIT, C>
where
    C: Deref<Target = [F::Value]> + FromIterator<F::Value>,
{
    type Value = C;

    fn put(items: &C, out: &mut Vec<u8>) {
        put_u64(out, items.len() as u64);
        items.iter().for_each(|item| F::put(item, out));
    }

    /// Allocates for the items that have arrived, not for the count in the prefix.
    fn get(reader: &mut Reader) -> Result<C, Malformed> {
        let count = reader.u64()?;
        if count > LIMIT as u64 {
            return Err(Malformed);
        }
        (0..count).map(|_| F::get(reader)).collect()
    }
}

impl<const LIMIT: usize> Field for Prefixed<LIMIT> {
    type Value = Bytes;

    fn put(bytes: &Bytes, out: &mut Vec<u8>) {
        put_bytes(out, bytes);
    }

    fn get(reader: &mut Reader) -> Result<Bytes, Malformed> {
        let bytes = reader.bytes()?;
        if bytes.len() <= LIMIT { Ok(bytes) } else { Err(Malformed) }
    }
}

impl<const LIMIT: usize> Field for Rest<LIMIT> {
    type Value = Bytes;

    fn put(bytes: &Bytes, out: &mut Vec<u8>) {
        out.extend_from_slice(bytes);
    }

    fn get(reader: &mut Reader) -> Result<Bytes, Malformed> {
        let rest = reader.remaining();
        if rest <= LIMIT { reader.take(rest) } else { Err(Malformed) }
    }
}

impl<F: Field<Value = Bytes>> Field for Stamped<F> {
    type Value = StampedRecord;

    fn put(StampedRecord { stamp, record }: &StampedRecord, out: &mut Vec<u8>) {
        Stamp::put(stamp, out);
        F::put(record, out);
    }

    fn get(reader: &mut Reader) -> Result<StampedRecord, Malformed> {
        Ok(StampedRecord { stamp: Stamp::get(reader)?, record: F::get(reader)? })
    }
}

/// A decoded record, after its length. Encoding it allocates, so frequent messages carry an [`EncodedRecord`] instead.
impl Field for Record {
    type Value = Record;

    fn put(record: &Record, out: &mut Vec<u8>) {
        let mut encoded = Vec::new();
        record.encode(&mut encoded);
        put_bytes(out, &encoded);
    }

    fn get(reader: &mut Reader) -> Result<Record, Malformed> {
        Record::decode(EncodedRecord::get(reader)?)
    }
}

impl Field for Address {
    type Value = String;

    fn put(address: &String, out: &mut Vec<u8>) {
        put_bytes(out, address.as_bytes());
    }

    fn get(reader: &mut Reader) -> Result<String, Malformed> {
        let bytes = Prefixed::<NAME_BYTES>::get(reader)?;
        if !bytes.iter().all(u8::is_ascii_graphic) {
            return Err(Malformed);
        }
        String::from_utf8(bytes.to_vec()).map_err(|_| Malformed)
    }
}

impl Field for DatabaseCounts {
    type Value = DatabaseCounts;

    fn put(value: &DatabaseCounts, out: &mut Vec<u8>) {
        <List<u64, { Database::COUNT }>>::put(&value.numbers().to_vec(), out);
    }

    fn get(reader: &mut Reader) -> Result<DatabaseCounts, Malformed> {
        <List<u64, { Database::COUNT }>>::get(reader).map(|numbers| DatabaseCounts::new(&numbers))
    }
}
