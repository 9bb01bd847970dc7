//! How memory, connections, files and bandwidth are divided.

pub(crate) mod cache_parts;
pub(crate) mod client_count;
mod client_memory;
pub(crate) mod copy_limit;
pub(crate) mod crowding;
mod files;
pub(crate) mod forwarded;
mod input_turn;
pub(crate) mod memory_accounts;
pub(crate) mod transfer_limit;

pub(crate) use client_memory::{ClientMemory, SetAside};
pub use files::check_files;
pub(crate) use files::{Files, Refused, raise_limit};
