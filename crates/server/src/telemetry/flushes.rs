//! The latest flushes of this server's clients. They are also stored, because an operator may restart servers before looking for the
//! cause of a loss.

use crate::{limits::HISTORY_EVENTS, system::sync::Mutex};
use clockwise_admin::view::FlushView;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

/// First byte of the stored form.
const FORMAT: u8 = 1;

/// At most [`HISTORY_EVENTS`] flushes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct FlushLog {
    flushes: Mutex<Vec<FlushView>>,
    /// So that many flushes cannot fill the queue of the control thread.
    is_store_queued: AtomicBool,
}

impl FlushLog {
    /// Logs and remembers a flush. `queue_store` returns whether the control thread will store the flushes.
    pub(crate) fn record(&self, flush: FlushView, queue_store: impl FnOnce() -> bool) {
        tracing::warn!("keys are flushed: {flush}");
        let mut flushes = self.flushes.lock();
        if flushes.len() >= HISTORY_EVENTS {
            let at = oldest_of_most_frequent(&flushes);
            flushes.remove(at);
        }
        flushes.push(flush);
        drop(flushes);
        if !self.is_store_queued.swap(true, SeqCst) && !queue_store() {
            self.is_store_queued.store(false, SeqCst);
        }
    }

    pub(super) fn view(&self) -> Vec<FlushView> {
        self.flushes.lock().clone()
    }

    /// The stored form. The next flush queues another store.
    pub(crate) fn take_record(&self) -> Vec<u8> {
        self.is_store_queued.store(false, SeqCst);
        [vec![FORMAT], serde_json::to_vec(&self.view()).expect("a flush has no map")].concat()
    }

    /// Reads the stored form. A record that cannot be read counts as empty.
    pub(crate) fn restore(&self, record: &[u8]) {
        let stored = record.strip_prefix(&[FORMAT]).and_then(|json| serde_json::from_slice(json).ok());
        *self.flushes.lock() = stored.unwrap_or_default();
    }
}

/// A cache that is flushed every minute must not displace the one flush of another database or namespace.
fn oldest_of_most_frequent(flushes: &[FlushView]) -> usize {
    let mut scopes = BTreeMap::new();
    for (at, flush) in flushes.iter().enumerate() {
        scopes.entry((&flush.namespace, flush.database)).or_insert((0, Reverse(at))).0 += 1;
    }
    scopes.into_values().max().map_or(0, |(_, Reverse(at))| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_flush_is_not_displaced_by_those_of_another_database() {
        let json = r#"[{"time_ms":7,"namespace":"a","database":null,"client":{"user":"u","address":"h:1","name":"n"}}]"#;
        let (log, golden, mut stores) = (FlushLog::default(), [&[1], json.as_bytes()].concat(), 0);
        log.restore(&golden);
        assert_eq!(log.take_record(), golden);
        for time_ms in 8..=300 {
            log.record(FlushView { time_ms, database: Some(1), ..FlushView::default() }, || {
                stores += 1;
                stores > 1
            });
        }
        let times = Vec::from_iter(log.view().iter().map(|flush| flush.time_ms));
        assert_eq!((times, stores), ([7].into_iter().chain(202..=300).collect(), 2));
    }
}
