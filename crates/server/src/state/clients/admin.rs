//! What all connections of a server share: the slow log, `CLIENT PAUSE`, known scripts, the routing maps that clients
//! may have, and the baseline of the counters in `INFO`. None of this survives a restart.

use super::scripts::Scripts;
use crate::{
    state::cluster::{map_fetches::Fetches, map_history::Maps},
    system::sync::Published,
    telemetry::{namespace_clients::NamespaceClients, slow_log::SlowLog},
};
use clockwise_admin::view::MetricsSnapshot;
use clockwise_policy::Namespaces;
use std::sync::{
    Arc,
    atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
};

/// State that all Redis connections of a server share.
#[derive(Debug, Default)]
pub(crate) struct Admin {
    pub(crate) slow_log: SlowLog,
    pub(crate) pause: Pause,
    pub(crate) namespace_usage: crate::telemetry::usage::UsageBoard,
    pub(crate) blocked: super::blocked::BlockedClients,
    pub(crate) scripts: Scripts,
    pub(crate) namespace_clients: NamespaceClients,
    pub(crate) connections: super::directory::ConnectionDirectory,
    pub(crate) maps: Maps,
    pub(crate) fetches: Fetches,
    pub(crate) look_ahead: clockwise_commands::Permits,
    /// The numbers at the last `CONFIG RESETSTAT`; zeros without one. The counters are not reset, because `/metrics` uses them too.
    pub(crate) since: Published<Arc<MetricsSnapshot>>,
}

impl Admin {
    /// Frees what was kept for namespaces that no longer exist.
    pub(crate) fn keep_only(&self, namespaces: &Namespaces) {
        self.slow_log.keep_only(namespaces);
        self.scripts.keep_only(namespaces);
        self.namespace_clients.keep_only(namespaces);
    }
}

/// `CLIENT PAUSE`.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// In monotonic milliseconds.
    until_ms: AtomicU64,
    writes_only: AtomicBool,
}

impl Pause {
    /// Begins a pause, or changes its end.
    pub(crate) fn set(&self, until_ms: u64, writes_only: bool) {
        self.writes_only.store(writes_only, Relaxed);
        self.until_ms.store(until_ms, Release);
    }

    /// Whether a command must wait.
    pub(crate) fn holds(&self, is_write: bool, now_ms: u64) -> bool {
        now_ms < self.until_ms.load(Acquire) && (is_write || !self.writes_only.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::Pause;

    #[test]
    fn a_pause_ends_by_itself_and_may_spare_reads() {
        let pause = Pause::default();
        assert!(!pause.holds(true, 0));
        pause.set(10, true);
        assert!(pause.holds(true, 9) && !pause.holds(true, 10) && !pause.holds(false, 9));
        pause.set(10, false);
        assert!(pause.holds(false, 9));
        pause.set(0, false);
        assert!(!pause.holds(true, 9));
    }
}
