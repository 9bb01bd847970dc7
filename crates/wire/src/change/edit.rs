//! Changes of a part of a value: `APPEND`, `SETRANGE`, `SETBIT` and `BITFIELD`. They work in place, so that many of them on one
//! long value need one copy of it.

use super::{Change, FieldAct, FieldStep, Said, apply::TOO_LONG, fields};
use bytes::BytesMut;
use clockwise_core::limits::VALUE_BYTES;

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(super) enum Edit<'a> {
    Append(&'a [u8]),
    Overwrite(usize, &'a [u8]),
    Bit(usize, bool),
    Fields(&'a [FieldStep]),
}

impl<'a> Edit<'a> {
    /// `None`: the change is of another kind.
    pub(super) fn of(change: &'a Change) -> Option<Edit<'a>> {
        match change {
            Change::Append { bytes } => Some(Edit::Append(bytes)),
            Change::Overwrite { offset, bytes } => Some(Edit::Overwrite(*offset as usize, bytes)),
            Change::SetBit { offset, bit } => Some(Edit::Bit(*offset as usize, *bit)),
            Change::Fields(steps) => Some(Edit::Fields(steps)),
            _ => None,
        }
    }

    /// The length that a value of this length needs for the edit.
    fn needs(self, length: usize) -> usize {
        length.max(match self {
            Edit::Append(part) => length + part.len(),
            Edit::Overwrite(_, []) => 0,
            Edit::Overwrite(offset, part) => offset.saturating_add(part.len()),
            Edit::Bit(offset, _) => offset / 8 + 1,
            Edit::Fields(steps) => {
                let writes = steps.iter().filter(|step| step.act != FieldAct::Get);
                writes.map(|step| step.last_bit() / 8 + 1).max().unwrap_or(0)
            }
        })
    }

    /// Returns the answer, and whether the value has to be stored. A missing value is empty.
    pub(super) fn apply(self, value: &mut BytesMut) -> (Said, bool) {
        let (before, length) = (value.len(), self.needs(value.len()));
        if length > VALUE_BYTES {
            return (Said::error(TOO_LONG), false);
        }
        value.resize(length, 0);
        let (said, differs) = match self {
            Edit::Append(part) => {
                value[before..].copy_from_slice(part);
                (Said::length(value), true)
            }
            Edit::Overwrite(_, []) => (Said::length(value), false),
            Edit::Overwrite(offset, part) => {
                value[offset..offset + part.len()].copy_from_slice(part);
                (Said::length(value), true)
            }
            Edit::Bit(offset, bit) => {
                let (byte, mask) = (&mut value[offset / 8], 0x80_u8 >> (offset % 8));
                let was = *byte & mask != 0;
                *byte = if bit { *byte | mask } else { *byte & !mask };
                (Said::Number(i64::from(was)), was != bit)
            }
            Edit::Fields(steps) => fields::apply(steps, value),
        };
        (said, differs || length > before)
    }
}
