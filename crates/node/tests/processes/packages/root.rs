//! A fresh Debian system in a folder, in which a test installs the package.

use super::run;
use crate::harness::in_repository;
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

/// See the module. Its processes share the machine's network, so their servers listen on the test's loopback.
pub struct Root(TempDir);

impl Root {
    /// Copies the system that `CLOCKWISE_TEST_DEBIAN_ROOT` names, or one that is made once.
    pub fn new() -> Root {
        let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let fresh = env::var_os("CLOCKWISE_TEST_DEBIAN_ROOT").map_or(temporary.join("debian"), PathBuf::from);
        run(Command::new(in_repository("packaging/debian/fresh-root")).arg(&fresh));
        let copy = tempfile::tempdir_in(temporary).unwrap();
        run(Command::new("cp").arg("-a").arg(fresh.join(".")).arg(copy.path()));
        Root(copy)
    }

    /// Where an absolute path of the system is on this machine.
    pub fn path(&self, inside: &str) -> PathBuf {
        self.0.path().join(inside.trim_start_matches('/'))
    }

    pub fn read(&self, inside: &str) -> String {
        fs::read_to_string(self.path(inside)).unwrap_or_else(|error| panic!("{inside}: {error}"))
    }

    /// A command to which the program and its arguments are added. `wrapper` runs outside the system and executes the rest.
    pub fn command(&self, wrapper: &[&str], user: &str, folder: &str) -> Command {
        // The mount of /proc ends with the process.
        let mut words = wrapper.iter().chain(&["unshare", "--mount-proc", "--root"]);
        let mut command = Command::new(words.next().unwrap());
        command.args(words).arg(self.0.path()).args(["--wd", folder]);
        command.args(["setpriv", "--no-new-privs", "--clear-groups", "--reuid", user, "--regid", user]);
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command
    }

    /// Runs a script as root. It must succeed.
    pub fn shell(&self, script: &str) -> String {
        run(self.command(&[], "root", "/").args(["sh", "-ec", script]))
    }
}
