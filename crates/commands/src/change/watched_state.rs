//! The comparison of a watched key at the proposer (rule R75).

use alloc::vec::Vec;
use clockwise_core::{
    base::ids::{Actor, Dot, MemberNumber},
    base::varint::{Reader, put_u64},
    changes::change::{Entry, KeyHistory},
    changes::pages::generation_of,
    records::version::Revision,
    time::hlc::Hlc,
};

/// What `WATCH` has read of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchedState {
    /// The digest of the value, which shows an expiry. `None`: the key did not exist.
    pub(crate) digest: Option<u128>,
    pub(crate) revision: Revision,
    /// Below this GC watermark, every write since the last read of the key has left a trace. In wall-clock milliseconds.
    pub(crate) traced_until_ms: u64,
}

impl WatchedState {
    /// The longest encoding.
    pub(crate) const BYTES: usize = 68;

    /// The digest of a value. Of a root only the generation counts, because the sweep may reorganize its tree (rule R93).
    pub(crate) fn digest_of(value: &Entry) -> u128 {
        let generation =
            generation_of(value).map(|it| Entry { bytes: it.to_le_bytes().to_vec().into(), ..*value });
        generation.as_ref().unwrap_or(value).digest()
    }

    /// Whether the key has certainly not been written.
    pub(crate) fn is_latest(&self, history: KeyHistory) -> bool {
        match history {
            KeyHistory::At(revision) => !revision.is_after(&self.revision),
            KeyHistory::BlankSince(watermark) => watermark.wall_ms() < self.traced_until_ms,
            KeyHistory::JustWritten => false,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.digest.is_some().into());
        out.extend(self.digest.iter().flat_map(|digest| digest.to_le_bytes()));
        put_u64(out, self.traced_until_ms);
        put_u64(out, self.revision.hi.0);
        out.push(self.revision.mark.is_some().into());
        if let Some((time, Dot { actor, counter })) = self.revision.mark {
            for number in [time.0, actor.member.0.into(), actor.incarnation.into(), counter] {
                put_u64(out, number);
            }
        }
    }

    pub(super) fn decode(input: &mut Reader) -> Option<WatchedState> {
        let follows = |input: &mut Reader| input.u8().ok().filter(|flag| *flag <= 1).map(|flag| flag == 1);
        let digest = if follows(input)? { Some(u128::from_le_bytes(input.array().ok()?)) } else { None };
        let traced_until_ms = input.u64().ok()?;
        let mut revision = Revision { hi: Hlc(input.u64().ok()?), mark: None };
        if follows(input)? {
            let time = Hlc(input.u64().ok()?);
            let actor = Actor { member: MemberNumber(input.u32().ok()?), incarnation: input.u32().ok()? };
            revision.mark = Some((time, Dot { actor, counter: input.u64().ok()? }));
        }
        Some(WatchedState { digest, revision, traced_until_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;

    #[test]
    fn the_bytes_are_golden() {
        let dot = Dot { actor: Actor { member: MemberNumber(6), incarnation: 7 }, counter: 8 };
        let revision = Revision { hi: Hlc(4), mark: Some((Hlc(5), dot)) };
        let change =
            Change::IfUnwritten(WatchedState { digest: Some(2), revision, traced_until_ms: 3 }.into());
        let bytes = change.encode();
        assert_eq!(bytes, [&[40, 1, 2][..], &[0; 15], &[3, 4, 1, 5, 6, 7, 8]].concat());
        assert_eq!(Change::decode(&bytes), Some(change));
        assert!((0..bytes.len()).all(|length| Change::decode(&bytes.slice(..length)).is_none()));
    }

    #[test]
    fn an_absent_key_counts_as_written_once_its_tombstone_may_be_gone() {
        let state = WatchedState { digest: None, revision: Revision::default(), traced_until_ms: 16_000 };
        let holds = |ms| state.is_latest(KeyHistory::BlankSince(Hlc::from_wall_ms(ms)));
        assert_eq!([15_999, 16_000].map(holds), [true, false]);
    }
}
