//! Checks that the cluster still has what the follower has written. Its clients may have flushed, deleted or changed the copy.

use super::{
    follower::Follower,
    read_back::{CopyComparison, NAMED_KEYS, PAUSE, PAUSE_FACTOR},
    sides::LiveSides,
    verify::compare,
};
use crate::Result;
use std::time::{Duration, Instant};

/// The time that a round spends on the listing.
const SLICE: Duration = Duration::from_millis(20);
/// The last audit gathers so many keys before it reads them, because each batch opens connections.
const GATHERED_KEYS: usize = 2_048;

/// Lists the cluster now and then.
pub(super) struct PeriodicAudit {
    due: Instant,
    worked: Duration,
}

impl PeriodicAudit {
    pub(super) fn new() -> PeriodicAudit {
        PeriodicAudit { due: Instant::now() + PAUSE, worked: Duration::ZERO }
    }

    pub(super) fn step(&mut self, follower: &mut Follower, sides: &mut LiveSides<'_>) -> Result<()> {
        let began = Instant::now();
        // A scan has a listing of its own.
        if follower.is_scanning() || follower.lossy_listings > 0 || follower.distrusts_source {
            *self = PeriodicAudit::new();
        }
        while began >= self.due && began.elapsed() < SLICE {
            let asked_at = Instant::now();
            let has_ended = follower.list_page(sides)?.is_none();
            self.worked += asked_at.elapsed();
            if has_ended {
                self.due = Instant::now() + PAUSE.max(PAUSE_FACTOR * std::mem::take(&mut self.worked));
            }
        }
        Ok(())
    }
}

/// Lists the whole cluster, and reads each copy that was written since it was last read back. No scan may be under way.
/// Returns how many a client of the cluster has changed.
pub(super) fn count_changed(follower: &mut Follower, sides: &mut LiveSides<'_>) -> Result<u64> {
    let (mut found, mut unknown, mut gathered) = (CopyComparison::default(), 0, Vec::new());
    follower.is_listing = false;
    loop {
        for (key, digest) in follower.list_page(sides)?.unwrap_or_default() {
            match follower.ledger.get(&key) {
                Some(copy) if copy.needs_read(digest) => gathered.push((key, digest)),
                Some(_) => {}
                None => unknown += 1,
            }
        }
        while gathered.len() >= GATHERED_KEYS || !follower.is_listing && !gathered.is_empty() {
            found.read_batch(&mut gathered, &mut follower.ledger, sides)?;
        }
        if !follower.is_listing {
            break;
        }
    }
    if !follower.ledger.has_overflowed {
        follower.extra_keys = unknown;
    }
    if found.vanished > 0 && sides.writer.has_evicted()? {
        found.vanished = 0;
    }
    Ok(found.changed + found.vanished)
}

/// Keys for which the ledger had no room have no fingerprints, so only the source can tell that they are changed or lost.
pub(super) fn compare_unrecorded(
    changed: &mut u64,
    follower: &Follower,
    sides: &LiveSides<'_>,
) -> Result<()> {
    // The session knows the present masters and databases.
    let mut source = sides.watched.session.source.clone();
    source.options.patience = sides.cluster.patience();
    compare(&source, sides.cluster, &sides.progress, &mut |different| {
        if !different.is_skipped() && follower.ledger.get(&different.key).is_none() {
            *changed += 1;
            if *changed <= NAMED_KEYS {
                sides.progress.warn(different.to_string());
            }
        }
        Ok(())
    })
    .map(drop)
}
