//! Carries out decisions: has a provider start servers, makes them members, removes members, and has the provider stop
//! them.
//!
//! One task runs at a time, and every task has a time limit. Failures are retried with exponential back-off. A server
//! that was started is never forgotten: either it becomes a member, or the provider is asked to stop it. No member is
//! removed before the provider has been asked about it.

use super::{
    backoff::Backoff,
    choice::{Candidate, Choice, Consent, Next},
    decide::{decide, spare},
    decision::{Decision, More, Pressure, Stay, needs_no_more},
    gain::GainMeter,
    history::History,
    late::Late,
    order::{Order, Tally, Task, Trouble, View},
    orphans::{Cleanup, Orphans, surplus},
    policy::Policy,
    relief::{ReliefGoal, ReliefTurn},
    situation::Situation,
    spares::Spares,
    turn::{ActingTurn, actors, another_acts},
};
use crate::{
    base::ids::MemberNumber,
    limits::{SCALE_LEAVE_MS, SCALE_PROPOSE_MS, SCALE_STOPS},
};
use alloc::{string::String, vec::Vec};

/// The state machine that carries out scaling decisions on one server.
#[derive(Clone, Debug)]
pub struct Scaler {
    me: MemberNumber,
    policy: Policy,
    /// How long the provider may take to start servers, until they have announced themselves. `None`: there is no
    /// provider, and this server only watches.
    timeout_ms: Option<u64>,
    history: History,
    gains: GainMeter,
    decision: Decision,
    pressures: Vec<Pressure>,
    turn: ActingTurn,
    relief: ReliefTurn,
    task: Task,
    /// The deadline of the task.
    until_ms: u64,
    /// A layout change has begun since the task proposed one. It may be another server's change.
    began: bool,
    /// When to repeat an abort, if the change is still under way.
    abort_ms: Option<u64>,
    spares: Spares,
    orphans: Orphans,
    /// See [`View::provided`].
    is_ordinal: bool,
    /// How many servers the last order asked for.
    ordered: usize,
    late: Late,
    /// While the decision is to shrink: the candidates for removal, the best first.
    candidates: Vec<Candidate>,
    choice: Choice,
    orders: u64,
    changes: Backoff,
    /// Separate from `changes`: a provider that refuses to stop servers must not delay growth.
    asks: Backoff,
    stops: Backoff,
    trouble: Option<Trouble>,
    tally: Tally,
}

impl Scaler {
    /// The process has just started.
    pub fn new(me: MemberNumber, policy: Policy, timeout_ms: Option<u64>, now_ms: u64) -> Scaler {
        Scaler {
            me,
            policy,
            timeout_ms,
            history: History::new(policy.cool_down_ms(), now_ms),
            gains: GainMeter::default(),
            decision: Decision::Stay(Stay::Changing),
            pressures: Vec::new(),
            turn: ActingTurn::default(),
            relief: ReliefTurn::default(),
            task: Task::None,
            until_ms: 0,
            began: false,
            abort_ms: None,
            spares: Spares::default(),
            orphans: Orphans::default(),
            is_ordinal: false,
            ordered: 0,
            late: Late::default(),
            candidates: Vec::new(),
            choice: Choice::default(),
            asks: Backoff::default(),
            orders: 0,
            changes: Backoff::default(),
            stops: Backoff::default(),
            trouble: None,
            tally: Tally::default(),
        }
    }

    /// The policy by which the scaler decides.
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// Decides by another policy from the next tick on. The task that is under way goes on.
    pub fn set_policy(&mut self, policy: Policy) {
        self.policy = policy;
        self.history.set_cool_down(policy.cool_down_ms());
    }

    /// Whether nothing is under way, and no server that was ordered here still has to be added or stopped.
    pub fn is_idle(&self) -> bool {
        self.task == Task::None && self.spares.is_empty() && !self.late.is_expected()
    }

    /// What was decided last.
    pub fn decision(&self) -> &Decision {
        &self.decision
    }

    /// The load behind the last decision, from [`Situation::pressures`].
    pub fn pressures(&self) -> &[Pressure] {
        &self.pressures
    }

    /// What this server has done so far.
    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// What this server is doing to carry the decision out.
    pub fn task(&self) -> &Task {
        &self.task
    }

    /// Why the last attempt was given up, while that still matters, and how long the next one has to wait.
    pub fn trouble(&self, now_ms: u64) -> Option<(&Trouble, u64)> {
        Some((self.trouble.as_ref()?, self.changes.wait_ms(now_ms).max(self.asks.wait_ms(now_ms))))
    }

    /// Servers that the provider has named, and that are not members yet.
    pub fn held(&self) -> &[String] {
        self.spares.held()
    }

    /// Waiting servers that are attributed to a failed order.
    pub fn late(&self) -> impl Iterator<Item = &String> {
        self.late.names()
    }

    /// Whether [`View::waiting`] must also have the servers that have announced themselves to other members.
    pub fn looks_for_servers(&self, view: &View) -> bool {
        let may_order =
            matches!(self.decision, Decision::Grow { .. }) && actors(&view.servers, None).contains(&self.me);
        self.task == Task::Arriving || self.late.is_expected() || may_order
    }

    /// Renames a started server that advertises another name than the provider gave.
    pub fn rename(&mut self, given: &str, advertised: String) {
        self.spares.rename(given, advertised);
    }

    /// Whether this server is carrying out a decision, so that other members must not start a change.
    pub fn acts(&self) -> bool {
        match self.task {
            _ if !self.held().is_empty() => true,
            Task::None => false,
            // An ordinal provider would name the same servers to a member that orders some.
            Task::Stopping { .. } => self.is_ordinal,
            _ => true,
        }
    }

    /// Decides anew.
    fn observe(&mut self, view: &View, now_ms: u64) {
        self.history.see_epoch(view.epoch, now_ms);
        self.history.see(view.changing, view.servers.len(), now_ms);
        let mut situation = Situation {
            servers: view.servers.clone(),
            replicas: view.replicas,
            replicas_by_dc: view.replicas_by_dc.clone(),
            largest_namespaces: view.largest_namespaces.clone(),
            changing: view.changing,
            calm_ms: self.history.calm_ms(now_ms),
            shrink_after_ms: self.history.shrink_after_ms(),
            gains_permille: Default::default(),
        };
        situation.gains_permille = self.gains.see(&situation);
        self.decision = decide(&self.policy, &situation);
        self.pressures = situation.pressures(&self.policy);
        self.list_candidates(&situation, view);
        let goal = ReliefGoal::of(&self.policy, &situation, &self.decision, self.changes.failures() > 0);
        self.relief.see(self.me, goal, &view.servers, now_ms);
        let is_settled = matches!(self.decision, Decision::Stay(Stay::Fits { .. } | Stay::AtLeast(_)));
        let is_tidy = view.provided.as_ref().is_some_and(Vec::is_empty);
        if is_settled && (is_tidy || !matches!(self.trouble, Some(Trouble::NotStopped(_)))) {
            // Another server has carried the decision out, or the need is gone.
            self.trouble = None;
        }
    }

    /// Time passed; to be called about every second.
    pub fn on_tick(&mut self, view: &View, now_ms: u64) -> Option<Order> {
        self.observe(view, now_ms);
        let timeout_ms = self.timeout_ms?;
        self.is_ordinal = view.provided.is_some();
        self.spares.forget_members(&view.names);
        if self.is_ordinal && another_acts(self.me, &view.servers) {
            // The provider may have given the same servers to that member. If not, they become orphans.
            self.spares.take_unwanted();
        }
        self.orphans.see(self.me, &self.decision, view, self.task != Task::None, now_ms);
        let is_loose = |name: &&String| !view.names.contains(name) && !self.spares.contains(name);
        self.late.see(&view.waiting.iter().filter(is_loose).collect::<Vec<_>>(), now_ms);
        if let Some(order) = self.abort_again(view, now_ms) {
            return Some(order);
        }
        match core::mem::replace(&mut self.task, Task::None) {
            Task::None => self.begin(view, now_ms, timeout_ms),
            Task::Starting { order } if now_ms >= self.until_ms => {
                self.missed(self.ordered, now_ms);
                self.fail(Trouble::NoAnswer, now_ms);
                Some(Order::GiveUp { order })
            }
            Task::Stopping { order } if now_ms >= self.until_ms => {
                self.not_stopped(now_ms);
                Some(Order::GiveUp { order })
            }
            Task::Asking { order: Some(order) } if self.candidates.is_empty() => {
                Some(Order::GiveUp { order })
            }
            Task::Asking { order: Some(order) } if now_ms >= self.until_ms => {
                self.tally.failures += 1;
                self.nobody_leaves(Trouble::NoAnswer, now_ms);
                Some(Order::GiveUp { order })
            }
            Task::Asking { order: None } if self.candidates.is_empty() => None,
            Task::Asking { order: None } => self.choose(now_ms, timeout_ms),
            Task::Arriving => self.await_arrival(view, now_ms),
            Task::Adding(names) => self.add(names, view, now_ms, timeout_ms),
            Task::Removing(server, name) => self.remove(server, name, view, now_ms),
            Task::Moving if self.history.calm_ms(now_ms) == 0 || now_ms >= self.until_ms => None,
            task => {
                self.task = task;
                None
            }
        }
    }

    /// The provider has started these servers, or has failed.
    pub fn started(&mut self, order: u64, result: Result<Vec<String>, ()>, now_ms: u64) {
        let is_awaited = self.task == Task::Starting { order };
        match result {
            Ok(names) if is_awaited && !names.is_empty() => {
                self.spares.hold(names);
                self.task = Task::Arriving;
            }
            // The order was given up in the meantime.
            Ok(names) if !is_awaited => self.spares.discard(names),
            _ if is_awaited => {
                self.task = Task::None;
                self.missed(self.ordered, now_ms);
                self.fail(Trouble::Failed, now_ms);
            }
            _ => {}
        }
    }

    /// The provider has said whether it could stop the server of an order.
    pub fn answered(&mut self, order: u64, consent: Consent) {
        if self.task == (Task::Asking { order: Some(order) }) {
            self.choice.hear(consent, self.me);
            self.task = Task::Asking { order: None };
        }
    }

    /// The provider could not be run to ask about a server, so it could not stop that server either.
    pub fn not_asked(&mut self, order: u64, now_ms: u64) {
        if self.task == (Task::Asking { order: Some(order) }) {
            self.task = Task::None;
            self.tally.failures += 1;
            self.nobody_leaves(Trouble::NotAsked, now_ms);
        }
    }

    /// The plan for [`Order::Relieve`] meets its goal, and is proposed now.
    pub fn moving(&mut self, now_ms: u64) {
        self.propose(Task::Moving, now_ms);
    }

    /// The plan for [`Order::Remove`] would fill a disk, and is not proposed.
    pub fn no_room(&mut self) {
        if matches!(self.task, Task::Removing(..)) {
            self.choice.no_room();
            self.task = Task::Asking { order: None };
        }
    }

    /// The provider has stopped the servers of an order, or has failed.
    pub fn stopped(&mut self, order: u64, result: Result<(), ()>, now_ms: u64) {
        if self.task != (Task::Stopping { order }) {
            return;
        }
        self.task = Task::None;
        match result {
            Ok(()) => {
                self.spares.take_unwanted();
                self.stops.succeeded();
            }
            Err(()) => self.not_stopped(now_ms),
        }
    }

    fn begin(&mut self, view: &View, now_ms: u64, timeout_ms: u64) -> Option<Order> {
        let is_mine =
            self.turn.is_mine(self.me, &self.decision, &view.servers, self.changes.failures(), now_ms);
        let may_try = self.changes.may_try(now_ms);
        self.spares.give_back(needs_no_more(&self.decision), now_ms);
        match self.orphans.take_due(self.me, view, timeout_ms, now_ms) {
            Some(Cleanup::Stop(names)) if self.spares.is_empty() => self.spares.discard(names),
            Some(Cleanup::Abort(lost)) => return Some(self.abort(lost, now_ms)),
            _ => {}
        }
        let surplus = surplus(view);
        // The provider names its own waiting servers again.
        let others_wait = Vec::from_iter(view.waiting.iter().filter(|name| !surplus.contains(name)).cloned());
        if let Some(order) = self.settle_late(view, now_ms) {
            return Some(order);
        }
        if self.held().is_empty()
            && let Some(goal) = self.relief.take_due(&self.policy, now_ms)
        {
            return Some(Order::Relieve(goal));
        }
        match &self.decision {
            Decision::Grow { more, .. } if !self.held().is_empty() && may_try => {
                let names: Vec<String> = self.held().iter().take(count(more)).cloned().collect();
                self.propose(Task::Adding(names.clone()), now_ms);
                return Some(Order::Add(names));
            }
            // Late servers are added before more are ordered.
            Decision::Grow { .. } if self.late.names().next().is_some() => {}
            Decision::Grow { .. }
                if is_mine
                    && may_try
                    && !others_wait.is_empty()
                    && view.servers.len() + others_wait.len() >= usize::from(self.policy.most()) =>
            {
                self.fail(Trouble::OthersWait(others_wait), now_ms);
            }
            Decision::Grow { more, .. } if is_mine && may_try => {
                let more = more.clone();
                self.ordered = count(&more);
                self.late.ordered(&view.waiting);
                let order = self.next_order(now_ms + timeout_ms);
                self.task = Task::Starting { order };
                return Some(Order::Start { order, more });
            }
            // The provider can stop no member before the servers after it.
            Decision::Shrink { .. } if !surplus.is_empty() => {}
            Decision::Shrink { .. }
                if is_mine && may_try && self.asks.may_try(now_ms) && self.held().is_empty() =>
            {
                self.choice.begin(self.candidates.clone(), self.me);
                return self.choose(now_ms, timeout_ms);
            }
            _ => {}
        }
        // While a layout change is under way, stop nothing: a delayed proposal may be adding these servers.
        if self.spares.unwanted().is_empty() || view.changing || !self.stops.may_try(now_ms) {
            return None;
        }
        self.spares.discard_after_unwanted(&surplus);
        let order = self.next_order(now_ms + timeout_ms);
        self.task = Task::Stopping { order };
        Some(Order::Stop { order, servers: self.spares.unwanted().to_vec() })
    }

    fn list_candidates(&mut self, situation: &Situation, view: &View) {
        self.candidates.clear();
        if let Decision::Shrink { .. } = self.decision {
            let named = |server| {
                let at = view.servers.iter().position(|it| it.number == server)?;
                Some((server, view.names.get(at)?.clone()))
            };
            self.candidates.extend(spare(&self.policy, situation).into_iter().filter_map(named));
        } else {
            self.asks.succeeded();
            self.trouble.take_if(|trouble| matches!(trouble, Trouble::Vetoed | Trouble::NoRoom));
        }
    }

    /// Asks the provider about the next candidate, or removes the candidate that the provider has agreed to.
    fn choose(&mut self, now_ms: u64, timeout_ms: u64) -> Option<Order> {
        match self.choice.next() {
            Next::Ask(server) => {
                let order = self.next_order(now_ms + timeout_ms);
                self.task = Task::Asking { order: Some(order) };
                Some(Order::Ask { order, server })
            }
            // The load may have risen while the provider was asked, or the member may have moved.
            Next::Remove(candidate) if !self.candidates.contains(&candidate) => None,
            Next::Remove((server, name)) => {
                self.propose(Task::Removing(server, name), now_ms);
                Some(Order::Remove(server))
            }
            Next::Nobody(why) => {
                self.nobody_leaves(why, now_ms);
                None
            }
        }
    }

    fn nobody_leaves(&mut self, trouble: Trouble, now_ms: u64) {
        self.trouble = Some(trouble);
        self.asks.failed(now_ms);
        self.turn.over();
    }

    /// Adds the late servers that are needed, and gives the others back. They are already running, so the back-off
    /// after their failed order does not apply.
    fn settle_late(&mut self, view: &View, now_ms: u64) -> Option<Order> {
        // A server that seems late may be one that another member has ordered, or one that is about to be stopped under
        // another name.
        let is_free = self.spares.is_empty() && !another_acts(self.me, &view.servers);
        let place = actors(&view.servers, None).iter().take_while(|actor| **actor != self.me).count() as u64;
        match &self.decision {
            Decision::Grow { more, .. } if is_free => {
                let names = self.late.take_needed(count(more), place, now_ms);
                if !names.is_empty() {
                    self.spares.hold(names.clone());
                    self.propose(Task::Adding(names.clone()), now_ms);
                    return Some(Order::Add(names));
                }
            }
            decision if is_free && needs_no_more(decision) => {
                let overdue = self.late.take_overdue(place, now_ms);
                self.spares.discard(overdue);
            }
            _ => self.late.wait(),
        }
        None
    }

    fn await_arrival(&mut self, view: &View, now_ms: u64) -> Option<Order> {
        let is_missing = |name: &String| !view.waiting.contains(name);
        if self.held().is_empty() {
            // The provider has named only servers that are members already.
            self.fail(Trouble::Failed, now_ms);
        } else if self.held().iter().any(is_missing) {
            if now_ms < self.until_ms {
                self.task = Task::Arriving;
                return None;
            }
            // The servers that did arrive are still added.
            let missing = self.spares.discard_failed(is_missing, self.is_ordinal);
            self.missed(missing.len(), now_ms);
            if self.held().is_empty() {
                self.fail(Trouble::NeverCame(missing), now_ms);
            } else {
                self.trouble = Some(Trouble::NeverCame(missing));
            }
        }
        None
    }

    /// An ordinal provider lists its servers, so none needs to be recognised as late.
    fn missed(&mut self, servers: usize, now_ms: u64) {
        if !self.is_ordinal {
            self.late.missed(servers, now_ms);
        }
    }

    fn abort(&mut self, lost: Vec<String>, now_ms: u64) -> Order {
        self.spares.discard_failed(|name| lost.contains(name), self.is_ordinal);
        self.fail(Trouble::Died(lost), now_ms);
        self.abort_ms = Some(now_ms + SCALE_PROPOSE_MS);
        Order::Abort
    }

    fn add(&mut self, names: Vec<String>, view: &View, now_ms: u64, timeout_ms: u64) -> Option<Order> {
        if view.changing {
            let lost = names.iter().any(|name| view.lost.contains(name));
            let first = !core::mem::replace(&mut self.began, true);
            if first || !lost {
                self.until_ms = now_ms + timeout_ms;
            }
            if now_ms >= self.until_ms {
                let died = self.held().iter().filter(|name| view.lost.contains(name)).cloned().collect();
                return Some(self.abort(died, now_ms));
            }
            self.task = Task::Adding(names);
        } else if names.iter().all(|name| view.names.contains(name)) {
            self.tally.added += names.len() as u64;
            self.changes.succeeded();
            self.trouble = None;
        } else if !self.began && now_ms >= self.until_ms {
            self.spares.discard_failed(|name| names.contains(name), self.is_ordinal);
            self.fail(Trouble::NotAdded(names), now_ms);
        } else if !self.began {
            self.task = Task::Adding(names);
        }
        // Otherwise another change has won. The servers are held until they are needed or given back.
        None
    }

    fn remove(&mut self, server: MemberNumber, name: String, view: &View, now_ms: u64) -> Option<Order> {
        let is_member = view.servers.iter().any(|it| it.number == server);
        if view.changing {
            self.began = true;
            self.task = Task::Removing(server, name);
        } else if !is_member {
            self.tally.removed += 1;
            self.changes.succeeded();
            self.trouble = None;
            // The removed server still announces its removal, and stops by itself.
            self.stops.postpone(now_ms + SCALE_LEAVE_MS);
            self.spares.discard([name].into());
        } else if self.began || now_ms >= self.until_ms {
            self.fail(Trouble::NotRemoved(server), now_ms);
        } else {
            self.task = Task::Removing(server, name);
        }
        None
    }

    /// Repeats an abort while the layout change is still under way and waits for dead servers.
    fn abort_again(&mut self, view: &View, now_ms: u64) -> Option<Order> {
        let again_ms = self.abort_ms?;
        if !view.changing || view.lost.is_empty() {
            self.abort_ms = None;
            return None;
        }
        (now_ms >= again_ms).then(|| {
            self.abort_ms = Some(now_ms + SCALE_PROPOSE_MS);
            Order::Abort
        })
    }

    fn next_order(&mut self, until_ms: u64) -> u64 {
        self.until_ms = until_ms;
        self.orders += 1;
        self.orders
    }

    fn propose(&mut self, task: Task, now_ms: u64) {
        (self.task, self.began, self.until_ms) = (task, false, now_ms + SCALE_PROPOSE_MS);
    }

    fn fail(&mut self, trouble: Trouble, now_ms: u64) {
        self.trouble = Some(trouble);
        self.tally.failures += 1;
        self.changes.failed(now_ms);
        self.turn.over();
    }

    fn not_stopped(&mut self, now_ms: u64) {
        self.tally.failures += 1;
        // The servers of an ordinal provider become orphans: a late retry could hit a server that another member is adding.
        if self.stops.failed(now_ms) >= SCALE_STOPS || self.is_ordinal {
            self.trouble = Some(Trouble::NotStopped(self.spares.take_unwanted()));
            self.stops.succeeded();
        }
    }
}

fn count(more: &[More]) -> usize {
    more.iter().map(|more| usize::from(more.servers)).sum()
}
