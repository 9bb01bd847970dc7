//! `rejoin`: makes an empty data folder for a member whose own is lost.
//!
//! The other members know what the lost folder contained: the layout, the number of the member, and how often its
//! process has started. A majority of them must answer, so that the new incarnation is later than any that ever created
//! a version. They also decide a new node id for the member, because its votes on changes of the layout are lost too.

use super::{Done, out, server::ServerFlags};
use clap::Args;
use clockwise::folder::{self, BootError, KnownAddresses};
use clockwise_admin::{
    address::without_password,
    change::propose::renew,
    client::{ClientError, connect},
    hex::unhex,
    members::Members,
    view::StatusView,
};
use clockwise_core::{
    ids::{MemberNumber, NodeId},
    layout::Member,
    layout_log::LayoutRecord,
    limits::SILENT_MS,
    slot::Slot,
};
use std::{
    error::Error,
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

/// The status of another member, or why there is none.
type Answer = Result<StatusView, String>;

/// What the other members know about the lost one.
struct KnownMember {
    record: LayoutRecord,
    number: MemberNumber,
    /// The node id of its lost folder.
    node: NodeId,
    /// How often its process has started, as far as the others know.
    starts: u32,
}

/// The cluster, its status, and the name of the member.
type Found = (Members, StatusView, String);

impl Rejoin {
    /// Asks the other members, and makes the folder.
    pub fn run(self) -> Done {
        let explained = |error| match error {
            BootError::InUse { .. } => format!("{error}: stop that one first"),
            error => error.to_string(),
        };
        if self.if_lost && matches!(folder::may_rejoin(&self.data), Err(BootError::NotEmpty { .. })) {
            return nothing_to_do(&format!("{} has data", self.data.display()));
        }
        let (mut members, asked, name) = match self.find()? {
            Ok(found) => found,
            Err(why) if self.if_lost => return nothing_to_do(&why),
            Err(why) => return Err(why.into()),
        };
        let others = members.record.layout().spec().members.iter().map(|member| member.number);
        let others: Vec<MemberNumber> = others.filter(|number| number.to_string() != name).collect();
        let began = Instant::now();
        let answers = loop {
            let answers = members.some(&others, |client| client.json::<StatusView>(&[b"CW.STATUS"]));
            let answers: Vec<Answer> = answers.into_values().collect();
            if !is_seen(&name, &answers) || began.elapsed() > MISSED_WITHIN {
                break answers;
            }
            thread::sleep(ASK_AGAIN);
        };
        let KnownMember { record, number, node, starts } = known(&name, &answers)?;
        let alone = Slot::all().filter(|slot| record.holders(*slot) == [number]).count();
        if alone > 0 && !self.accept_loss {
            return Err(format!(
                "{alone} slots have no owner but {name}: what they held is gone. To go on without it, say --accept-loss"
            )
            .into());
        }
        folder::may_rejoin(&self.data).map_err(explained)?;
        let mut random = [0; 4];
        getrandom::fill(&mut random)
            .map_err(|error| format!("this machine has no random numbers: {error}"))?;
        renew(&mut members, number, node.renewed(random))?;
        let record = members.record;
        folder::rejoin(&self.data, &record, number, starts, &addresses(&asked, &record))
            .map_err(explained)?;
        let kept = Slot::all().filter(|slot| record.holders(*slot).contains(&number)).count();
        let filled = kept - alone;
        out::line(format!(
            "{} takes the place of {name}'s: start the server on it as before. {filled} slots will be filled from the other \
             owners; `clockwise status` shows how far that is",
            self.data.display()
        ))?;
        Ok(ExitCode::SUCCESS)
    }

    /// The inner error says that there is no such member, or no cluster.
    fn find(&self) -> Result<Result<Found, String>, Box<dyn Error>> {
        let password = self.server.password()?;
        let mut client = match connect(&self.server.server, password.as_deref()) {
            Err(error @ ClientError::Unreachable { .. }) => return Ok(Err(error.to_string())),
            client => client?,
        };
        let asked: StatusView = client.json(&[b"CW.STATUS"])?;
        let members = match Members::told(client.address(), &asked, password) {
            Err(why) if asked.identity.cluster.is_none() => return Ok(Err(why)),
            members => members?,
        };
        let is_meant = |text: &str| text.eq_ignore_ascii_case(&self.member);
        let name_of = |member: &Member| {
            let name = member.number.to_string();
            let said = asked.members.iter().find(|said| said.member == name);
            let address = said.map_or(&member.addresses.cluster, |said| &said.addresses.cluster);
            (is_meant(&name) || is_meant(address)).then_some(name)
        };
        let names: Vec<String> = members.record.everyone().into_iter().filter_map(name_of).collect();
        let meant = without_password(&self.member);
        match names.as_slice() {
            [] => Ok(Err(format!("{meant} is no member of the cluster; `clockwise status` names them"))),
            [name] => Ok(Ok((members, asked, name.clone()))),
            _ => {
                Err(format!("{} have the address {meant}: give the name of one", names.join(" and ")).into())
            }
        }
    }
}

fn nothing_to_do(why: &str) -> Done {
    out::line(format!("nothing to do: {why}"))?;
    Ok(ExitCode::SUCCESS)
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
fn is_seen(name: &str, answers: &[Answer]) -> bool {
    answers.iter().flatten().flat_map(|view| &view.members).any(|member| member.member == name && member.live)
}

/// Combines the answers of the other members.
fn known(name: &str, answers: &[Answer]) -> Result<KnownMember, String> {
    let said: Vec<&StatusView> = answers.iter().flatten().collect();
    if said.len() <= answers.len() / 2 {
        let why = answers.iter().find_map(|answer| answer.as_ref().err());
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        return Err(format!(
            "{} of the {} other members answer; more than half must{why}",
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
