//! The limits of settings.

/// Most shards of a server: a shard owns at least one cell.
pub const SHARDS: usize = clockwise_core::limits::CELLS as usize;
/// Default limit on the memory of all clients together, if memory is ample: replies that wait, and commands that were read ahead.
pub const CLIENT_MEMORY_BYTES: usize = 256 * 1024 * 1024;
/// The lowest value of `--client-memory`.
pub const CLIENT_MEMORY_LEAST_BYTES: usize = 96 * 1024 * 1024;
/// Bytes that wait for the commit log, above which no write is admitted, if memory is ample. Writers are slowed down from half of it.
pub const LOG_BACKLOG_BYTES: usize = 64 * 1024 * 1024;
/// The same with little memory.
pub const LOG_BACKLOG_LEAST_BYTES: usize = 16 * 1024 * 1024;
/// Most commands in the slow log.
pub const SLOW_COMMANDS: usize = 1_024;
/// The most entries of `ACL LOG`. Each may hold a key.
pub(crate) const ACL_LOG_ENTRIES: usize = 4_096;
/// Longest delay of messages between data centres that `--delay-ms` may set, in milliseconds. That is more than the
/// one-way latency to the other side of the world.
pub const DELAY_MS: u64 = 250;
/// Addresses of peers that operators may name.
pub const SEEDS: usize = 256;
