//! The current binary reads what releases have stored, and replaces their servers in a running cluster.

mod fixtures;
mod folders;
mod load;
mod new_commands;
mod rolling;

use crate::harness::{finish, skipped};
use std::{env, ffi::OsString, fs, path::Path, process::Command};

/// The releases whose archives `fixtures/make` wrote, the oldest first.
const RELEASES: [&str; 1] = ["0.3"];

/// The binary of a release, from a variable such as `CLOCKWISE_TEST_RELEASE_0_3`. Reports the skip if that is not set.
pub fn release_binary(release: &str, test: &str) -> Option<OsString> {
    let variable = format!("CLOCKWISE_TEST_RELEASE_{}", release.replace('.', "_"));
    let binary = env::var_os(&variable);
    if binary.is_none() {
        skipped(test, &format!("{variable} does not name the binary of release {release}"));
    }
    binary
}

fn unpack(release: &str, folder: &Path) {
    fs::create_dir_all(folder).unwrap();
    let archive = format!("{}/tests/fixtures/data-{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let done = Command::new("tar").args(["-xzf", &archive, "-C"]).arg(folder).status();
    assert!(done.expect("there is a tar command").success());
}

/// The standard output of a subcommand that must succeed.
#[track_caller]
fn succeed(arguments: &[&str]) -> String {
    let done = finish(arguments);
    assert_eq!(done.code, Some(0), "{arguments:?}: {done:?}");
    done.out
}

#[track_caller]
fn assert_undamaged(data: &Path) {
    succeed(&["check", data.to_str().unwrap()]);
}
