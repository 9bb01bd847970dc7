//! A fast keyed hash of keys, for tables in memory that store no keys.

use crate::records::version::DigestKey;

/// The fractional digits of pi, as arbitrary constants with mixed bits.
const PI: [u64; 3] = [0x243f_6a88_85a3_08d3, 0x1319_8a2e_0370_7344, 0xa409_3822_299f_31d1];

/// The hash of a key. Clients cannot choose keys that collide, because they do not know the cluster's digest key.
#[inline]
pub(crate) fn key_hash(digest_key: &DigestKey, key: &[u8]) -> u64 {
    let seed = u128::from_le_bytes(digest_key.0);
    let (first, second) = (seed as u64 ^ PI[0], (seed >> 64) as u64 ^ PI[1]);
    let absorb = |state: u64, block: &[u8; 16]| {
        let block = u128::from_le_bytes(*block);
        fold(state ^ block as u64, second ^ (block >> 64) as u64)
    };
    let (blocks, rest) = key.as_chunks::<16>();
    let mut last = [0; 16];
    last[..rest.len()].copy_from_slice(rest);
    fold(absorb(blocks.iter().fold(first, absorb), &last) ^ key.len() as u64, PI[2])
}

#[inline]
fn fold(left: u64, right: u64) -> u64 {
    let product = u128::from(left) * u128::from(right);
    product as u64 ^ (product >> 64) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{collections::BTreeSet, format, vec::Vec};

    #[test]
    fn similar_keys_have_different_hashes() {
        let digest_key = DigestKey([2; 16]);
        let numbered = (0..5_000).map(|number| format!("key:{number:012}").into_bytes());
        let keys: Vec<Vec<u8>> = numbered.chain((0..40).map(|length| alloc::vec![0; length])).collect();
        let hashes: BTreeSet<u64> = keys.iter().map(|key| key_hash(&digest_key, key)).collect();
        assert_eq!(hashes.len(), keys.len());
        let buckets: BTreeSet<u64> = hashes.iter().map(|hash| hash % 16_384).collect();
        assert!(buckets.len() > 4_000, "{}", buckets.len());
        assert_ne!(key_hash(&digest_key, b"k"), key_hash(&DigestKey([3; 16]), b"k"));
    }
}
