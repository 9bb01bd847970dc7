//! The keys that a system is filled with.

use crate::load::Kind;

/// Where the keys of a system are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// In the memory of the servers.
    Memory,
    /// In tables, which the page cache holds.
    PageCache,
    /// In tables, which may be too large for the page cache.
    Disk,
}

/// The keys of a system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Data {
    /// Where they are.
    pub size: Size,
    /// Their number, for each of `kinds`.
    pub keys: u64,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// The requests that write them first.
    pub kinds: &'static [Kind],
}
