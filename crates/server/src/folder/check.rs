//! Checks a data folder or a backup without starting on it, and so without changing its incarnation. The files of the
//! storage engine are checked by `store`.

use super::{
    IDENTITY, LAYOUT, LAYOUT_RECORDS, VOTE, WITNESS,
    contents::{CONTENTS, DataSummary},
    error::unread,
    format, layout_record, policy,
};
use clockwise_core::{
    base::ids::{Epoch, NodeId},
    membership::layout_log::{LayoutRecord, Vote},
    membership::{identity::Identity, witness::Witness},
    placement::layout::Layout,
};
use clockwise_policy::PolicyRecord;
use clockwise_store::{
    Disk, MetaError, SlotRange,
    check::{CheckReport, What},
    meta,
};

/// The result of a check.
pub struct Checked {
    /// What was found.
    pub report: CheckReport,
    /// Whether the folder is a backup and not a data folder.
    pub is_backup: bool,
}

/// Reads all of a folder. An error means that it is neither a data folder nor a backup, or that it cannot be read.
pub fn check(disk: &dyn Disk) -> Result<Checked, String> {
    let format::Format { version, is_backup } = format::read(disk)?;
    let mut found = CheckReport::default();
    records(disk, &mut found)?;
    // Backups of older versions have no list of their files.
    let contents = record(disk, CONTENTS, &mut found, DataSummary::decode)?;
    let mut report = clockwise_store::check::check(disk).map_err(|error| error.to_string())?;
    report.damage.splice(..0, found.damage);
    if let Some(contents) = contents {
        for (path, how) in contents.compare_backup(disk).map_err(|error| error.to_string())? {
            if report.damage.iter().all(|finding| finding.path != path) {
                report.add(path, None, What::Contradiction(how), Vec::new());
            }
        }
    }
    if version == format::FormatVersion::FIRST && report.has_hidden_keys {
        report.note(format::FORMAT, What::ReservedKey);
    }
    if is_backup && report.segments == 0 && report.is_good() {
        report.add("log", None, What::LogMissing, all());
    }
    Ok(Checked { report, is_backup })
}

/// The damage in a report, in one line. `None` if there is none.
pub fn damage(report: &CheckReport) -> Option<String> {
    let (first, more) = report.damage.split_first()?;
    let more = match more.len() {
        0 => String::new(),
        places => format!(" (and {places} more; `clockwise check` lists all)"),
    };
    Some(format!("{}: {}{more}", first.path, first.what))
}

/// Adds what is wrong with the records of a folder to the report.
fn records(disk: &dyn Disk, report: &mut CheckReport) -> Result<(), String> {
    let identity = record(disk, IDENTITY, report, Identity::decode)?;
    let layout = record(disk, LAYOUT, report, Layout::decode)?;
    record(disk, WITNESS, report, Witness::decode)?;
    record(disk, VOTE, report, Vote::decode)?;
    if matches!(policy::read(disk), PolicyRecord::Damaged) {
        report.add(policy::POLICY, None, What::Record, all());
    }
    let names = disk.list("").map_err(|error| error.to_string())?;
    let is_record =
        |name: &&String| name.strip_prefix(LAYOUT_RECORDS).is_some_and(|epoch| epoch.parse::<u64>().is_ok());
    let mut records = Vec::new();
    for name in names.iter().filter(is_record) {
        records.extend(record(disk, name, report, LayoutRecord::decode)?);
    }
    // Folders of the first release have no record of their only layout.
    let needed = layout.as_ref().map(Layout::epoch).filter(|epoch| *epoch > Epoch(1)).map(layout_record);
    if let Some(name) = needed.filter(|name| !names.contains(name)) {
        report.add(&name, None, What::RecordMissing, all());
    }
    let begun = layout.is_some() || names.iter().any(|name| name == "log");
    let Some(identity) = identity else {
        let known = report.damage.iter().any(|finding| finding.path == IDENTITY);
        if begun && !known {
            report.add(IDENTITY, None, What::RecordMissing, all());
        }
        return Ok(());
    };
    match layout {
        Some(layout) if !belongs(identity.node, &layout, &records) => {
            report.add(LAYOUT, None, What::Contradiction("it does not contain the folder's node"), all());
        }
        Some(layout) if layout.epoch() < identity.epoch => {
            report.add(LAYOUT, None, What::Contradiction("it is older than the one installed"), all());
        }
        None if identity.epoch.0 > 0 && !report.damage.iter().any(|finding| finding.path == LAYOUT) => {
            report.add(LAYOUT, None, What::RecordMissing, all());
        }
        _ => {}
    }
    Ok(())
}

/// Whether the node is or was a server of the layout's cluster. The layout does not name a server that is joining or has
/// left: only the records of the change do.
fn belongs(node: NodeId, layout: &Layout, records: &[LayoutRecord]) -> bool {
    let mut of_cluster = records.iter().filter(|it| it.layout().spec().cluster == layout.spec().cluster);
    layout.by_node(node).is_some() || of_cluster.any(|record| record.by_node(node).is_some())
}

/// All slots. A damaged or missing record of the folder affects them all, because the server does not start.
fn all() -> Vec<SlotRange> {
    (0..clockwise_core::limits::CELLS).map(SlotRange::cell).collect()
}

/// A decoded record; `None` if it is not there, or damaged and reported.
fn record<T, E>(
    disk: &dyn Disk,
    name: &str,
    report: &mut CheckReport,
    decode: impl Fn(bytes::Bytes) -> Result<T, E>,
) -> Result<Option<T>, String> {
    match meta::read(disk, name) {
        Ok(None) => Ok(None),
        Ok(Some(bytes)) => {
            let decoded = decode(bytes).ok();
            if decoded.is_none() {
                report.add(name, None, What::Record, all());
            }
            Ok(decoded)
        }
        Err(MetaError::Damaged) => {
            report.add(name, None, What::Record, all());
            Ok(None)
        }
        Err(MetaError::Io(error)) => Err(unread(name, &error)),
    }
}
