//! Starts the servers of a `dev` cluster, waits until they serve requests, and stops them.

use super::{
    orders::Orders,
    plan::DevPlan,
    process::{Ended, POLL, STOP_TIMEOUT, ServerProcess, ServerSpec, find},
    shell::{command_name, quoted},
};
use crate::out::CommandResult;
use clockwise::{folder, system::stderr};
use clockwise_admin::{
    Credentials,
    client::{Client, has_quorum, is_ready},
    contacts::Contact,
    init::initialise,
    replicas::Replicas,
    view::{Identified, NamespaceView},
};
use std::{
    io,
    net::SocketAddr,
    sync::mpsc::Receiver,
    thread,
    time::{Duration, Instant},
};

/// Longest wait until every server answers and a quorum write works. Recovery
/// of much data takes long.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// Longest wait, once requests are served, until all servers are connected.
const MEET_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Longest wait until the Sentinels name a master. A Sentinel listens for up to 1.5 s after its start.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of each request to a server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The servers of a cluster, whether they run or have ended.
#[derive(Debug)]
pub(super) struct DevCluster<'a> {
    pub(super) plan: &'a DevPlan,
    /// The initial servers, in the order of the plan, then the servers that automatic scaling has added.
    pub(super) servers: Vec<ServerProcess>,
    /// Where automatic scaling asks for servers; `None` if it is off.
    pub(super) orders: Option<Orders>,
    pub(super) verbose: bool,
    /// Receives a message for each stop signal.
    pub(super) signals: Receiver<()>,
    /// A stop was requested.
    pub(super) stopping: bool,
}

impl<'a> DevCluster<'a> {
    /// Starts every server that does not run yet.
    pub(super) fn start(
        plan: &'a DevPlan,
        verbose: bool,
        signals: Receiver<()>,
    ) -> io::Result<DevCluster<'a>> {
        let orders = if plan.autoscale { Some(Orders::open(&plan.folder)?) } else { None };
        let mut cluster = DevCluster { plan, servers: Vec::new(), orders, verbose, signals, stopping: false };
        plan.to_start().try_for_each(|member| cluster.run(member))?;
        Ok(cluster)
    }

    /// Starts a server, or takes it over if it runs already.
    pub(super) fn run(&mut self, member: &ServerSpec) -> io::Result<()> {
        self.servers.push(match find(member, &self.plan.credentials()) {
            Some(pid) => ServerProcess::found(member, pid),
            None => ServerProcess::start(&self.plan.program, member, self.verbose)?,
        });
        Ok(())
    }

    /// Waits until all servers answer, forms a cluster if there is none yet, and waits until a quorum write works.
    pub(super) fn become_ready(&mut self) -> CommandResult<()> {
        let identified = self.identify()?;
        if self.stopping {
            return Ok(());
        }
        let first = self.plan.members.len();
        let lost = self.lost(&identified)?;
        // If all running servers already belong to a cluster, skip `init`: the cluster works without the servers that fail to start.
        if lost.is_empty() && identified[..first].iter().flatten().any(|server| server.cluster.is_none()) {
            let contact = |server| Contact::open(&address(server), &self.plan.credentials());
            let mut contacts: Vec<Contact> =
                self.servers[..first].iter().map(contact).collect::<Result<_, _>>()?;
            initialise(&mut contacts, &Replicas::InAll(self.plan.shape.replicas))?;
        }
        for at in lost {
            self.refill_or_report(at);
        }
        self.wait_until_served()?;
        let mut again = false;
        for at in 0..self.servers.len() {
            if let Some(ended) = self.servers[at].newly_ended() {
                again |= self.report_end(at, ended, None);
            }
        }
        if again { self.wait_until_served() } else { Ok(()) }
    }

    /// Makes the namespace unless it exists, and waits until the servers know it and their Sentinels name its master.
    pub(super) fn make_namespace(&mut self, name: &str) -> CommandResult<()> {
        let (plan, mut refusal) = (self.plan, None);
        self.wait(plan.members.len(), "lacks the namespace", |_, server| {
            let mut client = connect(plan, server)?;
            let known: Vec<NamespaceView> = client.json(&[b"CW.NAMESPACE", b"LIST"])?;
            if refusal.is_some() || known.iter().any(|namespace| namespace.name == name) {
                return Ok(());
            }
            let Err(error) = client.call_words(&["CW.NAMESPACE", "ADD", name]) else { return Ok(()) };
            let is_final = |reply: &&str| reply.starts_with("ERR") && !reply.ends_with("exists already");
            refusal = error.reply().filter(is_final).map(|reply| format!("--namespace {name}: {reply}"));
            Err(error.into())
        })?;
        if refusal.is_some() || self.stopping {
            return refusal.map_or(Ok(()), |why| Err(why.into()));
        }
        // While servers are down, a namespace may have no master.
        let limit = Instant::now() + SENTINEL_TIMEOUT;
        self.wait(plan.members.len(), "names no master", |_, server| match server.member.sentinel_socket {
            Some(socket) if Instant::now() < limit && lacks_master(plan, socket, name) => Err("".into()),
            _ => Ok(()),
        })
    }

    /// Reports that a server has ended, and how to restart it. If its data is outdated, restarts it immediately on an empty
    /// folder, and returns true.
    pub(super) fn report_end(&mut self, at: usize, ended: Ended, then: Option<&str>) -> bool {
        let server = &self.servers[at];
        let last = end_message(server, ended);
        if folder::is_outlived(&server.member.folder) {
            stderr::write_line(&last);
            self.refill_or_report(at);
            return true;
        }
        let then = match then {
            _ if folder::has_left(&server.member.folder) => {
                "It has left the cluster, and its data folder is not needed any more"
            }
            Some(then) => then,
            None => &format!("To bring it back: {}", command(self.plan, server)),
        };
        stderr::write_line(&format!("{last}\n{then}"));
        false
    }

    fn refill_or_report(&mut self, at: usize) {
        if let Err(why) = self.refill(at) {
            let number = self.servers[at].member.number;
            stderr::write_line(&format!("server {number} cannot be filled again: {why}"));
        }
    }

    fn wait_until_served(&mut self) -> CommandResult<()> {
        let check = if self.servers.iter_mut().any(ServerProcess::has_ended) { is_ready } else { has_quorum };
        // Servers that automatic scaling has added may still wait to become members.
        let (plan, first) = (self.plan, self.plan.members.len());
        self.wait(first, "is not ready", |_, server| {
            Ok(check(&server.member.listen.http.to_string(), REQUEST_TIMEOUT)??)
        })?;
        // A quorum is enough to serve, but `W all` works only once all servers are connected.
        let limit = Instant::now() + MEET_TIMEOUT;
        self.wait(first, "misses another", |_, server| {
            let is_done = Instant::now() > limit
                || connect(plan, server)?.status()?.members.iter().all(|member| member.live);
            if is_done { Ok(()) } else { Err("".into()) }
        })
    }

    /// The identity of each server; `None` for a server that has ended.
    fn identify(&mut self) -> CommandResult<Vec<Option<Identified>>> {
        let (plan, mut identified) = (self.plan, vec![None; self.servers.len()]);
        self.wait(self.servers.len(), "does not answer", |at, server| {
            identified[at] = Some(connect(plan, server)?.identify()?);
            Ok(())
        })?;
        // A server that fails to start is fatal only if the cluster has not been formed yet.
        let made = identified.iter().flatten().any(|server| server.cluster.is_some());
        match identified.iter().position(Option::is_none) {
            Some(at) if !made && !self.stopping => {
                let server = &self.servers[at];
                Err(format!("server {} ended\n{}", server.member.number, server.log_tail()).into())
            }
            _ => Ok(identified),
        }
    }

    /// Polls `check` on each of the first `servers` servers until it succeeds or that server has ended.
    fn wait(
        &mut self,
        servers: usize,
        what: &str,
        mut check: impl FnMut(usize, &ServerProcess) -> CommandResult<()>,
    ) -> CommandResult<()> {
        let began = Instant::now();
        for at in 0..servers {
            while !self.servers[at].has_ended()
                && let Err(why) = check(at, &self.servers[at])
            {
                if self.signals.try_recv().is_ok() {
                    self.stopping = true;
                    return Ok(());
                }
                if began.elapsed() > READY_TIMEOUT {
                    return Err(format!("server {} {what}: {why}", self.servers[at].member.number).into());
                }
                thread::sleep(POLL);
            }
        }
        Ok(())
    }

    /// Whether the user `default` may administer the cluster, as the printed commands assume.
    pub(super) fn default_is_admin(&self) -> bool {
        let status = self.servers.iter().find_map(|server| connect(self.plan, server).ok()?.status().ok());
        status.is_none_or(|status| status.default_user.is_admin)
    }

    /// The process id of each server; `None` for a server that has ended.
    pub(super) fn pids(&mut self) -> Vec<Option<u32>> {
        self.servers.iter_mut().map(|server| (!server.has_ended()).then(|| server.pid())).collect()
    }
}

/// Stops every server cleanly, and kills the servers that take longer than [`STOP_TIMEOUT`].
impl Drop for DevCluster<'_> {
    fn drop(&mut self) {
        self.servers.iter_mut().for_each(ServerProcess::ask_to_stop);
        let deadline = Instant::now() + STOP_TIMEOUT;
        for server in &mut self.servers {
            if !server.ends_by(deadline) {
                stderr::write_line(&format!(
                    "server {} did not stop in time and was killed",
                    server.member.number
                ));
                server.kill();
            }
        }
    }
}

/// The address for requests to a server.
pub(super) fn address(server: &ServerProcess) -> String {
    server.member.listen.cluster.to_string()
}

pub(super) fn connect(plan: &DevPlan, server: &ServerProcess) -> CommandResult<Client> {
    Ok(Client::open(&address(server), &plan.credentials(), REQUEST_TIMEOUT)?)
}

/// Whether a Sentinel says that it names no master for the namespace. False if it refuses the login.
fn lacks_master(plan: &DevPlan, sentinel: SocketAddr, name: &str) -> bool {
    // The Sentinel port does not know `CW.PROVE`.
    let credentials = Credentials { secrets: Vec::new(), ..plan.credentials() };
    let client = Client::open(&sentinel.to_string(), &credentials, REQUEST_TIMEOUT);
    // Unlike `SENTINEL`, `INFO` causes no nomination (rule R85).
    let info = client.and_then(|mut client| client.text(&["INFO", "sentinel"]));
    info.is_ok_and(|info| !info.contains(&format!(":name={name},")))
}

/// How a server ended, with the last error of its log.
fn end_message(server: &ServerProcess, ended: Ended) -> String {
    let how = ended.map_or("ended".to_owned(), |status| format!("ended: {status}"));
    let (number, pid, log) = (server.member.number, server.pid(), server.member.log.display());
    let tail = server.log_tail();
    let why = tail.lines().rev().find(|line| line.contains("ERROR") || line.starts_with("clockwise: "));
    let why = why.map(|why| format!("\n  {why}")).unwrap_or_default();
    format!("server {number} (pid {pid}) {how}; the others go on. Its log: {log}{why}")
}

/// The command that starts a server again with the same flags.
fn command(plan: &DevPlan, server: &ServerProcess) -> String {
    let flags: Vec<String> = server.member.flags.iter().map(|flag| quoted(&flag.to_string_lossy())).collect();
    format!("{} {}", command_name(&plan.program), flags.join(" "))
}
