//! Divides the CPU time of a shard's thread among namespaces.
//!
//! The thread names the keyspace of each input. All time up to an input of another keyspace is one *span*, so the system calls that an
//! input causes count too, and a thread that serves one keyspace reads no clock. The state is thread-local, because `core` applies
//! changes through a plain function.

use crate::system::process::{monotonic_ns, thread_cpu_ns};
use clockwise_core::{
    base::small_map::SmallMap,
    records::key::{self, Namespace},
};
use std::{
    cell::{Cell, RefCell},
    mem,
};

/// A shorter span counts by the monotonic clock, which needs no system call. In a longer one the thread may have slept.
const SHORT_SPAN_NS: u64 = 50_000;

thread_local! {
    static CURRENT: Cell<Option<Namespace>> = const { Cell::new(None) };
    static SPANS: RefCell<SpanSums> = RefCell::default();
}

/// The thread works for this namespace from now on. `None`: for the sharded keyspace, or for the server itself.
#[inline(always)]
pub(crate) fn work_for(namespace: Option<Namespace>) {
    if CURRENT.get() != namespace {
        switch_to(namespace);
    }
}

/// The same for the keyspace of a stored key.
#[inline(always)]
pub(crate) fn work_for_key(key: &[u8]) {
    work_for(if key::is_namespaced(key) { key::namespace_of(key) } else { None });
}

#[inline(never)]
fn switch_to(next: Option<Namespace>) {
    SPANS.with_borrow_mut(|spans| spans.end(CURRENT.replace(next), monotonic_ns(), thread_cpu_ns));
}

/// The nanoseconds of each namespace since the last call on this thread.
pub(crate) fn take() -> Vec<(Namespace, u64)> {
    switch_to(None);
    SPANS.with_borrow_mut(|spans| spans.take(thread_cpu_ns()))
}

/// Runs `work`. Also returns its CPU time in nanoseconds if that `is_wanted`, and otherwise 0.
pub(crate) fn measured<T>(is_wanted: bool, work: impl FnOnce() -> T) -> (T, u64) {
    let began_ns = is_wanted.then(thread_cpu_ns);
    (work(), began_ns.map_or(0, |began_ns| thread_cpu_ns().saturating_sub(began_ns)))
}

#[derive(Default)]
struct SpanSums {
    /// The monotonic time and the CPU time at which the open span began. The latter is an estimate after a short span.
    began_ns: u64,
    began_cpu_ns: u64,
    taken_cpu_ns: u64,
    sums_ns: SmallMap<Option<Namespace>, u64>,
}

impl SpanSums {
    fn end(&mut self, keyspace: Option<Namespace>, now_ns: u64, read_cpu_ns: impl FnOnce() -> u64) {
        let passed_ns = now_ns.saturating_sub(mem::replace(&mut self.began_ns, now_ns));
        let cpu_ns = if passed_ns < SHORT_SPAN_NS { self.began_cpu_ns + passed_ns } else { read_cpu_ns() };
        *self.sums_ns.entry(keyspace).or_default() +=
            cpu_ns.saturating_sub(mem::replace(&mut self.began_cpu_ns, cpu_ns));
    }

    /// Short spans may include short sleeps, so the sums are scaled down to what the thread has used.
    fn take(&mut self, cpu_ns: u64) -> Vec<(Namespace, u64)> {
        let used_ns = cpu_ns.saturating_sub(mem::replace(&mut self.taken_cpu_ns, cpu_ns));
        let scale = (used_ns as f64 / self.sums_ns.values().sum::<u64>().max(1) as f64).min(1.0);
        let sums = mem::take(&mut self.sums_ns).into_iter();
        sums.filter_map(|(keyspace, ns)| Some((keyspace?, (ns as f64 * scale) as u64))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleep_does_not_count_and_short_spans_need_no_system_call() {
        let ([a, b], mut spans) = ([1, 2].map(|id| Namespace::new(id, 7).unwrap()), SpanSums::default());
        spans.end(Some(a), 10_000, || unreachable!());
        spans.end(None, 15_000, || unreachable!());
        spans.end(Some(b), 9_000_000, || 100_000);
        assert_eq!(spans.take(100_000), [(a, 10_000), (b, 85_000)]);
        spans.end(Some(a), 9_040_000, || unreachable!());
        assert_eq!(spans.take(120_000), [(a, 20_000)]);
    }
}
