//! Threads for work on large values, which would hold up the other clients of a shard.

use crate::{limits::WORKER_THREADS, system::sync::Mutex};
use std::{collections::VecDeque, sync::Arc, thread};

type Work = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct WorkQueue {
    /// A connection has at most one entry that it waits for.
    waiting: VecDeque<Work>,
    threads: usize,
}

/// At most [`WORKER_THREADS`] threads, which exist only while there is work.
#[derive(Default)]
pub(crate) struct Workers(Arc<Mutex<WorkQueue>>);

impl Workers {
    /// Runs `work` on another thread. If the system has no thread left, the caller does the work.
    pub(crate) fn run(&self, work: impl FnOnce() + Send + 'static) {
        let mut queue = self.0.lock();
        queue.waiting.push_back(Box::new(work));
        if queue.threads == WORKER_THREADS {
            return;
        }
        queue.threads += 1;
        drop(queue);
        let queue = Arc::clone(&self.0);
        if thread::Builder::new().name("large".to_owned()).spawn(move || drain(&queue)).is_err() {
            drain(&self.0);
        }
    }
}

fn drain(queue: &Mutex<WorkQueue>) {
    loop {
        let mut locked = queue.lock();
        let Some(work) = locked.waiting.pop_front() else {
            locked.threads -= 1;
            return;
        };
        drop(locked);
        work();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Barrier, mpsc};

    #[test]
    fn work_beyond_the_threads_waits_for_its_turn() {
        let (workers, (done, results)) = (Workers::default(), mpsc::channel());
        let gate = Arc::new(Barrier::new(WORKER_THREADS + 1));
        for number in 0..WORKER_THREADS + 5 {
            let (gate, done) = (Arc::clone(&gate), done.clone());
            workers.run(move || {
                if number < WORKER_THREADS {
                    gate.wait();
                }
                done.send(number).unwrap();
            });
        }
        assert_eq!(workers.0.lock().threads, WORKER_THREADS);
        assert!(results.try_recv().is_err());
        gate.wait();
        drop(done);
        assert_eq!(results.iter().count(), WORKER_THREADS + 5);
    }
}
