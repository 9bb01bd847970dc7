//! Opens a data folder: creates a new one, or recovers what earlier processes have left. Recovery makes everything
//! durable that it accepts before it continues, so a crash at any point leads to the same result.

use crate::{
    damage::{self, SlotRange},
    disk::{Disk, Space},
    engine::{Engine, cell::Cell},
    error::OpenError,
    limits,
    log::{
        self, Log,
        batch::{Applied, Change},
        deltas,
        recover::{self, Recovered, Replay},
    },
    manifest::{self, Manifest},
    options::Options,
    shortage::Shortage,
    sum_log, table,
};
use clockwise_core::{
    Knob,
    base::{ids::Lsn, varint::Malformed},
    bug::Bug,
    knob,
    limits::CELLS,
    records::{slot::Slot, storage::LoadError},
};
use std::{collections::BTreeSet, sync::Arc};

/// With more segments than this, recovery flushes everything, so that restarts do not pile them up.
const KEPT_SEGMENTS: Knob = knob!(KEPT_SEGMENTS, 8, 1..=2);

/// An open data folder.
pub struct Opened {
    /// One for each shard. Shard `i` owns the cells `c` with `c % shards == i`.
    pub engines: Vec<Engine>,
    /// The server's commit log.
    pub log: Log,
    /// What recovery found.
    pub report: RecoveryReport,
}

/// What recovery found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// The folder was empty.
    pub created: bool,
    /// The log ends with the clean-stop marker and nothing is damaged.
    pub clean: bool,
    /// Undamaged batches of the log.
    pub batches: u64,
    /// Changes from the log that were not in tables yet.
    pub replayed: u64,
    /// Bytes after the last undamaged batch, which no sync had covered. They are dropped.
    pub torn_bytes: u64,
    /// Damaged places of the log that had been synced.
    pub damaged_log_places: u64,
    /// Tables that cannot be read, because they are missing or damaged or because the disk fails there.
    pub damaged_tables: Vec<String>,
    /// Slots that the damage may affect, in order. They must be repaired from other replicas.
    pub damaged_slots: Vec<Slot>,
    /// How many tables there are.
    pub tables: u64,
    /// How many files were removed because no manifest lists them.
    pub orphans: u64,
    /// New positions are above this one, all recovered ones are below it.
    pub floor: Lsn,
}

/// Opens a data folder.
pub fn open(disk: Arc<dyn Disk>, options: Options) -> Result<Opened, OpenError> {
    options.check()?;
    for dir in [log::DIR, table::DIR] {
        disk.create_dir(dir)?;
    }
    disk.sync_dir("")?;
    let mut report = RecoveryReport::default();
    let mut damaged = Vec::new();
    let cells = open_cells(&*disk, &mut report, &mut damaged)?;
    let flushed = cells.iter().map(|cell| cell.flushed).max().unwrap_or_default();
    let saved: u16 = cells.iter().map(|cell| u16::from(cell.flushed.0 > 0) << cell.number).sum();

    let space = disk.space()?;
    let options = options.fitting(space);
    let shortage = Arc::new(Shortage::default());
    let mut replaying = Replaying {
        disk: &*disk,
        engines: create_engines(cells, &options, space, &shortage),
        shards: options.shards,
        replayed: 0,
        has_flushed_base: false,
        lacks_base: 0,
        has_read_error: false,
        bug: options.bug,
    };
    let accept_torn = options.bug.is(Bug::TornTailAccepted);
    let found = recover::recover(&*disk, &mut replaying, accept_torn)?;
    if found.last.0 == 0 && flushed.0 > 0 {
        // The first segment is created before the first manifest. So the log was lost.
        return Err(OpenError::Damaged { path: log::DIR.to_owned() });
    }
    if let Some(cell) = (0..CELLS).find(|cell| (found.manifests & !saved) >> cell & 1 == 1) {
        return Err(OpenError::Damaged { path: manifest::name(cell) });
    }
    if found.kept.len() > KEPT_SEGMENTS.get() || replaying.has_flushed_base && replaying.lacks_base == 0 {
        replaying.engines.iter_mut().for_each(Engine::freeze_all);
        replaying.flush()?;
    }
    report.replayed = replaying.replayed;
    let mut engines = replaying.engines;

    let floor = next_floor(found.highest.max(flushed))?;
    let mut lost: Vec<SlotRange> = found.damage.iter().flat_map(|place| damage::cells(place.cells)).collect();
    lost.extend(damage::cells(replaying.lacks_base));
    lost.sort_unstable();
    lost.dedup();
    damaged.extend(&lost);
    damaged.sort_unstable();
    damaged.dedup();
    fill_report(&mut report, &found, &damaged, floor);
    let mut positions = [Lsn(0); CELLS as usize];
    for cell in engines.iter().flat_map(Engine::cells) {
        positions[usize::from(cell.number)] = cell.flushed;
    }
    let start = log::Start {
        shards: options.shards,
        first_segment_bytes: options.first_segment_bytes,
        segment_bytes: options.fitting_segment_bytes(),
        floor,
        flushed: positions,
        found,
        shortage,
    };
    let log = Log::begin(disk, start)?;
    for engine in &mut engines {
        engine.begin_above(floor);
        engine.begin_damaged(&damaged, &lost);
    }
    Ok(Opened { engines, log, report })
}

/// The positions of one process have the same upper 32 bits. That is enough for 2^32 starts with 2^32 changes each.
fn next_floor(highest: Lsn) -> Result<Lsn, OpenError> {
    let process = (highest.0 >> 32) + 1;
    let path = || log::DIR.to_owned();
    u32::try_from(process)
        .map(|process| Lsn(u64::from(process) << 32))
        .map_err(|_| OpenError::Damaged { path: path() })
}

fn open_cells(
    disk: &dyn Disk,
    report: &mut RecoveryReport,
    damaged: &mut Vec<SlotRange>,
) -> Result<Vec<Cell>, OpenError> {
    let mut cells = Vec::new();
    let (mut listed, mut unused) = (BTreeSet::new(), BTreeSet::new());
    for number in 0..CELLS {
        let mut manifest: Manifest = manifest::load(disk, number)?;
        let sum_log = sum_log::load(disk, number, &mut manifest)?;
        unused.extend(sum_log.unused_paths(number));
        let mut tables = Vec::new();
        for info in &manifest.tables {
            listed.insert((number, info.number));
            let table = table::open(disk, number, info.clone())?;
            if table.is_broken() {
                report.damaged_tables.push(table.path().to_owned());
                damaged.push(table.slots());
            }
            tables.push(Arc::new(table));
        }
        report.tables += tables.len() as u64;
        cells.push(Cell::new(number, manifest, tables, sum_log));
    }
    for name in disk.list(table::DIR)? {
        let orphan = match table::parse_name(&name) {
            Some(table) => !listed.contains(&table),
            None => name.ends_with(".tmp") || unused.contains(&format!("{}/{name}", table::DIR)),
        };
        if orphan {
            disk.remove(&format!("{}/{name}", table::DIR))?;
            report.orphans += 1;
        }
    }
    disk.sync_dir(table::DIR)?;
    Ok(cells)
}

/// Gives each shard its cells.
fn create_engines(
    cells: Vec<Cell>,
    options: &Options,
    space: Space,
    shortage: &Arc<Shortage>,
) -> Vec<Engine> {
    let mut hands: Vec<Vec<Cell>> = (0..options.shards).map(|_| Vec::new()).collect();
    for cell in cells {
        hands[usize::from(cell.number) % options.shards].push(cell);
    }
    let (gate, logged) = (Arc::new(crate::engine::MergeGate::default()), Arc::default());
    let engine = |(shard, cells)| {
        Engine::new(
            shard,
            cells,
            options,
            space,
            Arc::clone(&gate),
            Arc::clone(&logged),
            Arc::clone(shortage),
        )
    };
    hands.into_iter().enumerate().map(engine).collect()
}

fn fill_report(report: &mut RecoveryReport, found: &Recovered, damaged: &[SlotRange], floor: Lsn) {
    report.damaged_slots = damage::slots_of(damaged);
    report.created = found.last.0 == 0;
    report.batches = found.frames;
    report.torn_bytes = found.torn_bytes;
    report.damaged_log_places = found.damage.len() as u64;
    report.clean = found.closed && found.damage.is_empty() && damaged.is_empty();
    report.floor = floor;
}

/// Hands replayed changes to the engines and keeps their memory within its limit.
struct Replaying<'a> {
    disk: &'a dyn Disk,
    engines: Vec<Engine>,
    shards: usize,
    replayed: u64,
    /// A recovery has flushed the base of a delta. A merge may remove that base, so the delta must be flushed too.
    has_flushed_base: bool,
    /// The cells with a delta whose base is lost, one bit each.
    lacks_base: u16,
    /// The disk has failed to return a base, which the next start may still find.
    has_read_error: bool,
    bug: Bug,
}

impl Replaying<'_> {
    /// Replaces deltas by whole records.
    fn decode_deltas(&mut self, shard: usize, applied: &mut Applied) -> Result<(), Malformed> {
        if self.bug.is(Bug::DeltasNotReplayed) {
            applied.changes.retain(|change| !matches!(change, Change::Put { is_in_pieces: true, .. }));
        }
        for change in &mut applied.changes {
            let Change::Put { record, is_in_pieces: is_in_pieces @ true, .. } = change else { continue };
            *record = deltas::decode(record.clone(), |base| {
                if base.slot.cell() != applied.slot.cell() {
                    return None;
                }
                let found = self.engines[shard].read_blocking(base.slot, base.key)?.result;
                self.has_read_error |= found.as_ref().is_err_and(|error| *error != LoadError::Damaged);
                let found = found.ok()??;
                self.has_flushed_base |= !found.probe.memtable;
                Some(found.record)
            })?;
            *is_in_pieces = false;
            self.engines[shard].note_replayed(record.len() as u64 / limits::COPIED_PER_LOGGED_BYTE);
        }
        Ok(())
    }

    /// Runs all jobs of the engines in this thread.
    fn flush(&mut self) -> Result<(), OpenError> {
        let (mut jobs, mut loaded) = (Vec::new(), Vec::new());
        for engine in &mut self.engines {
            loop {
                engine.take_jobs(&mut jobs);
                if jobs.is_empty() {
                    break;
                }
                for job in jobs.drain(..) {
                    engine.on_job_done(job.run(self.disk), &mut loaded);
                }
            }
            if engine.has_failed() {
                return Err(std::io::Error::other("a cell's manifest cannot be written").into());
            }
        }
        Ok(())
    }
}

impl Replay for Replaying<'_> {
    fn replay(&mut self, mut applied: Applied, follows_gap: bool) -> bool {
        let shard = usize::from(applied.slot.cell()) % self.shards;
        if !self.engines[shard].has_flushed(&applied) && self.decode_deltas(shard, &mut applied).is_err() {
            self.lacks_base |= 1 << applied.slot.cell();
            applied.changes.clear();
        }
        let taken = self.engines[shard].replay(&applied, follows_gap || self.lacks_base != 0);
        self.replayed += u64::from(taken);
        taken
    }

    fn segment_done(&mut self, bytes: u64) -> Result<(), OpenError> {
        if self.has_read_error {
            return Err(std::io::Error::other("a table that the log refers to cannot be read").into());
        }
        let mut full = false;
        for engine in &mut self.engines {
            engine.note_replayed(bytes / self.shards as u64);
            if engine.is_over_its_memory() {
                engine.freeze_all();
                full = true;
            }
        }
        if full { self.flush() } else { Ok(()) }
    }
}
