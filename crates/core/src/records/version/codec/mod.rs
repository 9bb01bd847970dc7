//! The stored and sent forms of records, writes, tokens and sets of dots. This file has the parts that they share.
//!
//! Every value has exactly one encoding, and decoding accepts no other. So equal values have equal bytes, and bytes
//! that no server can have written are refused.
//!
//! Decoding only checks the form. [`super::Record::check`] checks the invariants.

mod dot_set;
mod header;
mod record;
mod retries;
mod token;
mod write;

pub use header::ValueView;

use super::{COUNTER_MAX, Mark};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    base::varint::{Malformed, Reader, put_u64},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// This incarnation takes no byte, because nearly every actor has it.
const FIRST_INCARNATION: u32 = 1;

/// Reads a LEB128 integer. One that is longer than necessary is malformed.
#[inline]
pub(super) fn minimal_u64(reader: &mut Reader) -> Result<u64, Malformed> {
    let before = reader.remaining();
    let value = reader.u64()?;
    if before - reader.remaining() == 1 {
        return Ok(value);
    }
    let significant_bits = 64 - (value | 1).leading_zeros() as usize;
    if before - reader.remaining() == significant_bits.div_ceil(7) { Ok(value) } else { Err(Malformed) }
}

fn minimal_u32(reader: &mut Reader) -> Result<u32, Malformed> {
    u32::try_from(minimal_u64(reader)?).map_err(|_| Malformed)
}

/// Reads a length and that many bytes, which share the buffer.
fn get_bytes(reader: &mut Reader, limit: usize) -> Result<Bytes, Malformed> {
    let length = usize::try_from(minimal_u64(reader)?).map_err(|_| Malformed)?;
    if length > limit { Err(Malformed) } else { reader.take(length) }
}

/// Fixed eight bytes, because a current timestamp would take nine as a varint.
pub(super) fn put_time(out: &mut Vec<u8>, time: Hlc) {
    out.extend_from_slice(&time.0.to_le_bytes());
}

pub(super) fn get_time(reader: &mut Reader) -> Result<Hlc, Malformed> {
    reader.array().map(|bytes| Hlc(u64::from_le_bytes(bytes)))
}

/// A time, as its distance below `base`. The subtraction wraps, so that even times above `base`, which break an
/// invariant, are kept.
fn put_time_below(out: &mut Vec<u8>, base: Hlc, time: Hlc) {
    put_u64(out, base.0.wrapping_sub(time.0));
}

fn get_time_below(reader: &mut Reader, base: Hlc) -> Result<Hlc, Malformed> {
    Ok(Hlc(base.0.wrapping_sub(minimal_u64(reader)?)))
}

/// `member << 1 | later`, then the incarnation if `later` is set: it is not [`FIRST_INCARNATION`].
pub(super) fn put_actor(out: &mut Vec<u8>, actor: Actor) {
    let later = actor.incarnation != FIRST_INCARNATION;
    put_u64(out, u64::from(actor.member.0) << 1 | u64::from(later));
    if later {
        put_u64(out, u64::from(actor.incarnation));
    }
}

pub(super) fn get_actor(reader: &mut Reader) -> Result<Actor, Malformed> {
    let head = minimal_u64(reader)?;
    let member = MemberNumber(u32::try_from(head >> 1).map_err(|_| Malformed)?);
    Ok(Actor { member, incarnation: get_incarnation(reader, head & 1 == 1)? })
}

fn get_incarnation(reader: &mut Reader, later: bool) -> Result<u32, Malformed> {
    if !later {
        return Ok(FIRST_INCARNATION);
    }
    let incarnation = minimal_u32(reader)?;
    if incarnation == FIRST_INCARNATION { Err(Malformed) } else { Ok(incarnation) }
}

fn put_dot(out: &mut Vec<u8>, dot: Dot) {
    put_actor(out, dot.actor);
    put_u64(out, dot.counter);
}

fn get_dot(reader: &mut Reader) -> Result<Dot, Malformed> {
    let actor = get_actor(reader)?;
    let counter = minimal_u64(reader)?;
    if (1..=COUNTER_MAX).contains(&counter) { Ok(Dot { actor, counter }) } else { Err(Malformed) }
}

/// 0, or 1 with the dot and the time below `base`.
fn put_mark(out: &mut Vec<u8>, mark: Mark, base: Hlc) {
    out.push(u8::from(mark.is_some()));
    if let Some((time, dot)) = mark {
        put_dot(out, dot);
        put_time_below(out, base, time);
    }
}

fn get_mark(reader: &mut Reader, base: Hlc) -> Result<Mark, Malformed> {
    match reader.u8()? {
        0 => Ok(None),
        1 => {
            let dot = get_dot(reader)?;
            Ok(Some((get_time_below(reader, base)?, dot)))
        }
        _ => Err(Malformed),
    }
}
