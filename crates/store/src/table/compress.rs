//! Compression of blocks. The envelope says which kind a block has.

use crate::options::Compression;
use clockwise_core::{Knob, knob};
use lz4_flex::block::{CompressTable, compress_into_with_table, get_maximum_output_size};

/// The kinds of compression, beginning with none.
pub(super) const PLAIN: u8 = 0;
const LZ4: u8 = 1;
const ZSTD: u8 = 2;

/// After this many blocks in a row that did not shrink, the data counts as incompressible.
const FAILURES: Knob<u32> = knob!(FAILURES, 64, 1..=2);
/// Of incompressible data one in this many blocks is still tried, to notice when the data changes.
const RETRY_EVERY: u32 = 16;
/// Blocks of this many bytes are always tried. They hold a large record, which may be unlike its neighbours.
const ALWAYS_TRIED_BYTES: Knob = knob!(ALWAYS_TRIED_BYTES, 8 * 1024, 64..=512);

/// Whether this build can read all of these kinds, given as one bit each.
pub(super) fn can_read(kinds: u64) -> bool {
    cfg!(feature = "zstd") || kinds & (1 << ZSTD) == 0
}

/// Compresses blocks one after the other, with the same memory.
pub(super) struct Compressor {
    compression: Compression,
    /// How many blocks were stored raw since the last one that shrank.
    failures: u32,
    /// LZ4's hash table, allocated once for many blocks.
    seen: CompressTable,
    /// A buffer for the output of LZ4, as long as the longest output so far could have been.
    made: Vec<u8>,
    #[cfg(feature = "zstd")]
    zstd: Option<zstd_safe::CCtx<'static>>,
}

impl Compressor {
    pub(super) fn new(compression: Compression) -> Compressor {
        Compressor {
            compression,
            failures: 0,
            seen: CompressTable::default(),
            made: Vec::new(),
            #[cfg(feature = "zstd")]
            zstd: zstd_context(compression),
        }
    }

    /// Appends the compressed bytes if that saves at least an eighth, and the raw ones otherwise. Returns the kind.
    /// An attempt costs more than everything else that a merge does with a block, so incompressible data gets few.
    pub(super) fn append(&mut self, raw: &[u8], out: &mut Vec<u8>) -> u8 {
        let start = out.len();
        let skips = self.failures >= FAILURES.get()
            && !self.failures.is_multiple_of(RETRY_EVERY)
            && raw.len() < ALWAYS_TRIED_BYTES.get();
        let done = match self.compression {
            _ if skips => None,
            Compression::None => None,
            Compression::Lz4 => self.lz4(raw, out).map(|length| (LZ4, length)),
            Compression::Zstd { .. } => self.zstd(raw, start, out).map(|length| (ZSTD, length)),
        };
        match done {
            Some((kind, length)) if length <= raw.len() - raw.len() / 8 => {
                self.failures = 0;
                out.truncate(start + length);
                kind
            }
            _ => {
                self.failures = self.failures.wrapping_add(1);
                out.truncate(start);
                out.extend_from_slice(raw);
                PLAIN
            }
        }
    }

    fn lz4(&mut self, raw: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        let most = get_maximum_output_size(raw.len());
        if self.made.len() < most {
            self.made.resize(most, 0);
        }
        let length = compress_into_with_table(raw, &mut self.made, &mut self.seen).ok()?;
        out.extend_from_slice(&self.made[..length]);
        Some(length)
    }

    #[cfg(feature = "zstd")]
    fn zstd(&mut self, raw: &[u8], start: usize, out: &mut Vec<u8>) -> Option<usize> {
        out.resize(start + zstd_safe::compress_bound(raw.len()), 0);
        self.zstd.as_mut()?.compress2(&mut out[start..], raw).ok()
    }

    #[cfg(not(feature = "zstd"))]
    fn zstd(&mut self, _: &[u8], _: usize, _: &mut Vec<u8>) -> Option<usize> {
        None
    }
}

/// A context for the configured level; `None` if the compression is not zstd. Its frames contain neither length nor
/// checksum, because the envelope has both.
#[cfg(feature = "zstd")]
fn zstd_context(compression: Compression) -> Option<zstd_safe::CCtx<'static>> {
    let Compression::Zstd { level } = compression else { return None };
    let mut context = zstd_safe::CCtx::try_create()?;
    context.set_parameter(zstd_safe::CParameter::CompressionLevel(i32::from(level))).ok()?;
    context.set_parameter(zstd_safe::CParameter::ContentSizeFlag(false)).ok()?;
    Some(context)
}

/// The raw bytes; `None` if they are not as many as `length`, or if the kind is unknown.
pub(super) fn decompress(kind: u8, bytes: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut raw = vec![0; length];
    decompress_into(kind, bytes, &mut raw).then_some(raw)
}

/// Fills `raw` with the raw bytes. False if they are not exactly as many, or if the kind is unknown.
pub(super) fn decompress_into(kind: u8, bytes: &[u8], raw: &mut [u8]) -> bool {
    let length = match kind {
        LZ4 => lz4_flex::block::decompress_into(bytes, raw).ok(),
        ZSTD => decompress_zstd(bytes, raw),
        _ => None,
    };
    length == Some(raw.len())
}

/// How many times as long as with LZ4 it takes to read a block of this kind.
pub(super) fn slowness(kind: u8) -> usize {
    if kind == ZSTD { 4 } else { 1 }
}

#[cfg(feature = "zstd")]
fn decompress_zstd(bytes: &[u8], raw: &mut [u8]) -> Option<usize> {
    use std::cell::RefCell;
    thread_local! {
        /// Creating a context takes longer than decompressing a block with it, and it needs 160 KB. So each thread that
        /// reads keeps one.
        static CONTEXT: RefCell<Option<zstd_safe::DCtx<'static>>> = RefCell::new(zstd_safe::DCtx::try_create());
    }
    CONTEXT.with_borrow_mut(|context| context.as_mut()?.decompress(raw, bytes).ok())
}

#[cfg(not(feature = "zstd"))]
fn decompress_zstd(_: &[u8], _: &mut [u8]) -> Option<usize> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incompressible_data_is_rarely_tried_until_it_changes() {
        let (mut compressor, mut rng) = (Compressor::new(Compression::Lz4), fastrand::Rng::with_seed(1));
        let mut kind = |raw: &[u8]| compressor.append(raw, &mut Vec::new());
        let random: Vec<u8> = (0..4_096).map(|_| rng.u8(..)).collect();
        for (failures, next) in [(FAILURES.real - 1, 4_096), (FAILURES.real + 1, ALWAYS_TRIED_BYTES.real)] {
            assert!((0..failures).all(|_| kind(&random) == PLAIN));
            assert_eq!(kind(&vec![7; next]), LZ4, "{next} bytes after {failures} failures");
        }
        assert!((0..=FAILURES.real).all(|_| kind(&random) == PLAIN));
        let kinds: Vec<u8> = (0..2 * RETRY_EVERY).map(|_| kind(&[7; 4_096])).collect();
        let (skipped, tried) = kinds.split_at(RETRY_EVERY as usize - 1);
        assert!(
            skipped.iter().all(|kind| *kind == PLAIN) && tried.iter().all(|kind| *kind == LZ4),
            "{kinds:?}"
        );
    }
}
