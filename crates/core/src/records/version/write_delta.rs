//! Proposals whose value travels as a [delta] (rule R81).
//!
//! The base is the version that the write's mark names: the value from which the proposal was computed.

use super::{Payload, Record, Write};
use crate::{
    base::varint::Reader,
    limits::LOCK_BYTES,
    records::delta::{self, MIN_TARGET_BYTES},
};
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Range;

impl Write {
    /// Whether [`Write::compressed`] is worth a try.
    #[inline]
    pub(crate) fn has_long_value(&self) -> bool {
        self.value_bytes() >= MIN_TARGET_BYTES.get()
    }

    /// This write with a delta in place of its value. It must be [expanded](Write::expanded) before any use of the value.
    pub(crate) fn compressed(&self, base: &Record) -> Option<Write> {
        if !self.has_long_value() {
            return None;
        }
        self.with_value(base, |base, value, out| delta::encode(base, value, out))
    }

    /// The inverse of [`Write::compressed`]. `None`: the record lacks the base.
    pub(crate) fn expanded(&self, base: &Record) -> Option<Write> {
        self.with_value(base, |base, delta, out| {
            delta::decode(base, &mut Reader::new(delta.clone()), LOCK_BYTES, out).is_ok()
        })
    }

    fn with_value(
        &self,
        record: &Record,
        convert: impl Fn(&[u8], &Bytes, &mut Vec<u8>) -> bool,
    ) -> Option<Write> {
        let Payload::Value { ref bytes, expires_ms, typed } = self.payload else { return None };
        let (base, mut out) = (record.version(self.cmark?.1)?.entry()?.bytes, Vec::new());
        convert(&base, bytes, &mut out).then(|| Write {
            payload: Payload::Value { bytes: out.into(), expires_ms, typed },
            ..self.clone()
        })
    }

    /// Where the long value and the retry tokens are, if the write or its record is encoded in this range.
    #[inline]
    pub(crate) fn long_part(&self, encoded: Range<usize>) -> Option<Range<usize>> {
        let start = if self.retries.is_some() { encoded.start } else { encoded.end - self.value_bytes() };
        (encoded.end - start >= MIN_TARGET_BYTES.get()).then_some(start..encoded.end)
    }
}
