//! Decides which keys are read and written, and how current the cluster is. All I/O is behind [`Sides`].

use super::{
    ledger::{CopyLedger, CopyRecord, CopyState},
    streams::KnownStreams,
    target::ListedCopy,
    throttle::KeyThrottle,
};
use crate::{
    Entry, Error, Key, Result, bail, err,
    redis::{
        SourceBatch, SourceKey,
        changes::{SourceChanges, Untold},
    },
    skipped::{SkipReason, SkippedKey},
};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// A round scans for at least this time, or for as long as its changed keys took.
const SCAN_SLICE: Duration = Duration::from_millis(500);
/// The pause between two reads of the streams, or two scans.
const REREAD_PAUSE: Duration = Duration::from_millis(500);
/// Even measuring a skipped key costs the source time, so it is throttled at least like a key of this size.
const SKIPPED_BYTES: usize = 2 << 20;
/// Lost keys are copied again so many times in a row.
pub(super) const REPAIRS: u32 = 3;

/// Why a round has ended early.
#[derive(Debug)]
pub(super) enum RoundError {
    /// The next round may follow a new connection to the source.
    Source(Error),
    Final(Error),
}

impl From<Error> for RoundError {
    fn from(error: Error) -> RoundError {
        RoundError::Final(error)
    }
}

/// The source and the cluster. All keys are named as in the source.
pub(super) trait Sides {
    fn now(&self) -> Instant;
    /// The time by which the cluster lets keys expire.
    fn wall_ms(&self) -> u64;
    fn changes(&mut self) -> Result<SourceChanges>;
    /// Begins the listing of the source.
    fn begin_scan(&mut self);
    /// Asks for the next keys of the source's listing. False: it has ended.
    fn ask_next_page(&mut self) -> Result<bool>;
    fn ask(&mut self, keys: Vec<SourceKey>);
    /// Reads some of the keys that were asked for. `None`: all are read.
    fn next_batch(&mut self) -> Result<Option<SourceBatch>>;
    /// Begins the listing of the cluster.
    fn begin_listing(&mut self);
    /// The next keys of the cluster's listing.
    fn list_cluster(&mut self) -> Result<Option<Vec<ListedCopy>>>;
    fn write(&mut self, entry: Entry) -> Result<()>;
    fn delete(&mut self, key: Key) -> Result<()>;
    /// Waits for the cluster's acknowledgements.
    fn flush(&mut self) -> Result<()>;
    /// Keys on which an abandoned write may have overtaken a later one.
    fn take_doubtful(&mut self) -> Vec<SourceKey>;
    fn report(&mut self, skipped: SkippedKey) -> Result<()>;
    /// The cluster lacks so many copies. Returns whether they are to be written again.
    fn report_lost(&mut self, keys: u64) -> Result<bool>;
}

/// A scan of the source, and then of the cluster for keys that the source lacks.
#[derive(Clone, Copy)]
struct FullScan {
    is_at_cluster: bool,
    extra_keys: u64,
}

pub(super) struct Follower {
    pub(super) deletes_extra: bool,
    pub(super) ledger: CopyLedger,
    streams: KnownStreams,
    throttle: KeyThrottle,
    scan: Option<FullScan>,
    /// Keys that must be read again, and the moment before which their writes are covered.
    untold: Option<(Untold, Instant)>,
    next_reread: Instant,
    /// The last [`SourceChanges::complete_at`].
    heard_at: Instant,
    /// Keys in doubt. They are kept until a round has written them.
    doubtful: Vec<SourceKey>,
    /// The cluster has all writes before this moment. `None` until the first scan has ended.
    pub(super) current_at: Option<Instant>,
    /// The source may have lost writes. Until a scan has ended, no copy may be changed.
    pub(super) distrusts_source: bool,
    /// The latest listings that have all missed keys.
    pub(super) lossy_listings: u32,
    /// A listing of the cluster is under way.
    pub(super) is_listing: bool,
    /// How often a client of the source was seen to have changed a key.
    pub(super) source_writes: u64,
    written_keys: u64,
    pub(super) deleted_keys: u64,
    /// Keys of the cluster that the source lacked in the last scan, and that stay.
    pub(super) extra_keys: u64,
}

impl Follower {
    pub(super) fn new(
        deletes_extra: bool,
        ledger: CopyLedger,
        streams: KnownStreams,
        now: Instant,
    ) -> Follower {
        Follower {
            deletes_extra,
            ledger,
            streams,
            throttle: KeyThrottle::default(),
            scan: None,
            untold: Some((Untold::Keys, now)),
            next_reread: now,
            heard_at: now,
            doubtful: Vec::new(),
            current_at: None,
            distrusts_source: false,
            lossy_listings: 0,
            is_listing: false,
            source_writes: 0,
            written_keys: 0,
            deleted_keys: 0,
            extra_keys: 0,
        }
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    /// Copies the keys that have changed, and goes on with the scan. `is_urgent`: nothing is held back.
    pub(super) fn round(&mut self, sides: &mut impl Sides, is_urgent: bool) -> Result<(), RoundError> {
        self.try_round(sides, is_urgent).inspect_err(|_| {
            // Changes are lost, and the cursor may be of another process.
            self.scan_again(sides);
        })
    }

    /// Has the next round begin a scan.
    pub(super) fn scan_again(&mut self, sides: &impl Sides) {
        (self.scan, self.is_listing, self.next_reread) = (None, false, sides.now());
        self.untold = Some((Untold::Keys, self.heard_at));
    }

    /// The next keys of the cluster. `None`: the listing has ended, and a scan will write the copies that it has missed.
    pub(super) fn list_page(&mut self, sides: &mut impl Sides) -> Result<Option<Vec<ListedCopy>>> {
        // The listing must show the writes and deletes so far.
        sides.flush()?;
        if !std::mem::replace(&mut self.is_listing, true) {
            sides.begin_listing();
            self.ledger.begin_listing();
        }
        if let Some(keys) = sides.list_cluster()? {
            keys.iter().for_each(|(key, digest)| self.ledger.note_listed(key, *digest));
            return Ok(Some(keys));
        }
        self.is_listing = false;
        if self.is_scanning() {
            self.ledger.end_scan();
        }
        let lost = self.ledger.end_listing(sides.wall_ms());
        if lost == 0 || !sides.report_lost(lost)? {
            self.lossy_listings = 0;
        } else if self.lossy_listings < REPAIRS {
            self.lossy_listings += 1;
            self.scan_again(sides);
        } else {
            bail!(
                DataLoss,
                "the cluster keeps losing copied keys, and lacks {lost}: stop the clients that delete them"
            );
        }
        Ok(None)
    }

    fn try_round(&mut self, sides: &mut impl Sides, is_urgent: bool) -> Result<(), RoundError> {
        let began = sides.now();
        let SourceChanges { keys, gone, untold, complete_at } =
            sides.changes().map_err(RoundError::Source)?;
        for key in &gone {
            self.ledger.remove(key);
            self.throttle.note_read(key, 0, began);
        }
        let since = std::mem::replace(&mut self.heard_at, complete_at);
        if let Some(untold) = untold {
            self.untold =
                Some(self.untold.map_or((untold, since), |(earlier, first)| (untold.max(earlier), first)));
        }
        let mut due =
            BTreeSet::from_iter(keys.into_iter().filter(|key| !self.throttle.holds(key, since, began)));
        let may_reread = self.scan.is_none() && (is_urgent || began >= self.next_reread);
        let reread = if may_reread { self.untold.take() } else { None };
        match reread {
            Some((untold, _)) if untold == Untold::Keys || self.streams.has_overflowed => {
                sides.begin_scan();
                self.ledger.begin_scan();
                self.is_listing = false;
                self.scan = Some(FullScan { is_at_cluster: false, extra_keys: 0 });
            }
            Some((untold, since)) => due.extend(
                self.streams.affected_by(untold).filter(|key| !self.throttle.holds(key, since, began)),
            ),
            None => {}
        }
        self.throttle.release(began, is_urgent, &mut due);
        self.doubtful.extend(sides.take_doubtful());
        for key in &self.doubtful {
            self.ledger.insert(key, CopyRecord::without_value(CopyState::InDoubt));
            due.insert(key.clone());
        }
        sides.ask(due.into_iter().collect());
        self.copy_asked(sides, self.ledger.has_overflowed && self.deletes_extra)?;
        self.doubtful.clear();
        let (rereads, until) =
            (reread.is_some() || self.is_scanning(), sides.now() + SCAN_SLICE.max(sides.now() - began));
        while let Some(scan) = self.scan
            && sides.now() < until
        {
            self.scan = self.scan_page(sides, scan)?;
        }
        sides.flush()?;
        if rereads {
            self.next_reread = sides.now() + REREAD_PAUSE;
        }
        if self.scan.is_none() && self.lossy_listings == 0 {
            let waiting = self.untold.map(|(_, since)| since).into_iter().chain(self.throttle.since());
            self.current_at = self.current_at.max(waiting.chain([complete_at]).min());
        }
        Ok(())
    }

    /// `None`: the scan has ended.
    fn scan_page(
        &mut self,
        sides: &mut impl Sides,
        mut scan: FullScan,
    ) -> Result<Option<FullScan>, RoundError> {
        if !scan.is_at_cluster {
            scan.is_at_cluster = !sides.ask_next_page().map_err(RoundError::Source)?;
            self.copy_asked(sides, false)?;
            return Ok(Some(scan));
        }
        let Some(keys) = self.list_page(sides)? else {
            self.distrusts_source = false;
            self.extra_keys = scan.extra_keys;
            return Ok(None);
        };
        if self.deletes_extra && self.written_keys == 0 && self.ledger.is_empty() && !keys.is_empty() {
            bail!(
                DataLoss,
                "the source has no keys, so --delete-extra would delete all keys of the cluster: check --from"
            );
        }
        let keys = keys.into_iter().map(|(key, _)| key);
        sides.ask(keys.filter(|key| !self.ledger.get(key).is_some_and(|it| it.is_seen)).collect());
        scan.extra_keys += self.copy_asked(sides, self.deletes_extra)?;
        Ok(Some(scan))
    }

    /// Gives the keys that were asked for their state in the source. Returns how many absent ones were left alone because they were never copied.
    fn copy_asked(&mut self, sides: &mut impl Sides, deletes_unknown: bool) -> Result<u64, RoundError> {
        let mut unknown = 0;
        while let Some(SourceBatch { entries, skipped, skipped_bytes, absent }) =
            sides.next_batch().map_err(RoundError::Source)?
        {
            entries.into_iter().try_for_each(|entry| self.copy(sides, entry))?;
            for key in skipped {
                let bytes = skipped_bytes.get(&key.name).copied().unwrap_or(0);
                self.skip(sides, key, bytes)?;
            }
            for key in absent {
                let named = SourceKey::of(&key);
                self.streams.note(&named, None);
                self.throttle.note_read(&named, 0, sides.now());
                let copy = self.ledger.remove(&named).filter(|it| it.state != CopyState::Skipped);
                if copy.is_some() || deletes_unknown {
                    if !copy.is_some_and(|it| it.may_have_expired(sides.wall_ms())) {
                        self.require_trust(&key)?;
                        self.source_writes += u64::from(copy.is_some_and(|it| it.state == CopyState::Copied));
                    }
                    self.deleted_keys += 1;
                    sides.delete(key)?;
                } else {
                    unknown += 1;
                }
            }
            if self.ledger.has_overflowed && !self.deletes_extra {
                return Err(too_many_keys().into());
            }
        }
        Ok(unknown)
    }

    fn copy(&mut self, sides: &mut impl Sides, entry: Entry) -> Result<()> {
        let key = SourceKey::of(&entry.key);
        let record = self.ledger.record_of(&key, &entry)?;
        self.streams
            .note(&key, entry.siblings[0].value.stream_state()?.map(|state| !state.groups.is_empty()));
        let bytes = entry.bytes();
        let earlier = self.ledger.insert(&key, record);
        if !earlier.is_some_and(|it| it.resembles(&record)) {
            // A key without a record may be one that was deleted.
            if earlier.is_some() || self.deleted_keys > 0 || self.ledger.has_overflowed {
                self.require_trust(&entry.key)?;
            }
            let is_known = !self.ledger.has_overflowed || !self.is_scanning();
            self.source_writes += u64::from(earlier.map_or(is_known, |it| it.state == CopyState::Copied));
        }
        if earlier.is_none_or(|it| it.state != CopyState::Copied || it.fingerprint != record.fingerprint) {
            self.written_keys += 1;
            sides.write(entry)?;
        }
        self.throttle.note_read(&key, bytes, sides.now());
        Ok(())
    }

    /// Fails instead of changing a copy that may be newer than the source.
    fn require_trust(&self, key: &Key) -> Result<()> {
        if !self.distrusts_source {
            return Ok(());
        }
        Err(err!(
            DataLoss,
            "the source may have lost writes in a restart or failover: key {key} differs from its copy. The cluster keeps the copy, \
             which export --to can write back. To take the source as it is, follow it with --delete-extra --accept-restart"
        ))
    }

    /// Names a key once. An earlier copy would pass for its value, so that copy is deleted, unless only a right is missing.
    fn skip(&mut self, sides: &mut impl Sides, skipped: SkippedKey, bytes: usize) -> Result<()> {
        let key = SourceKey { database: skipped.database, name: skipped.name.clone() };
        self.throttle.note_read(&key, bytes.max(SKIPPED_BYTES), sides.now());
        let earlier = self.ledger.insert(&key, CopyRecord::without_value(CopyState::Skipped));
        let was_copied = earlier.is_some_and(|it| it.state != CopyState::Skipped);
        if was_copied && skipped.reason == SkipReason::NoPermission {
            self.ledger.insert(&key, CopyRecord::without_value(CopyState::Unreadable));
        } else if let Some(key) = key.storable()
            && (was_copied
                || earlier.is_none() && self.deletes_extra && skipped.reason != SkipReason::NoPermission)
        {
            self.require_trust(&key)?;
            self.deleted_keys += u64::from(was_copied);
            sides.delete(key)?;
        }
        if earlier.is_some_and(|it| it.is_skipped()) { Ok(()) } else { sides.report(skipped) }
    }
}

pub(super) fn too_many_keys() -> Error {
    err!(Invalid, "the source has too many keys to remember which ones were copied: add --delete-extra")
}
