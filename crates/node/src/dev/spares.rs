//! Servers that automatic scaling adds to a `dev` cluster and removes from it. Their folders stay when `dev` stops, and the
//! next `dev` starts them again. While they run, `dev` supervises them like the others.

use super::{
    cluster::{DevCluster, address},
    orders::Orders,
    plan::ServerSpec,
    process::ServerProcess,
};
use crate::out::CommandResult;
use clockwise::stderr;
use serde::Deserialize;
use serde_json::json;
use std::{fs, io};

/// A request of automatic scaling; `docs/autoscale.md` describes it.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
enum ProviderRequest {
    Start { count: usize, seeds: Vec<String> },
    MayStop { candidate: String },
    Stop { servers: Vec<String> },
}

impl DevCluster<'_> {
    /// Does what automatic scaling has asked for.
    pub(super) fn serve_orders(&mut self) {
        let order = self.orders.as_ref().map_or(Ok(None), Orders::next);
        let done = order.and_then(|order| {
            let Some((name, request)) = order else { return Ok(()) };
            let answer = self.execute(&request).map_err(|error| error.to_string());
            self.orders.as_ref().map_or(Ok(()), |orders| orders.answer(&name, answer))
        });
        if let Err(error) = done {
            stderr::say(&format!("automatic scaling cannot be served: {error}"));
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
                    stderr::say(&format!("server {} starts (pid {})", member.number, server.pid()));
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

    /// Added servers go first: `dev` has told its user the ports of the others.
    fn may_stop(&self, name: &str) -> String {
        let added = &self.servers[self.plan.members.len()..];
        match added.is_empty() || added.iter().any(|server| address(server) == name) {
            true => json!({ "allowed": true }),
            false => json!({ "allowed": false, "reason": "the servers that were added leave first" }),
        }
        .to_string()
    }

    /// Ends a server that has left the cluster, or was started for nothing, and removes its data.
    fn remove(&mut self, name: &str) -> CommandResult<()> {
        let first = self.plan.members.len();
        let Some(at) = self.servers[first..].iter().position(|server| address(server) == name) else {
            // It is gone already, or `dev` must go on with it.
            return Ok(());
        };
        let mut server = self.servers.remove(first + at);
        server.end();
        stderr::say(&format!("server {} is not needed any more", server.member.number));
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
