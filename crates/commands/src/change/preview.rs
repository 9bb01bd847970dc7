//! Keeps the long results of reads out of a last reply (rule R87).
//!
//! A repeat must answer exactly what the first attempt has read, so it cannot read again. Instead the first attempt applies nothing,
//! and answers a *preview* of those results. The second names their digests, and its result refers to each one that is still the same.

use super::ChangeResult;
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Reader, put_u64},
    bug::Bug,
    changes::change::Entry,
    knob,
};
use clockwise_wire::resp::Reply;

/// No change and no result has these codes.
const PREVIEW_CODE: u8 = 42;
const REFERRING_CODE: u8 = 43;
/// Fewer bytes are cheaper to store than a further round trip.
pub(crate) const PREVIEW_BYTES: Knob = knob!(PREVIEW_BYTES, 8 * 1024, 1..=64);
/// A shorter result is not worth its digest.
const LONG_RESULT_BYTES: Knob = knob!(LONG_RESULT_BYTES, 128, 1..=16);
/// The most results in a preview.
const PREVIEW_RESULTS: Knob = knob!(PREVIEW_RESULTS, 4_096, 1..=4);

fn digest(result: &ChangeResult) -> [u8; 16] {
    Entry::string(result.encode(), None).digest().to_le_bytes()
}

fn is_long(result: &ChangeResult) -> bool {
    result.value_bytes() >= LONG_RESULT_BYTES.get()
        && !matches!(result, ChangeResult::Denied(_) | ChangeResult::Published(_))
}

fn parts_of(reply: &Bytes) -> Option<Vec<ChangeResult>> {
    if let ChangeResult::Transaction(parts) = ChangeResult::decode(reply)? { Some(parts) } else { None }
}

/// The long results of the reads in a transaction that writes.
#[derive(Debug, Default)]
pub(crate) struct Preview(Vec<ChangeResult>);

impl Preview {
    /// The encoded preview for an encoded result, if one is worth it. `reads`: whether each command only reads.
    pub(crate) fn of_result(reply: &Bytes, reads: impl Iterator<Item = bool>) -> Option<Bytes> {
        let long =
            parts_of(reply)?.into_iter().zip(reads).filter(|(result, is_read)| *is_read && is_long(result));
        let long = Vec::from_iter(long.map(|(result, _)| result).take(PREVIEW_RESULTS.get()));
        (long.iter().map(ChangeResult::value_bytes).sum::<usize>() >= PREVIEW_BYTES.get())
            .then(|| [&[PREVIEW_CODE], &ChangeResult::Transaction(long).encode()[..]].concat().into())
    }

    /// `None`: the reply is no preview.
    pub(crate) fn decode(reply: &Bytes) -> Option<Preview> {
        (reply.first() == Some(&PREVIEW_CODE)).then(|| parts_of(&reply.slice(1..)).map(Preview))?
    }

    pub(crate) fn digests(&self) -> Vec<u8> {
        self.0.iter().flat_map(digest).collect()
    }

    /// The encoded result with references in place of the parts that have one of these digests.
    pub(super) fn refer(digests: &[u8], reply: &Bytes) -> Option<Bytes> {
        let known: BTreeMap<&[u8; 16], u64> = digests.as_chunks().0.iter().zip(0..).collect();
        let (mut parts, mut out) = (parts_of(reply)?, vec![REFERRING_CODE]);
        for (number, part) in (1..).zip(&mut parts).filter(|(_, part)| is_long(part)) {
            if let Some(previewed) = known.get(&digest(part)) {
                put_u64(&mut out, number);
                put_u64(&mut out, *previewed);
                *part = Reply::Null.into();
            }
        }
        out.push(0);
        out.extend_from_slice(&ChangeResult::Transaction(parts).encode());
        Some(out.into())
    }

    /// The inverse of [`Preview::refer`]. `None`: the reply has no such form.
    pub(crate) fn resolve(&self, reply: &Bytes, bug: Bug) -> Option<ChangeResult> {
        let (references, rest) = references(reply)?;
        let mut parts = parts_of(&rest)?;
        if bug.is(Bug::PreviewTrusted) && references.is_empty() {
            parts
                .iter_mut()
                .filter(|part| is_long(part))
                .zip(&self.0)
                .for_each(|(part, old)| *part = old.clone());
        }
        for (at, previewed) in references {
            *parts.get_mut(at)? = self.0.get(previewed)?.clone();
        }
        Some(ChangeResult::Transaction(parts))
    }
}

/// The positions of each reference in the result and in the preview, and the encoded rest of the result.
pub(super) fn references(reply: &Bytes) -> Option<(Vec<(usize, usize)>, Bytes)> {
    if reply.first() != Some(&REFERRING_CODE) {
        return None;
    }
    let (mut reader, mut references) = (Reader::new(reply.slice(1..)), Vec::new());
    while let Some(at) = reader.u32().ok()?.checked_sub(1) {
        references.push((at as usize, reader.u32().ok()? as usize));
    }
    Some((references, reader.take(reader.remaining()).ok()?))
}
