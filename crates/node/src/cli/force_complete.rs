//! `force-complete`: declares damaged slots complete when no other owner is left to rebuild them from.

use crate::{
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::client::connect;

/// Flags of `force-complete`.
#[derive(Args)]
#[command(
    mut_arg("server", |arg| arg.help("Cluster or plain port of the one server whose damaged data is accepted")),
    after_help = "What this may break: acknowledged writes that this server alone had and that cannot be read are \
                        lost, reads may miss writes, and what was deleted may be alive again. Bring the other owners back \
                        first, if there is any way: `clockwise status` tells for whom the slots wait."
)]
pub struct ForceComplete {
    /// A slot, from 0 to 16383, or `all`
    slot: String,
    /// Yes, writes may be lost and deleted keys be back
    #[arg(long, required = true)]
    accept_loss: bool,
    #[command(flatten)]
    server: ServerFlags,
}

impl ForceComplete {
    /// Sends the command to the server.
    pub fn run(self) -> CommandResult {
        let mut client = connect(self.server.one()?, &self.server.credentials()?)?;
        let status = client.status()?;
        client.call(&[b"CW.FORCE-COMPLETE", self.slot.as_bytes()])?;
        let place = status.name().zip(status.identity.cluster.as_ref());
        let place =
            place.map(|(name, cluster)| format!(" at {name} of cluster {cluster}")).unwrap_or_default();
        out::done(format!("ordered{place}; `clockwise status` shows what is left"))
    }
}
