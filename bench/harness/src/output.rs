//! What a benchmark leaves behind: its data folder, its JSON file, its last lines and its exit code.

use anyhow::{Context, Result};
use serde_json::Value;
use std::{
    fs,
    io::ErrorKind,
    path::{self, Path, PathBuf},
    process::ExitCode,
};

/// The absolute path of a name below `parent`, by default below `bench/target`.
pub fn path_below(parent: Option<&Path>, name: &str) -> Result<PathBuf> {
    let default = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("target");
    Ok(path::absolute(parent.unwrap_or(&default).join(name))?)
}

/// Creates an empty folder below `parent`, by default below `bench/target`, and returns its absolute path. The name is
/// fixed, so that a run removes what an interrupted run has left, which may be many gigabytes.
pub fn fresh_folder(parent: Option<&Path>, name: &str) -> Result<PathBuf> {
    let folder = path_below(parent, name)?;
    remove_folder(&folder)?;
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    Ok(folder)
}

/// Removes a folder if it exists.
pub fn remove_folder(folder: &Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.with_context(|| format!("remove {}", folder.display())),
    }
}

/// Writes the figures if a file was named.
pub fn write_json(path: Option<&Path>, figures: &Value) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    fs::write(path, serde_json::to_string_pretty(figures)?)
        .with_context(|| format!("write {}", path.display()))
}

/// Prints what was skipped and what has failed.
pub fn print_gaps(skipped: &[String], failures: &[String]) {
    skipped.iter().for_each(|reason| println!("SKIPPED: {reason}"));
    failures.iter().for_each(|failure| println!("FAILED: {failure}"));
}

/// The exit code for the result of a program. Prints an error.
pub fn exit_code(program: &str, result: Result<()>) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("{program}: {error:#}");
    ExitCode::FAILURE
}
