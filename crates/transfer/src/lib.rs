//! Moves keys out of and into a running cluster, through its client ports. Calls block. This crate reads no flags and prints
//! nothing.
//!
//! | module | owns |
//! |---|---|
//! | [`entry`] | a key with its values, and the order of keys |
//! | [`cluster`], `slot_map`, `pipelines` | the servers to talk to, and the connections to them |
//! | `namespaces` | finding and creating namespaces |
//! | `paging`, `jobs` | the end of a paged listing; work on other cores |
//! | `retry`, `error` | which failures are retried, and shared errors |
//! | [`reader`], [`writer`], `large` | reading and writing the entries of a cluster |
//! | `later_siblings`, `evictions`, [`flush_watch`], `flush_records` | adding siblings to a key that was missing; noticing that the target evicts or is flushed |
//! | [`spooled`], `parts`, `pages` | large collections in temporary files; joining and dividing them |
//! | [`lines`], [`rdb`], [`table`], [`import_file`] | entries as JSON lines; the snapshots of Redis; CSV files; telling such files apart |
//! | [`redis`], [`skipped`] | copying a running Redis; keys that are left out |
//! | `foreign` | the login, `INFO` and error codes of a Redis |
//! | [`follow`] | keeping a cluster equal to a Redis, and comparing both |
//! | [`progress`], [`pace`] | how far a transfer is, and how fast it may go |
//! | [`to_redis`], [`acl_file`] | writing entries to a Redis; reading the users of one |
//! | [`changes`] | consuming a change feed |
//! | [`backup`], [`storage`], [`utc`] | backups of a cluster; folders and S3; times as text |
#![forbid(unsafe_code)]

pub mod acl_file;
pub mod backup;
pub mod changes;
pub mod cluster;
pub mod entry;
mod error;
mod evictions;
mod flush_records;
pub mod flush_watch;
pub mod follow;
mod foreign;
pub mod import_file;
mod jobs;
mod large;
mod later_siblings;
pub mod lines;
mod namespaces;
pub mod pace;
mod pages;
mod paging;
mod parts;
mod pipelines;
pub mod progress;
pub mod rdb;
pub mod reader;
pub mod redis;
mod retry;
pub mod skipped;
mod slot_map;
pub mod spooled;
pub mod storage;
pub mod table;
pub mod to_redis;
pub mod utc;
pub mod writer;

pub use clockwise_admin::{
    error::{Error, ErrorKind, Result},
    reply_error::ReplyError,
};
pub use cluster::{Cluster, string_bytes};
pub use entry::{Digest, Entry, Key, Kind, Sibling, Value};
pub use pace::Pace;
pub use progress::Progress;
pub use reader::Reader;
pub use writer::Writer;

use clockwise_admin::{bail, err};
