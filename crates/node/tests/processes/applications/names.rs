//! A host name that leads to all servers, as an operator enters it in DNS. Only the programs that are started here know it:
//! each gets a hosts file of its own.

use std::{ffi::OsString, fs, path::Path, process::Command};

use super::{TEST, skipped};

pub const NAME: &str = "clockwise.test";

/// Puts the file in `$0` in the place of the hosts file, and runs the other arguments.
const SCRIPT: &str = r#"mount --bind "$0" /etc/hosts && exec "$@""#;

/// See the module.
pub struct Names {
    /// The command that gives a program the hosts file. Empty if that is not possible here.
    before: Vec<OsString>,
}

impl Names {
    /// Writes the hosts file into a folder, and tries it.
    pub fn new(folder: &Path) -> Names {
        let file = folder.join("hosts");
        let addresses = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
        let lines = addresses.map(|address| format!("{address} {NAME}\n"));
        fs::write(&file, format!("127.0.0.1 localhost\n{}", lines.concat())).unwrap();
        // Root needs no namespace for users, and cannot make one everywhere.
        for flags in [&["--mount"][..], &["--map-root-user", "--mount"]] {
            let words = ["unshare"].iter().chain(flags).chain(&["sh", "-c", SCRIPT]).map(OsString::from);
            let names = Names { before: words.chain([file.clone().into()]).collect() };
            let found = names.command(&["getent".into(), "ahostsv4".into(), NAME.into()]).output();
            let found = found.map(|found| String::from_utf8_lossy(&found.stdout).into_owned());
            if found.is_ok_and(|found| addresses.iter().all(|address| found.contains(address))) {
                return names;
            }
        }
        skipped(TEST, "no hosts file for single programs here: plain clients use a server that stays");
        Names { before: Vec::new() }
    }

    /// Where plain clients connect.
    pub fn host(&self) -> &str {
        if self.before.is_empty() { "127.0.0.2" } else { NAME }
    }

    /// A command that knows the name.
    pub fn command(&self, program: &[OsString]) -> Command {
        let mut words = self.before.iter().chain(program);
        let mut command = Command::new(words.next().expect("a program is named"));
        // Python would leave compiled files beside the scripts.
        command.args(words).env("PYTHONDONTWRITEBYTECODE", "1");
        command
    }
}
