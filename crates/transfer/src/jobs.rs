//! Runs work on other cores, and returns the results in order.

use crate::{Result, err};
use std::{
    collections::VecDeque,
    num::NonZero,
    panic,
    thread::{self, JoinHandle},
};

/// Most jobs at a time. Each holds megabytes, and one thread that reads the cluster cannot feed more.
const JOBS: usize = 4;

/// Jobs in the order of their start. Each has a thread of its own, so it should take milliseconds.
pub(crate) struct OrderedJobs<T> {
    running: VecDeque<JoinHandle<T>>,
    most: usize,
}

impl<T: Send + 'static> OrderedJobs<T> {
    pub(crate) fn new() -> OrderedJobs<T> {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        OrderedJobs { running: VecDeque::new(), most: cores.min(JOBS) }
    }

    pub(crate) fn start(&mut self, job: impl FnOnce() -> T + Send + 'static) -> Result<()> {
        let thread = thread::Builder::new().spawn(job);
        self.running.push_back(thread.map_err(|error| err!(Local, "no thread can be started: {error}"))?);
        Ok(())
    }

    /// Waits for the oldest job. `None`: there is none.
    pub(crate) fn finish_oldest(&mut self) -> Option<T> {
        Some(self.running.pop_front()?.join().unwrap_or_else(|cause| panic::resume_unwind(cause)))
    }

    /// The same, if that job has ended or a further one would find no core.
    pub(crate) fn make_room(&mut self) -> Option<T> {
        let is_due = self.running.len() >= self.most || self.running.front()?.is_finished();
        if is_due { self.finish_oldest() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn results_come_in_the_order_of_the_starts() {
        let (mut jobs, (sender, receiver)) = (OrderedJobs::new(), mpsc::channel());
        jobs.start(move || receiver.recv().map(|()| 1).unwrap()).unwrap();
        jobs.start(move || sender.send(()).map(|()| 2).unwrap()).unwrap();
        assert_eq!([(); 3].map(|()| jobs.finish_oldest()), [Some(1), Some(2), None]);
    }
}
