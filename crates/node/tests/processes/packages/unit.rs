//! Runs the commands of an installed systemd service as systemd would: as its user, with its credentials and its environment.
//! The unit's other restrictions are not applied, but system calls are recorded and compared with its filter.

use super::{root::Root, run};
use std::{collections::BTreeSet, path::Path, process::Command};

pub struct Unit<'a> {
    root: &'a Root,
    name: &'a str,
    text: String,
}

impl<'a> Unit<'a> {
    pub fn new(root: &'a Root, name: &'a str) -> Unit<'a> {
        Unit { root, name, text: root.read(&format!("/lib/systemd/system/{name}.service")) }
    }

    fn values(&self, key: &str) -> Vec<&str> {
        self.text.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=')).collect()
    }

    /// The command of one line `ExecStart=`, counted from 0. Its system calls are appended to the file `trace`.
    pub fn command(&self, line: usize, trace: &Path) -> Command {
        let (user, credentials) = (self.values("User")[0], format!("/run/credentials/{}", self.name));
        for credential in self.values("LoadCredential") {
            let (name, file) = credential.split_once(':').unwrap();
            self.root.shell(&format!("install -D -m 400 -o {user} {file} {credentials}/{name}"));
        }
        // With -D the traced program remains the child that gets the test's signals.
        let strace = ["strace", "-D", "-f", "-qq", "-e", "verbose=none", "-A", "-o", trace.to_str().unwrap()];
        let mut command = self.root.command(&strace, user, "/");
        let line = self.values("ExecStart")[line]
            .trim_start_matches('-')
            .replace("${CREDENTIALS_DIRECTORY}", &credentials);
        command.args(line.split(' '));
        for file in self.values("EnvironmentFile") {
            let text = self.root.read(file);
            command.envs(
                text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('=')),
            );
        }
        command
    }

    /// Checks that the filter allows all calls of the program in a trace of one command.
    pub fn assert_allows(&self, trace: &Path) {
        let mut allowed = BTreeSet::new();
        for filter in self.values("SystemCallFilter") {
            match filter.strip_prefix('~') {
                Some(denied) => allowed = &allowed - &calls_of(denied),
                None => allowed.extend(calls_of(filter)),
            }
        }
        let calls = traced_calls(&std::fs::read_to_string(trace).unwrap());
        assert!(calls.contains("socket"), "the trace is incomplete: {calls:?}");
        assert_eq!(&calls - &allowed, BTreeSet::new(), "the filter of {} forbids these calls", self.name);
    }
}

/// The system calls of the program that a filter would judge.
fn traced_calls(trace: &str) -> BTreeSet<String> {
    let lines = trace.lines().skip_while(|line| !line.contains(r#"execve("/usr/bin/clockwise""#));
    let calls = lines.filter_map(|line| Some(line.split_whitespace().nth(1)?.split_once('(')?.0));
    // Only a process without a filter calls `cachestat`, which older versions of strace show by its number.
    // `???` is a thread that the exit of its process has killed at the entry of a call. The kernel does not run that call.
    calls.filter(|call| !["cachestat", "syscall_0x1c3", "???"].contains(call)).map(str::to_owned).collect()
}

#[test]
fn a_thread_that_dies_at_the_entry_of_a_call_has_made_none() {
    let trace = r#"7 chroot("/") = 0
7 execve("/usr/bin/clockwise", 0x1, 0x2) = 0
8 syscall_0x1ff(0) = -1 ENOSYS
7 exit_group(0 <unfinished ...>
8 ???( <unfinished ...>
8 <... ??? resumed>) = ?"#;
    assert_eq!(Vec::from_iter(traced_calls(trace)), ["execve", "exit_group", "syscall_0x1ff"]);
}

/// The system calls that these names and groups stand for.
fn calls_of(names: &str) -> BTreeSet<String> {
    let mut calls = BTreeSet::new();
    for name in names.split(' ') {
        if name.starts_with('@') {
            let group = run(Command::new("systemd-analyze").args(["syscall-filter", name]));
            let members = group.lines().skip(1).map(str::trim).filter(|line| !line.starts_with('#'));
            calls.extend(members.flat_map(calls_of));
        } else {
            calls.insert(name.to_owned());
        }
    }
    calls
}
