//! `rejoin`: prepares an empty data folder for a member that has lost its folder.

use crate::{
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise::folder::{self, BootError, KnownAddresses, Problem};
use clockwise_admin::{error::ErrorKind, rejoin::LostMember};
use clockwise_core::slot::Slot;
use std::path::PathBuf;

/// Flags of `rejoin`.
#[derive(Args)]
#[command(
    after_help = "Start the server on the folder afterwards. It is the same member as before, and copies its data from the \
                  other servers. Until that is done they answer the reads for it. If the lost folder turns up again, the others \
                  do not let it serve. More than half of the other members must run."
)]
pub struct Rejoin {
    /// The member whose data folder is lost, as `clockwise status` names it: `s3`. Or the HOST:PORT that it advertises
    member: String,
    /// An empty or a new folder, on which the server is started afterwards; also the one that it made itself when it was
    /// started without its data, once it is stopped
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Go on although some slots have no other owner, so that their data is gone
    #[arg(long)]
    accept_loss: bool,
    /// For every start of a container: do nothing and exit with 0 if the folder has data, if no cluster answers, or if
    /// the cluster has no such member
    #[arg(long)]
    if_lost: bool,
    #[command(flatten)]
    server: ServerFlags,
}

impl Rejoin {
    /// Asks the other members, and makes the folder.
    pub fn run(self) -> CommandResult {
        let explained = |error: BootError| match error.problem {
            Problem::InUse => format!("{error}: stop that one first"),
            _ => error.to_string(),
        };
        let has_data = |error: BootError| matches!(error.problem, Problem::NotEmpty);
        if self.if_lost && folder::may_rejoin(&self.data).is_err_and(has_data) {
            return out::done(format!("nothing to do: {} has data", self.data.display()));
        }
        let mut lost = match LostMember::find(&self.server.server, self.server.credentials()?, &self.member) {
            Err(why) if self.if_lost && why.kind == ErrorKind::NotFound => {
                return out::done(format!("nothing to do: {why}"));
            }
            lost => lost?,
        };
        let LostMember { number, starts, sole_slots, .. } = lost;
        if sole_slots > 0 && !self.accept_loss {
            let advice = "what they held is gone. To go on without it, say --accept-loss";
            return Err(format!("{sole_slots} slots have no owner but {number}: {advice}").into());
        }
        folder::may_rejoin(&self.data).map_err(explained)?;
        let record = lost.renew()?;
        let addresses = KnownAddresses { announced: lost.addresses, given: Vec::new() };
        folder::rejoin(&self.data, &record, number, starts, &addresses).map_err(explained)?;
        let filled = Slot::all().filter(|slot| record.holders(*slot).contains(&number)).count() - sole_slots;
        out::done(format!(
            "{} takes the place of {number}'s: start the server on it as before. {filled} slots will be filled from the other \
             owners; `clockwise status` shows how far that is",
            self.data.display()
        ))
    }
}
