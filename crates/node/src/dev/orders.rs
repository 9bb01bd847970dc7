//! How the servers ask `dev` for more servers. Automatic scaling calls the hidden command `clockwise dev-provider` as its
//! provider. That command writes the request to a file in the cluster's folder, and `dev` answers in a second file.

use crate::out::{self, CommandResult};
use clap::Args;
use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

/// Longest request or answer, in bytes.
const ORDER_BYTES: u64 = 64 * 1024;
/// Pause between two checks for the answer.
const POLL: Duration = Duration::from_millis(50);

/// Flags of `dev-provider`.
#[derive(Args)]
pub struct DevProvider {
    /// Folder of the cluster
    folder: PathBuf,
}

impl DevProvider {
    /// Passes the request on standard input to `dev`, and prints its answer.
    pub fn run(self) -> CommandResult {
        let mut request = String::new();
        io::stdin().take(ORDER_BYTES).read_to_string(&mut request)?;
        let orders = Orders::of(&self.folder);
        let name = std::process::id().to_string();
        orders.put(&name, "order", &request)?;
        let answer = orders.path.join(format!("{name}.answer"));
        while !answer.exists() {
            // `dev` holds the lock for as long as it runs.
            if File::open(self.folder.join("dev.lock"))?.try_lock().is_ok() {
                return Err("`clockwise dev` does not run any more".into());
            }
            thread::sleep(POLL);
        }
        let text = fs::read_to_string(&answer)?;
        fs::remove_file(&answer)?;
        match text.strip_prefix("error: ") {
            Some(why) => Err(why.to_owned().into()),
            None => out::done(text),
        }
    }
}

/// The folder of requests and answers.
#[derive(Clone, Debug)]
pub(super) struct Orders {
    path: PathBuf,
}

impl Orders {
    fn of(folder: &Path) -> Orders {
        Orders { path: folder.join("orders") }
    }

    /// Creates the folder empty, discarding requests that an earlier `dev` left unanswered.
    pub(super) fn open(folder: &Path) -> io::Result<Orders> {
        let orders = Orders::of(folder);
        if orders.path.exists() {
            fs::remove_dir_all(&orders.path)?;
        }
        fs::create_dir_all(&orders.path)?;
        Ok(orders)
    }

    /// The next request, and the name for its answer.
    pub(super) fn next(&self) -> io::Result<Option<(String, String)>> {
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "order") {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                let request = fs::read_to_string(&path)?;
                fs::remove_file(&path)?;
                return Ok(Some((name, request)));
            }
        }
        Ok(None)
    }

    pub(super) fn answer(&self, name: &str, answer: Result<String, String>) -> io::Result<()> {
        self.put(name, "answer", &answer.unwrap_or_else(|why| format!("error: {why}")))
    }

    /// Writes a file atomically.
    fn put(&self, name: &str, kind: &str, text: &str) -> io::Result<()> {
        let temporary = self.path.join(format!("{name}.{kind}-part"));
        fs::write(&temporary, text)?;
        fs::rename(temporary, self.path.join(format!("{name}.{kind}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_taken_once_and_answered() {
        let dir = tempfile::tempdir().unwrap();
        let orders = Orders::open(dir.path()).unwrap();
        assert_eq!(orders.next().unwrap(), None);
        orders.put("7", "order", "{}").unwrap();
        assert_eq!(orders.next().unwrap(), Some(("7".to_owned(), "{}".to_owned())));
        assert_eq!(orders.next().unwrap(), None);
        orders.answer("7", Err("no room".to_owned())).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("orders/7.answer")).unwrap(), "error: no room");
        Orders::open(dir.path()).unwrap();
        assert!(!dir.path().join("orders/7.answer").exists());
    }
}
