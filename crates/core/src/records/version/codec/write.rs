//! The encoding of a write between servers: `format · flags · key · dot · fill · time · epoch · ctx · cmark · [expires]
//! · [value] · [retries]`. `fill` is how many counters below its own the write claims.

use super::{get_bytes, get_dot, get_mark, get_time, minimal_u64, put_dot, put_mark, put_time};
use crate::{
    base::ids::Epoch,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{LOCK_BYTES, STORED_KEY_BYTES},
    records::version::{DotSet, Kind, Payload, Retries, Write},
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

const FORMAT: u8 = 1;

const REGISTER: u8 = 1;
const EXPIRES: u8 = 1 << 1;
const DELETE: u8 = 1 << 2;
const RETRIES: u8 = 1 << 3;
const TYPED: u8 = 1 << 4;
const FREED: u8 = 1 << 5;

impl Write {
    /// Appends the encoded write.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let register = if self.kind == Kind::Register { REGISTER } else { 0 };
        let payload = match &self.payload {
            Payload::Delete => DELETE,
            Payload::Freed { typed, .. } => FREED + EXPIRES + u8::from(*typed) * TYPED,
            Payload::Value { expires_ms, typed, .. } => {
                u8::from(expires_ms.is_some()) * EXPIRES + u8::from(*typed) * TYPED
            }
        };
        out.push(FORMAT);
        let retries = if self.retries.is_some() { RETRIES } else { 0 };
        out.push(register | payload | retries);
        put_bytes(out, &self.key);
        put_dot(out, self.dot);
        put_u64(out, self.dot.counter - self.lo);
        put_time(out, self.time);
        put_u64(out, self.epoch.0);
        self.ctx.encode(out);
        put_mark(out, self.cmark, self.time);
        if let Payload::Value { bytes, expires_ms, .. } = &self.payload {
            if let Some(expires_ms) = expires_ms {
                put_u64(out, *expires_ms);
            }
            put_bytes(out, bytes);
        } else if let Payload::Freed { expires_ms, .. } = self.payload {
            put_u64(out, expires_ms);
        }
        if let Some(retries) = &self.retries {
            retries.encode(out);
        }
    }

    /// The attached proposal that consists of exactly these bytes.
    pub(crate) fn from_encoded(encoded: &Bytes) -> Option<Write> {
        let mut reader = Reader::new(encoded.clone());
        let write = Write::decode(&mut reader).ok()?;
        (reader.remaining() == 0).then_some(write)
    }

    /// The key in an encoded write, without checking the rest. `None` also for a key of 128 bytes or more.
    #[inline]
    pub(crate) fn short_key_of(encoded: &[u8]) -> Option<&[u8]> {
        let [FORMAT, _, length @ 0..0x80, rest @ ..] = encoded else { return None };
        rest.get(..usize::from(*length))
    }

    /// Reads an encoded write. Key and value share the buffer.
    pub fn decode(reader: &mut Reader) -> Result<Write, Malformed> {
        if reader.u8()? != FORMAT {
            return Err(Malformed);
        }
        let flags = reader.u8()?;
        let kind = if flags & REGISTER != 0 { Kind::Register } else { Kind::Causal };
        let key = get_bytes(reader, STORED_KEY_BYTES)?;
        let dot = get_dot(reader)?;
        let fill = minimal_u64(reader)?;
        let lo = dot.counter.checked_sub(fill).filter(|&lo| lo >= 1).ok_or(Malformed)?;
        let time = get_time(reader)?;
        let epoch = Epoch(minimal_u64(reader)?);
        let ctx = DotSet::decode(reader)?;
        let cmark = get_mark(reader, time)?;
        let payload = match flags & !(REGISTER | RETRIES) {
            DELETE => Payload::Delete,
            flags if flags & !TYPED == FREED | EXPIRES => {
                Payload::Freed { expires_ms: minimal_u64(reader)?, typed: flags & TYPED != 0 }
            }
            flags if flags & !(EXPIRES | TYPED) == 0 => {
                let expires_ms = if flags & EXPIRES != 0 { Some(minimal_u64(reader)?) } else { None };
                Payload::Value {
                    expires_ms,
                    bytes: get_bytes(reader, LOCK_BYTES)?,
                    typed: flags & TYPED != 0,
                }
            }
            _ => return Err(Malformed),
        };
        let retries = match flags & RETRIES {
            0 => None,
            _ => Some(Arc::new(Retries::decode(reader)?)),
        };
        Ok(Write { key, dot, lo, ctx, cmark, time, kind, payload, epoch, retries })
    }
}
