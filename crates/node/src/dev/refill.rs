//! Gives a server an empty data folder if its own is lost or outdated. The other servers then rebuild its data.

use super::{
    cluster::{DevCluster, address, connect},
    process::{ServerProcess, ServerSpec},
};
use crate::{out::CommandResult, rejoining::prepare_folder};
use clockwise::{folder, system::stderr};
use clockwise_admin::{rejoin::LostMember, view::Identified};
use clockwise_core::base::ids::NodeId;
use std::{
    fs, io, thread,
    time::{Duration, Instant},
};

/// Longest wait until a server can rejoin. The other servers must be connected for that.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(200);

impl DevCluster<'_> {
    /// The indices of the servers that lost their data folder: they started on an empty folder, with a node id that is not in the
    /// cluster's layout. Also starts and includes the members that automatic scaling has added and whose folders are gone.
    pub(super) fn lost(&mut self, identified: &[Option<Identified>]) -> CommandResult<Vec<usize>> {
        let layout = identified.iter().flatten().find_map(Identified::decode_layout);
        // Without a cluster there is no data to lose.
        let Some(layout) = layout else { return Ok(Vec::new()) };
        let has_address = |member: &ServerSpec| {
            let own = member.listen.cluster.to_string();
            layout.spec().members.iter().any(|other| other.addresses.cluster == own)
        };
        let is_lost = |at: usize, identity: &Identified| {
            let is_member = NodeId::parse(&identity.node).is_some_and(|node| layout.by_node(node).is_some());
            // A server that automatic scaling has started may be new.
            let had_data = at < self.plan.members.len() || has_address(&self.servers[at].member);
            identity.cluster.is_none() && !is_member && had_data
        };
        let answers =
            identified.iter().enumerate().filter_map(|(at, identity)| Some((at, identity.as_ref()?)));
        let mut lost: Vec<usize> =
            answers.filter(|(at, identity)| is_lost(*at, identity)).map(|(at, _)| at).collect();
        let is_gone = |member: &&ServerSpec| !member.folder.exists() && has_address(member);
        let plan = self.plan;
        for member in plan.spares.iter().filter(is_gone) {
            lost.push(self.servers.len());
            self.run(member)?;
        }
        Ok(lost)
    }

    /// Stops a server whose data is lost or outdated, lets it rejoin, and starts it again.
    pub(super) fn refill(&mut self, at: usize) -> CommandResult<()> {
        let server = &mut self.servers[at];
        server.end();
        let member = server.member.clone();
        clear(&member)?;
        let began = Instant::now();
        while let Err(why) = self.rejoin(at, &member) {
            if self.signals.try_recv().is_ok() {
                self.stopping = true;
                return Ok(());
            }
            if began.elapsed() > REJOIN_TIMEOUT {
                return Err(why);
            }
            thread::sleep(RETRY);
        }
        self.servers[at] = ServerProcess::start(&self.plan.program, &member, self.verbose)?;
        Ok(())
    }

    /// Makes a new folder for a member, as `clockwise rejoin` does, through one of the other servers.
    fn rejoin(&mut self, at: usize, member: &ServerSpec) -> CommandResult<()> {
        let other =
            self.servers.iter_mut().position(|other| !other.has_ended()).ok_or("no other server runs")?;
        let (status, other) =
            (connect(self.plan, &self.servers[other])?.status()?, address(&self.servers[other]));
        let own = member.listen.cluster.to_string();
        let named = status.members.iter().find(|other| other.addresses.cluster == own);
        if named.is_none() && at >= self.plan.members.len() && !status.members.is_empty() {
            // It was never a member, so it starts as a new server again.
            return Ok(());
        }
        let named = named.ok_or("the others know no server at its address")?;
        let lost = LostMember::find(&other, self.plan.credentials(), &named.member)?;
        prepare_folder(lost, &member.folder, false).map(drop)
    }
}

/// Makes way for an empty folder. Outdated data is moved aside, never deleted.
fn clear(member: &ServerSpec) -> CommandResult<()> {
    let (number, path) = (member.number, &member.folder);
    let done = if folder::is_outlived(path) {
        let mut names = (1..).map(|copy| path.with_file_name(format!("server{number}-old-{copy}")));
        let kept = names.find(|name| !name.exists()).expect("the names do not end");
        stderr::write_line(&format!(
            "server {number} had an old copy of its data, now in {}: the others fill an empty folder",
            kept.display()
        ));
        fs::rename(path, kept)
    } else {
        stderr::write_line(&format!("server {number} has lost its data: the others fill it again"));
        // The server belongs to no cluster, so this folder has never held data.
        fs::remove_dir_all(path)
    };
    match done {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("{}: {error}", path.display()).into())
        }
        _ => Ok(()),
    }
}
