//! Automatic scaling: a thread that runs the scaler of `core` every second, and carries out the scaler's orders.
//!
//! New servers come from the operator's program ([`provider`]). Members are added and removed with the functions of the
//! crate `admin`, through this server's own cluster port. The thread makes no decisions itself. No request depends on
//! it, so it may block.

mod members;
mod namespaces;
mod provider;
mod stateful_set;
mod text;

use super::scaling_view;
use crate::{server::ServerHandle, settings::Settings};
use clockwise_admin::{
    change::{ChangePlan, ChangeRequest, propose},
    error::{Error, ErrorKind},
    members::Members,
    names::listed,
    view::{ScaleLoad, ScaleView},
};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{
        Consent, More, Order, Policy, Pressure, ReliefGoal, Scaler, Tally, Task, Trouble, View, actors,
    },
};
use members::ClusterAccess;
use namespaces::LargestNamespaces;
use provider::{Call, Program, started, veto};
use serde_json::{Value, json};
use stateful_set::{PodList, StatefulSet};
use std::{
    io,
    thread::{self, sleep},
    time::Duration,
};

/// Time between two decisions.
const EVERY: Duration = Duration::from_secs(1);
/// How often all members are asked for new servers, while no new server is expected.
const SEARCH_EVERY_MS: u64 = 5_000;

/// Starts the thread. It does nothing while automatic scaling is off.
pub fn start(settings: &Settings, server: ServerHandle) -> io::Result<()> {
    let program = Program::of(settings)?;
    let host =
        settings.advertise.cluster.rsplit_once(':').map(|(host, _)| host.to_owned()).unwrap_or_default();
    let built_in = program.clone().filter(|_| settings.autoscale_statefulset.is_some());
    let autoscaler = Autoscaler {
        stateful_set: built_in.map(|program| StatefulSet::start(program, host.clone())).transpose()?,
        listing: PodList::default(),
        program,
        host,
        cluster: ClusterAccess { server: server.clone() },
        namespaces: LargestNamespaces::default(),
        next_search_ms: 0,
        waiting: Vec::new(),
        candidate: String::new(),
        server,
        scaler: None,
        call: None,
        failure: None,
        refusal: None,
        logged: None,
    };
    thread::Builder::new().name("autoscale".to_owned()).spawn(move || autoscaler.run()).map(drop)
}

/// The state of the thread.
struct Autoscaler {
    program: Option<Program>,
    /// Set if the program is the provider for Kubernetes.
    stateful_set: Option<StatefulSet>,
    /// Its last list.
    listing: PodList,
    /// The host that this server advertises.
    host: String,
    cluster: ClusterAccess,
    namespaces: LargestNamespaces,
    /// When the members are next asked for new servers.
    next_search_ms: u64,
    /// The new servers that the members knew of.
    waiting: Vec<String>,
    /// The server that the provider was asked about last.
    candidate: String,
    server: ServerHandle,
    /// Created once this server is a member and scaling is on.
    scaler: Option<(MemberNumber, Scaler)>,
    call: Option<Call>,
    /// Details of the last failure.
    failure: Option<String>,
    /// Why the first candidate of the current round of `may-stop` requests must stay.
    refusal: Option<String>,
    /// The reason of the last decision that was logged.
    logged: Option<text::ReasonKey>,
}

impl Autoscaler {
    fn run(mut self) {
        while !self.server.is_stopping() {
            sleep(EVERY);
            let wanted = self.server.scale_policy();
            let Some(policy) = wanted.or_else(|| self.wind_down()) else { continue };
            let Some((me, mut view)) = scaling_view::view(&self.server.shared) else { continue };
            if wanted.is_none() {
                // As in a pause, the scaler begins nothing new.
                view.servers
                    .iter_mut()
                    .filter(|server| server.number == me)
                    .for_each(|own| own.report.paused = true);
            }
            self.step(me, policy, view);
        }
        if let Some(call) = self.call.take() {
            call.end();
        }
    }

    /// Scaling is off. Returns the last policy while the scaler must go on, so that no started server is forgotten.
    fn wind_down(&mut self) -> Option<Policy> {
        let (_, scaler) = self.scaler.as_ref()?;
        if !scaler.is_idle() {
            return Some(scaler.policy());
        }
        (self.scaler, self.logged) = (None, None);
        self.note("is switched off".to_owned());
        self.server.shared.scaling.publish(ScaleView::default(), false);
        None
    }

    fn step(&mut self, me: MemberNumber, policy: Policy, mut view: View) {
        let now_ms = self.server.now_ms();
        let timeout_ms = self.program.as_ref().map(|_| self.server.shared.settings.autoscale_timeout_ms);
        let (_, mut scaler) = match self.scaler.take() {
            Some(known) if known.0 == me => known,
            _ => (me, Scaler::new(me, policy, timeout_ms, now_ms)),
        };
        scaler.set_policy(policy);
        self.poll_provider(&mut scaler, now_ms);
        self.list_pods(me, &mut view, now_ms);
        self.find_new_servers(me, &mut scaler, &mut view, now_ms);
        if scaler.pressures().iter().any(|it| it.permille > 1_000)
            && !view.changing
            && view.servers.iter().all(|it| it.up)
        {
            self.namespaces.complete(&mut view, || self.cluster.members(me).ok(), now_ms);
        }
        let before = scaler.trouble(now_ms).map(|(trouble, _)| trouble.clone());
        let late: Vec<String> = scaler.late().cloned().collect();
        let order = scaler.on_tick(&view, now_ms);
        for name in scaler.late().filter(|name| !late.contains(name)) {
            self.note(format!("takes {name} for a server of an order that has failed"));
        }
        if scaler.trouble(now_ms).is_some_and(|(it, _)| matches!(it, Trouble::NeverCame(_)))
            && !self.listing.obstacles.is_empty()
        {
            self.failure = Some(self.listing.obstacles.join("; "));
        }
        self.publish(&scaler, &view, now_ms);
        let trouble = scaler.trouble(now_ms).map(|(trouble, _)| trouble);
        if let Some(trouble) = trouble.filter(|trouble| before.as_ref() != Some(trouble)) {
            self.warn(text::trouble(trouble) + &self.details());
        }
        if let Some(order) = order {
            self.execute(order, me, &view, &mut scaler);
            self.publish(&scaler, &view, now_ms);
        }
        self.scaler = Some((me, scaler));
    }

    /// Completes the view with the pods that are no members, and reports what is new about them.
    fn list_pods(&mut self, me: MemberNumber, view: &mut View, now_ms: u64) {
        let Some(set) = &mut self.stateful_set else { return };
        let is_paused = view.servers.iter().any(|it| it.up && it.report.paused);
        let listing = if !is_paused && actors(&view.servers, None).contains(&me) {
            set.reconcile(&view.names, now_ms);
            set.listing()
        } else {
            PodList::default()
        };
        let problems = |it: &PodList| Vec::from_iter(it.obstacles.iter().chain(&it.failure).cloned());
        for why in problems(&listing).into_iter().filter(|why| !problems(&self.listing).contains(why)) {
            tracing::warn!("autoscale: {why}");
            self.server.note_scaling(why);
        }
        view.provided = Some(listing.servers.clone());
        self.listing = listing;
    }

    /// Adds the new servers that other members know of to `view.waiting`: a new server announces itself to only one member.
    fn find_new_servers(&mut self, me: MemberNumber, scaler: &mut Scaler, view: &mut View, now_ms: u64) {
        let is_arriving = *scaler.task() == Task::Arriving;
        if self.program.is_none() || !scaler.looks_for_servers(view) {
            (self.next_search_ms, self.waiting) = (0, Vec::new());
        } else if is_arriving || now_ms >= self.next_search_ms {
            self.next_search_ms = now_ms + SEARCH_EVERY_MS;
            match self.cluster.members(me) {
                Ok(mut members) => self.waiting = members.waiting().into_iter().collect(),
                Err(why) => tracing::debug!("autoscale cannot ask the members for new servers: {why}"),
            }
        }
        view.waiting.extend(self.waiting.iter().filter(|name| !view.names.contains(name)).cloned());
        view.waiting.sort();
        view.waiting.dedup();
        if is_arriving && self.stateful_set.is_some() {
            view.waiting = self.cluster.reachable(std::mem::take(&mut view.waiting));
        } else if is_arriving && view.waiting.iter().any(|name| !scaler.held().contains(name)) {
            let missing = scaler.held().iter().filter(|name| !view.waiting.contains(name)).cloned().collect();
            for (given, advertised) in self.cluster.advertised(missing) {
                if view.waiting.contains(&advertised) {
                    self.note(format!("finds that {given} advertises itself as {advertised}"));
                    scaler.rename(&given, advertised);
                }
            }
        }
    }

    /// Passes the provider's answer to the scaler, if it has come.
    fn poll_provider(&mut self, scaler: &mut Scaler, now_ms: u64) {
        let Some(call) = &mut self.call else { return };
        let Some(result) = call.result() else { return };
        let order = call.order;
        self.call = None;
        if matches!(scaler.task(), Task::Asking { .. }) {
            return scaler.answered(order, self.consent(result));
        }
        let is_start = *scaler.task() == Task::Starting { order };
        let names = match result {
            Ok(output) if is_start => started(&output),
            Ok(_) => Ok(Vec::new()),
            Err(why) => Err(why),
        };
        if let Err(why) = &names {
            self.fail(format!("the provider failed: {why}"));
        }
        if is_start {
            scaler.started(order, names.map_err(drop), now_ms);
        } else {
            scaler.stopped(order, names.map(drop).map_err(drop), now_ms);
        }
    }

    /// Reads the answer to `may-stop`.
    fn consent(&mut self, result: Result<String, String>) -> Consent {
        let server = &self.candidate;
        let (consent, why) = match result.map(|output| veto(&output)) {
            Ok(None) => return Consent::Yes,
            Ok(Some(reason)) => (Consent::No, format!("the provider keeps {server}: {reason}")),
            Err(why) => {
                (Consent::Unknown, format!("the provider does not say that it can stop {server}: {why}"))
            }
        };
        tracing::info!("autoscale: {why}");
        // Only the refusal of the first candidate is recorded: in a large cluster, refusals would displace all other events.
        if self.refusal.is_none() {
            self.server.note_scaling(why.clone());
            self.refusal = Some(why);
        }
        consent
    }

    fn stop(&mut self, order: u64, servers: Vec<String>, me: MemberNumber, view: &View, scaler: &mut Scaler) {
        if let Err(why) = self.cluster.confirm(me, view.epoch) {
            self.fail(format!("the provider is not told to stop {}: {why}", servers.join(", ")));
            return scaler.stopped(order, Err(()), self.server.now_ms());
        }
        let (servers, reasons) = self.cluster.stoppable(servers);
        reasons
            .into_iter()
            .for_each(|why| self.fail(format!("the provider is not told to stop a server: {why}")));
        if servers.is_empty() {
            return scaler.stopped(order, Ok(()), self.server.now_ms());
        }
        self.note(format!("has the provider stop {}", servers.join(", ")));
        if !self.call_provider(order, json!({ "action": "stop", "servers": servers, "members": view.names }))
        {
            scaler.stopped(order, Err(()), self.server.now_ms());
        }
    }

    fn execute(&mut self, order: Order, me: MemberNumber, view: &View, scaler: &mut Scaler) {
        match order {
            Order::Start { order, more } => {
                let count: u16 = more.iter().map(|more| more.servers).sum();
                self.note(format!("asks the provider for servers: {count}"));
                let dc = |more: &More| json!({ "dc": self.server.dc_name(more.dc), "count": more.servers });
                let dcs: Vec<Value> = more.iter().map(dc).collect();
                let own_dc =
                    view.servers.iter().find(|it| it.number == me).map(|it| self.server.dc_name(it.dc));
                let seeds = self.server.seeds();
                let request = json!({ "action": "start", "count": count, "dcs": dcs, "dc": own_dc, "seeds": seeds, "members": view.names });
                if !self.call_provider(order, request) {
                    scaler.started(order, Err(()), self.server.now_ms());
                }
            }
            Order::Ask { order, server } => {
                // Not `servers`: a program that does not know this action must not take it for `stop`.
                let request = json!({ "action": "may-stop", "candidate": server });
                self.candidate = server;
                // A program that does not run could not stop the server either.
                if !self.call_provider(order, request) {
                    scaler.not_asked(order, self.server.now_ms());
                }
            }
            Order::Stop { order, servers } => self.stop(order, servers, me, view, scaler),
            Order::GiveUp { .. } => {
                if let Some(call) = self.call.take() {
                    call.end();
                }
            }
            Order::Add(names) => {
                self.note(format!("adds {}", names.join(", ")));
                self.propose(self.cluster.plan(me, ChangeRequest { add: names, ..ChangeRequest::default() }));
            }
            Order::Remove(server) => self.remove(me, server, scaler),
            Order::Relieve(goal) => self.relieve(me, goal, view, scaler),
            Order::Abort => {
                self.note("gives the change up: it waits for new servers that are down or full".to_owned());
                if let Err(error) =
                    self.cluster.members(me).and_then(|mut members| propose::abort(&mut members))
                {
                    self.fail(format!("the change cannot be given up: {error}"));
                }
            }
        }
    }

    /// Calls the operator's program. Returns whether the program was started.
    fn call_provider(&mut self, order: u64, mut request: Value) -> bool {
        request["host"] = json!(self.host);
        let Some(program) = &self.program else { return false };
        match Call::begin(program, order, &request) {
            Ok(call) => self.call = Some(call),
            Err(error) => self.fail(format!("{} cannot be started: {error}", program.path.display())),
        }
        self.call.is_some()
    }

    fn remove(&mut self, me: MemberNumber, server: MemberNumber, scaler: &mut Scaler) {
        let request = ChangeRequest { remove: vec![server.to_string()], ..ChangeRequest::default() };
        match self.cluster.plan(me, request) {
            Ok((_, plan)) if !plan.disks[1].allow_shrinking(&scaler.policy()) => {
                let percent = plan.disks[1].fullest_permille() / 10;
                tracing::info!("autoscale keeps {server}: without it, a disk would be {percent} % full");
                scaler.no_room();
            }
            planned => {
                self.note(format!("removes {server}"));
                self.propose(planned);
            }
        }
    }

    fn relieve(&mut self, me: MemberNumber, goal: ReliefGoal, view: &View, scaler: &mut Scaler) {
        match self.cluster.plan(me, ChangeRequest { balance: true, ..ChangeRequest::default() }) {
            Ok((members, plan)) if goal.accepts(&plan.disks) => {
                let now_ms = self.server.now_ms();
                scaler.moving(now_ms);
                self.publish(scaler, view, now_ms);
                self.note("relieves a disk".to_owned());
                self.propose(Ok((members, plan)));
            }
            Ok(_) => tracing::info!("autoscale moves no namespace: that would not free enough space"),
            Err(why) => tracing::info!("autoscale moves no namespace: {why}"),
        }
    }

    /// After a failure the scaler still waits for a while, because a proposal that timed out may yet take effect.
    fn propose(&mut self, planned: Result<(Members, ChangePlan), Error>) {
        let begun = planned.and_then(|(mut members, plan)| {
            if let Some(percent) = plan.overfill_percent() {
                let message = format!("a disk would be {percent} % full: {}", plan.warnings.join("; "));
                return Err(Error { kind: ErrorKind::Invalid, message });
            }
            propose::begin(&mut members, &plan.target).map(|()| plan)
        });
        match begun {
            Ok(plan) => {
                if !plan.namespaces.is_empty() {
                    self.note(format!("moves {}", listed(plan.namespaces.iter().map(|it| &it.name))));
                }
                for warning in &plan.warnings {
                    tracing::warn!("autoscale: {warning}");
                }
            }
            Err(why) => self.fail(format!("the cluster was not changed: {why}")),
        }
    }

    fn note(&self, text: String) {
        tracing::info!("autoscale {text}");
        self.record(text, false);
    }

    fn warn(&self, text: String) {
        tracing::warn!("autoscale gives up: {text}");
        self.record(format!("gives up: {text}"), true);
    }

    fn record(&self, text: String, is_warning: bool) {
        self.stateful_set.iter().for_each(|set| set.record_event(&text, is_warning));
        self.server.note_scaling(text);
    }

    /// What is known about the last failure, in brackets.
    fn details(&self) -> String {
        self.failure.as_ref().map(|why| format!(" ({why})")).unwrap_or_default()
    }

    fn fail(&mut self, why: String) {
        tracing::warn!("autoscale: {why}");
        self.record(why.clone(), true);
        self.failure = Some(why);
    }

    /// Publishes the state of the scaler, and logs the decision if its reason has changed.
    fn publish(&mut self, scaler: &Scaler, cluster: &View, now_ms: u64) {
        let decision = scaler.decision();
        let reason =
            text::reason(decision, &|dc| self.server.dc_name(dc), &|slot| self.namespaces.name(slot));
        let word = text::word(decision);
        if self.logged.replace(text::reason_key(decision)) != Some(text::reason_key(decision)) {
            tracing::info!(decision = word, "autoscale: {reason}");
            self.server.note_scaling(format!("{word}: {reason}"));
        }
        let trouble = scaler.trouble(now_ms);
        // A change that was not begun becomes a trouble only when its time is up.
        if trouble.is_none() && !matches!(scaler.task(), Task::Adding(_) | Task::Removing(..)) {
            self.failure = None;
        }
        if !matches!(scaler.task(), Task::Asking { .. })
            && let Some(refusal) = self.refusal.take()
            && matches!(trouble, Some((Trouble::Vetoed, _)))
        {
            self.failure = Some(refusal);
        }
        let load = |pressure: &Pressure| ScaleLoad {
            dc: self.server.dc_name(pressure.dc),
            resource: text::resource(pressure.resource).to_owned(),
            permille: pressure.permille,
        };
        let Tally { added, removed, failures } = scaler.tally();
        let view = ScaleView {
            enabled: true,
            can_act: self.program.is_some(),
            min: scaler.policy().least(),
            max: scaler.policy().most(),
            servers: cluster.servers.len() as u16,
            loads: scaler.pressures().iter().map(load).collect(),
            decision: word.to_owned(),
            reason,
            task: text::task(scaler.task()),
            trouble: trouble
                .map(|(trouble, _)| text::trouble(trouble) + &self.details())
                .or_else(|| self.listing.failure.clone()),
            next_attempt_ms: trouble.map_or(0, |(_, wait_ms)| wait_ms),
            waiting: cluster.waiting.clone(),
            late: scaler.late().cloned().collect(),
            started: scaler.held().to_vec(),
            added,
            removed,
            failures,
            ..ScaleView::default()
        };
        self.server.shared.scaling.publish(view, scaler.acts());
    }
}
