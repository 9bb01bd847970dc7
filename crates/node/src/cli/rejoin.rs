//! `rejoin`: makes an empty data folder for a member whose own is lost.
//!
//! The other members know what the lost folder contained: the layout, the number of the member, and how often its
//! process has started. A majority of them must answer, so that the new incarnation is later than any that ever created
//! a version. They also decide a new node id for the member, because its votes on changes of the layout are lost too.

use super::{
    Done,
    cluster::{Members, renew},
    out,
    server::{ServerFlags, connect},
};
use crate::{
    client::{MemberView, StatusView},
    folder::{self, BootError, KnownAddresses},
    hex::unhex,
};
use clap::Args;
use clockwise_core::{
    chain::LayoutRecord,
    ids::{MemberNumber, NodeId},
    limits::SILENT_MS,
    slot::Slot,
};
use std::{
    path::PathBuf,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

/// The others take a moment to notice that a member has stopped, and longer if its machine has closed no connection.
const MISSED_WITHIN: Duration = Duration::from_millis(3 * SILENT_MS);
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Flags of `rejoin`.
#[derive(Args)]
#[command(
    after_help = "The server goes on as the same member, under an incarnation that it never had, and the other owners fill its \
                        slots. Until that is done it answers no reads from them. If the lost folder turns up again, the others \
                        do not let it serve. A majority of the other members must run."
)]
pub struct Rejoin {
    /// The member whose data folder is lost, as `clockwise status` names it: `s3`
    member: String,
    /// An empty or a new folder, on which the server is started afterwards; also the one that it made itself when it was
    /// started without its data, once it is stopped
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Go on although some slots have no other owner, so that their data is gone
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    server: ServerFlags,
}

/// What the other members know about the lost one.
struct KnownMember {
    record: LayoutRecord,
    number: MemberNumber,
    /// The node id of its lost folder.
    node: NodeId,
    /// How often its process has started, as far as the others know.
    starts: u32,
}

impl Rejoin {
    /// Asks the other members, and makes the folder.
    pub fn run(self) -> Done {
        let asked: StatusView = self.server.connect()?.json(&[b"CW.STATUS"])?;
        let password = self.server.password()?;
        let others = asked.members.iter().filter(|member| member.member != self.member);
        let ask = |member: &MemberView| {
            let mut client = connect(&member.addresses.cluster, password.as_deref()).ok()?;
            client.json::<StatusView>(&[b"CW.STATUS"]).ok()
        };
        let began = Instant::now();
        let answers = loop {
            let answers: Vec<Option<StatusView>> = others.clone().map(ask).collect();
            if !is_seen(&self.member, &answers) || began.elapsed() > MISSED_WITHIN {
                break answers;
            }
            thread::sleep(ASK_AGAIN);
        };
        let KnownMember { record, number, node, starts } = known(&self.member, &answers)?;
        let alone = Slot::all().filter(|slot| record.holders(*slot) == [number]).count();
        if alone > 0 && !self.accept_loss {
            return Err(format!(
                "{alone} slots have no owner but {}: what they held is gone. To go on without it, say --accept-loss",
                self.member
            )
            .into());
        }
        let explained = |error| match error {
            BootError::InUse { .. } => format!("{error}: stop that one first"),
            error => error.to_string(),
        };
        folder::may_rejoin(&self.data).map_err(explained)?;
        let mut random = [0; 4];
        getrandom::fill(&mut random)
            .map_err(|error| format!("this machine has no random numbers: {error}"))?;
        let mut members = Members::of(&self.server)?;
        renew(&mut members, number, node.renewed(random))?;
        let record = members.record;
        folder::rejoin(&self.data, &record, number, starts, &addresses(&asked, &record))
            .map_err(explained)?;
        let kept = Slot::all().filter(|slot| record.holders(*slot).contains(&number)).count();
        let filled = kept - alone;
        out::line(format!(
            "{} takes the place of {}'s: start the server on it as before. {filled} slots will be filled from the other \
             owners; `clockwise status` shows how far that is",
            self.data.display(),
            self.member
        ))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The current addresses of the members, which may differ from those in the layout.
fn addresses(asked: &StatusView, record: &LayoutRecord) -> KnownAddresses {
    let number = |name: &str| {
        record.everyone().iter().map(|member| member.number).find(|number| number.to_string() == name)
    };
    let said = asked.members.iter();
    let said = said.filter_map(|member| Some((number(&member.member)?, member.addresses.clone().into())));
    KnownAddresses { said: said.collect(), told: Vec::new() }
}

/// Whether a member answers to one of the others.
fn is_seen(name: &str, answers: &[Option<StatusView>]) -> bool {
    answers.iter().flatten().flat_map(|view| &view.members).any(|member| member.member == name && member.live)
}

/// Combines the answers of the other members; `None` stands for a member that did not answer.
fn known(name: &str, answers: &[Option<StatusView>]) -> Result<KnownMember, String> {
    let said: Vec<&StatusView> = answers.iter().flatten().collect();
    if said.len() <= answers.len() / 2 {
        return Err(format!(
            "{} of the {} other members answer; more than half must",
            said.len(),
            answers.len()
        ));
    }
    let of_it = || said.iter().flat_map(|view| &view.members).filter(|member| member.member == name);
    if is_seen(name, answers) {
        return Err(format!("{name} answers to others: its folder is not lost"));
    }
    let records = said
        .iter()
        .filter_map(|view| LayoutRecord::decode(unhex(view.identity.record.as_deref()?)?.into()).ok());
    let record = records
        .max_by_key(LayoutRecord::epoch)
        .ok_or("no member gave a layout that this version can read")?;
    let member = record.everyone().into_iter().find(|member| member.number.to_string() == name);
    let (number, node) = member
        .map(|member| (member.number, member.node))
        .ok_or_else(|| format!("{name} is no member of the cluster; `clockwise status` names them"))?;
    let starts = of_it().map(|member| member.starts).max().unwrap_or(0);
    Ok(KnownMember { record, number, node, starts })
}
