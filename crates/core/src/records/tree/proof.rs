//! Evidence that two owners have the same record of a key, which the second owner checks without reading its record (rule R56).
//!
//! A sum adds up keyed hashes of records. So an owner whose sum equals the coordinator's has the same records in that sum.

use super::{
    Item, Sum,
    name::{end, records},
    sums::value_of,
};
use crate::time::hlc::Hlc;
use alloc::vec::Vec;

/// The leaf or bucket that an overwritten record was in, before the write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SumProof {
    sum: Sum,
}

impl SumProof {
    /// The proof for a record with this item, of which the key has this hash. `None`: there is no record.
    pub(crate) fn new(old: Item, hash: u64, sums: &[Sum]) -> Option<SumProof> {
        let name = old.name(hash, super::depth(sums));
        (old.digest != 0).then(|| SumProof { sum: Sum { name, value: value_of(sums, name) } })
    }

    /// Whether a slot with these sums has the record. False also if its tree is too shallow to tell.
    pub(crate) fn holds_for(&self, sums: &[Sum]) -> bool {
        records(self.sum.value) > 0 && value_of(sums, self.sum.name) == self.sum.value
    }

    /// `None` for a leaf.
    pub(crate) fn bucket_end(&self) -> Option<Hlc> {
        end(self.sum.name)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.sum.name.to_le_bytes());
        out.extend_from_slice(&self.sum.value.to_le_bytes());
    }

    /// Also returns the bytes that follow.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(SumProof, &[u8])> {
        let (name, rest) = bytes.split_first_chunk()?;
        let (value, rest) = rest.split_first_chunk()?;
        let sum = Sum { name: u64::from_le_bytes(*name), value: u128::from_le_bytes(*value) };
        Some((SumProof { sum }, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROOF: SumProof = SumProof { sum: Sum { name: 9, value: 3 } };

    #[test]
    fn a_proof_holds_in_equal_and_deeper_trees() {
        let holds = |sums: &[(u64, u128)]| {
            PROOF.holds_for(&Vec::from_iter(sums.iter().map(|&(name, value)| Sum { name, value })))
        };
        assert!(holds(&[(8, 7), (9, 3), (1 << 20, 7)]));
        assert!(holds(&[(17, 7), (18, 1), (19, 2), (20, 7)]));
        assert!(!holds(&[(9, 4)]) && !holds(&[(8, 3)]) && !holds(&[(4, 3)]) && !holds(&[]));
        assert!(!SumProof { sum: Sum { name: 9, value: 0 } }.holds_for(&[]));
    }

    #[test]
    fn golden_bytes() {
        let mut bytes = Vec::new();
        PROOF.encode(&mut bytes);
        assert_eq!(bytes, [&[9][..], &[0; 7], &[3], &[0; 15]].concat());
        assert_eq!(SumProof::decode(&bytes), Some((PROOF, &[][..])));
        assert!((0..bytes.len()).all(|length| SumProof::decode(&bytes[..length]).is_none()));
    }
}
