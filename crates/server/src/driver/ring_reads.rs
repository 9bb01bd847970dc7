//! A shard's lookups on disk through io_uring. What the ring cannot take or finish is left to the reading threads.

use crate::state::Shared;
use clockwise_kernel::FileReads;
use clockwise_store::{Job, JobDone, JobKind};
use std::{
    os::fd::{AsRawFd, RawFd},
    time::{Duration, Instant},
};

/// Most reads in flight. With more, the disk's queue may be full, and a submission would wait.
const MOST_READS: usize = 48;
/// Longer blocks are copied and verified by a thread.
const MOST_BLOCK_BYTES: usize = 32 * 1024;
/// A submission that takes this long has probably waited for the disk, ...
const SLOW_SUBMISSION: Duration = Duration::from_millis(20);
/// ... so threads do all reads for this many times as long.
const REST_FACTOR: u32 = 100;

pub(crate) struct RingReads {
    /// `None` without io_uring.
    reads: Option<FileReads<Job>>,
    rests_until: Instant,
    /// Empty between two calls.
    declined: Vec<Job>,
}

impl RingReads {
    pub(super) fn new(shard: u16, shared: &Shared) -> RingReads {
        let reads =
            (shared.settings.io_uring && shared.files.allow_io_uring()).then(|| FileReads::new(MOST_READS));
        if let Some(Err(error)) = &reads {
            tracing::info!(shard, %error, "io_uring is not available: threads read from the disk");
        }
        RingReads { reads: reads.and_then(Result::ok), rests_until: Instant::now(), declined: Vec::new() }
    }

    /// Readable when a read has completed. It stays open for as long as this value exists.
    pub(crate) fn descriptor(&self) -> Option<RawFd> {
        self.reads.as_ref().map(AsRawFd::as_raw_fd)
    }

    /// Nobody will take completions. Must be called before any read has begun.
    pub(crate) fn close(&mut self) {
        self.reads = None;
    }

    /// Takes lookups out of the list, and starts their reads. An engine puts lookups first.
    #[inline]
    pub(super) fn start(&mut self, jobs: &mut Vec<Job>) {
        if jobs.first().is_some_and(|job| job.kind() == JobKind::Read) {
            self.submit(jobs);
        }
    }

    fn submit(&mut self, jobs: &mut Vec<Job>) {
        let began = Instant::now();
        let Some(reads) = self.reads.as_mut().filter(|_| self.rests_until <= began) else { return };
        for job in jobs.drain(..) {
            let pushed = reads.push(job, |job| {
                let (file, offset, length) = job.first_extent().filter(|it| it.2 <= MOST_BLOCK_BYTES)?;
                Some((file.descriptor()?, offset, length))
            });
            self.declined.extend(pushed.err());
        }
        jobs.append(&mut self.declined);
        if let Err((error, unfinished)) = reads.submit() {
            tracing::warn!(%error, "io_uring has failed: threads read from the disk");
            jobs.extend(unfinished);
        }
        let took = began.elapsed();
        if took >= SLOW_SUBMISSION {
            self.rests_until = began + took * REST_FACTOR;
        }
    }

    /// The next lookup whose read has completed. An error is a job for a thread.
    pub(super) fn next_completed(&mut self) -> Option<Result<JobDone, Box<Job>>> {
        self.reads.as_mut()?.complete(Job::complete_with)
    }
}
