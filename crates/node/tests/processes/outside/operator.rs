//! Changes the layout with `clockwise cluster`, one change after the other. A change begins while all servers are up,
//! and goes on under the faults that follow.

use super::world::World;
use crate::{chaos::Faults, cluster::run};
use fastrand::Rng;
use serde_json::Value;
use std::collections::BTreeMap;

/// The parts of a change. Each must have happened in a run.
pub const PARTS: [&str; 3] = ["join", "leave", "weight"];
/// The changes, repeated in this order. The first has all parts, so that a short run needs no other.
const CHANGES: [&[&str]; 4] = [&PARTS, &["join"], &["leave"], &["weight"]];

/// A change that is not complete.
#[derive(Debug)]
struct Change {
    parts: &'static [&'static str],
    flags: Vec<String>,
    /// The epoch before the change.
    epoch: u64,
    joins: Option<usize>,
    leaves: Option<usize>,
}

/// See the module.
#[derive(Debug)]
pub struct Operator {
    rng: Rng,
    /// The member name and the weight of each server.
    members: BTreeMap<usize, (String, u64)>,
    change: Option<Change>,
    begun: usize,
    /// How often each part was complete.
    pub counts: BTreeMap<&'static str, u64>,
    /// What the last command printed.
    pub last_output: String,
}

impl Operator {
    pub fn new(servers: usize, rng: Rng) -> Operator {
        let members = (0..servers).map(|server| (server, (format!("s{}", server + 1), 1))).collect();
        Operator { rng, members, change: None, begun: 0, counts: BTreeMap::new(), last_output: String::new() }
    }

    /// Leaves out the first change, so that a short run has only a join.
    pub fn beginning_with_join(self) -> Operator {
        Operator { begun: 1, ..self }
    }

    pub fn is_idle(&self) -> bool {
        self.change.is_none()
    }

    /// Begins the next change. No other may be under way, and no server may be down.
    pub fn begin(&mut self, faults: &mut Faults, world: &World) {
        let Some(epoch) = self.stable_epoch(faults) else { return };
        let parts = CHANGES[self.begun % CHANGES.len()];
        self.begun += 1;
        let mut change = Change { parts, flags: Vec::new(), epoch, joins: None, leaves: None };
        if parts.contains(&"leave") {
            let server = *self.rng.choice(self.members.keys()).expect("there are members");
            let (name, _) = self.members.remove(&server).expect("it is a member");
            faults.let_leave(server);
            change.leaves = Some(server);
            change.flags.extend(["--remove".to_owned(), name]);
        }
        if parts.contains(&"weight") {
            let (name, weight) = self.rng.choice(self.members.values_mut()).expect("there are members");
            *weight = *weight % 3 + 1;
            change.flags.extend(["--weight".to_owned(), format!("{name}={weight}")]);
        }
        if parts.contains(&"join") {
            let server = faults.add();
            world.set_present(faults.present());
            faults.cluster.wait_until_it_answers(server);
            change.joins = Some(server);
            change.flags.extend(["--add".to_owned(), faults.cluster.cluster(server).to_string()]);
        }
        self.change = Some(change);
        self.follow(faults, world);
    }

    /// Commits the change if it has not begun, and notices its end.
    pub fn follow(&mut self, faults: &Faults, world: &World) {
        let Some(change) = self.change.take() else { return };
        world.set_present(faults.present());
        let has_left = change.leaves.is_none_or(|server| !faults.present().contains(&server));
        match self.stable_epoch(faults) {
            Some(epoch) if epoch == change.epoch => self.commit(&change, faults, world),
            Some(epoch) if epoch > change.epoch && has_left => {
                change.parts.iter().for_each(|part| *self.counts.entry(part).or_default() += 1);
                return world.note("the layout change is complete".to_owned());
            }
            _ => {}
        }
        self.change = Some(change);
    }

    fn commit(&mut self, change: &Change, faults: &Faults, world: &World) {
        let flags: Vec<&str> = change.flags.iter().map(String::as_str).collect();
        let Some(plan) = self.ask(faults, &[&["plan"][..], &flags].concat()) else { return };
        let members = plan["members"].as_array().expect("a plan has members");
        // A server that seems to be down would leave as dead, and its hints would be lost.
        if members.iter().any(|member| member["part"] == "dead") {
            return;
        }
        if let Some(server) = change.joins {
            let new = members.iter().find(|member| member["part"] == "joins").expect("the plan adds it");
            let (name, weight) = (new["member"].as_str().unwrap(), new["weight"]["after"].as_u64().unwrap());
            self.members.insert(server, (name.to_owned(), weight));
        }
        world.note(format!("layout change {}", flags.join(" ")));
        self.ask(faults, &["commit"]);
    }

    /// The epoch, if no change is under way.
    fn stable_epoch(&mut self, faults: &Faults) -> Option<u64> {
        self.ask(faults, &["status"]).filter(|status| status["stage"] == "stable")?["epoch"].as_u64()
    }

    /// Runs `clockwise cluster` with a member that neither joins nor leaves.
    fn ask(&mut self, faults: &Faults, arguments: &[&str]) -> Option<Value> {
        let oldest = self.members.iter().min_by_key(|(_, (name, _))| (name.len(), name));
        let server = *oldest.expect("there are members").0;
        let done = run(&faults.cluster, server, &[arguments, &["--json"]].concat());
        self.last_output = format!("{arguments:?}: {}{}", done.out, done.err);
        serde_json::from_str(&done.out).ok().filter(|_| done.code == Some(0))
    }
}
