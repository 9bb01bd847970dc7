//! Starts and stops servers on the [orders](super::orders) of automatic scaling.
//!
//! The folders of added servers stay when `dev` stops, and the next `dev` starts these servers again.

use super::{
    cluster::{DevCluster, address},
    process::{ServerProcess, ServerSpec},
};
use crate::out::CommandResult;
use clockwise::system::stderr;
use serde::Deserialize;
use serde_json::json;
use std::{fs, io};

/// A request of automatic scaling; `docs/operate/autoscale.md` describes it.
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
