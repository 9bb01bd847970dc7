//! `check`: reports damage in a data folder or a backup, and which slots it affects. For the backups of a cluster it also
//! says whether they can be restored together. The checks themselves are in `folder` and `store`.

use super::restore::{copies_in, is_copy, restorable};
use crate::out;
use clap::Args;
use clockwise::folder::{self, Checked};
use clockwise_core::{records::slot::Slot, time::hlc::Hlc};
use clockwise_store::{RealDisk, SlotRange, check::Finding};
use serde_json::{Value, json};
use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// Exit code: the folder is damaged.
const DAMAGED: u8 = 1;
/// Exit code: the folder could not be checked.
const UNKNOWN: u8 = 2;

/// Flags of `check`.
#[derive(Args)]
#[command(
    after_help = "Every byte is read, and nothing is changed. Exit codes: 0 good; 1 damaged, or the backups in DIR cannot be \
                  restored together; 2 it could not be checked."
)]
pub struct Check {
    /// The backup of one server, a folder with the backups of a cluster, or the data folder of a stopped server
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Print everything as JSON
    #[arg(long)]
    json: bool,
}

/// The result of a check, as text and as JSON.
struct CheckOutput {
    code: u8,
    text: String,
    json: Value,
    /// Why folders could not be checked.
    complaints: Vec<String>,
}

impl Check {
    /// Reads all of the folder, and prints what is wrong with it.
    pub fn run(self) -> ExitCode {
        let output = match copies_in(&self.folder) {
            Ok(copies) if !is_copy(&self.folder) => of_cluster(&self.folder, &copies),
            _ => of_server(&self.folder),
        };
        let printed = if self.json {
            out::line(format!("{:#}", output.json))
        } else {
            output.complaints.iter().for_each(|why| out::complain(why));
            out::print(&output.text)
        };
        match printed {
            Ok(()) => ExitCode::from(output.code),
            Err(error) => {
                out::complain(&error.to_string());
                ExitCode::from(UNKNOWN)
            }
        }
    }
}

fn of_server(path: &Path) -> CheckOutput {
    let folder = path.display().to_string();
    match check_folder(path) {
        Ok(checked) => CheckOutput {
            code: if checked.report.is_good() { 0 } else { DAMAGED },
            text: page(&folder, &checked),
            json: as_json(&folder, &checked),
            complaints: Vec::new(),
        },
        Err(why) => CheckOutput {
            code: UNKNOWN,
            text: String::new(),
            complaints: vec![format!("{folder} cannot be checked: {why}")],
            json: json!({ "folder": folder, "checked": false, "error": why }),
        },
    }
}

fn of_cluster(path: &Path, copies: &[PathBuf]) -> CheckOutput {
    let folder = path.display().to_string();
    let each: Vec<CheckOutput> = copies.iter().map(|copy| of_server(copy)).collect();
    let worst = each.iter().map(|output| output.code).max().unwrap_or(0);
    let refusal = match worst {
        0 => restorable(path).err(),
        DAMAGED => Some("a copy is damaged".to_owned()),
        _ => Some("a copy cannot be checked".to_owned()),
    };
    let mut text: String = each.iter().map(|output| output.text.as_str()).collect();
    text.push_str(&match &refusal {
        None => format!("{folder} can be restored\n"),
        Some(why) => format!("{folder} CANNOT be restored: {why}\n"),
    });
    let json = json!({
        "folder": folder,
        "checked": worst != UNKNOWN,
        "good": refusal.is_none(),
        "error": refusal,
        "copies": each.iter().map(|output| &output.json).collect::<Vec<_>>(),
    });
    let code = if refusal.is_some() { worst.max(DAMAGED) } else { 0 };
    CheckOutput {
        code,
        text,
        json,
        complaints: each.into_iter().flat_map(|output| output.complaints).collect(),
    }
}

fn check_folder(path: &Path) -> Result<Checked, String> {
    let disk = RealDisk::open_to_read(path).map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => "a server runs on it; stop it first".to_owned(),
        io::ErrorKind::NotFound => "there is no such folder".to_owned(),
        _ => error.to_string(),
    })?;
    folder::check(&disk)
}

fn page(folder: &str, Checked { report, is_backup }: &Checked) -> String {
    let mut text = String::new();
    for finding in report.damage.iter().chain(&report.notes) {
        text.push_str(&place(finding));
        text.push_str(&format!(": {}", finding.what));
        if !finding.slots.is_empty() {
            text.push_str(&format!("; it touches {}", slots(&finding.slots)));
        }
        text.push('\n');
    }
    let verdict = match report.damage.len() {
        0 => "good".to_owned(),
        1 => "DAMAGED in one place".to_owned(),
        many => format!("DAMAGED in {many} places"),
    };
    text.push_str(&format!(
        "{folder} is {verdict}: {} tables of {} cells with {} entries in {} bytes, {} log segments with {} batches, {}\n",
        report.tables,
        report.cells,
        report.entries,
        report.table_bytes,
        report.segments,
        report.batches,
        match (is_backup, report.clean) {
            (true, _) => "a backup",
            (false, true) => "stopped cleanly",
            (false, false) => "not stopped cleanly",
        },
    ));
    text
}

fn place(finding: &Finding) -> String {
    match finding.offset {
        Some(offset) => format!("{}, byte {offset}", finding.path),
        None => finding.path.clone(),
    }
}

/// A slot in words.
fn slot(slot: Slot) -> String {
    if slot.keeps_hints() {
        format!("the hints of slot {}", slot.of_keys().number())
    } else {
        format!("slot {}", slot.number())
    }
}

/// Slots in words.
fn slots(ranges: &[SlotRange]) -> String {
    let count: u64 = ranges.iter().map(|range| range.count()).sum();
    if count == u64::from(clockwise_core::limits::STORED_SLOTS) {
        return "all slots".to_owned();
    }
    let one = |range: &SlotRange| {
        let (first, last, cell) = (slot(range.first), slot(range.last), range.first.cell());
        if range.first == range.last {
            first
        } else {
            format!("{} slots of cell {cell}, from {first} to {last}", range.count())
        }
    };
    ranges.iter().map(one).collect::<Vec<_>>().join(", and ")
}

fn as_json(folder: &str, Checked { report, is_backup }: &Checked) -> Value {
    let finding = |finding: &Finding| {
        let slots: Vec<Value> = finding
            .slots
            .iter()
            .map(|range| {
                json!({
                    "cell": range.first.cell(), "first": range.first.number(), "last": range.last.number(),
                    "count": range.count(),
                })
            })
            .collect();
        json!({
            "path": finding.path, "offset": finding.offset, "what": finding.what.to_string(), "slots": slots,
        })
    };
    json!({
        "folder": folder,
        "checked": true,
        "good": report.is_good(),
        "damage": report.damage.iter().map(finding).collect::<Vec<_>>(),
        "notes": report.notes.iter().map(finding).collect::<Vec<_>>(),
        "cells": report.cells,
        "tables": report.tables,
        "entries": report.entries,
        "table_bytes": report.table_bytes,
        "earliest_record_ms": report.record_times.map(|(earliest, _)| Hlc(earliest).wall_ms()),
        "latest_record_ms": report.record_times.map(|(_, latest)| Hlc(latest).wall_ms()),
        "segments": report.segments,
        "batches": report.batches,
        "clean": report.clean,
        "backup": is_backup,
    })
}

#[cfg(test)]
mod tests {
    use super::{Checked, Slot, page};
    use clockwise_store::{
        SlotRange,
        check::{CheckReport, What},
    };

    #[test]
    fn a_page_says_what_and_where() {
        let mut report = CheckReport { tables: 2, ..CheckReport::default() };
        assert!(
            page("d", &Checked { report: report.clone(), is_backup: false })
                .starts_with("d is good: 2 tables")
        );
        let slot = |number| Slot::new(number).unwrap();
        let range = SlotRange { first: slot(3), last: slot(35) };
        report.add("cells/03-1.sst", Some(16), What::Block, vec![range]);
        report.add("log", None, What::LogMissing, (0..16).map(SlotRange::cell).collect());
        let page = page("d", &Checked { report, is_backup: false });
        assert!(page.contains(
            "cells/03-1.sst, byte 16: a block is damaged; it touches 3 slots of cell 3, from slot 3 to slot 35\n"
        ));
        assert!(page.contains("log: the commit log is missing; it touches all slots\n"), "{page}");
        assert!(page.contains("d is DAMAGED in 2 places"), "{page}");
    }
}
