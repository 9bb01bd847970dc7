//! A sum in place of the digest of a read. An owner with that sum has the coordinator's record, and need not read its own (rule R111).

use super::{
    Item, Sum,
    name::{FIRST_BUCKET, depth_of, leaf},
    sums::{depth, value_of},
};
use crate::limits::{TREE_DEPTH, TREE_DEPTH_LEAST};

/// From the highest bits: the 96 bits of digests in the record's sum, and the depth of its leaf, or 0 for a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadProof(pub u128);

/// Tells an owner which record the coordinator of a read has. An owner with the same record does not send it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fingerprint {
    /// The digest of the record.
    Digest(u128),
    /// The sum that counts the record.
    Proof(ReadProof),
}

fn digests(sum: u128) -> u128 {
    sum >> u32::BITS
}

impl ReadProof {
    /// The proof for a record that is counted in `sums`. `hash` is that of its key.
    pub(crate) fn new(item: Item, hash: u64, sums: &[Sum]) -> Option<ReadProof> {
        let name = item.name(hash, depth(sums));
        let (digests, depth) = (digests(value_of(sums, name)), depth_of(name).unwrap_or(0));
        // Two empty sums prove nothing about a record.
        (digests != 0).then_some(ReadProof(digests << u32::BITS | u128::from(depth)))
    }

    /// Whether a slot with these sums has the record. False also if its tree is too shallow to tell.
    pub(crate) fn holds_for(self, hash: u64, sums: &[Sum]) -> bool {
        let is_same = |sum| digests(sum) == digests(self.0);
        match self.0 as u8 {
            depth @ TREE_DEPTH_LEAST..=TREE_DEPTH => is_same(value_of(sums, leaf(hash, depth))),
            _ => sums.iter().rev().take_while(|sum| sum.name >= FIRST_BUCKET).any(|sum| is_same(sum.value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn sums(sums: &[(u64, u128)]) -> Vec<Sum> {
        sums.iter().map(|&(name, value)| Sum { name, value: value << 32 | 1 }).collect()
    }

    #[test]
    fn a_proof_keeps_its_bits_and_holds_in_equal_and_deeper_trees() {
        let proof = ReadProof::new(Item::of_leaf(1), 0, &sums(&[(8, 7), (9, 3)])).unwrap();
        assert_eq!(proof.0, 0x7_0000_0003);
        let holds = |theirs: &[_]| proof.holds_for(0, &sums(theirs));
        assert!(holds(&[(8, 7)]) && holds(&[(16, 5), (17, 2), (18, 1)]));
        assert!(!holds(&[(8, 6), (9, 7)]) && !holds(&[(4, 7)]) && !holds(&[]));
        assert_eq!(ReadProof::new(Item::of_leaf(1), 0, &[]), None);
    }

    #[test]
    fn a_record_that_expires_is_proven_by_its_bucket() {
        let own = sums(&[(4, 1), (FIRST_BUCKET, 7), (FIRST_BUCKET + 64, 2)]);
        let proof = ReadProof::new(Item::in_bucket(1, FIRST_BUCKET).unwrap(), 0, &own).unwrap();
        assert!(proof.holds_for(0, &own[1..]));
        assert!(!proof.holds_for(0, &sums(&[(4, 1), (FIRST_BUCKET, 8)])));
    }
}
