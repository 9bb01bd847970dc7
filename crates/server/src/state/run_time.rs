//! The run-time settings that hold at this server. Requests read atomics; everything else reads a snapshot.
//!
//! [`refresh`] computes the values and applies those that concern the whole process. Each shard applies the rest.

use super::{Shared, queues::ShardMessage};
use crate::{
    access::budgets::client_count::ClientLimit,
    settings::{
        OwnValues, RUN_TIME_ROWS,
        run_time::{Effective, Texts},
    },
    system::{logging, sync::Mutex},
};
use clockwise_core::protocol::request::{ChosenLevels, Level, Need};
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

/// The levels and the deadline of requests that name none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestDefaults {
    /// The levels that the settings name.
    pub levels: ChosenLevels,
    /// The deadline, in milliseconds.
    pub timeout_ms: u64,
}

/// The needs without a number. Their codes are their places here; higher codes are counts.
const NAMED_NEEDS: [Need; 5] = [Need::One, Need::Quorum, Need::All, Need::LocalQuorum, Need::EachQuorum];
/// The code of a level that is not set.
const NO_LEVEL: u8 = u8::MAX;

impl RequestDefaults {
    pub(crate) fn of(effective: &Effective) -> RequestDefaults {
        RequestDefaults { levels: effective.levels(), timeout_ms: effective.values.timeout_ms }
    }

    /// One byte for each level, and the deadline above them, so that one load gives all three.
    fn pack(self) -> u64 {
        let code = |level: Option<Level>| {
            let Some(level) = level else { return u64::from(NO_LEVEL) };
            let need = match level.need {
                Need::Count(count) => NAMED_NEEDS.len() + usize::from(count),
                named => NAMED_NEEDS.iter().position(|need| *need == named).expect("all others are listed"),
            };
            (need as u64) << 1 | u64::from(level.strict)
        };
        self.timeout_ms << 16 | code(self.levels.write) << 8 | code(self.levels.read)
    }

    fn unpack(packed: u64) -> RequestDefaults {
        let level = |code: u8| {
            let count = || Need::Count((code >> 1) - NAMED_NEEDS.len() as u8);
            let need = NAMED_NEEDS.get(usize::from(code >> 1)).copied().unwrap_or_else(count);
            (code != NO_LEVEL).then_some(Level { need, strict: code & 1 == 1 })
        };
        let levels = ChosenLevels { read: level(packed as u8), write: level((packed >> 8) as u8) };
        RequestDefaults { levels, timeout_ms: packed >> 16 }
    }
}

/// The current values of the run-time settings.
#[derive(Debug)]
pub(crate) struct RunTime {
    requests: AtomicU64,
    max_connections: AtomicUsize,
    /// Whether the server's own flag, variable or file sets `max-connections`.
    has_own_max_connections: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    effective: Arc<Effective>,
    /// Values for this server only, set while the policy could not be written.
    temporary: Texts,
    /// Whether the process has been adapted to `effective`.
    is_applied: bool,
}

impl RunTime {
    /// The server's own values over the defaults, until the first [`refresh`].
    pub(super) fn new(own: &OwnValues) -> RunTime {
        let effective = Arc::new(Effective::new(own, &Texts::new(), &Texts::new(), None));
        RunTime {
            has_own_max_connections: own.has_max_connections(),
            requests: AtomicU64::new(RequestDefaults::of(&effective).pack()),
            max_connections: AtomicUsize::new(effective.values.max_connections),
            state: Mutex::new(State { effective, temporary: Texts::new(), is_applied: false }),
        }
    }

    /// All values. This takes a lock, so it is not for the way of a request. The result must not be kept.
    pub(crate) fn current(&self) -> Arc<Effective> {
        Arc::clone(&self.state.lock().effective)
    }

    pub(crate) fn requests(&self) -> RequestDefaults {
        RequestDefaults::unpack(self.requests.load(Relaxed))
    }

    pub(crate) fn max_connections(&self) -> usize {
        self.max_connections.load(Relaxed)
    }

    pub(crate) fn client_limit(&self) -> ClientLimit {
        ClientLimit { regular: self.max_connections(), has_spares: !self.has_own_max_connections }
    }
}

/// Sets values for this server only, or removes them. They end when the cluster's value of the setting changes.
pub(crate) fn set_temporary<'a>(
    shared: &Shared,
    texts: impl Iterator<Item = (&'a String, Option<&'a String>)>,
) {
    for (name, text) in texts {
        let temporary = &mut shared.run_time.state.lock().temporary;
        match text {
            Some(text) => temporary.insert(name.clone(), text.clone()),
            None => temporary.remove(name),
        };
    }
    refresh(shared);
    // Open connections take their levels from their shards.
    shared.mailboxes.broadcast(|| ShardMessage::PolicyChanged);
}

/// Follows the policy and the layout, and returns the values. Any thread may call this at any time.
pub(crate) fn refresh(shared: &Shared) -> Arc<Effective> {
    let run_time = &shared.run_time;
    // The policy is read under the lock, so that a slow thread cannot bring back older values.
    let mut state = run_time.state.lock();
    let (policy, before) = (shared.policy.current(), Arc::clone(&state.effective));
    shared.client_memory.set_reserve(shared.keeps_namespace_reserve());
    state.temporary.retain(|name, _| policy.settings.get(name) == before.stored.get(name));
    let replicas = shared.layout().map(|layout| layout.replicas());
    let after = Effective::new(&shared.settings.own, &state.temporary, &policy.settings, replicas);
    let is_first = !std::mem::replace(&mut state.is_applied, true);
    if !is_first && after == *before {
        return before;
    }
    let values = &after.values;
    run_time.requests.store(RequestDefaults::of(&after).pack(), Relaxed);
    if is_first || values.max_connections != before.values.max_connections {
        shared.files.raise_limit(values.max_connections);
        run_time.max_connections.store(values.max_connections, Relaxed);
    }
    shared.admin.slow_log.configure(values.slowlog_log_slower_than, values.slowlog_max_len);
    shared.audit.acl_log.keep(values.acllog_max_len);
    if values.log_level != before.values.log_level {
        logging::set_level(&values.log_level);
    }
    log_changes(&before, &after);
    state.effective = Arc::new(after);
    shared.eviction.wake();
    Arc::clone(&state.effective)
}

fn log_changes(before: &Effective, after: &Effective) {
    for row in RUN_TIME_ROWS {
        let (setting, value) = (row.name, (row.text)(&after.values));
        if value != (row.text)(&before.values) {
            tracing::info!(setting, value, "a setting has a new value");
        }
    }
    for (setting, why) in after.skipped.iter().filter(|(name, why)| before.skipped.get(*name) != Some(why)) {
        tracing::warn!(
            setting,
            why,
            "the cluster's value of a setting is skipped: this server cannot use it"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::limits::{MAX_TIMEOUT_MS, REPLICAS};

    #[test]
    fn every_level_fits_into_the_atomic() {
        for need in (1..=REPLICAS as u8).map(Need::Count).chain(NAMED_NEEDS) {
            let (strict, sloppy) = (Some(Level { need, strict: true }), Some(Level { need, strict: false }));
            for (read, write) in [(strict, sloppy), (None, strict), (sloppy, None)] {
                let defaults =
                    RequestDefaults { levels: ChosenLevels { read, write }, timeout_ms: MAX_TIMEOUT_MS };
                assert_eq!(RequestDefaults::unpack(defaults.pack()), defaults);
            }
        }
    }
}
