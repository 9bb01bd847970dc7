//! The fast path of decoding: reads the header and the value of a stored record with at most one version.

use super::{
    FIRST_INCARNATION,
    record::{EXPIRES, FORMAT, FREED, MARKED, REGISTER, REST_OF_SEEN, TYPED},
};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    base::varint::front_u64,
    limits::DOT_RANGES,
    records::version::{COUNTER_MAX, DotRange, DotSet, LOCK_TYPE, Mark, Record, RecordHeader},
    time::hlc::Hlc,
};
use bytes::Bytes;
use core::ops::Range;

/// The bytes that are left.
struct Rest<'a>(&'a [u8]);

impl Rest<'_> {
    #[inline(always)]
    fn u8(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    #[inline(always)]
    fn u64(&mut self) -> Option<u64> {
        let (value, length) = match *self.0 {
            [low @ ..0x80, ..] => (u64::from(low), 1),
            _ => front_u64(self.0)?,
        };
        self.0 = self.0.get(length..)?;
        Some(value)
    }

    #[inline(always)]
    fn skip_dots(&mut self) -> Option<()> {
        for _ in 0..self.u64()? {
            let head = self.u64()?;
            if head & 2 != 0 {
                self.u64()?;
            }
            let ranges = if head & 1 != 0 { self.u64()?.checked_mul(2)? } else { 1 };
            for _ in 0..ranges {
                self.u64()?;
            }
        }
        Some(())
    }

    #[inline(always)]
    fn skip_dot(&mut self) -> Option<()> {
        if self.u64()? & 1 != 0 {
            self.u64()?;
        }
        self.u64().map(drop)
    }

    #[inline(always)]
    fn actor(&mut self, member: u64, later: bool) -> Option<Actor> {
        let incarnation = if later { u32::try_from(self.u64()?).ok()? } else { FIRST_INCARNATION };
        Some(Actor { member: MemberNumber(u32::try_from(member).ok()?), incarnation })
    }

    /// Reads a set that has one range for each actor, starting at 1. Nearly all sets have that form.
    fn dots(&mut self) -> Option<DotSet> {
        let (mut dots, mut member) = (DotSet::EMPTY, 0);
        // Stay below the limit: a write may add a range, and the resulting record is not checked again.
        for _ in 0..self.u64().filter(|actors| *actors < DOT_RANGES as u64)? {
            let head = self.u64()?;
            member += head >> 2;
            let actor = self.actor(member, head & 2 != 0)?;
            let hi = self.u64().filter(|hi| (1..=COUNTER_MAX).contains(hi))?;
            if head & 1 != 0 || !dots.try_push(DotRange { actor, lo: 1, hi }) {
                return None;
            }
        }
        Some(dots)
    }

    #[inline(always)]
    fn mark(&mut self, hi: Hlc) -> Option<Mark> {
        if self.u8()? == 0 {
            return Some(None);
        }
        let head = self.u64()?;
        let actor = self.actor(head >> 1, head & 1 != 0)?;
        let dot = Dot { actor, counter: self.u64()? };
        Some(Some((Hlc(hi.0.wrapping_sub(self.u64()?)), dot)))
    }

    #[inline(always)]
    fn skip_mark(&mut self) -> Option<()> {
        if self.u8()? != 0 {
            self.skip_dot()?;
            self.u64()?;
        }
        Some(())
    }
}

/// The value of a record with at most one version, found without decoding the record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ValueView {
    /// Where the value is in the stored form.
    pub value: Option<Range<usize>>,
    /// The instant from which the value is hidden, in wall-clock milliseconds.
    pub expires_ms: Option<u64>,
    /// The first byte of the value names its type.
    pub typed: bool,
    /// A causal write has stored the value.
    pub is_causal: bool,
}

impl ValueView {
    #[inline]
    fn is_lock(&self, stored: &[u8]) -> bool {
        self.typed && self.value.as_ref().and_then(|it| stored.get(it.start)) == Some(&LOCK_TYPE)
    }
}

impl RecordHeader {
    /// The header of a stored record. `None`: the record must be decoded.
    pub(crate) fn of(stored: &[u8]) -> Option<RecordHeader> {
        if stored.is_empty() {
            return Some(RecordHeader::default());
        }
        let (hi, rest) = stored.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let (hi, mut rest) = (Hlc(u64::from_le_bytes(*hi)), Rest(rest));
        let (seen, mark, mut head) = (rest.dots()?, rest.mark(hi)?, stored.len());
        let (has_version, is_typed, expires_ms) = match rest.u64()? {
            0 => (false, false, None),
            1 => {
                let flags = rest.u8()?;
                head -= rest.0.len();
                rest.skip_dot()?;
                rest.u64()?;
                let expires_ms = if flags & EXPIRES != 0 { Some(rest.u64()?) } else { None };
                // A value that was freed has expired.
                if flags & FREED != 0 {
                    return None;
                }
                (true, flags & TYPED != 0, expires_ms)
            }
            _ => return None,
        };
        Some(RecordHeader { seen, mark, hi, has_version, is_typed, expires_ms, head })
    }
}

impl Record {
    /// The value in a stored record that a read returns at `wall_ms`. `None`: the record must be decoded.
    #[inline]
    pub(crate) fn value_at(
        stored: &[u8],
        wall_ms: u64,
        watermark: impl FnOnce() -> Hlc,
    ) -> Option<ValueView> {
        let view = Record::glance(stored)?;
        // The slow path has an expiry decided (rule R76). If this server's clock is behind, other owners may have collected the record.
        let has_expired = view.expires_ms.is_some_and(|at_ms| at_ms <= wall_ms.max(watermark().wall_ms()));
        (!has_expired && !view.is_lock(stored)).then_some(view)
    }

    /// False if a stored record certainly has no lock.
    #[inline]
    pub(crate) fn may_have_lock(stored: &[u8]) -> bool {
        Record::glance(stored).is_none_or(|view| view.is_lock(stored))
    }

    /// A stored record up to its value, or all of it unless it has exactly one value. Records with equal heads are equal.
    pub(crate) fn head_of(mut stored: Bytes) -> Bytes {
        if let Some(value) = Record::glance(&stored).and_then(|view| view.value) {
            stored.truncate(value.start);
        }
        stored
    }

    /// Locates the value in a stored record. `None`: the record has several versions or retry tokens, or is malformed.
    pub fn glance(stored: &[u8]) -> Option<ValueView> {
        if stored.is_empty() {
            return Some(ValueView::default());
        }
        // Skips `hi`, the first field.
        let mut rest = Rest(stored.strip_prefix(&[FORMAT])?.get(size_of::<u64>()..)?);
        rest.skip_dots()?;
        rest.skip_mark()?;
        match rest.u64()? {
            0 => return rest.0.is_empty().then(ValueView::default),
            1 => {}
            _ => return None,
        }
        let flags = rest.u8()?;
        rest.skip_dot()?;
        rest.u64()?;
        let expires_ms = if flags & EXPIRES != 0 { Some(rest.u64()?) } else { None };
        if flags & REST_OF_SEEN == 0 {
            rest.skip_dots()?;
        }
        if flags & MARKED != 0 {
            rest.skip_mark()?;
        }
        if flags & FREED != 0 {
            // It has expired whatever the clock says.
            return rest.0.is_empty().then(|| ValueView { expires_ms: Some(0), ..ValueView::default() });
        }
        let length = usize::try_from(rest.u64()?).ok()?;
        let value = Some(stored.len().checked_sub(length)?..stored.len());
        let (typed, is_causal) = (flags & TYPED != 0, flags & REGISTER == 0);
        (rest.0.len() == length).then_some(ValueView { value, expires_ms, typed, is_causal })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::varint::put_u64;

    #[test]
    fn a_set_that_could_not_be_decoded_has_no_summary() {
        for (counter, is_valid) in [(0, false), (1, true), (COUNTER_MAX, true), (COUNTER_MAX + 1, false)] {
            let mut set = alloc::vec![1, 1 << 2];
            put_u64(&mut set, counter);
            assert_eq!(Rest(&set).dots().is_some(), is_valid, "{counter}");
        }
    }
}
