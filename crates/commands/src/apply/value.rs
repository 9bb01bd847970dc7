//! Applies the changes that need nothing but the value of their key.

use crate::{
    Change, Draft,
    bits::{self, fields},
    collection::WRONG_TYPE,
    hyperloglog,
    keys::expire,
    reply::{error, integer},
    strings::{self, numbers, ranges},
};
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::Reply;

/// Applies a change that has a code of its own, and needs nothing but the value.
#[inline]
pub(super) fn change_value(change: Change, draft: &mut Draft) -> Reply {
    match change {
        _ if draft.string().is_err() && change.needs_string() && !draft.has_long_string() => {
            error(WRONG_TYPE)
        }
        Change::Put { value, expiry, only_if, reply } => {
            let expires_ms = expiry.map(|expiry| expiry.at_ms(draft.wall_ms()));
            strings::set(Entry::new(value, expires_ms, true), only_if, reply, draft)
        }
        Change::IncrBy { by } => numbers::incr_by(by, draft),
        Change::IncrByFloat { by } => numbers::incr_by_float(&by, draft),
        Change::MergeSketch(sketch) => hyperloglog::merge(&sketch, draft),
        Change::Append { bytes } => ranges::append(&bytes, draft),
        Change::SetRange { offset, bytes } => ranges::set_range(offset as usize, &bytes, draft),
        Change::SetBit { offset, bit } => bits::set_bit(offset as usize, bit, draft),
        Change::BitField(steps) => fields::bit_field(&steps, draft),
        Change::Set { value, expiry, keeps_expiry, only_if, reply } => {
            let kept_ms = if keeps_expiry { draft.expires_ms() } else { None };
            let expires_ms = expiry.map(|expiry| expiry.at_ms(draft.wall_ms())).or(kept_ms);
            strings::set(Entry::string(value, expires_ms), only_if, reply, draft)
        }
        Change::GetDel => strings::get_del(draft),
        Change::GetEx { expiry } => strings::get_ex(expiry, draft),
        Change::Expire { ms, from_now, only_if } => expire::expire(ms, from_now, only_if, draft),
        Change::Persist => expire::persist(draft),
        Change::Delete => integer(draft.delete()),
        Change::Error { error } => Reply::Error(error),
        _ => unreachable!("`Executor::change` applies the others"),
    }
}
