//! `meet`: sends the servers of a cluster each other's addresses, after all addresses have changed.

use crate::{
    flags::AllServers,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::contacts::meet;

/// Flags of `meet`.
#[derive(Args)]
#[command(
    after_help = "A server that moves tells the others where it is, and servers that got each other's addresses find each other \
                        by themselves. This command is for those that all have new ones. They remember what they are told. \
                        The same can be said at the start: `clockwise start --seeds`."
)]
pub struct Meet {
    #[command(flatten)]
    servers: AllServers,
}

impl Meet {
    /// Introduces the servers and waits until they are connected.
    pub fn run(self) -> CommandResult {
        out::done(format!("{} servers have met", meet(&mut self.servers.contact()?)?))
    }
}
