//! Decides whether a shard or the log thread may preempt other threads when it wakes up.
//!
//! Busy threads that share a core preempt one another for each request, and that costs more than the request. So while
//! requests arrive in batches anyway, the thread has the policy `SCHED_BATCH`. If it shares its core with a thread that
//! never sleeps, it then waits a whole time slice at each wake-up. These gaps restore the normal policy for a while. A
//! thread that uses much of a core itself has such gaps under either policy, and keeps `SCHED_BATCH`. A busy thread may
//! also get single requests only because it preempts their sender, so it tries `SCHED_BATCH` now and then. If large
//! batches formed but the wait was too long, a shard sleeps for a moment after each small batch instead. On a core of
//! its own the policy changes nothing.

use super::process::thread_cpu_ns;
use crate::limits::{
    POLICY_ACTIVE_MS, POLICY_BATCH_TENTHS, POLICY_BUSY_PERCENT, POLICY_FULL_BATCH, POLICY_PAUSE_MS,
    POLICY_SAMPLE_MS, POLICY_SLEEP_US, POLICY_TRY_SAMPLES,
};
use clockwise_kernel::Policy;
use std::time::Duration;

/// The scheduling policy of one thread, and the measurements that choose it.
#[derive(Debug, Default)]
pub(crate) struct ThreadPolicy {
    /// `None`: the policy is left as it is.
    present: Option<Policy>,
    /// Since the last sample: how many batches the thread has handled, and how many requests were in them.
    batches: u64,
    requests: u64,
    /// The number of distinct milliseconds in which batches were handled, and the latest such millisecond.
    active_ms: u64,
    last_ms: u64,
    sampled_ms: u64,
    /// The CPU time of the thread at the last sample.
    used_us: u64,
    /// The normal policy stays at least until this time, in monotonic milliseconds.
    normal_until_ms: u64,
    /// How long the normal policy stays after the next fallback from `SCHED_BATCH`.
    pause_ms: u64,
    /// The thread has many clients, and shares its core with a thread that rarely sleeps.
    is_crowded: bool,
    /// Requests since the last call of [`ThreadPolicy::sleep_for`].
    latest: u64,
    /// For how many samples in a row the thread was busy with single requests.
    unbatched_samples: u64,
}

impl ThreadPolicy {
    /// Manages the calling thread. A policy that the operator has chosen is left alone.
    pub(crate) fn new(may_change: bool) -> ThreadPolicy {
        let present = may_change.then(Policy::of_thread).flatten().filter(|it| *it == Policy::Normal);
        // Make the system call now: if a seccomp filter kills the process for it, that must not hit all servers at their first peak.
        let present = present.filter(|it| it.apply().is_ok());
        ThreadPolicy { present, ..ThreadPolicy::default() }
    }

    /// Counts one batch. `requests`: the sockets or the requests of other shards that a shard read together, or
    /// the writes that the log thread took together.
    pub(crate) fn note_batch(&mut self, requests: usize, now_ms: u64) {
        self.active_ms += u64::from(std::mem::replace(&mut self.last_ms, now_ms) != now_ms);
        self.batches += 1;
        self.latest += requests as u64;
        self.requests += requests as u64;
    }

    /// Changes the policy if that is due. To be called after every wake-up.
    pub(crate) fn adapt(&mut self, now_ms: u64) {
        if let Some(next) = self.next_policy(now_ms, || thread_cpu_ns() / 1_000) {
            let is_applied = Policy::of_thread() == self.present && next.apply().is_ok();
            self.present = if is_applied { Some(next) } else { None };
        }
    }

    /// How long the thread should sleep, now that it has handled all requests, so that the next ones arrive together.
    pub(crate) fn sleep_for(&mut self) -> Option<Duration> {
        let were_few = (1..POLICY_FULL_BATCH).contains(&std::mem::take(&mut self.latest));
        (were_few && self.is_crowded && self.present == Some(Policy::Normal))
            .then_some(Duration::from_micros(POLICY_SLEEP_US))
    }

    /// The policy to change to.
    fn next_policy(&mut self, now_ms: u64, used_us: impl FnOnce() -> u64) -> Option<Policy> {
        let passed_ms = now_ms.saturating_sub(self.sampled_ms);
        if passed_ms < POLICY_SAMPLE_MS {
            return None;
        }
        let present = self.present?;
        let has_requests = self.requests > 0;
        let are_full = self.requests >= POLICY_FULL_BATCH * self.batches;
        let are_batched = 10 * self.requests > POLICY_BATCH_TENTHS * self.batches;
        let before_us = std::mem::replace(&mut self.used_us, used_us());
        let is_busy = self.used_us.saturating_sub(before_us) >= 10 * POLICY_BUSY_PERCENT * passed_ms;
        let runs_often = is_busy || self.active_ms * POLICY_SAMPLE_MS >= POLICY_ACTIVE_MS * passed_ms;
        (self.batches, self.requests, self.active_ms, self.sampled_ms) = (0, 0, 0, now_ms);
        if present == Policy::Batch && runs_often {
            self.pause_ms /= 4;
        } else if present == Policy::Batch && are_batched {
            self.is_crowded = are_full;
            self.normal_until_ms = now_ms + self.pause_ms;
            self.pause_ms = (4 * self.pause_ms).clamp(POLICY_SAMPLE_MS, POLICY_PAUSE_MS);
        } else if !runs_often || !are_batched {
            // Sleeping has produced no batches.
            self.is_crowded = false;
        }
        self.unbatched_samples =
            if is_busy && !are_batched && has_requests { self.unbatched_samples + 1 } else { 0 };
        let tries = matches!(self.unbatched_samples, 1 | 4)
            || self.unbatched_samples % POLICY_TRY_SAMPLES == POLICY_TRY_SAMPLES / 2;
        let batches = (are_batched || tries) && runs_often && now_ms >= self.normal_until_ms;
        Some(if batches { Policy::Batch } else { Policy::Normal }).filter(|next| *next != present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For how many thousandths of a minute the policy is `Batch`. `load` returns the time to the next wake-up in microseconds,
    /// and how many sockets are ready then. Each takes 5 microseconds.
    fn share(policy: &mut ThreadPolicy, load: impl Fn(bool) -> (u64, usize)) -> u64 {
        let (began_ms, mut passed_us, mut batch_us) = (policy.sampled_ms, 0, 0);
        let mut used_us = policy.used_us;
        while passed_us < 60_000_000 {
            let batches = policy.present == Some(Policy::Batch);
            let (gap_us, sockets) = load(batches);
            (passed_us, batch_us) = (passed_us + gap_us, batch_us + gap_us * u64::from(batches));
            (0..sockets.div_ceil(64))
                .for_each(|_| policy.note_batch(sockets.min(64), began_ms + passed_us / 1_000));
            used_us += 5 * sockets as u64;
            policy.present = policy.next_policy(began_ms + passed_us / 1_000, || used_us).or(policy.present);
        }
        batch_us / 60_000
    }

    #[test]
    fn a_shard_sleeps_only_while_that_gathers_the_requests_of_many_clients() {
        let sleeps = |waited, slept| {
            let policy = &mut ThreadPolicy { present: Some(Policy::Normal), ..ThreadPolicy::new(false) };
            share(policy, |batches| if batches { (4_000, waited) } else { (200, 4) });
            let began_ms = policy.sampled_ms;
            for now_ms in began_ms..began_ms + 3 * POLICY_SAMPLE_MS {
                policy.next_policy(now_ms, || 0);
                policy.sleep_for();
                policy.note_batch(slept, now_ms);
            }
            policy.sleep_for().is_some()
        };
        assert_eq!([sleeps(16, 4), sleeps(4, 4), sleeps(16, 1), sleeps(16, 16)], [true, false, false, false]);
    }

    #[test]
    fn only_a_busy_shard_that_gets_its_core_soon_stops_preempting() {
        assert_eq!(share(&mut ThreadPolicy::new(false), |_| (200, 8)), 0, "switched off");
        let policy = &mut ThreadPolicy { present: Some(Policy::Normal), ..ThreadPolicy::new(false) };
        assert_eq!(share(policy, |_| (100, 1)), 0, "requests come one by one");
        assert_eq!(share(policy, |_| (50_000, 40)), 0, "rare bursts");
        assert!(share(policy, |_| (200, 8)) > 990, "busy");
        let beside_a_hog = |batches| if batches { (3_000, 90) } else { (200, 8) };
        assert!(share(policy, beside_a_hog) < 10, "too rare to show in the 99th percentile");
        assert!(share(policy, |_| (200, 8)) > 900, "the other thread has ended");
        assert!(share(policy, |_| (6_000, 400)) > 990, "three busy shards take turns on a core");
        assert!(share(policy, |_| (10, 1)) < 40, "busy with single requests under either policy");
        let preempts_sender = |batches| if batches { (200, 16) } else { (15, 1) };
        assert!(share(policy, preempts_sender) > 980, "batches form only without preemption");
    }
}
