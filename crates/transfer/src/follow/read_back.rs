//! Compares copies with what was written. That is done while the source is still in use, so that little is left for the pause.

use super::{
    follower::Sides,
    ledger::CopyLedger,
    sides::LiveSides,
    target::{ListedCopy, listed_keys, source_of},
};
use crate::{
    Reader, Result,
    reader::{ReadOptions, Stream},
    redis::SourceKey,
};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The shortest time between two listings.
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// A pause lasts so many times as long as the work before it.
pub(super) const PAUSE_FACTOR: u32 = 20;
/// With this much to read, a pass begins after the shortest pause.
const BACKLOG_BYTES: u64 = 16 << 20;
/// The time that a round spends on a pass.
const SLICE: Duration = Duration::from_millis(100);
/// A batch has this much, besides its last value.
const BATCH_BYTES: u64 = 2 << 20;
/// Most changed keys that are named.
pub(super) const NAMED_KEYS: u64 = 20;

/// What reads of copies have found.
#[derive(Default)]
pub(super) struct CopyComparison {
    pub(super) changed: u64,
    /// Keys that were deleted after they were listed.
    pub(super) vanished: u64,
}

impl CopyComparison {
    /// Takes one batch out of `listed`, and returns the bytes that were read. All writes must be acknowledged.
    pub(super) fn read_batch(
        &mut self,
        listed: &mut Vec<ListedCopy>,
        ledger: &mut CopyLedger,
        sides: &LiveSides<'_>,
    ) -> Result<u64> {
        let (mut asked, mut asked_bytes, mut bytes) = (BTreeMap::new(), 0, 0);
        while asked_bytes < BATCH_BYTES
            && let Some((key, digest)) = listed.pop()
        {
            if let Some(record) = ledger.get(&key).filter(|it| it.needs_read(digest)) {
                asked_bytes += record.read_bytes();
                asked.insert(key, digest);
            }
        }
        let targets = asked.keys().filter_map(SourceKey::storable);
        let targets =
            Vec::from_iter(targets.map(|key| sides.source.target_of(key).within(sides.cluster.namespace())));
        let options = ReadOptions { progress: sides.progress.clone(), ..ReadOptions::default() };
        for entry in Reader::new(sides.cluster, options).entries_of(targets) {
            let entry = entry?;
            let key = source_of(sides.source, &entry.key).expect("only selected keys are read");
            bytes += entry.bytes() as u64;
            if !ledger.confirm(&key, asked.remove(&key).flatten(), &entry)? {
                self.changed += 1;
                if self.changed <= NAMED_KEYS {
                    sides.progress.warn_once(format!(
                        "key {} was changed in the cluster, and differs from the source: see --verify",
                        entry.key
                    ));
                }
            }
        }
        let absent = asked.keys().filter_map(|key| ledger.get(key));
        self.vanished += absent.filter(|it| !it.may_have_expired(sides.wall_ms())).count() as u64;
        Ok(bytes)
    }
}

/// Goes through the cluster in passes. It has a listing of its own, because each scan restarts that of the follower.
pub(super) struct ReadBack {
    /// `None` between two passes.
    listing: Option<Stream<Vec<ListedCopy>>>,
    page: Vec<ListedCopy>,
    found: CopyComparison,
    /// Nothing is read before this time. A sleep for the pace would raise the lag.
    due: Instant,
    worked: Duration,
}

impl ReadBack {
    /// The first pass begins with the first step.
    pub(super) fn new(sides: &LiveSides<'_>) -> ReadBack {
        sides.progress.set_reading_back(true);
        ReadBack {
            listing: Some(listed_keys(sides.source, sides.cluster, &sides.progress)),
            page: Vec::new(),
            found: CopyComparison::default(),
            due: Instant::now(),
            worked: Duration::ZERO,
        }
    }

    pub(super) fn step(&mut self, ledger: &mut CopyLedger, sides: &LiveSides<'_>) -> Result<()> {
        let began = Instant::now();
        let rest = if ledger.unconfirmed_bytes < BACKLOG_BYTES {
            PAUSE_FACTOR * self.worked
        } else {
            Duration::ZERO
        };
        if self.listing.is_none() && ledger.unconfirmed_bytes > 0 && began >= self.due + rest {
            self.listing = Some(listed_keys(sides.source, sides.cluster, &sides.progress));
            (ledger.unconfirmed_bytes, self.worked) = (0, Duration::ZERO);
        }
        while began.elapsed() < SLICE
            && Instant::now() >= self.due
            && let Some(listing) = &mut self.listing
        {
            let asked_at = Instant::now();
            if !self.page.is_empty() {
                let bytes = self.found.read_batch(&mut self.page, ledger, sides)?;
                let paced_ms = bytes * 1_000 / sides.source.options.limits.pace.bytes_per_second();
                self.due = asked_at + Duration::from_millis(paced_ms);
            } else if let Some(page) = listing.next() {
                // A key without a digest is read at the end in any case.
                self.page.extend(page?.into_iter().filter(|(_, digest)| digest.is_some()));
            } else {
                (self.listing, self.due) = (None, asked_at + PAUSE);
                sides.progress.set_reading_back(false);
            }
            self.worked += asked_at.elapsed();
        }
        Ok(())
    }
}
