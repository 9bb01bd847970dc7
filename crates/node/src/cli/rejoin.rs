//! `rejoin`: prepares an empty data folder for a member that has lost its folder.

use crate::{
    flags::ServerFlags,
    out::{self, CommandResult},
    rejoining::prepare_folder,
};
use clap::Args;
use clockwise::folder::{self, BootError, Problem};
use clockwise_admin::{error::ErrorKind, rejoin::LostMember};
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
        let has_data = |error: BootError| matches!(error.problem, Problem::NotEmpty);
        if self.if_lost && folder::may_rejoin(&self.data).is_err_and(has_data) {
            return out::done(format!("nothing to do: {} has data", self.data.display()));
        }
        let lost = match LostMember::find(&self.server.server, self.server.credentials()?, &self.member) {
            Err(why) if self.if_lost && why.kind == ErrorKind::NotFound => {
                return out::done(format!("nothing to do: {why}"));
            }
            lost => lost?,
        };
        let number = lost.number;
        let filled = prepare_folder(lost, &self.data, self.accept_loss)?;
        out::done(format!(
            "{} takes the place of {number}'s: start the server on it as before. {filled} slots will be filled from the other \
             owners; `clockwise status` shows how far that is",
            self.data.display()
        ))
    }
}
