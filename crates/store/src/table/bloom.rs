//! A Bloom filter in blocks of one cache line (Putze, Sanders, Singler, "Cache-, Hash- and Space-Efficient Bloom
//! Filters", 2007). All bits of a key are in one block of 64 bytes, so a query costs one cache miss. With 10 bits for
//! each key, about 1.2 % of absent keys are not excluded. A key that was added is never excluded.

use super::KeyRef;
use bytes::Bytes;
use clockwise_core::base::prefetch::prefetch;

const BLOCK_BYTES: usize = 64;
/// Most bits that are set for a key. Each of them needs 9 of 64 hash bits.
const MAX_BITS: u32 = 7;
/// Bytes before the blocks: how many bits are set for each key.
const HEADER_BYTES: usize = 1;

/// The hash of a key that filters use. It is part of the table format.
#[inline]
pub fn hash(key: KeyRef<'_>) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(key.key, u64::from(key.slot.number()))
}

/// A finished filter, in its stored form. Each of its blocks is one cache line.
pub(super) struct Bloom {
    bytes: Bytes,
    bits: u32,
    blocks: u32,
}

/// A filter that is being built.
pub(super) struct BloomBuilder {
    /// The stored form begins at `from`.
    bytes: Vec<u8>,
    from: usize,
    bits: u32,
    blocks: u32,
}

impl Bloom {
    /// Reads the stored form; `None` if it is malformed.
    pub(super) fn parse(bytes: Bytes) -> Option<Bloom> {
        let bits = u32::from(*bytes.first()?);
        let body = bytes.len() - HEADER_BYTES;
        let blocks = u32::try_from(body / BLOCK_BYTES).ok()?;
        let fits = body.is_multiple_of(BLOCK_BYTES) && blocks > 0 && (1..=MAX_BITS).contains(&bits);
        fits.then(|| {
            let mut aligned = BloomBuilder::empty(bits, blocks);
            aligned.bytes[aligned.from..].copy_from_slice(&bytes);
            aligned.finish()
        })
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch(self.bytes.get(start(hash, self.blocks)));
    }

    #[inline]
    pub(super) fn may_hold(&self, hash: u64) -> bool {
        let start = start(hash, self.blocks);
        let block = &self.bytes[start..start + BLOCK_BYTES];
        // All bits are tested: a processor cannot predict at which bit the test would end.
        positions(hash, self.bits).fold(1, |all, bit| all & (block[bit / 8] >> (bit % 8))) != 0
    }
}

impl BloomBuilder {
    /// An empty filter for this many keys. Its size is limited to well below [`crate::limits::INDEX_BYTES`].
    pub(super) fn new(keys: u64, bits_per_key: u32) -> BloomBuilder {
        let wanted = keys.saturating_mul(u64::from(bits_per_key)).div_ceil(8 * BLOCK_BYTES as u64);
        let blocks = wanted.clamp(1, 8 << 20) as u32;
        // The optimum is ln 2 times the bits for each key. A few less cost little, and suit blocks of 512 bits better.
        let bits = (bits_per_key * 7 / 10).clamp(1, MAX_BITS);
        BloomBuilder::empty(bits, blocks)
    }

    fn empty(bits: u32, blocks: u32) -> BloomBuilder {
        let length = HEADER_BYTES + blocks as usize * BLOCK_BYTES;
        let mut bytes = vec![0; length + BLOCK_BYTES];
        let from = (bytes.as_ptr().addr() + HEADER_BYTES).wrapping_neg() % BLOCK_BYTES;
        bytes.truncate(from + length);
        bytes[from] = bits as u8;
        BloomBuilder { bytes, from, bits, blocks }
    }

    /// Prefetches the block that [`BloomBuilder::add`] changes.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch(self.bytes.get(self.from + start(hash, self.blocks)));
    }

    pub(super) fn add(&mut self, hash: u64) {
        let start = self.from + start(hash, self.blocks);
        let block = &mut self.bytes[start..start + BLOCK_BYTES];
        for bit in positions(hash, self.bits) {
            block[bit / 8] |= 1 << (bit % 8);
        }
    }

    /// Halves the filter as long as this many keys keep most of their bits. A key of block `b` belongs to block `b / 2` of half as many.
    pub(super) fn fit(&mut self, keys: u64, bits_per_key: u32) {
        let least_blocks = keys * u64::from(bits_per_key) / 8 * 7 / (8 * BLOCK_BYTES as u64);
        while self.blocks.is_multiple_of(2) && u64::from(self.blocks / 2) > least_blocks {
            let mut half = BloomBuilder::empty(self.bits, self.blocks / 2);
            for (at, byte) in self.bytes[self.from + HEADER_BYTES..].iter().enumerate() {
                half.bytes
                    [half.from + HEADER_BYTES + at / (2 * BLOCK_BYTES) * BLOCK_BYTES + at % BLOCK_BYTES] |=
                    byte;
            }
            *self = half;
        }
    }

    pub(super) fn finish(self) -> Bloom {
        Bloom { bytes: Bytes::from(self.bytes).slice(self.from..), bits: self.bits, blocks: self.blocks }
    }
}

#[inline]
fn start(hash: u64, blocks: u32) -> usize {
    HEADER_BYTES + (((hash >> 32) * u64::from(blocks)) >> 32) as usize * BLOCK_BYTES
}

#[inline]
fn positions(hash: u64, bits: u32) -> impl Iterator<Item = usize> {
    let spread = (hash & 0xffff_ffff).wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ (hash >> 7);
    (0..bits).map(move |bit| ((spread >> (bit * 9)) & 511) as usize)
}
