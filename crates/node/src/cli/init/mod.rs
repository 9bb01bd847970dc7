//! `init`: forms a cluster of running servers that belong to none, or completes an interrupted `init`.
//!
//! `init` creates the first layout and sends it to every server. If one of the servers has a layout already, `init`
//! sends that one, so running the command again completes an interrupted run. Data is never deleted: servers of another
//! cluster are refused.

mod plan;

#[cfg(test)]
mod tests;

use super::{Done, out};
use crate::cli::server::AllServers;
use clap::Args;
use clockwise_admin::{
    client::{Client, ClientError},
    contacts::{Contact, Failed, contact, introduce, wait_for_each},
    hex::hex,
    names::alike,
    replicas::{Replicas, in_brackets},
    view::Identified,
};
use clockwise_core::layout::Layout;
use plan::{Plan, plan, too_few_servers};
use std::{
    collections::BTreeMap,
    fmt,
    process::ExitCode,
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait until the new cluster serves requests.
const SERVE: Duration = Duration::from_secs(15);
/// Longest wait until the advertised host names of the servers resolve.
const RESOLVE: Duration = Duration::from_secs(5);

/// Flags of `init`.
#[derive(Args)]
#[command(after_help = "Example: clockwise init --server 10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001")]
pub struct Init {
    #[command(flatten)]
    servers: AllServers,
    /// Copies of every key, on as many different servers: a number, or one for each data centre, like west=3,east=2
    #[arg(long, value_name = "N", default_value = "3")]
    replicas: Replicas,
    /// Do not warn of fewer servers than replicas, where each key has as many copies as there are servers
    #[arg(long)]
    accept_fewer_servers: bool,
}

/// The cluster that `init` made or completed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Initialised {
    /// The cluster, 32 hex digits.
    pub cluster: String,
    /// Servers that had the layout before.
    pub before: usize,
    /// Servers that have it now.
    pub servers: usize,
    /// Copies of every key.
    pub replicas: u8,
    /// How many of them are in each data centre; empty if they are spread evenly.
    pub replicas_by_dc: BTreeMap<String, u8>,
    /// Warnings if there are fewer servers than replicas.
    pub too_few_servers: Vec<String>,
    /// Warnings about names of data centres and racks that differ only in upper and lower case.
    pub alike_names: Vec<String>,
}

/// Why there is no cluster of these servers.
#[derive(Debug)]
pub enum InitError {
    /// A server does not answer, or refuses.
    Server {
        /// Its address.
        server: String,
        /// The error.
        error: ClientError,
    },
    /// The servers cannot form one cluster.
    Plan(String),
}

impl Init {
    /// Makes the cluster, waits until it serves, and says so.
    pub fn run(self) -> Done {
        let mut contacts = self.servers.contact()?;
        let done = form(&mut contacts, &self.replicas)?;
        let Initialised { cluster, before, servers, replicas, replicas_by_dc, too_few_servers, alike_names } =
            done;
        alike_names.iter().for_each(|why| out::complain(&format!("warning: {why}")));
        if !self.accept_fewer_servers {
            too_few_servers.iter().for_each(|why| out::complain(&format!("warning: {why}")));
        }
        let by_dc = in_brackets(&replicas_by_dc);
        let made = match before {
            0 => format!(
                "cluster {cluster} made of {servers} servers, {replicas} replicas of every key{by_dc}"
            ),
            n if n == servers => format!("cluster {cluster} of these {servers} servers is there already"),
            n => format!("cluster {cluster} completed: {n} of {servers} servers had its layout before"),
        };
        wait_for_each(&mut contacts, SERVE, |status| {
            let waits = (!status.quorum).then(|| "not every slot has a quorum".to_owned());
            status.waits_for.clone().or(waits)
        })
        .map_err(|why| format!("{made}, but it does not serve yet: {why}"))?;
        out::line(made)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Asks every server for its identity, and sends the layout to those that have none. `replicas` may exceed the number
/// of servers.
pub fn initialise(
    servers: &[String],
    replicas: u8,
    password: Option<&str>,
) -> Result<Initialised, InitError> {
    form(&mut contact(servers, password).map_err(failed)?, &Replicas::InAll(replicas))
}

fn failed((server, error): Failed) -> InitError {
    InitError::Server { server, error }
}

fn form(contacts: &mut [Contact], replicas: &Replicas) -> Result<Initialised, InitError> {
    wait_for_names(contacts).map_err(failed)?;
    let known: Vec<(String, Identified)> =
        contacts.iter().map(|contact| (contact.server.clone(), contact.identified.clone())).collect();
    let Plan { layout, missing } = plan(&known, replicas, &mut random).map_err(InitError::Plan)?;
    for at in &missing {
        let Contact { server, client, .. } = &mut contacts[*at];
        install(client, &layout).map_err(|error| InitError::Server { server: server.clone(), error })?;
    }
    // The addresses in the layout may be outdated, or the servers may not reach each other there.
    introduce(contacts).map_err(failed)?;
    Ok(Initialised {
        cluster: hex(&layout.spec().cluster),
        before: contacts.len() - missing.len(),
        servers: contacts.len(),
        replicas: layout.spec().replicas,
        replicas_by_dc: layout.spec().replicas_by_dc.clone(),
        too_few_servers: too_few_servers(layout.spec()),
        alike_names: alike(&layout.spec().members),
    })
}

/// Waits for servers that have just started and still resolve their advertised host name.
fn wait_for_names(contacts: &mut [Contact]) -> Result<(), Failed> {
    let end = Instant::now() + RESOLVE;
    for Contact { server, client, identified } in contacts {
        while identified.unresolved.is_some() && identified.cluster.is_none() && Instant::now() < end {
            sleep(Duration::from_millis(100));
            *identified = client.json(&[b"CW.IDENTIFY"]).map_err(|error| (server.clone(), error))?;
        }
    }
    Ok(())
}

fn install(client: &mut Client, layout: &Layout) -> Result<(), ClientError> {
    client.call(&[b"CW.INSTALL", hex(&layout.encode()).as_bytes()]).map(|_| ())
}

fn random(bytes: &mut [u8]) -> Result<(), String> {
    getrandom::fill(bytes).map_err(|error| format!("this machine has no random numbers: {error}"))
}

impl fmt::Display for InitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InitError::Server { server, error: error @ ClientError::Refused(_) } => {
                write!(f, "{server}: {error}")
            }
            InitError::Server { error, .. } => write!(f, "{error}"),
            InitError::Plan(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for InitError {}
