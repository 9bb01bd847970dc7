//! Gives a server an empty data folder if its own is lost or outdated. The other servers then rebuild its data.

use super::{
    cluster::{DevCluster, REQUEST_MS, address, run},
    plan::ServerSpec,
    process::ServerProcess,
};
use clockwise::{folder, stderr};
use clockwise_admin::{client::Client, view::Identified};
use clockwise_core::ids::NodeId;
use std::{
    fs, io,
    process::{Command, Stdio},
    sync::mpsc::Receiver,
    thread,
    time::{Duration, Instant},
};

/// Longest wait until `clockwise rejoin` succeeds, in milliseconds. It needs the other servers to be connected.
const AGREE_MS: u64 = 15_000;
/// Pause between two attempts, in milliseconds.
const AGAIN_MS: u64 = 200;

impl DevCluster<'_> {
    /// Positions of the servers that lost their data folder: they started on an empty one, with a node id that is not in
    /// the layout of the others. Members that automatic scaling has added, and whose folders are gone, are started first.
    pub(super) fn lost(&mut self, identified: &[Option<Identified>]) -> Result<Vec<usize>, String> {
        let layout = identified.iter().flatten().find_map(Identified::decode_layout);
        // Without a cluster there is no data to lose.
        let Some(layout) = layout else { return Ok(Vec::new()) };
        let has_address = |member: &ServerSpec| {
            let own = member.listen.cluster.to_string();
            layout.spec().members.iter().any(|other| other.addresses.cluster == own)
        };
        let is_lost = |at: usize, identity: &Identified| {
            let is_member = NodeId::parse(&identity.node).is_some_and(|node| layout.by_node(node).is_some());
            // One that automatic scaling has started may be new.
            let had_data = at < self.plan.members.len() || has_address(&self.servers[at].member);
            identity.cluster.is_none() && !is_member && had_data
        };
        let answers =
            identified.iter().enumerate().filter_map(|(at, identity)| Some((at, identity.as_ref()?)));
        let mut lost: Vec<usize> =
            answers.filter(|(at, identity)| is_lost(*at, identity)).map(|(at, _)| at).collect();
        let is_gone = |member: &&ServerSpec| !member.folder.exists() && has_address(member);
        for member in self.plan.spares.iter().filter(is_gone) {
            lost.push(self.servers.len());
            let server = run(self.plan, member, self.verbose).map_err(|error| error.to_string())?;
            self.servers.push(server);
        }
        Ok(lost)
    }

    /// Stops a server whose data is lost or outdated, runs `clockwise rejoin` for it, and starts it again.
    pub(super) fn refill(&mut self, at: usize, stop: &Receiver<()>) -> Result<(), String> {
        let server = &mut self.servers[at];
        server.end();
        let member = server.member.clone();
        clear(&member)?;
        let began = Instant::now();
        while let Err(why) = self.rejoin(at, &member) {
            if stop.try_recv().is_ok() {
                self.stopping = true;
                return Ok(());
            }
            if began.elapsed() > Duration::from_millis(AGREE_MS) {
                return Err(why);
            }
            thread::sleep(Duration::from_millis(AGAIN_MS));
        }
        let started = ServerProcess::start(&self.plan.program, &member, self.verbose);
        self.servers[at] = started.map_err(|error| error.to_string())?;
        Ok(())
    }

    /// Runs `clockwise rejoin` for a member, through one of the other servers.
    fn rejoin(&mut self, at: usize, member: &ServerSpec) -> Result<(), String> {
        let other = self.servers.iter_mut().find_map(|other| (!other.has_ended()).then(|| address(other)));
        let other = other.ok_or("no other server runs")?;
        let status = Client::connect(&other, self.plan.password(), Duration::from_millis(REQUEST_MS))
            .and_then(|mut client| client.status())
            .map_err(|error| error.to_string())?;
        let own = member.listen.cluster.to_string();
        let named = status.members.iter().find(|other| other.addresses.cluster == own);
        if named.is_none() && at >= self.plan.members.len() && !status.members.is_empty() {
            // It was never a member, so that it starts as a new server again.
            return Ok(());
        }
        let named = named.ok_or("the others know no server at its address")?;
        let mut command = Command::new(&self.plan.program);
        command.args(["rejoin", &named.member, "--server", &other, "--data"]).arg(&member.folder);
        if let Some((_, file)) = &self.plan.password {
            command.arg("--password-file").arg(file).env_remove("CLOCKWISE_PASSWORD");
        }
        let done = command.stdin(Stdio::null()).output().map_err(|error| error.to_string())?;
        if done.status.success() {
            return Ok(());
        }
        Err(String::from_utf8_lossy(&done.stderr).trim().trim_start_matches("clockwise: ").to_owned())
    }
}

/// Makes way for an empty folder. Outdated data is moved aside, never deleted.
fn clear(member: &ServerSpec) -> Result<(), String> {
    let (number, path) = (member.number, &member.folder);
    let done = if folder::is_outlived(path) {
        let mut names = (1..).map(|copy| path.with_file_name(format!("server{number}-old-{copy}")));
        let kept = names.find(|name| !name.exists()).expect("the names do not end");
        stderr::say(&format!(
            "server {number} had an old copy of its data, now in {}: the others fill an empty folder",
            kept.display()
        ));
        fs::rename(path, kept)
    } else {
        stderr::say(&format!("server {number} has lost its data: the others fill it again"));
        // The server said that it belongs to no cluster, so this folder has never held data.
        fs::remove_dir_all(path)
    };
    match done {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(format!("{}: {error}", path.display())),
        _ => Ok(()),
    }
}
