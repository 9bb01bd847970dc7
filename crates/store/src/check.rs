//! Checks a data folder that no server uses: what is damaged, where, and which slots that affects.
//!
//! It changes and repairs nothing. Recovery itself reads the log, on a disk that ignores all changes. The check reads every byte that an
//! engine could ever read.

use crate::{
    damage::SlotRange,
    disk::Disk,
    error::OpenError,
    log::{self, batch::Change},
    manifest,
    manifest::Manifest,
    meta, sum_log, table,
};
use clockwise_core::{base::ids::Lsn, limits::CELLS, records::key::is_hidden};
use read_only_disk::ReadOnlyDisk;
use std::{collections::BTreeSet, fmt, io};

mod read_only_disk;
mod tables;

/// The result of a check.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CheckReport {
    /// What is damaged. A folder without damage is good.
    pub damage: Vec<Finding>,
    /// Findings that are no damage: a torn tail, files that the next start removes.
    pub notes: Vec<Finding>,
    /// How many cells have a manifest.
    pub cells: u64,
    /// How many tables the manifests list.
    pub tables: u64,
    /// How many entries of tables were read.
    pub entries: u64,
    /// Whether a table or the log holds a [hidden key](clockwise_core::records::key).
    pub has_hidden_keys: bool,
    /// Bytes of the tables that the manifests list.
    pub table_bytes: u64,
    /// The earliest and the latest time of the records in tables, in the unit that records use; `None` if no table knows one.
    pub record_times: Option<(u64, u64)>,
    /// How many segments the log has.
    pub segments: u64,
    /// How many undamaged batches they contain.
    pub batches: u64,
    /// Whether the log ends with the clean-stop marker.
    pub clean: bool,
}

/// One finding of a check: damage, or a harmless leftover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// The path inside the folder.
    pub path: String,
    /// Where in the file, in bytes, if it is in one place.
    pub offset: Option<u64>,
    /// The kind of finding.
    pub what: What,
    /// The slots whose keys may be affected. They must be repaired from other replicas.
    pub slots: Vec<SlotRange>,
}

/// The kinds of findings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum What {
    /// A meta record is damaged.
    Record,
    /// A record is missing that must exist.
    RecordMissing,
    /// A record contradicts others or itself.
    Contradiction(&'static str),
    /// The file has this format version, which the program does not read.
    Unsupported(u8),
    /// A table that a manifest lists is missing.
    TableMissing,
    /// A table's header, footer, index or properties are damaged: none of it can be read.
    Table,
    /// The disk cannot read a table's header, footer, index or properties, so that none of it can be read.
    TableUnreadable,
    /// A block of a table is damaged.
    Block,
    /// The disk cannot read a block.
    BlockUnreadable,
    /// A table's Bloom filter is damaged. It excludes nothing, which only costs reads.
    Filter,
    /// A table's expiry index, or one of its key blocks, is damaged. The table is read through instead, and rewritten.
    ExpiryIndex,
    /// A sum log does not reach the position of its manifest. The sums are counted again.
    SumLog,
    /// A table's entries do not match its properties or its filter.
    Entries(&'static str),
    /// The log is missing although tables were written from it.
    LogMissing,
    /// Both copies of a segment's header are damaged.
    SegmentHeader,
    /// The segment before this one is missing.
    SegmentMissing,
    /// The segment is shorter than its header says.
    SegmentCut,
    /// A batch that had been synced is damaged.
    Batch,
    /// A batch has the right checksum but makes no sense.
    BatchMalformed,
    /// This many bytes after the last undamaged batch, which no sync had covered. A power loss leaves them.
    TornTail(u64),
    /// A file that no manifest lists. A crash leaves such files.
    Orphan,
    /// A client of an older version wrote a key that begins with the bytes that are reserved for hidden keys.
    ReservedKey,
}

impl CheckReport {
    /// Whether nothing is damaged.
    pub fn is_good(&self) -> bool {
        self.damage.is_empty()
    }

    /// Adds damage.
    pub fn add(&mut self, path: impl Into<String>, offset: Option<u64>, what: What, slots: Vec<SlotRange>) {
        self.damage.push(Finding { path: path.into(), offset, what, slots });
    }

    /// Adds a finding that is no damage.
    pub fn note(&mut self, path: impl Into<String>, what: What) {
        self.notes.push(Finding { path: path.into(), offset: None, what, slots: Vec::new() });
    }
}

/// Checks a folder. An error means that the disk failed, so that the check has no result.
pub fn check(disk: &dyn Disk) -> io::Result<CheckReport> {
    let mut report = CheckReport::default();
    let names = disk.list("")?;
    let there = |dir: &str| names.iter().any(|name| name == dir);
    let mut manifests: Vec<Option<Manifest>> = Vec::new();
    for cell in 0..CELLS {
        manifests.push(manifest_of(disk, cell, &mut report)?);
    }
    let mut listed = BTreeSet::new();
    for (cell, manifest) in (0..CELLS).zip(&manifests) {
        for info in manifest.iter().flat_map(|manifest| &manifest.tables) {
            listed.insert((cell, info.number));
            tables::check(disk, cell, info, &mut report)?;
        }
    }
    if there(table::DIR) {
        orphans(disk, &manifests, &listed, &mut report)?;
    }
    log_of(disk, there(log::DIR), &manifests, &mut report)?;
    Ok(report)
}

/// Adds the name of the file to an error of the disk.
fn at(path: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{path}: {error}"))
}

/// A cell's manifest; `None` if it is damaged.
fn manifest_of(disk: &dyn Disk, cell: u16, report: &mut CheckReport) -> io::Result<Option<Manifest>> {
    let path = manifest::name(cell);
    let whole = vec![SlotRange::cell(cell)];
    let manifest = match manifest::read(cell, meta::read(disk, &path)) {
        Ok(manifest) => manifest,
        Err(OpenError::Io(error)) => return Err(at(&path, &error)),
        Err(OpenError::Unsupported { version, .. }) => {
            report.add(path, None, What::Unsupported(version), whole);
            return Ok(None);
        }
        Err(_) => {
            report.add(path, None, What::Record, whole);
            return Ok(None);
        }
    };
    report.cells += u64::from(manifest.flushed.0 > 0);
    for path in sum_log::unusable(disk, cell, &manifest).map_err(|error| at(&path, &error))? {
        report.add(path, None, What::SumLog, Vec::new());
    }
    let slots = manifest.slots.iter().map(|info| info.slot);
    let wrong = if manifest.tables.iter().any(|table| table.number >= manifest.next_number) {
        Some("a table has a number that was never given out")
    } else if !slots.clone().is_sorted_by(|left, right| left < right)
        || slots.clone().any(|slot| slot.cell() != cell)
    {
        Some("its slots are out of order or of another cell")
    } else if manifest.tables.iter().any(|table| table.newest > manifest.flushed) {
        Some("a table is newer than what was flushed")
    } else {
        None
    };
    if let Some(what) = wrong {
        report.add(path, None, What::Contradiction(what), whole);
    }
    Ok(Some(manifest))
}

/// Files that the next start removes. If the manifest of a cell is damaged, its tables cannot be distinguished from leftovers,
/// so they are not reported.
fn orphans(
    disk: &dyn Disk,
    manifests: &[Option<Manifest>],
    listed: &BTreeSet<(u16, u64)>,
    report: &mut CheckReport,
) -> io::Result<()> {
    for name in disk.list(table::DIR)? {
        let orphan = match table::parse_name(&name) {
            Some(table) => {
                !listed.contains(&table) && manifests.get(usize::from(table.0)).is_none_or(Option::is_some)
            }
            None => name.ends_with(".tmp"),
        };
        if orphan {
            report.note(format!("{}/{name}", table::DIR), What::Orphan);
        }
    }
    Ok(())
}

/// Counts what recovery would replay.
struct Counting<'a> {
    manifests: &'a [Option<Manifest>],
    segments: u64,
    has_hidden_keys: bool,
}

impl log::recover::Replay for Counting<'_> {
    fn replay(&mut self, applied: log::batch::Applied, _follows_gap: bool) -> bool {
        let is_hidden = |change: &Change| matches!(change, Change::Put { key, .. } if is_hidden(key));
        self.has_hidden_keys |= applied.changes.iter().any(is_hidden);
        let manifest = self.manifests.get(usize::from(applied.slot.cell())).and_then(Option::as_ref);
        manifest.is_none_or(|manifest| applied.lsn > manifest.flushed)
    }

    fn segment_done(&mut self, _bytes: u64) -> Result<(), OpenError> {
        self.segments += 1;
        Ok(())
    }
}

fn log_of(
    disk: &dyn Disk,
    there: bool,
    manifests: &[Option<Manifest>],
    report: &mut CheckReport,
) -> io::Result<()> {
    let flushed = manifests.iter().flatten().map(|manifest| manifest.flushed).max().unwrap_or(Lsn(0));
    let everything = || (0..CELLS).map(SlotRange::cell).collect::<Vec<_>>();
    let mut counting = Counting { manifests, segments: 0, has_hidden_keys: false };
    let found = if there {
        log::recover::recover(&ReadOnlyDisk(disk), &mut counting, false)
    } else {
        Ok(Default::default())
    };
    let found = match found {
        Ok(found) => found,
        Err(OpenError::Unsupported { path, version }) => {
            report.add(path, None, What::Unsupported(version), everything());
            return Ok(());
        }
        Err(OpenError::Io(error)) => return Err(at(log::DIR, &error)),
        Err(_) => return Err(io::Error::other("the log cannot be read")),
    };
    report.segments = counting.segments;
    report.has_hidden_keys |= counting.has_hidden_keys;
    report.batches = found.frames;
    report.clean = found.closed;
    if found.last.0 == 0 && flushed.0 > 0 {
        report.add(log::DIR, None, What::LogMissing, everything());
    }
    for (cell, manifest) in (0..CELLS).zip(manifests) {
        let saved = manifest.as_ref().is_none_or(|manifest| manifest.flushed.0 > 0);
        if found.manifests >> cell & 1 == 1 && !saved {
            report.add(manifest::name(cell), None, What::RecordMissing, vec![SlotRange::cell(cell)]);
        }
    }
    for place in &found.damage {
        let what = match place.kind {
            log::recover::PlaceKind::Header => What::SegmentHeader,
            log::recover::PlaceKind::Missing => What::SegmentMissing,
            log::recover::PlaceKind::Cut => What::SegmentCut,
            log::recover::PlaceKind::Frame => What::Batch,
            log::recover::PlaceKind::Malformed => What::BatchMalformed,
        };
        let slots = crate::damage::cells(place.cells).collect();
        report.add(log::segment_path(place.segment), Some(place.offset), what, slots);
    }
    if found.torn_bytes > 0 {
        report.note(log::segment_path(found.last.0), What::TornTail(found.torn_bytes));
    }
    Ok(())
}

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            What::Record => f.write_str("the record is damaged"),
            What::RecordMissing => f.write_str("the record is missing"),
            What::Contradiction(what) => f.write_str(what),
            What::Unsupported(version) => {
                write!(f, "format version {version} is not one that this version of the program reads")
            }
            What::TableMissing => f.write_str("the table is missing"),
            What::Table => f.write_str("the table's header, footer, index or properties are damaged"),
            What::TableUnreadable => {
                f.write_str("the disk cannot read the table's header, footer, index or properties")
            }
            What::Block => f.write_str("a block is damaged"),
            What::BlockUnreadable => f.write_str("the disk cannot read a block"),
            What::Filter => {
                f.write_str("the Bloom filter is damaged; it excludes nothing, and nothing is lost")
            }
            What::ExpiryIndex => f.write_str("an index of expiries or keys is damaged; the server writes it again, and nothing is lost"),
            What::SumLog => f.write_str("the sum log is damaged or outdated; the server counts its sums again, and nothing is lost"),
            What::Entries(what) => f.write_str(what),
            What::LogMissing => f.write_str("the commit log is missing"),
            What::SegmentHeader => f.write_str("the segment's header is damaged"),
            What::SegmentMissing => f.write_str("the segment before it is missing"),
            What::SegmentCut => f.write_str("the segment was cut off"),
            What::Batch => f.write_str("a batch that had been synced is damaged"),
            What::BatchMalformed => f.write_str("a batch makes no sense"),
            What::TornTail(bytes) => {
                write!(f, "{bytes} bytes at the end were never synced; the next start drops them")
            }
            What::ReservedKey => f.write_str(
                "a key begins with the bytes ff ee 90 7a 8d 12 94 be, which this version reserves: rename or delete it \
                 before the upgrade, or it cannot be read",
            ),
            What::Orphan => f.write_str("a crash left this file; the next start removes it"),
        }
    }
}
