//! All limits of this crate, with the relations that must hold between them.

use clockwise_core::limits::VALUE_BYTES;
use clockwise_wire::limits::CHANGE_BYTES;

/// Most commands of a transaction on one key, and most steps of one `BITFIELD`.
pub const CHANGES: usize = 10_000;
/// Most bytes that the commands of a transaction or a script write, one after another.
pub const DRAFT_BYTES: usize = 16 * 1024 * 1024;
/// Most `BITCOUNT` and `BITPOS` in one change. Each may read a whole value, and the proposer does nothing else meanwhile.
pub(crate) const SCANS: usize = DRAFT_BYTES / VALUE_BYTES;
/// Upper limit for the encoding of one change or result without its strings, in bytes.
pub(crate) const ENCODING_BYTES: usize = 64;
/// The lengths of two values that `LCS` compares, multiplied. It takes a few milliseconds.
pub(crate) const LCS_CELLS: usize = 4 * 1024 * 1024;

const _: () = assert!(CHANGE_BYTES > VALUE_BYTES + ENCODING_BYTES * CHANGES);
