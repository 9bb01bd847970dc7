//! Records what the threads around an engine do, so that the report of a pause can list the work that ran at the same
//! time.

use clockwise_store::JobKind;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The work of a thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    /// A job reads from disk.
    Read,
    /// Memory is freed.
    Free,
    /// A manifest is written.
    Install,
    /// A memtable is written to a table.
    Flush,
    /// The disk's free space is checked.
    Space,
    /// A checkpoint's folder is made.
    Checkpoint,
    /// A damaged table is read through.
    Survey,
    /// A slice of a merge.
    Merge,
    /// A file is removed.
    Remove,
    /// The log writes.
    LogWrite,
    /// The log waits for the disk.
    LogSync,
}

const ALL: [Work; 11] = [
    Work::Read,
    Work::Free,
    Work::Install,
    Work::Flush,
    Work::Space,
    Work::Checkpoint,
    Work::Survey,
    Work::Merge,
    Work::Remove,
    Work::LogWrite,
    Work::LogSync,
];

impl Work {
    /// The work that a job of this kind does.
    pub fn of(kind: JobKind) -> Work {
        match kind {
            JobKind::Read | JobKind::Scan => Work::Read,
            JobKind::Free => Work::Free,
            JobKind::Install => Work::Install,
            JobKind::Flush => Work::Flush,
            JobKind::Space => Work::Space,
            JobKind::Checkpoint => Work::Checkpoint,
            JobKind::Survey => Work::Survey,
            JobKind::Compact => Work::Merge,
            JobKind::Remove | JobKind::Truncate => Work::Remove,
        }
    }
}

/// Counts of work by kind.
#[derive(Default)]
pub struct Activity {
    begun: [AtomicU64; ALL.len()],
    ended: [AtomicU64; ALL.len()],
}

/// The counts at an instant.
#[derive(Clone, Copy, Default)]
pub struct Snapshot {
    begun: [u64; ALL.len()],
    ended: [u64; ALL.len()],
}

impl Activity {
    /// Does the work and counts it.
    pub fn during<R>(&self, what: Work, work: impl FnOnce() -> R) -> R {
        self.begun[what as usize].fetch_add(1, Relaxed);
        let result = work();
        self.ended[what as usize].fetch_add(1, Relaxed);
        result
    }

    /// The counts now.
    pub fn snapshot(&self) -> Snapshot {
        let counts = |of: &[AtomicU64; ALL.len()]| std::array::from_fn(|at| of[at].load(Relaxed));
        // `ended` is read first. So work that ends between the two readings counts as running, which is better than the
        // opposite error.
        let ended = counts(&self.ended);
        Snapshot { begun: counts(&self.begun), ended }
    }
}

impl Snapshot {
    /// Lists the work that ran at this instant or began between it and `later`, with a count if it is above one.
    pub fn until(&self, later: &Snapshot) -> String {
        let ran = ALL.iter().filter_map(|&what| {
            let count = later.begun[what as usize].saturating_sub(self.ended[what as usize]);
            match count {
                0 => None,
                1 => Some(format!("{what:?}")),
                _ => Some(format!("{what:?} x {count}")),
            }
        });
        let ran: Vec<String> = ran.collect();
        if ran.is_empty() { "nothing".to_owned() } else { ran.join(", ") }
    }
}
