//! Backpressure for HTTP responses. An answer holds memory until its client has read it, and all answers share a
//! limited amount. While a request waits for memory, connections that read too slowly are closed, the slowest first, until
//! there is enough.
//!
//! A connection is too slow if it would need longer than `HTTP_REST_MS` for the rest of its answer. Small
//! answers hold no memory and are left alone.

use crate::{
    limits::{HTTP_REST_MS, HTTP_SAMPLE_MS},
    system::sync::Mutex,
};
use clockwise_core::base::small_sort::SmallSort;
use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{sync::Notify, time::sleep};

/// The bytes that one connection has sent and received, and the signal that closes it.
#[derive(Debug, Default)]
pub(super) struct ClientProgress {
    /// Bytes that were written to the socket.
    taken: AtomicU64,
    /// Bytes that the client has sent.
    received: AtomicU64,
    is_slow: AtomicBool,
    cut: Notify,
}

impl ClientProgress {
    /// Counts bytes that were written to the socket.
    pub(super) fn took(&self, bytes: usize) {
        self.taken.fetch_add(bytes as u64, Relaxed);
    }

    /// Counts bytes that have arrived from the client.
    pub(super) fn sent(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    /// Closes the connection, because the client does not read, or too slowly.
    pub(super) fn evict(&self) {
        self.is_slow.store(true, Relaxed);
        self.cut.notify_one();
    }

    pub(super) fn is_slow(&self) -> bool {
        self.is_slow.load(Relaxed)
    }

    /// Resolves when the connection must be closed.
    pub(super) async fn evicted(&self) {
        self.cut.notified().await;
    }
}

/// The answers of all connections that hold memory, and the requests that wait for memory.
#[derive(Debug, Default)]
pub(super) struct Responses(Mutex<InFlight>);

#[derive(Debug, Default)]
struct InFlight {
    in_flight: BTreeMap<u64, PendingResponse>,
    last: u64,
    /// Bytes that requests wait for.
    needed_bytes: usize,
}

#[derive(Debug)]
struct PendingResponse {
    reader: Arc<ClientProgress>,
    bytes: usize,
    /// The value of `ClientProgress::taken` at which the answer is completely written.
    end: u64,
    /// The time of the last sample, and the value of `ClientProgress::taken` at that time.
    seen: (Instant, u64),
}

/// An answer that holds memory until this is dropped.
#[derive(Debug)]
pub(super) struct ResponseGuard {
    all: Arc<Responses>,
    number: u64,
}

/// A request that waits for memory.
struct MemoryWait<'a> {
    all: &'a Responses,
    bytes: usize,
}

impl Responses {
    /// Registers an answer of `bytes` bytes that is being sent to a client.
    pub(super) fn begin(self: &Arc<Self>, reader: &Arc<ClientProgress>, bytes: usize) -> ResponseGuard {
        ResponseGuard { number: self.0.lock().begin(reader, bytes, Instant::now()), all: Arc::clone(self) }
    }

    /// Closes slow connections for as long as it is polled, in order to free `bytes`.
    pub(super) async fn evict_slow_clients(&self, bytes: usize) -> Infallible {
        self.0.lock().needed_bytes += bytes;
        let _waiting = MemoryWait { all: self, bytes };
        loop {
            self.0.lock().evict_slowest(Instant::now());
            sleep(Duration::from_millis(HTTP_SAMPLE_MS)).await;
        }
    }
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.all.0.lock().in_flight.remove(&self.number);
    }
}

impl Drop for MemoryWait<'_> {
    fn drop(&mut self) {
        self.all.0.lock().needed_bytes -= self.bytes;
    }
}

impl InFlight {
    fn begin(&mut self, reader: &Arc<ClientProgress>, bytes: usize, now: Instant) -> u64 {
        let taken = reader.taken.load(Relaxed);
        let answer = PendingResponse {
            reader: Arc::clone(reader),
            bytes,
            end: taken + bytes as u64,
            seen: (now, taken),
        };
        self.last += 1;
        self.in_flight.insert(self.last, answer);
        self.last
    }

    /// Samples the speed of all clients, and closes the slowest ones until enough memory is free for the waiting requests.
    fn evict_slowest(&mut self, now: Instant) {
        let mut slow: Vec<(u64, u64)> = Vec::new();
        for (number, answer) in &mut self.in_flight {
            if let Some(rest_ms) = answer.measure(now).filter(|rest_ms| *rest_ms > HTTP_REST_MS) {
                slow.push((rest_ms, *number));
            }
        }
        slow.small_sort_by_key(|(rest_ms, number)| (std::cmp::Reverse(*rest_ms), *number));
        let mut freed = 0;
        for (_, number) in slow {
            if freed >= self.needed_bytes {
                return;
            }
            if let Some(answer) = self.in_flight.remove(&number) {
                freed += answer.bytes;
                answer.reader.evict();
            }
        }
    }
}

impl PendingResponse {
    /// How long the client will need for the rest, in milliseconds. `None` if nothing is left, or if the last sample is
    /// too recent or too old to show the current speed.
    fn measure(&mut self, now: Instant) -> Option<u64> {
        let (at, before) = self.seen;
        let passed_ms = now.saturating_duration_since(at).as_millis() as u64;
        if passed_ms < HTTP_SAMPLE_MS {
            return None;
        }
        let taken = self.reader.taken.load(Relaxed);
        self.seen = (now, taken);
        let rest = self.end.saturating_sub(taken);
        let rest_ms = (rest * passed_ms).checked_div(taken - before).unwrap_or(u64::MAX);
        (passed_ms < 3 * HTTP_SAMPLE_MS && rest > 0).then_some(rest_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn the_slowest_are_closed_until_there_is_room() {
        let (mut answers, begun) = (InFlight::default(), Instant::now());
        let readers: Vec<Arc<ClientProgress>> = (0..5).map(|_| Arc::default()).collect();
        readers.iter().for_each(|reader| {
            reader.took(MIB);
            answers.begin(reader, 4 * MIB, begun);
        });
        let slow = || readers.iter().map(|reader| reader.is_slow()).collect::<Vec<_>>();
        let after = |looks: u64| begun + Duration::from_millis(looks * HTTP_SAMPLE_MS);
        // The last one has got everything, and the one before is quick enough.
        let read = |bytes: [usize; 5]| readers.iter().zip(bytes).for_each(|(reader, it)| reader.took(it));
        read([1_000, 0, 2_000, 2 * MIB, 4 * MIB]);
        answers.evict_slowest(after(1));
        assert_eq!(slow(), [false; 5], "nobody waits for memory");
        answers.needed_bytes = 5 * MIB;
        answers.evict_slowest(after(1));
        assert_eq!(slow(), [false; 5], "the pace was measured just now");
        read([1_000, 0, 2_000, MIB, 0]);
        answers.evict_slowest(after(2));
        assert_eq!(slow(), [true, true, false, false, false], "two of them have enough");
        answers.evict_slowest(after(9));
        assert_eq!(slow(), [true, true, false, false, false], "the present pace is not known");
        answers.evict_slowest(after(10));
        assert_eq!(slow(), [true, true, true, true, false], "one that was quick has stopped reading");
    }
}
