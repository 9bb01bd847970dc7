//! `init`: forms a cluster of running servers that belong to none, or completes an interrupted `init`.
//! `--grow` and `--check` serve tools that declare the servers, such as Helm and Compose.

use super::user::declared::DeclaredUser;
use crate::{
    flags::AllServers,
    kubernetes::zones::Zones,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::{
    Credentials,
    change::{follow, propose},
    client::connect,
    contacts::Contact,
    error::{Error, ErrorKind, Result},
    grow::{GrowStep, are_empty, check_covered, next_step},
    hex::hex,
    init::{FirstLayout, initialise, too_few_servers, wait_until_serving},
    names::{alike, listed},
    replicas::{Replicas, in_brackets},
    survey::{Survey, ask_first},
    tolerance::FaultTolerance,
};
use std::{
    fs,
    net::ToSocketAddrs,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

/// Pause after an attempt of `--grow` or `--check` that may succeed later.
const RETRY: Duration = Duration::from_millis(500);
/// `--check --no-create` judges by the first servers, because the later ones may start only with this deployment.
const FIRST_SERVERS: usize = 3;

/// Flags of `init`.
#[derive(Args)]
#[command(after_help = "Example: clockwise init --server 10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001")]
pub struct Init {
    #[command(flatten)]
    servers: AllServers,
    /// Copies of every key, on as many different servers: a number, or one for each data centre, like west=3,east=2
    #[arg(long, value_name = "N", default_value = "3")]
    replicas: Replicas,
    /// Do not warn of fewer servers than replicas, where each key has as many copies as there are servers
    #[arg(long)]
    accept_fewer_servers: bool,
    /// If some of the servers have a cluster already, add the others to it. Never removes a member, and keeps the cluster's
    /// number of replicas
    #[arg(long, group = "declared")]
    grow: bool,
    /// Change nothing, and fail if the cluster has a member that is not among the servers. Succeeds if no member answers
    /// within the timeout
    #[arg(long, group = "declared")]
    check: bool,
    /// With --check: also fail if a member is down, not ready or rebuilding until the timeout
    #[arg(long, requires = "check", conflicts_with = "grow")]
    all_up: bool,
    /// With --check: members whose address begins with this text stay too
    #[arg(long, value_name = "PREFIX", requires = "check", conflicts_with = "grow")]
    keeps: Option<String>,
    /// With --check: the deployment ends this server. If no member can be asked, fail unless its name is unknown or it has no
    /// cluster
    #[arg(long, value_name = "HOST:PORT", requires = "check", conflicts_with = "grow")]
    ends: Option<String>,
    /// With --grow or --check: these servers had a cluster, so fail if all are empty
    #[arg(long, requires = "declared")]
    no_create: bool,
    /// With --grow: write this file once the cluster exists. If the file exists, act as with --no-create. Keep it apart
    /// from the data folders
    #[arg(long, value_name = "FILE", requires = "grow", conflicts_with = "check")]
    marker: Option<PathBuf>,
    /// With --grow: add the user of the folder's files `username` and `password`, unless it exists. Repeat the flag for more
    #[arg(long, value_name = "ROLE=FOLDER", value_parser = DeclaredUser::parse, requires = "grow", conflicts_with = "check")]
    add_user: Vec<DeclaredUser>,
    /// With --grow, in Kubernetes: make each server's rack the zone of its pod. Takes the DNS name of the headless
    /// service, and needs the right to list EndpointSlices
    #[arg(long, value_name = "DOMAIN", requires = "grow", conflicts_with = "check")]
    zones_from: Option<String>,
}

impl Init {
    /// Makes the cluster, and waits until it serves.
    pub fn run(self) -> CommandResult {
        if self.check {
            self.check()
        } else if self.grow {
            self.grow()
        } else {
            out::done(self.create(&mut self.servers.contact()?)?)
        }
    }

    /// Returns a sentence about the cluster, and the losses that it survives.
    fn create(&self, contacts: &mut [Contact]) -> Result<String> {
        let FirstLayout { layout, missing } = initialise(contacts, &self.replicas)?;
        let (spec, servers) = (layout.spec(), contacts.len());
        let warn = |why| out::complain(&format!("warning: {why}"));
        alike(&spec.members).into_iter().for_each(warn);
        if !self.accept_fewer_servers {
            too_few_servers(spec).into_iter().for_each(warn);
        }
        let (cluster, replicas, by_dc) =
            (hex(&spec.cluster), spec.replicas, in_brackets(&spec.replicas_by_dc));
        let made = match servers - missing.len() {
            0 => format!(
                "cluster {cluster} made of {servers} servers, {replicas} replicas of every key{by_dc}"
            ),
            n if n == servers => format!("cluster {cluster} of these {servers} servers is there already"),
            n => format!("cluster {cluster} completed: {n} of {servers} servers had its layout before"),
        };
        wait_until_serving(contacts, &format!("{made}, but it does not serve yet"))?;
        Ok(format!("{made}\nlayout: {}", FaultTolerance::of(&layout)))
    }

    /// Takes steps until all servers are members. Servers may restart or rejoin meanwhile, so a failed step is repeated.
    fn grow(&self) -> CommandResult {
        let (servers, credentials) = self.servers.read()?;
        let is_marked = match &self.marker {
            Some(file) => file.try_exists().map_err(|why| format!("--marker {}: {why}", file.display()))?,
            None => false,
        };
        let refusal = (self.no_create || is_marked).then(|| self.data_is_missing(&servers));
        let (mut last_progress, mut last_reason) = (Instant::now(), String::new());
        loop {
            let contacts = self.servers.contact()?;
            // A pod whose name resolves is in the EndpointSlices, so they are read second.
            let zones = self.zones_from.as_deref().map(Zones::read).transpose()?.unwrap_or_default();
            match self.grow_by_a_step(contacts, &credentials, &zones, refusal.as_ref()) {
                Ok((text, true)) => {
                    if let Some(file) = self.marker.as_ref().filter(|_| !is_marked) {
                        fs::write(file, format!("{text}\n"))
                            .map_err(|why| format!("--marker {}: {why}", file.display()))?;
                    }
                    for user in &self.add_user {
                        user.add(connect(&servers.join(","), &credentials)?)?;
                    }
                    return out::done(text);
                }
                Ok((text, false)) => {
                    out::line(text)?;
                    last_progress = Instant::now();
                }
                Err(error) if may_pass(&error.kind) && last_progress.elapsed() < self.servers.timeout() => {
                    if error.message != last_reason {
                        out::complain(&format!("trying again: {error}"));
                        last_reason = error.message;
                    }
                    sleep(RETRY);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// The error for servers that had a cluster, and are all empty.
    fn data_is_missing(&self, servers: &[String]) -> Error {
        let message = format!(
            "these servers had a cluster, but their data folders are empty. No new cluster is created, because it would \
             answer that no key exists. Bring the volumes back. To restore a backup or to begin anew, first create an empty \
             cluster: clockwise init --replicas {} --server {}",
            self.replicas,
            servers.join(",")
        );
        Error { kind: ErrorKind::DataLoss, message }
    }

    /// Returns what was done, and whether that was the last step.
    fn grow_by_a_step(
        &self,
        mut contacts: Vec<Contact>,
        credentials: &Credentials,
        zones: &Zones,
        refusal: Option<&Error>,
    ) -> Result<(String, bool)> {
        let text = match next_step(&mut contacts, credentials, &|address| zones.of(address))? {
            GrowStep::Create => match refusal {
                Some(error) => return Err(error.clone()),
                None => self.create(&mut contacts)?,
            },
            GrowStep::Complete => self.create(&mut contacts)?,
            GrowStep::Await(mut members) => {
                follow(&mut members, None, |_| Result::<()>::Ok(()))?;
                format!("the change has ended; epoch {}", members.record.epoch().0)
            }
            GrowStep::Change(mut members, plan, text) => {
                plan.warnings.iter().for_each(|why| out::complain(&format!("warning: {why}")));
                propose::begin(&mut members, &plan.target)?;
                format!("{text}: see `clockwise cluster status --watch`")
            }
            GrowStep::Done { cluster, left_out } => {
                if !left_out.is_empty() {
                    out::complain(&format!(
                        "warning: these members are not among the servers: {}",
                        listed(&left_out)
                    ));
                }
                let text = format!("all {} servers are members of cluster {cluster}", contacts.len());
                wait_until_serving(&mut contacts, &format!("{text}, but it does not serve yet"))?;
                return Ok((text, true));
            }
        };
        Ok((text, false))
    }

    /// A cluster that is down must not block the deployment that repairs it, so silence is no failure.
    fn check(&self) -> CommandResult {
        let ((servers, credentials), began) = (self.servers.read()?, Instant::now());
        loop {
            match check_covered(&servers, self.keeps.as_deref(), &credentials) {
                Ok(members) => match self.all_up.then(|| member_away(&servers, &credentials)).flatten() {
                    None => return out::done(format!("all {members} members are among the servers")),
                    Some(why) if began.elapsed() >= self.servers.timeout() => {
                        return Err(format!(
                            "not all members are up, so a restart may cost the quorum: {why}"
                        )
                        .into());
                    }
                    Some(_) => sleep(RETRY),
                },
                // The deployment may be the upgrade of such servers.
                Err(error) if error.kind == ErrorKind::Incompatible => {
                    return self.pass_unchecked(&error, &credentials);
                }
                Err(error) if !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::NotFound) => {
                    return Err(error.into());
                }
                Err(error) if began.elapsed() >= self.servers.timeout() => {
                    let first = &servers[..servers.len().min(FIRST_SERVERS)];
                    if self.no_create && are_empty(first, &credentials) {
                        return Err(self.data_is_missing(first).into());
                    }
                    return self.pass_unchecked(&error, &credentials);
                }
                Err(_) => sleep(RETRY),
            }
        }
    }

    fn pass_unchecked(&self, why: &Error, credentials: &Credentials) -> CommandResult {
        let may_be_member = |server: &&String| {
            server.to_socket_addrs().is_ok() && !are_empty(&[server.to_string()], credentials)
        };
        match self.ends.as_ref().filter(may_be_member) {
            Some(server) => Err(format!(
                "{server} may be a member, and the members cannot be asked ({why}): keep the number of servers in this deployment"
            )
            .into()),
            None => out::done(format!("nothing was checked, because no member answers: {why}")),
        }
    }
}

/// A member that does not count for quorums, with the reason.
fn member_away(servers: &[String], credentials: &Credentials) -> Option<String> {
    let survey = match ask_first(&servers.join(","), credentials) {
        Ok((_, first)) => Survey::around(first, credentials),
        Err(error) => return Some(error.message),
    };
    survey.servers.iter().filter(|server| !server.joins).find_map(|server| {
        let why = match &server.answer {
            Err(error) => error.message.clone(),
            Ok(reply) if reply.view.health.incomplete_slots > 0 => "it rebuilds slots".to_owned(),
            Ok(reply) => reply.view.health.not_ready.clone()?,
        };
        Some(format!("{}: {why}", server.member.member))
    })
}

/// Whether an error may end without the operator.
fn may_pass(kind: &ErrorKind) -> bool {
    use ErrorKind::{Conflict, NotFound, TimedOut, Unavailable, WrongServer};
    matches!(kind, Unavailable | WrongServer | Conflict | TimedOut | NotFound)
}
