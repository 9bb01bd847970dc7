//! The jobs that an engine hands out without planning: lookups, pages, and further slices of long jobs.

use super::job::{Job, ReadJob, Work};
use crate::limits::BUSY_READS;
use clockwise_core::records::storage::JobId;

#[derive(Default)]
pub(super) struct JobQueue {
    shard: usize,
    last_id: u64,
    reads: Vec<Job>,
    /// How many lookups are jobs and have not ended.
    reads_running: usize,
    slices: Vec<Job>,
}

impl JobQueue {
    pub(super) fn new(shard: usize) -> JobQueue {
        JobQueue { shard, ..JobQueue::default() }
    }

    pub(super) fn next_id(&mut self) -> JobId {
        self.last_id += 1;
        JobId(self.last_id)
    }

    /// Queues a job whose result `core` waits for.
    pub(super) fn start(&mut self, work: impl FnOnce(JobId) -> Work) -> JobId {
        let id = self.next_id();
        self.push_slice(work(id));
        id
    }

    pub(super) fn push_slice(&mut self, work: Work) {
        self.slices.push(Job::of(self.shard, work));
    }

    pub(super) fn push_read(&mut self, job: ReadJob) {
        self.reads_running += 1;
        self.reads.push(Job::of(self.shard, Work::Read(job)));
    }

    pub(super) fn read_ended(&mut self) {
        self.reads_running -= 1;
    }

    #[inline]
    pub(super) fn is_disk_busy(&self) -> bool {
        self.reads_running >= BUSY_READS.get()
    }

    /// Appends all jobs, lookups first.
    pub(super) fn take(&mut self, jobs: &mut Vec<Job>) {
        jobs.append(&mut self.reads);
        jobs.append(&mut self.slices);
    }
}
