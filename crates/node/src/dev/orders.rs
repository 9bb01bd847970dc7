//! How the servers ask `dev` for more servers. Automatic scaling calls the hidden command `clockwise dev-provider` as its
//! provider. That command writes the request to a file in the cluster's folder, and `dev` answers in a second file.
//!
//! The folders of added servers stay when `dev` stops, and the next `dev` starts these servers again.

use super::{
    cluster::{DevCluster, address},
    plan::ServerSpec,
    process::ServerProcess,
};
use crate::out::{self, CommandResult};
use clap::Args;
use clockwise::stderr;
use serde::Deserialize;
use serde_json::json;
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
    fn next(&self) -> io::Result<Option<(String, String)>> {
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

    fn answer(&self, name: &str, answer: Result<String, String>) -> io::Result<()> {
        self.put(name, "answer", &answer.unwrap_or_else(|why| format!("error: {why}")))
    }

    /// Writes a file atomically.
    fn put(&self, name: &str, kind: &str, text: &str) -> io::Result<()> {
        let temporary = self.path.join(format!("{name}.{kind}-part"));
        fs::write(&temporary, text)?;
        fs::rename(temporary, self.path.join(format!("{name}.{kind}")))
    }
}

/// A request of automatic scaling; `docs/autoscale.md` describes it.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
enum ProviderRequest {
    Start { count: usize, seeds: Vec<String> },
    MayStop { candidate: String },
    Stop { servers: Vec<String> },
}

impl DevCluster<'_> {
    /// Serves the next request of automatic scaling, if there is one.
    pub(super) fn serve_orders(&mut self) {
        let Some(orders) = self.orders.clone() else { return };
        let done = orders.next().and_then(|order| {
            order.map_or(Ok(()), |(name, request)| {
                orders.answer(&name, self.execute(&request).map_err(|why| why.to_string()))
            })
        });
        if let Err(error) = done {
            stderr::write_line(&format!("automatic scaling cannot be served: {error}"));
        }
    }

    fn execute(&mut self, request: &str) -> CommandResult<String> {
        match serde_json::from_str(request).map_err(|error| format!("{request}: {error}"))? {
            ProviderRequest::Start { count, seeds } => self.add(count, &seeds),
            ProviderRequest::MayStop { candidate } => Ok(self.may_stop(&candidate)),
            ProviderRequest::Stop { servers } => {
                servers.iter().try_for_each(|server| self.remove(server))?;
                Ok("{}".to_owned())
            }
        }
    }

    /// Starts new servers, fewer than `count` if too few spares are free.
    fn add(&mut self, count: usize, seeds: &[String]) -> CommandResult<String> {
        let is_free =
            |member: &&ServerSpec| self.servers.iter().all(|server| server.member.number != member.number);
        let free: Vec<ServerSpec> = self.plan.spares.iter().filter(is_free).take(count).cloned().collect();
        let mut started = Vec::new();
        for mut member in free {
            member.flags.extend(["--seeds".into(), seeds.join(",").into()]);
            let server =
                clear(&member).and_then(|()| ServerProcess::start(&self.plan.program, &member, self.verbose));
            match server {
                Ok(server) => {
                    stderr::write_line(&format!("server {} starts (pid {})", member.number, server.pid()));
                    started.push(address(&server));
                    self.servers.push(server);
                }
                Err(error) if started.is_empty() => {
                    return Err(format!("server {}: {error}", member.number).into());
                }
                Err(_) => break,
            }
        }
        match started.is_empty() {
            true => Err("all servers run already that `dev` has room for".into()),
            false => Ok(json!({ "servers": started }).to_string()),
        }
    }

    /// Added servers must leave first, because `dev` has printed the ports of the initial servers for its user.
    fn may_stop(&self, name: &str) -> String {
        let added = &self.servers[self.plan.members.len()..];
        match added.is_empty() || added.iter().any(|server| address(server) == name) {
            true => json!({ "allowed": true }),
            false => json!({ "allowed": false, "reason": "the servers that were added leave first" }),
        }
        .to_string()
    }

    /// Stops a server that has left the cluster or was never needed, and removes its data.
    fn remove(&mut self, name: &str) -> CommandResult<()> {
        let first = self.plan.members.len();
        let Some(at) = self.servers[first..].iter().position(|server| address(server) == name) else {
            // The server is gone already, or is one of the initial servers, which `dev` keeps.
            return Ok(());
        };
        let mut server = self.servers.remove(first + at);
        server.end();
        stderr::write_line(&format!("server {} is not needed any more", server.member.number));
        Ok(clear(&server.member).map_err(|error| format!("{}: {error}", server.member.folder.display()))?)
    }
}

/// Removes a folder whose data nobody needs.
fn clear(member: &ServerSpec) -> io::Result<()> {
    match fs::remove_dir_all(&member.folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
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
