//! Reads cell after cell from snapshots, takes a new one when one is lost, and warns wherever a slot is not of one moment.

use super::{
    ALL, ReadOptions,
    baseline::{Baseline, EntrySource, ReadEntry},
    by_key::KeyByKey,
    changes::{ChangePlan, ReadMark, ReadMoment},
    hints,
    listing::Listing,
    moment::{side_by_side, take_together},
    relay::{SnapshotSession, lost},
    window::{ListedShare, WindowEnd, WindowReader},
};
use crate::{
    Cluster, Key, ReplyError, Result,
    cluster::AVOID_FAILED,
    entry::{CELL_SLOTS, Namespace, rank_of},
    err,
    retry::{Retry, Setback},
};
use clockwise_core::{
    limits::{CELLS, SNAPSHOT_WAIT_MS},
    records::slot::Slot,
    requests::snapshot::Committed,
    requests::snapshot::{Position, SnapshotReader},
};
use clockwise_wire::glob::Pattern;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
    time::Duration,
};

/// How long the members get at first to pin a snapshot. Writes wait for that long only if a member does not answer.
const FIRST_WAIT_MS: u64 = SNAPSHOT_WAIT_MS / 16;
/// Attempts to include every healthy member, so that the snapshot survives the failure of another one.
const ATTEMPTS: usize = 3;
/// Attempts to take the snapshots of all cells at one moment.
const JOINT_ATTEMPTS: usize = 7;
const CONSEQUENCE: &str = "so what moved between the keys of a slot may be there twice or may be missing";

/// The databases whose keys are read. A snapshot lists those of all keyspaces.
#[derive(Clone, Debug)]
pub(super) struct WantedDatabases {
    /// `None` is the sharded keyspace.
    pub(super) keyspaces: BTreeSet<Option<Namespace>>,
    /// `None`: all numbers.
    pub(super) number: Option<u8>,
}

impl WantedDatabases {
    fn has(&self, key: &Key) -> bool {
        self.keyspaces.contains(&key.namespace())
            && self.number.is_none_or(|it| it == key.database().number())
    }
}

/// The only errors after which keys are read one by one at once.
fn why_no_snapshots(error: &crate::Error) -> Option<&'static str> {
    Some(match error.decoded()? {
        ReplyError::SnapshotHasNamespaces => {
            "the cluster has namespaces, which are left out, and with them CW.SNAPSHOT needs the role `backup`"
        }
        ReplyError::NoPermission => "this user may not run CW.SNAPSHOT, which reads all keys",
        _ => return None,
    })
}

pub(super) struct CellScan {
    cluster: Cluster,
    options: ReadOptions,
    wanted: WantedDatabases,
    all: Range<u16>,
    /// The first rank that is not read completely, and the last key that was read of it.
    next_rank: u16,
    after: Option<Key>,
    /// The snapshot, and the server that took it.
    snapshot: Option<(WindowReader, String)>,
    /// The unread snapshots among those that were taken together.
    joint: BTreeMap<u16, (SnapshotReader<SnapshotSession>, String)>,
    /// The transactions that had committed then, and still had locks.
    committed: Option<Arc<Committed>>,
    /// The reason for the warning that a separate snapshot deserves. `None`: no warning is due.
    why_separate: Option<String>,
    share: ListedShare,
    /// See [`Reader::source`](super::Reader::source).
    earlier: Option<(ReadMark, bool)>,
    /// Only with `earlier`, and while all entries are of that moment.
    marked: Option<(ReadMoment, ReadMark)>,
    by_key: Option<KeyByKey>,
    ready: VecDeque<ReadEntry>,
    wait_ms: u64,
    has_begun: bool,
    /// A majority of the owners may lack a write that one of them has acknowledged with a stand-in.
    needs_all_owners: bool,
    retry: Retry,
}

impl CellScan {
    pub(super) fn new(
        cluster: Cluster,
        options: ReadOptions,
        wanted: WantedDatabases,
        all: Range<u16>,
        earlier: Option<(ReadMark, bool)>,
    ) -> CellScan {
        let (after, snapshot, by_key, ready, has_begun) = Default::default();
        let (next_rank, wait_ms, retry) = (all.start, FIRST_WAIT_MS, Retry::new(&cluster, &options.progress));
        CellScan {
            cluster,
            options,
            wanted,
            all,
            next_rank,
            after,
            snapshot,
            joint: BTreeMap::new(),
            committed: None,
            why_separate: None,
            earlier,
            marked: None,
            share: ListedShare::default(),
            by_key,
            ready,
            wait_ms,
            has_begun,
            needs_all_owners: false,
            retry,
        }
    }

    fn end_of_cell(&self) -> u16 {
        (self.next_rank + 1).next_multiple_of(CELL_SLOTS).min(self.all.end)
    }

    /// If this fails, each cell gets a snapshot of its own.
    fn take_joint_snapshots(&mut self) -> Result<()> {
        for attempt in 1..=JOINT_ATTEMPTS {
            let wait_ms = (FIRST_WAIT_MS << (attempt - 1)).min(SNAPSHOT_WAIT_MS);
            match self.try_joint_snapshots(wait_ms, attempt < ATTEMPTS) {
                Ok(true) => {
                    self.why_separate = Some("a snapshot was lost".to_owned());
                    break;
                }
                Ok(false) => {}
                // The first window meets this refusal too, and goes on key by key.
                Err(setback) if why_no_snapshots(&setback.error).is_some() => {
                    self.why_separate = Some(setback.error.message);
                    break;
                }
                Err(setback) if !setback.may_pass() => return Err(setback.error),
                Err(Setback { server, error }) => {
                    server.inspect(|server| self.cluster.avoid(server, AVOID_FAILED));
                    self.why_separate = Some(error.message);
                }
            }
            // The writes that have waited go first. Two backups that have hindered each other try again at different times.
            std::thread::sleep(Duration::from_millis(
                wait_ms + SnapshotSession::new_id().unwrap_or(0) % wait_ms,
            ));
        }
        Ok(())
    }

    /// False: all members are wanted, and one is lacking.
    fn try_joint_snapshots(&mut self, wait_ms: u64, wants_all: bool) -> Result<bool, Setback> {
        let cells = Vec::from_iter((0..CELLS).filter_map(Slot::new));
        let mark = self.earlier.as_ref().map(|(mark, _)| mark);
        let (taken, time_ms) =
            take_together(&self.cluster.outside(), &self.options.progress, &cells, wait_ms, mark)?;
        if wants_all && taken.iter().any(|(_, sources, _)| sources.lacks_member) {
            return Ok(false);
        }
        let (mut joint, mut committed) = (BTreeMap::new(), Committed::default());
        let namespaces = self.wanted.keyspaces.iter().flatten().copied();
        let mut plan = self.earlier.as_ref().map(|it| ChangePlan::new(it, namespaces, time_ms));
        // Each cell takes about ten round trips.
        let needs_all_owners = self.needs_all_owners;
        let prepared =
            side_by_side((0..CELLS).zip(taken).collect(), |(cell, (session, sources, server))| {
                let (failed, mut own) = (|why| Setback::at(&server, lost(why)), Committed::default());
                let mut snapshot = SnapshotReader::new(session, sources, Slot::of_cell(cell).collect(), None)
                    .map_err(failed)?;
                if needs_all_owners {
                    snapshot.join_all_owners();
                }
                let changes =
                    mark.map(|it| snapshot.changes(&it.position(cell))).transpose().map_err(failed)?;
                if !own.add(&mut snapshot).map_err(failed)? {
                    return Err(err!(Unavailable, "a RENAME of an older release is not finished yet").into());
                }
                Ok((snapshot, changes, own, server))
            })?;
        for (cell, (mut snapshot, changes, own, server)) in (0..CELLS).zip(prepared) {
            if let Some((plan, changes)) = plan.as_mut().zip(changes) {
                plan.narrow(cell, changes, &mut snapshot).map_err(|error| Setback::at(&server, error))?;
            }
            committed.extend(own);
            joint.insert(cell, (snapshot, server));
        }
        (self.joint, self.committed) = (joint, Some(Arc::new(committed)));
        self.marked = plan.map(|it| (it.moment, it.next));
        Ok(true)
    }

    fn take_snapshot(&mut self) -> Result<(WindowReader, String), Setback> {
        let window = |snapshot| WindowReader::new(snapshot, self.options.clone(), self.committed.clone());
        if let Some((snapshot, server)) = self.joint.remove(&(self.next_rank / CELL_SLOTS)) {
            return Ok((window(snapshot), server));
        }
        let cell = Slot::new(self.next_rank / CELL_SLOTS).expect("a cell has the number of its first slot");
        let take =
            |wait_ms| SnapshotSession::take(&self.cluster.outside(), &self.options.progress, cell, wait_ms);
        let mut taken = take(self.wait_ms)?;
        for attempt in 1..ATTEMPTS {
            if taken.1.lacks_member {
                drop(taken);
                // The writes that have waited go first, and so does another backup that takes a snapshot.
                std::thread::sleep(Duration::from_millis(self.wait_ms));
                taken = take(self.wait_ms.max(FIRST_WAIT_MS << attempt))?;
            }
        }
        let (session, sources, server) = taken;
        let slots = Slot::of_cell(cell.cell()).skip(usize::from(self.next_rank % CELL_SLOTS));
        let slots: Vec<Slot> = slots.take(usize::from(self.end_of_cell() - self.next_rank)).collect();
        let after = self.after.as_ref().map(|key| Position {
            slot: slots[0],
            name: key.name().clone(),
            database: key.database(),
        });
        let mut snapshot = SnapshotReader::new(session, sources, slots, after)
            .map_err(|why| Setback::at(&server, lost(why)))?;
        if self.needs_all_owners {
            snapshot.join_all_owners();
        }
        if let Some(why) = self.why_separate.take() {
            self.options.progress.note_failure();
            self.options.progress.warn_of_gap(format!(
                "not all slots are read as of the same time: {why}. A transaction across slots may be there in part"
            ));
        }
        Ok((window(snapshot), server))
    }

    fn read_window(&mut self, baseline: &mut dyn Baseline) -> Result<(), Setback> {
        let torn_slot = if self.snapshot.is_none() { self.after.as_ref().map(Key::slot) } else { None };
        let (mut snapshot, server) = self.snapshot.take().map_or_else(|| self.take_snapshot(), Ok)?;
        let pattern = self.options.pattern.clone().map(Pattern::new);
        let is_wanted =
            |key: &Key| self.wanted.has(key) && pattern.as_ref().is_none_or(|it| it.matches(key.name()));
        let window = snapshot
            .next_window(is_wanted, &mut self.share, baseline)
            .map_err(|error| Setback::at(&server, error))?;
        if let Some(slot) = torn_slot {
            self.options.progress.note_failure();
            self.options.progress.warn_of_gap(format!(
                "slot {slot} is not of one moment: its snapshot was lost, {CONSEQUENCE}"
            ));
        }
        let end = self.end_of_cell();
        (self.next_rank, self.after) = match window.end {
            WindowEnd::WithinSlot(last) => (last.rank(), Some(last)),
            WindowEnd::BeforeRank(rank) => (rank, None),
            WindowEnd::Complete => (end, None),
        };
        self.snapshot = if self.next_rank < end { Some((snapshot, server)) } else { None };
        self.marked.iter_mut().for_each(|(_, next)| next.doubtful.extend(window.locked.iter().cloned()));
        self.ready = window.entries.into();
        Ok(())
    }

    /// Prepares another attempt, or goes on without a snapshot.
    fn recover(&mut self, setback: Setback, baseline: &dyn Baseline) -> Result<()> {
        let cause = setback.error.clone();
        // A further snapshot would not tell what has changed.
        if self.marked.take().is_some_and(|(moment, _)| !moment.is_whole()) {
            return Err(cause);
        }
        let (why, end) = match why_no_snapshots(&cause) {
            Some(why) => (why, self.all.end),
            _ if !setback.may_pass() => return Err(setback.error),
            _ => {
                self.wait_ms = (self.wait_ms * 2).min(SNAPSHOT_WAIT_MS);
                let Err(error) = self.retry.failed(setback) else { return Ok(()) };
                if error.kind == crate::ErrorKind::Conflict {
                    return Err(error);
                }
                // Owners that cannot vote still answer reads.
                let (end, impatient) =
                    (self.end_of_cell(), self.cluster.clone().with_patience(Duration::ZERO));
                Listing::new(&impatient, &self.options, self.next_rank..end)
                    .try_for_each(|key| key.map(drop))
                    .map_err(|_| error)?;
                self.retry.succeeded();
                self.options.progress.note_failure();
                ("no quorum has kept a snapshot", end)
            }
        };
        // A listing has the keys of only one keyspace.
        let mut others =
            self.wanted.keyspaces.iter().flatten().filter(|it| Some(**it) != self.cluster.namespace());
        if others.any(|it| (self.next_rank..end).contains(&rank_of(*it))) {
            return Err(cause.context("namespaces can be read only from a snapshot"));
        }
        self.read_by_key(why, end, baseline);
        Ok(())
    }

    fn read_by_key(&mut self, why: &str, end: u16, baseline: &dyn Baseline) {
        self.options.progress.warn_of_gap(match self.cluster.namespace() {
            Some(_) => format!("the namespace is not of one moment: {why}, so what moved between its keys may be there twice or may be missing"),
            None => format!("slots are not of one moment: {why}, {CONSEQUENCE}"),
});
        let (wanted, after) = (self.wanted.clone(), self.after.take());
        let is_other = move |key: &Key| !wanted.has(key) || Some(key) <= after.as_ref();
        let keys =
            Listing::new(&self.cluster, &self.options, std::mem::replace(&mut self.next_rank, end)..end);
        let keys = Box::new(keys.filter(move |key| !key.as_ref().is_ok_and(&is_other)));
        self.by_key = Some(KeyByKey::new(self.cluster.clone(), self.options.clone(), keys, baseline));
    }
}

impl EntrySource for CellScan {
    fn begin(&mut self) -> Result<Option<ReadMoment>> {
        if !std::mem::replace(&mut self.has_begun, true) && self.cluster.namespace().is_none() {
            let is_continuous = self.earlier.as_ref().is_some_and(|(mark, _)| mark.feed != 0);
            self.needs_all_owners = hints::await_hints(&self.cluster, &self.options.progress, is_continuous);
            if self.all == ALL && !self.cluster.is_confined() {
                self.take_joint_snapshots()?;
            }
        }
        Ok(self.marked.as_ref().map(|(moment, _)| moment.clone()))
    }

    fn take_mark(&mut self) -> Option<ReadMark> {
        self.marked.take().map(|(_, next)| next)
    }

    fn next_entry(&mut self, baseline: &mut dyn Baseline) -> Result<Option<ReadEntry>> {
        if !self.has_begun {
            self.begin()?;
        }
        while self.ready.is_empty() {
            if let Some(by_key) = &mut self.by_key {
                self.ready.extend(by_key.next_entry(baseline)?);
                if self.ready.is_empty() {
                    self.by_key = None;
                }
            } else if self.next_rank >= self.all.end {
                break;
            } else if self.cluster.is_confined() {
                self.read_by_key(
                    "only an administrator can take a snapshot, with --namespace",
                    self.all.end,
                    baseline,
                );
            } else {
                match self.read_window(baseline) {
                    Ok(()) => {
                        self.retry.succeeded();
                        self.wait_ms = (self.wait_ms / 2).max(FIRST_WAIT_MS);
                    }
                    Err(setback) => self.recover(setback, baseline)?,
                }
            }
        }
        Ok(self.ready.pop_front().inspect(|(entry, _)| {
            let (key, progress) = (&entry.key, &self.options.progress);
            if entry.excess_siblings() > 0 {
                progress.warn(format!(
                    "key {key} has more siblings than an import or a restore can write: merge them"
                ));
            }
            progress.set_share(u64::from(key.rank() - self.all.start), self.all.len() as u64);
        }))
    }
}
