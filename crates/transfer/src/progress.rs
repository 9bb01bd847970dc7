//! How far a transfer is, and its warnings. The transfer counts, and another thread shows the counts.

use std::{
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Instant,
};

/// Most warnings that are kept. Further ones are only counted.
const WARNINGS: usize = 1_000;

/// The progress of a transfer. Clones share the counts.
#[derive(Clone, Default, Debug)]
pub struct Progress {
    view: Arc<Mutex<ProgressView>>,
    /// The first warnings, and the number of the others.
    warnings: Arc<Mutex<(Vec<String>, u64)>>,
    /// The warnings of [`Progress::warn_of_gap`], which other warnings must not displace.
    gaps: Arc<Mutex<Vec<String>>>,
    /// Set when a failure has caused one of them.
    failure: Arc<OnceLock<()>>,
}

/// The progress at one moment.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ProgressView {
    /// What is being done, such as `reading`.
    pub stage: &'static str,
    /// Keys of this stage so far.
    pub keys: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// The work done and the whole work, in any unit. `None`: the whole is not known.
    pub share: Option<(u64, u64)>,
    /// The failure that is being retried, if any.
    pub obstacle: Option<String>,
    /// While a source is followed: the cluster has all its writes before this moment.
    pub current_at: Option<Instant>,
    /// A follower has not read back its first copy yet, so its end would take longer.
    pub is_reading_back: bool,
}

impl Progress {
    /// Begins a stage, with all counts at zero.
    pub fn begin(&self, stage: &'static str) {
        *self.lock() = ProgressView { stage, ..ProgressView::default() };
    }

    /// Counts keys and their bytes.
    pub fn add(&self, keys: u64, bytes: u64) {
        let mut view = self.lock();
        view.keys += keys;
        view.bytes += bytes;
    }

    /// Notes that `done` of `whole` is done.
    pub fn set_share(&self, done: u64, whole: u64) {
        self.lock().share = Some((done.min(whole), whole));
    }

    /// Notes the state of a follower whose first copy is complete.
    pub(crate) fn set_following(&self, current_at: Instant, is_scanning: bool) {
        let mut view = self.lock();
        view.stage = if is_scanning { "scanning" } else { "following" };
        if !is_scanning {
            view.share = None;
        }
        view.current_at = Some(current_at);
    }

    pub(crate) fn set_reading_back(&self, is_reading_back: bool) {
        self.lock().is_reading_back = is_reading_back;
    }

    /// Notes the failure that is being retried, or with `None` that the transfer goes on.
    pub fn set_obstacle(&self, obstacle: Option<String>) {
        self.lock().obstacle = obstacle;
    }

    /// Notes what the operator should know although the transfer goes on.
    pub fn warn(&self, warning: String) {
        let (kept, more) = &mut *self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() < WARNINGS { kept.push(warning) } else { *more += 1 }
    }

    /// The same, unless this warning was given before.
    pub(crate) fn warn_once(&self, warning: String) {
        let is_known = self.warnings.lock().unwrap_or_else(PoisonError::into_inner).0.contains(&warning);
        if !is_known {
            self.warn(warning);
        }
    }

    /// Warns that acknowledged writes may not have been read. The text names no key or namespace, because a manifest keeps it unencrypted.
    pub(crate) fn warn_of_gap(&self, warning: String) {
        self.warn_once(warning.clone());
        let mut gaps = self.gaps.lock().unwrap_or_else(PoisonError::into_inner);
        if gaps.len() < WARNINGS {
            gaps.push(warning);
        }
    }

    /// Notes that a gap is due to a failure, and not to the user's rights.
    pub(crate) fn note_failure(&self) {
        let _ = self.failure.set(());
    }

    /// Whether a failure may have hidden acknowledged writes from a reader. A warning says which.
    pub fn may_lack_writes(&self) -> bool {
        self.failure.get().is_some()
    }

    pub(crate) fn gaps(&self) -> Vec<String> {
        self.gaps.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The warnings of all stages.
    pub fn warnings(&self) -> Vec<String> {
        let (kept, more) = &*self.warnings.lock().unwrap_or_else(PoisonError::into_inner);
        kept.iter()
            .cloned()
            .chain(crate::spooled::lack_of_space())
            .chain((*more > 0).then(|| format!("and {more} more warnings")))
            .collect()
    }

    /// The counts now.
    pub fn view(&self) -> ProgressView {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, ProgressView> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
