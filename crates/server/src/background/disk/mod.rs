//! The threads that wait for the disk, so that no shard has to: one writes the commit log, one prepares its next file,
//! a few run jobs.
//!
//! A shard sends its batches to the log, and gets the durable position back in its mailbox. An error of the log is
//! fatal: the server stops, and nothing that was not synced is ever reported as durable.

mod jobs;
mod log;
mod prepare;
mod syncer;

pub(crate) use jobs::{start_job_threads, sync_and_rest};
pub(crate) use log::start_log_thread;
