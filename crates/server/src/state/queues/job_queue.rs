//! The queue between the storage engines and the threads that run their jobs.

use crate::system::sync::Mutex;
use clockwise_store::{Job, Lane as JobLane};
use std::{
    collections::VecDeque,
    thread::{self, Thread},
};

#[derive(Default)]
struct WaitingJobs {
    jobs: VecDeque<(u16, Job)>,
    /// Threads without a job. The thread that fell asleep last is woken first: its stack and heap are still in the CPU
    /// caches, and threads that are not needed stay asleep.
    idle: Vec<Thread>,
    closed: bool,
}

/// The jobs that wait for threads. The engines limit how many there are.
#[derive(Default)]
pub(crate) struct JobQueue {
    /// In the order of [`JobLane::ALL`].
    lanes: [Mutex<WaitingJobs>; JobLane::ALL.len()],
}

impl JobQueue {
    /// Takes all jobs out of the list and queues them, and wakes as many sleeping threads as they need. The results go
    /// to the shard's mailbox.
    pub(crate) fn run(&self, shard: u16, jobs: &mut Vec<Job>) {
        while let Some(first) = jobs.first() {
            let lane = first.kind().lane();
            let mut waiting = self.lanes[lane as usize].lock();
            let (mut needed, mut taken_along, mut last) = (0, 0, None);
            for job in jobs.extract_if(.., |job| job.kind().lane() == lane) {
                let batching @ (_, most) = job.batching();
                if last == Some(batching) && taken_along + 1 < most {
                    taken_along += 1;
                } else {
                    (needed, taken_along, last) = (needed + 1, 0, Some(batching));
                }
                waiting.jobs.push_back((shard, job));
            }
            let still = waiting.idle.len().saturating_sub(needed);
            let woken = waiting.idle.split_off(still);
            drop(waiting);
            woken.iter().for_each(Thread::unpark);
        }
    }

    /// Waits for the next jobs of a lane. False: the queue is closed.
    pub(crate) fn take(&self, lane: JobLane, jobs: &mut Vec<(u16, Job)>) -> bool {
        let lane = &self.lanes[lane as usize];
        let mut waiting = lane.lock();
        while waiting.jobs.is_empty() && !waiting.closed {
            let me = thread::current();
            let id = me.id();
            waiting.idle.push(me);
            drop(waiting);
            thread::park();
            waiting = lane.lock();
            // The wake-up may be spurious, so the thread may still be listed as idle.
            waiting.idle.retain(|thread| thread.id() != id);
        }
        if waiting.closed {
            return false;
        }
        let Some((_, first)) = waiting.jobs.front() else { return false };
        // The first job, and the following jobs of the same kind, up to the number that one thread should take in a batch.
        let batching @ (_, most) = first.batching();
        let same = waiting.jobs.iter().take(most).take_while(|(_, job)| job.batching() == batching);
        let count = same.count();
        jobs.extend(waiting.jobs.drain(..count));
        true
    }

    /// Drops the jobs that have not started. That is safe: any job may also be lost in a power failure.
    pub(crate) fn close(&self) {
        for lane in &self.lanes {
            let mut waiting = lane.lock();
            waiting.closed = true;
            waiting.jobs.clear();
            waiting.idle.drain(..).for_each(|thread| thread.unpark());
        }
    }
}
