//! Starts the servers of a `dev` cluster, waits until they serve requests, and stops them.

use super::{
    orders::Orders,
    plan::{DevPlan, ServerSpec, command_name, quoted},
    process::{Ended, POLL_MS, STOP_MS, ServerProcess, find},
};
use clockwise::{folder, stderr};
use clockwise_admin::{
    client::{Client, has_quorum, is_ready},
    contacts::Contact,
    init::initialise,
    replicas::Replicas,
    view::Identified,
};
use std::{
    io,
    sync::mpsc::Receiver,
    thread,
    time::{Duration, Instant},
};

/// Longest wait until every server answers and a quorum write works, in milliseconds. Recovery
/// of much data takes long.
const READY_MS: u64 = 120_000;
/// Longest wait, once requests are served, until all servers are connected, in milliseconds.
const MEET_MS: u64 = 1_500;
/// Timeout of each request to a server, in milliseconds.
pub(super) const REQUEST_MS: u64 = 1_000;

/// The servers of a cluster, whether they run or have ended.
#[derive(Debug)]
pub(super) struct DevCluster<'a> {
    pub(super) plan: &'a DevPlan,
    /// The first servers, in the order of the plan, then the servers that automatic scaling has added.
    pub(super) servers: Vec<ServerProcess>,
    /// Where automatic scaling asks for servers; `None` if it is off.
    pub(super) orders: Option<Orders>,
    pub(super) verbose: bool,
    pub(super) stopping: bool,
}

impl<'a> DevCluster<'a> {
    /// Starts every server that does not run yet. If one cannot be started, stops all.
    pub(super) fn start(plan: &'a DevPlan, verbose: bool) -> io::Result<DevCluster<'a>> {
        let orders = if plan.autoscale { Some(Orders::open(&plan.folder)?) } else { None };
        let mut cluster = DevCluster { plan, servers: Vec::new(), orders, verbose, stopping: false };
        for member in plan.to_start() {
            match run(plan, member, verbose) {
                Ok(server) => cluster.servers.push(server),
                Err(error) => {
                    cluster.stop();
                    return Err(error);
                }
            }
        }
        Ok(cluster)
    }

    /// Waits until all servers answer, forms a cluster if there is none yet, and waits until a quorum write works.
    pub(super) fn become_ready(&mut self, stop: &Receiver<()>) -> Result<(), String> {
        let identified = self.identify(stop)?;
        if self.stopping {
            return Ok(());
        }
        let first = self.plan.members.len();
        let lost = self.lost(&identified)?;
        // If all servers that run belong to a cluster already, the cluster works without those that do not start.
        if lost.is_empty() && identified[..first].iter().flatten().any(|server| server.cluster.is_none()) {
            let contacts = self.servers[..first]
                .iter()
                .map(|server| Contact::open(&address(server), self.plan.password()));
            let replicas = Replicas::InAll(self.plan.shape.replicas);
            let formed =
                contacts.collect::<Result<Vec<_>, _>>().and_then(|mut all| initialise(&mut all, &replicas));
            formed.map_err(|error| error.message)?;
        }
        for at in lost {
            self.refill_or_report(at, stop);
        }
        self.wait_until_served(stop)?;
        let mut again = false;
        for at in 0..self.servers.len() {
            if let Some(ended) = self.servers[at].newly_ended() {
                again |= self.report_end(at, ended, None, stop);
            }
        }
        if again { self.wait_until_served(stop) } else { Ok(()) }
    }

    /// Reports that a server has ended, and how to start it again. If its data is outdated, starts it again at once on
    /// an empty folder, and returns true.
    pub(super) fn report_end(
        &mut self,
        at: usize,
        ended: Ended,
        then: Option<&str>,
        stop: &Receiver<()>,
    ) -> bool {
        let server = &self.servers[at];
        let last = end_message(server, ended);
        if folder::is_outlived(&server.member.folder) {
            stderr::say(&last);
            self.refill_or_report(at, stop);
            return true;
        }
        if folder::has_left(&server.member.folder) {
            stderr::say(&format!(
                "{last}\nIt has left the cluster, and its data folder is not needed any more"
            ));
            return false;
        }
        let then =
            then.map_or_else(|| format!("To bring it back: {}", command(self.plan, server)), str::to_owned);
        stderr::say(&format!("{last}\n{then}"));
        false
    }

    fn refill_or_report(&mut self, at: usize, stop: &Receiver<()>) {
        if let Err(why) = self.refill(at, stop) {
            let number = self.servers[at].member.number;
            stderr::say(&format!("server {number} cannot be filled again: {why}"));
        }
    }

    fn wait_until_served(&mut self, stop: &Receiver<()>) -> Result<(), String> {
        let ask = Duration::from_millis(REQUEST_MS);
        let whole = self.servers.iter_mut().all(|server| !server.has_ended());
        // Servers that automatic scaling has added may still wait to become members.
        let first = self.plan.members.len();
        self.wait(first, stop, "is not ready", |_, server| {
            let http = server.member.listen.http.to_string();
            let ready = if whole { has_quorum(&http, ask) } else { is_ready(&http, ask) };
            ready.map_err(|error| error.to_string())?
        })?;
        // A quorum is enough to serve, but `W all` works only once all servers are connected.
        let limit = Instant::now() + Duration::from_millis(MEET_MS);
        let password = self.plan.password();
        self.wait(first, stop, "misses another", |_, server| {
            if Instant::now() > limit || all_live(server, password, ask) {
                Ok(())
            } else {
                Err(String::new())
            }
        })
    }

    /// The identity of each server; `None` for a server that has ended.
    fn identify(&mut self, stop: &Receiver<()>) -> Result<Vec<Option<Identified>>, String> {
        let ask = Duration::from_millis(REQUEST_MS);
        let password = self.plan.password();
        let mut identified: Vec<Option<Identified>> = vec![None; self.servers.len()];
        self.wait(self.servers.len(), stop, "does not answer", |at, server| {
            let identity = Client::connect(&address(server), password, ask)
                .and_then(|mut client| client.identify())
                .map_err(|error| error.to_string())?;
            identified[at] = Some(identity);
            Ok(())
        })?;
        // If the others are a cluster already, they do not wait for a server that does not start.
        let made = identified.iter().flatten().any(|server| server.cluster.is_some());
        match identified.iter().position(Option::is_none) {
            Some(at) if !made && !self.stopping => {
                let server = &self.servers[at];
                Err(format!("server {} ended\n{}", server.member.number, server.log_tail()))
            }
            _ => Ok(identified),
        }
    }

    /// Repeats `check` for each of the first `servers` that runs, until it has succeeded once for each.
    fn wait(
        &mut self,
        servers: usize,
        stop: &Receiver<()>,
        what: &str,
        mut check: impl FnMut(usize, &ServerProcess) -> Result<(), String>,
    ) -> Result<(), String> {
        let began = Instant::now();
        for at in 0..servers {
            while !self.servers[at].has_ended()
                && let Err(why) = check(at, &self.servers[at])
            {
                if stop.try_recv().is_ok() {
                    self.stopping = true;
                    return Ok(());
                }
                if began.elapsed() > Duration::from_millis(READY_MS) {
                    return Err(format!("server {} {what}: {why}", self.servers[at].member.number));
                }
                thread::sleep(Duration::from_millis(POLL_MS));
            }
        }
        Ok(())
    }

    /// The process id of each server; `None` for a server that has ended.
    pub(super) fn pids(&mut self) -> Vec<Option<u32>> {
        self.servers.iter_mut().map(|server| (!server.has_ended()).then(|| server.pid())).collect()
    }

    /// Stops every server cleanly, and kills those that take longer than [`STOP_MS`].
    pub(super) fn stop(&mut self) {
        self.stopping = true;
        self.servers.iter_mut().for_each(ServerProcess::ask_to_stop);
        let began = Instant::now();
        while !self.servers.iter_mut().all(ServerProcess::has_ended) {
            if began.elapsed() > Duration::from_millis(STOP_MS) {
                for server in
                    self.servers.iter_mut().filter_map(|server| (!server.has_ended()).then_some(server))
                {
                    stderr::say(&format!(
                        "server {} did not stop in time and was killed",
                        server.member.number
                    ));
                    server.kill();
                }
                return;
            }
            thread::sleep(Duration::from_millis(POLL_MS));
        }
    }
}

/// Starts a server, unless it runs already.
pub(super) fn run(plan: &DevPlan, member: &ServerSpec, verbose: bool) -> io::Result<ServerProcess> {
    match find(member, plan.password()) {
        Some(pid) => Ok(ServerProcess::found(member, pid)),
        None => ServerProcess::start(&plan.program, member, verbose),
    }
}

/// The address for requests to a server.
pub(super) fn address(server: &ServerProcess) -> String {
    server.member.listen.cluster.to_string()
}

/// Whether a server sees all members live.
fn all_live(server: &ServerProcess, password: Option<&str>, timeout: Duration) -> bool {
    Client::connect(&address(server), password, timeout)
        .and_then(|mut client| client.status())
        .is_ok_and(|status| status.members.iter().all(|member| member.live))
}

/// How a server ended, with the last error of its log.
pub(super) fn end_message(server: &ServerProcess, ended: Ended) -> String {
    let how = ended.map_or("ended".to_owned(), |status| format!("ended: {status}"));
    let (number, pid, log) = (server.member.number, server.pid(), server.member.log.display());
    let tail = server.log_tail();
    let why = tail.lines().rev().find(|line| line.contains("ERROR") || line.starts_with("clockwise: "));
    let why = why.map(|why| format!("\n  {why}")).unwrap_or_default();
    format!("server {number} (pid {pid}) {how}; the others go on. Its log: {log}{why}")
}

/// The command that starts a server again with the same flags.
pub(super) fn command(plan: &DevPlan, server: &ServerProcess) -> String {
    let flags: Vec<String> = server.member.flags.iter().map(|flag| quoted(&flag.to_string_lossy())).collect();
    format!("{} {}", command_name(&plan.program), flags.join(" "))
}
