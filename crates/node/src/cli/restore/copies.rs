//! Finds and opens the copies that the command line names. Judges nothing.

use clockwise::folder::{Copied, is_unfinished};
use clockwise_admin::restore::CopyFacts;
use std::{
    fs,
    path::{Component, Path, PathBuf},
};

/// Refuses `s3://bucket` and `host:/folder`, which the system would take for a folder with a colon in its name.
pub(crate) fn local_folder(path: &Path) -> Result<(), String> {
    match path.components().next() {
        Some(Component::Normal(first)) if first.as_encoded_bytes().ends_with(b":") => Err(format!(
            "`{}//…` is no folder on this machine, and Clockwise reaches no remote storage. Name a local folder, and move \
             it with another tool",
            first.display()
        )),
        _ => Ok(()),
    }
}

/// Whether the folder is a backup or a data folder, finished or not.
pub(crate) fn is_copy(path: &Path) -> bool {
    path.join("format").exists() || is_unfinished(path)
}

/// The folder itself if it is a copy, otherwise the copies in it.
pub(crate) fn copies_in(path: &Path) -> Result<Vec<PathBuf>, String> {
    if is_copy(path) {
        return Ok(vec![path.to_path_buf()]);
    }
    let entries = fs::read_dir(path).map_err(|error| {
        local_folder(path).err().unwrap_or_else(|| format!("{} cannot be read: {error}", path.display()))
    })?;
    let mut found: Vec<PathBuf> =
        entries.flatten().map(|entry| entry.path()).filter(|path| is_copy(path)).collect();
    found.sort();
    if found.is_empty() {
        return Err(format!("{} is no copy of a server's data, and has none in it", path.display()));
    }
    Ok(found)
}

/// Opens all copies that are, or are in, these folders.
pub(super) fn open_all(paths: &[PathBuf]) -> Result<Vec<Copied>, String> {
    let mut copies = Vec::new();
    for path in paths {
        for path in copies_in(path)? {
            copies.push(Copied::open(&path).map_err(|error| error.to_string())?);
        }
    }
    Ok(copies)
}

/// What a plan needs to know of the copies.
pub(super) fn facts(copies: &[Copied]) -> Vec<CopyFacts<'_>> {
    let facts = copies.iter().map(|copy| CopyFacts {
        path: copy.path(),
        member: copy.member().number,
        layout: copy.layout(),
        entering: copy.entering.as_deref(),
        highest_number: copy.record.highest_number(),
        incomplete: &copy.incomplete,
    });
    facts.collect()
}
