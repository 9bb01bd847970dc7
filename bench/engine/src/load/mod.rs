//! The load: keys, values and their order.

mod keys;
mod values;

pub use keys::{Key, Shuffle, key, mixed};
pub use values::Values;

/// Bytes of a key.
pub const KEY_BYTES: usize = 16;
