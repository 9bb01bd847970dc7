//! Checks that the cluster still has what the follower has written. Its clients may have flushed, deleted or changed the copy.

use super::{follower::Follower, ledger::CopyState, sides::LiveSides, target::source_of};
use crate::{Reader, Result, reader::ReadOptions, redis::SourceKey};
use std::time::{Duration, Instant};

/// The shortest time between two listings.
const PAUSE: Duration = Duration::from_secs(5);
/// A pause lasts at least so many times as long as the work before it.
const PAUSE_FACTOR: u32 = 20;
/// The time that a round spends on the listing.
const SLICE: Duration = Duration::from_millis(20);
/// How long the last audit reads values. The application is stopped meanwhile.
const VALUES_TIME: Duration = Duration::from_secs(1);
/// Keys whose values are read at once.
const VALUES_KEYS: usize = 512;
/// Most changed keys that are named.
const NAMED_KEYS: u64 = 20;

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

/// What the last audit has found out about the values of the copies.
#[derive(Clone, Copy, Default, Debug)]
pub struct AuditedValues {
    /// Keys that a client of the cluster has changed. Their values are newer, so they stay.
    pub changed: u64,
    /// Keys that exist, but whose values were not read.
    pub unread: u64,
}

impl AuditedValues {
    /// Lists the whole cluster, and reads as many values as a short time allows. No scan may be under way.
    pub(super) fn find(follower: &mut Follower, sides: &mut LiveSides<'_>) -> Result<AuditedValues> {
        let (mut found, mut spent, mut small) = (AuditedValues::default(), Duration::ZERO, Vec::new());
        follower.is_listing = false;
        loop {
            for key in follower.list_page(sides)?.unwrap_or_default() {
                match follower.ledger.get(&key).filter(|it| it.state == CopyState::Copied) {
                    Some(copy) if copy.is_large => found.unread += 1,
                    Some(_) => small.push(key),
                    None => {}
                }
            }
            while small.len() >= VALUES_KEYS || !follower.is_listing && !small.is_empty() {
                let (keys, began) =
                    (small.split_off(small.len().saturating_sub(VALUES_KEYS)), Instant::now());
                if spent < VALUES_TIME {
                    found.compare(&keys, follower, sides)?;
                } else {
                    found.unread += keys.len() as u64;
                }
                spent += began.elapsed();
            }
            if !follower.is_listing {
                return Ok(found);
            }
        }
    }

    fn compare(&mut self, keys: &[SourceKey], follower: &Follower, sides: &LiveSides<'_>) -> Result<()> {
        let targets = keys.iter().filter_map(SourceKey::storable);
        let targets = targets.map(|key| sides.source.target_of(key).within(sides.cluster.namespace()));
        let options = ReadOptions { progress: sides.progress.clone(), ..ReadOptions::default() };
        for entry in Reader::new(sides.cluster, options).entries_of(targets.collect()) {
            let entry = entry?;
            let key = source_of(sides.source, &entry.key).expect("only selected keys are read");
            let found = follower.ledger.record_of(&key, &entry)?;
            if follower.ledger.get(&key).is_some_and(|written| !written.resembles(&found)) {
                self.changed += 1;
                if self.changed <= NAMED_KEYS {
                    sides.progress.warn_once(format!(
                        "key {} was changed in the cluster, and differs from the source: see --verify",
                        entry.key
                    ));
                }
            }
        }
        Ok(())
    }
}
