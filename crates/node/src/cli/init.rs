//! `init`: forms a cluster of running servers that belong to none, or completes an interrupted `init`.

use crate::{
    flags::AllServers,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::{
    hex::hex,
    init::{FirstLayout, initialise, too_few_servers, wait_until_serving},
    names::alike,
    replicas::{Replicas, in_brackets},
};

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

impl Init {
    /// Makes the cluster, and waits until it serves.
    pub fn run(self) -> CommandResult {
        let mut contacts = self.servers.contact()?;
        let FirstLayout { layout, missing } = initialise(&mut contacts, &self.replicas)?;
        let (spec, servers) = (layout.spec(), contacts.len());
        let too_few = too_few_servers(spec).into_iter().filter(|_| !self.accept_fewer_servers);
        alike(&spec.members)
            .into_iter()
            .chain(too_few)
            .for_each(|why| out::complain(&format!("warning: {why}")));
        let (cluster, replicas, by_dc) =
            (hex(&spec.cluster), spec.replicas, in_brackets(&spec.replicas_by_dc));
        let made = match servers - missing.len() {
            0 => format!(
                "cluster {cluster} made of {servers} servers, {replicas} replicas of every key{by_dc}"
            ),
            n if n == servers => format!("cluster {cluster} of these {servers} servers is there already"),
            n => format!("cluster {cluster} completed: {n} of {servers} servers had its layout before"),
        };
        wait_until_serving(&mut contacts, &format!("{made}, but it does not serve yet"))?;
        out::done(made)
    }
}
