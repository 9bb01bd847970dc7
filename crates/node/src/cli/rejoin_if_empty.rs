//! `start --rejoin-if-empty`: a server whose volume was lost takes its place in the cluster again, without an operator.
//!
//! The server starts empty, and the other members tell it whom they miss at its address. A running server locks its folder. So
//! the process stops the server, executes itself again, and does the work of `rejoin` before it opens the folder.

use crate::{out::CommandResult, rejoining::prepare_folder};
use clap::Args;
use clockwise::{server::ServerHandle, settings::Settings, system::stderr};
use clockwise_admin::rejoin::LostMember;
use std::{
    env, error::Error, os::unix::process::CommandExt, process::Command, thread::sleep, time::Duration,
};

/// How often the server is asked whether a cluster misses a member at its address.
const POLL: Duration = Duration::from_millis(100);
/// Polls that are left out after the other members have refused.
const POLLS_AFTER_REFUSAL: u32 = 20;
/// Tells the next process which member to rejoin as.
const REJOIN_AS: &str = "--rejoin-as=";

/// Flags of `start`.
#[derive(Args)]
pub(super) struct RejoinFlags {
    /// If the data folder is empty and a cluster misses a member at this server's address, become that member again, as with
    /// `clockwise rejoin`
    #[arg(long)]
    rejoin_if_empty: bool,
    /// The missing member and a server of its cluster
    #[arg(long, hide = true, value_name = "MEMBER@HOST:PORT")]
    rejoin_as: Option<String>,
}

/// The value of `--rejoin-as` for the next process.
pub(super) struct Restart(String);

impl RejoinFlags {
    /// Prepares the folder, if the previous process has asked for that. After a failure the server starts empty, and tries again.
    pub(super) fn prepare(&self, settings: &Settings) {
        let Some((member, server)) = self.rejoin_as.as_deref().and_then(|text| text.split_once('@')) else {
            return;
        };
        match find(settings, member, server).and_then(|lost| prepare_folder(lost, &settings.data_dir, false))
        {
            Ok(slots) => tracing::warn!("rejoined as {member}: the other owners fill {slots} slots"),
            Err(why) => tracing::warn!("cannot rejoin as {member} yet: {why}"),
        }
    }

    /// Returns when the server has a cluster or stops. If the server can rejoin, stops it, and says how to go on.
    pub(super) fn watch(&self, settings: &Settings, server: &ServerHandle) -> Option<Restart> {
        // A process that is empty after an attempt has failed, and must not restart at once.
        let mut polls_to_skip = if self.rejoin_as.is_some() { POLLS_AFTER_REFUSAL } else { 0 };
        let mut last_refusal = String::new();
        while self.rejoin_if_empty && server.layout().is_none() && !server.is_stopping() {
            sleep(POLL);
            polls_to_skip = polls_to_skip.saturating_sub(1);
            if polls_to_skip > 0 {
                continue;
            }
            let Some((member, by)) = server.awaited_member() else { continue };
            match find(settings, &member.to_string(), &by).map_err(|why| why.to_string()) {
                Ok(_) => {
                    tracing::warn!("the data folder is empty: restarting to rejoin as {member}");
                    server.shutdown();
                    return Some(Restart(format!("{member}@{by}")));
                }
                Err(why) if why == last_refusal => {}
                Err(why) => {
                    tracing::warn!("cannot rejoin as {member} yet: {why}");
                    last_refusal = why;
                }
            }
            polls_to_skip = POLLS_AFTER_REFUSAL;
        }
        None
    }
}

/// Asks the other members. The old folder never serves again after a rejoin, so this fails if that folder may still be needed.
fn find(settings: &Settings, member: &str, server: &str) -> CommandResult<LostMember> {
    let lost = LostMember::find(server, settings.login(vec![settings.cluster_secret.clone()]), member)?;
    // An outdated answer of the DNS can lead the members to another server than the one that they miss.
    let own = &settings.advertise.cluster;
    let missed = lost.addresses.get(&lost.number).map_or("an unknown address", |it| &it.cluster);
    let why = match (lost.sole_slots, lost.unconfirmed_slots) {
        _ if !missed.eq_ignore_ascii_case(own) => {
            format!("{member} is at {missed}, but this server advertises {own}")
        }
        (0, 0) => return Ok(lost),
        (0, slots) => format!(
            "{slots} slots have no other owner that answers and has all its data. Start the other members, bring the data \
             folder back, or run `clockwise rejoin`"
        ),
        (slots, _) => format!(
            "{slots} slots have no other owner. Bring the data folder back, or run `clockwise rejoin --accept-loss`"
        ),
    };
    Err(why.into())
}

impl Restart {
    /// Executes this process again, with the same id, so that its supervisor notices nothing. Returns only after a failure.
    pub(super) fn exec(self) -> Box<dyn Error> {
        let mut arguments =
            env::args_os().filter(|word| !word.as_encoded_bytes().starts_with(REJOIN_AS.as_bytes()));
        let called = arguments.next().unwrap_or_default();
        stderr::flush();
        let error = match env::current_exe() {
            Ok(program) => Command::new(program)
                .arg0(called)
                .args(arguments)
                .arg(format!("{REJOIN_AS}{}", self.0))
                .exec(),
            Err(error) => error,
        };
        format!("cannot run this program again to rejoin: {error}").into()
    }
}
