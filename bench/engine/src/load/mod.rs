//! The load: keys and values.

mod keys;
mod values;

pub use keys::{Key, key, mixed};
pub use values::Values;

/// Bytes of a key.
pub const KEY_BYTES: usize = 16;
