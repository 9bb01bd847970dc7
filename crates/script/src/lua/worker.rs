//! A second thread for scripts with large objects, so that the shard can stop waiting for one.
//!
//! Lua cannot be stopped inside an instruction, and its hash function has no secret. A table whose keys collide only after it
//! has grown makes one instruction take time that is quadratic in the number of keys. With few keys that is harmless.
//!
//! An abandoned worker keeps running until its instruction ends. It cannot change anything: a script has no effect but
//! its result. The waiting thread answers the worker's requests for keys.

use super::{
    budget::{TimeLeft, thread_cpu_time},
    view::{Found, Lookup, ProxyView},
};
use crate::{
    STACK_BYTES,
    limits::{ABANDONED_WORKERS, KEY_TIME_US, WORKER_GRACE_MS, WORKER_LOOKUP_MS, WORKER_POLL_MS},
};
use clockwise_core::changes::change::{Unavailable, View};
use std::{
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

type Job = Box<dyn FnOnce() + Send>;

/// The worker of one thread, and the workers that the thread has abandoned.
#[derive(Default)]
pub(super) struct Workers {
    present: Option<(Sender<Job>, JoinHandle<()>)>,
    abandoned: Vec<JoinHandle<()>>,
}

/// What a worker reports about its job.
enum Progress<T> {
    /// With the worker's CPU time so far, and the file in which other threads can read that time.
    Began(Duration, Option<PathBuf>),
    /// The job waits for a key.
    Needs(Lookup),
    Done(T),
}

impl Workers {
    /// Runs a job that should take at most this much CPU time. `None`: the worker was abandoned, or too many abandoned
    /// workers still run.
    pub(super) fn run<T: Send + 'static>(
        &mut self,
        left: TimeLeft,
        view: &dyn View,
        job: impl FnOnce(&dyn View) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, progress) = mpsc::sync_channel(2);
        let (answer, answers) = mpsc::sync_channel(1);
        let job = move || {
            let stat = std::fs::read_link("/proc/thread-self").ok();
            let stat = stat.map(|task| Path::new("/proc").join(task).join("stat"));
            let _nobody_waits = sender.send(Progress::Began(thread_cpu_time(), stat));
            // An abandoned worker gets no keys.
            let ask = |lookup| -> Found {
                sender.send(Progress::Needs(lookup)).map_err(|_| Unavailable)?;
                answers.recv().unwrap_or(Err(Unavailable))
            };
            let _nobody_waits = sender.send(Progress::Done(job(&ProxyView(ask))));
        };
        self.jobs()?.send(Box::new(job)).ok()?;
        let (sent, mut began, mut earned) = (Instant::now(), None, Duration::ZERO);
        loop {
            match progress.recv_timeout(Duration::from_millis(WORKER_POLL_MS)) {
                Ok(Progress::Done(result)) => return Some(result),
                Ok(Progress::Began(time, stat)) => began = Some((time, stat)),
                // The worker's CPU time does not include its waits, so they have a limit of their own.
                Ok(Progress::Needs(_))
                    if sent.elapsed() > Duration::from_millis(WORKER_LOOKUP_MS) + 2 * earned =>
                {
                    break;
                }
                Ok(Progress::Needs(lookup)) => {
                    let keys = if let Lookup::Exist(keys) = &lookup { keys.len() as u64 } else { 1 };
                    earned = left.keys.min(earned + Duration::from_micros(KEY_TIME_US * keys));
                    let _has_ended = answer.send(lookup.answer(view));
                }
                Err(RecvTimeoutError::Timeout) => {
                    let Some((time, stat)) = &began else { continue };
                    let limit = left.own + left.commands + earned;
                    let used = stat.as_deref().and_then(cpu_time).map(|now| now.saturating_sub(*time));
                    if used.unwrap_or_else(|| sent.elapsed()) > limit + Duration::from_millis(WORKER_GRACE_MS)
                    {
                        break;
                    }
                }
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        // Without its sender the worker ends after this job.
        self.abandoned.extend(self.present.take().map(|(_, thread)| thread));
        None
    }

    fn jobs(&mut self) -> Option<&Sender<Job>> {
        self.abandoned.retain(|thread| !thread.is_finished());
        if self.present.is_none() && self.abandoned.len() < ABANDONED_WORKERS {
            let (sender, jobs) = mpsc::channel::<Job>();
            let thread = thread::Builder::new().name("script".to_owned()).stack_size(STACK_BYTES);
            self.present = Some((sender, thread.spawn(move || jobs.into_iter().for_each(|job| job())).ok()?));
        }
        self.present.as_ref().map(|(sender, _)| sender)
    }
}

/// The CPU time of a thread, from its `stat` file in `/proc`.
fn cpu_time(stat: &Path) -> Option<Duration> {
    // Linux has 100 ticks a second in this file.
    const TICK_MS: u64 = 10;
    let text = std::fs::read_to_string(stat).ok()?;
    let user_and_system = text.rsplit(')').next()?.split_whitespace().skip(11).take(2);
    let ticks: Option<u64> = user_and_system.map(|ticks| ticks.parse::<u64>().ok()).sum();
    Some(Duration::from_millis(ticks? * TICK_MS))
}
