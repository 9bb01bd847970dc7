//! Several scalers, the cluster that they change, and a provider that can fail in different ways.

use super::{disks::Disks, model::policy};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::scale::{
        Consent, More, Order, ReliefGoal, Resource, ResourceLoad, ScaleReport, ScaledServer, Scaler, Trouble,
        Usage, View,
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// What the provider does when it is asked for servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Provider {
    Works,
    Fails,
    Hangs,
    /// It names servers that never come.
    Lies,
    /// Its servers die as soon as they copy.
    Breaks,
    /// It says that it has failed, and its servers come after so many seconds all the same.
    Late(u64),
}

/// What the provider says about a member, given the names of all members. `None`: it hangs.
pub type Say = fn(&str, &[&String]) -> Option<Consent>;

/// How long the provider may take.
pub const TIMEOUT_MS: u64 = 120_000;
/// How long an old owner keeps the data of a namespace.
const CLEANUP_MS: u64 = 100_000;

/// What the provider will answer, and when.
struct Answer {
    at_ms: u64,
    to: u32,
    order: u64,
    names: Result<Vec<String>, ()>,
}

struct Change {
    adds: Vec<String>,
    removes: Option<MemberNumber>,
    done_ms: u64,
}

pub struct World {
    pub now_ms: u64,
    pub provider: Provider,
    /// Servers whose own provider is broken.
    pub broken: BTreeSet<u32>,
    /// The provider refuses to stop servers.
    pub keeps_servers: bool,
    pub say: Say,
    /// Racks and weights of members, where they are not 0 and 1.
    pub places: BTreeMap<u32, (u16, u16)>,
    /// Servers that will announce themselves, and when.
    pub coming: Vec<(u64, String)>,
    /// Servers that an operator has started.
    foreign: BTreeSet<String>,
    /// The last answer of the provider about each member.
    said: BTreeMap<String, Consent>,
    /// CPU that all servers need together, in permille of one.
    pub demand: u32,
    pub scalers: BTreeMap<u32, Scaler>,
    /// Members by number, with their names.
    pub members: BTreeMap<u32, String>,
    pub waiting: BTreeSet<String>,
    /// Servers that exist at the provider.
    pub running: BTreeSet<String>,
    /// All orders, with the time and who gave them.
    pub orders: Vec<(u64, u32, Order)>,
    /// Scalers that stand still.
    pub stopped: BTreeSet<u32>,
    pub down: BTreeSet<u32>,
    /// Members to which an operator has moved a namespace.
    pub chosen: BTreeSet<u32>,
    pub disks: Disks,
    /// How long a move of namespaces takes.
    pub move_ms: u64,
    /// The second at which each move began, and who proposed it.
    pub moves: Vec<(u64, u32)>,
    /// When each layout change ended, and the disks before it.
    earlier: Vec<(u64, Disks)>,
    /// What the others know of each one's [`Scaler::acts`], which is a few seconds old.
    acts: BTreeMap<u32, bool>,
    change: Option<Change>,
    answers: Vec<Answer>,
    started: u32,
    highest: u32,
}

impl World {
    pub fn new(provider: Provider) -> World {
        World::of(3, provider)
    }

    pub fn of(servers: u32, provider: Provider) -> World {
        let members: BTreeMap<u32, String> =
            (1..=servers).map(|number| (number, format!("host{number}:7001"))).collect();
        let scaler =
            |number: &u32| (*number, Scaler::new(MemberNumber(*number), policy(3, 6), Some(TIMEOUT_MS), 0));
        World {
            now_ms: 0,
            provider,
            broken: BTreeSet::new(),
            keeps_servers: false,
            say: |_, _| Some(Consent::Yes),
            places: BTreeMap::new(),
            coming: Vec::new(),
            foreign: BTreeSet::new(),
            said: BTreeMap::new(),
            demand: 900,
            scalers: members.keys().map(scaler).collect(),
            running: members.values().cloned().collect(),
            members,
            waiting: BTreeSet::new(),
            orders: Vec::new(),
            stopped: BTreeSet::new(),
            down: BTreeSet::new(),
            chosen: BTreeSet::new(),
            disks: Disks::default(),
            move_ms: 20_000,
            moves: Vec::new(),
            earlier: Vec::new(),
            acts: BTreeMap::new(),
            change: None,
            answers: Vec::new(),
            started: 0,
            highest: servers,
        }
    }

    /// Runs for some seconds.
    pub fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now_ms += 1_000;
            self.finish_change();
            self.answer();
            let view = self.view();
            let runs = |number: &&u32| !self.stopped.contains(*number);
            let numbers: Vec<u32> = self.scalers.keys().filter(runs).copied().collect();
            for number in numbers {
                let now_ms = self.now_ms;
                if let Some(order) = self.scaler(number).on_tick(&view, now_ms) {
                    self.orders.push((self.now_ms, number, order.clone()));
                    self.obey(number, order);
                }
            }
            if self.now_ms.is_multiple_of(6_000) {
                self.acts = self.scalers.iter().map(|(number, scaler)| (*number, scaler.acts())).collect();
            }
        }
    }

    /// An operator starts a server, which the provider must never be told to stop.
    pub fn start_by_hand(&mut self, name: &str) {
        self.foreign.insert(name.to_owned());
        self.waiting.insert(name.to_owned());
    }

    pub fn numbers(&self) -> Vec<u32> {
        self.members.keys().copied().collect()
    }

    /// The checker of removals: the provider was asked, has not refused, and has agreed if it answers at all.
    fn check_consent(&self, server: MemberNumber) {
        let said = self.said.get(&self.members[&server.0]);
        let never_answers = self.said.values().all(|said| *said == Consent::Unknown);
        let may_leave = said == Some(&Consent::Yes) || said.is_some() && never_answers;
        assert!(may_leave, "{server} leaves without consent: {:?}", self.said);
    }

    pub fn starts(&self) -> Vec<(u64, u32)> {
        let starts = self.orders.iter().filter(|(.., order)| matches!(order, Order::Start { .. }));
        starts.map(|(at, who, _)| (at / 1_000, *who)).collect()
    }

    pub fn trouble(&self, number: u32) -> Option<Trouble> {
        Some(self.scalers[&number].trouble(self.now_ms)?.0.clone())
    }

    fn view(&self) -> View {
        let cpu = (self.demand / self.members.len() as u32).min(1_000);
        let uncleaned = self.earlier.last().filter(|(ended_ms, _)| self.now_ms < ended_ms + CLEANUP_MS);
        let load = |number: u32| {
            let disk = self.disks.fill(number).max(uncleaned.map_or(0, |(_, disks)| disks.fill(number)));
            ResourceLoad::new(|resource| match resource {
                Resource::Cpu => Usage { soon: cpu, peak: cpu },
                Resource::Disk => Usage { soon: disk, peak: disk },
                _ => Usage::default(),
            })
        };
        let server = |number: &u32| ScaledServer {
            number: MemberNumber(*number),
            dc: 0,
            rack: self.places.get(number).map_or(0, |place| place.0),
            weight: self.places.get(number).map_or(1, |place| place.1),
            up: !self.down.contains(number),
            is_chosen: self.chosen.contains(number),
            report: ScaleReport {
                load: Some(load(*number)),
                scales: self.scalers.contains_key(number),
                paused: false,
                acts: self.acts.get(number).copied().unwrap_or(false),
            },
        };
        let adds = self.change.iter().flat_map(|change| &change.adds);
        View {
            epoch: Epoch(self.earlier.len() as u64),
            servers: self.members.keys().map(server).collect(),
            names: self.members.values().cloned().collect(),
            replicas: 3,
            replicas_by_dc: Vec::new(),
            largest_namespaces: Vec::new(),
            changing: self.change.is_some(),
            waiting: self.waiting.iter().cloned().collect(),
            lost: adds.filter(|_| self.provider == Provider::Breaks).cloned().collect(),
            provided: None,
        }
    }

    pub fn obey(&mut self, by: u32, order: Order) {
        match order {
            Order::Start { order, more } => {
                let count: u16 = more.iter().map(|More { servers, .. }| servers).sum();
                let names: Vec<String> = (0..count).map(|_| self.next_name()).collect();
                let answer = match self.provider {
                    Provider::Hangs => return,
                    Provider::Fails => Err(()),
                    _ if self.broken.contains(&by) => Err(()),
                    Provider::Lies => Ok(names),
                    Provider::Late(seconds) => {
                        self.running.extend(names.iter().cloned());
                        let at_ms = self.now_ms + seconds * 1_000;
                        self.coming.extend(names.into_iter().map(|name| (at_ms, name)));
                        Err(())
                    }
                    Provider::Works | Provider::Breaks => {
                        self.running.extend(names.iter().cloned());
                        Ok(names)
                    }
                };
                self.answers.push(Answer { at_ms: self.now_ms + 5_000, to: by, order, names: answer });
            }
            Order::Ask { order, server } => {
                let Some(consent) = (self.say)(&server, &self.members.values().collect::<Vec<_>>()) else {
                    return;
                };
                self.said.insert(server, consent);
                self.scaler(by).answered(order, consent);
            }
            Order::Stop { order, servers } => {
                assert!(
                    servers.iter().all(|name| !self.foreign.contains(name)),
                    "an operator's server was stopped"
                );
                let result = if self.keeps_servers { Err(()) } else { Ok(()) };
                if result.is_ok() {
                    servers.iter().for_each(|name| {
                        assert!(!self.members.values().any(|member| member == name), "a member was stopped");
                        self.running.remove(name);
                        self.waiting.remove(name);
                    });
                }
                let now_ms = self.now_ms;
                self.scaler(by).stopped(order, result, now_ms);
            }
            Order::GiveUp { .. } => {}
            Order::Add(adds) => {
                let all_wait = adds.iter().all(|name| self.waiting.contains(name));
                self.begin_change(all_wait, Change { adds, removes: None, done_ms: self.now_ms + 40_000 });
            }
            Order::Remove(server) => self.remove(by, server),
            Order::Relieve(goal) => self.relieve(by, goal),
            Order::Abort => self.change = None,
        }
    }

    fn remove(&mut self, by: u32, server: MemberNumber) {
        assert_ne!(server.0, by, "a server removes itself");
        self.check_consent(server);
        let rest = Vec::from_iter(self.members.keys().copied().filter(|it| *it != server.0));
        if !self.disks.confined_to(&rest).fills(&rest).allow_shrinking(&self.scalers[&by].policy()) {
            return self.scaler(by).no_room();
        }
        let done_ms = self.now_ms + 20_000;
        self.begin_change(true, Change { adds: Vec::new(), removes: Some(server), done_ms });
    }

    fn relieve(&mut self, by: u32, goal: ReliefGoal) {
        let (members, now_ms) = (self.numbers(), self.now_ms);
        let next = self.disks.balanced(&members);
        if !goal.accepts(&[self.disks.fills(&members), next.fills(&members)]) {
            return;
        }
        assert!(self.change.is_none() && !self.scalers.values().any(Scaler::acts), "two servers act at once");
        assert!(self.earlier.iter().all(|(_, disks)| *disks != next), "a placement comes back: {next:?}");
        self.scaler(by).moving(now_ms);
        self.moves.push((now_ms / 1_000, by));
        self.begin_change(true, Change { adds: Vec::new(), removes: None, done_ms: now_ms + self.move_ms });
    }

    /// The first proposal wins.
    fn begin_change(&mut self, possible: bool, change: Change) {
        if possible && self.change.is_none() {
            self.change = Some(change);
        }
    }

    fn finish_change(&mut self) {
        let (now_ms, breaks) = (self.now_ms, self.provider == Provider::Breaks);
        let is_done = |change: &mut Change| change.done_ms <= now_ms && (change.adds.is_empty() || !breaks);
        let Some(change) = self.change.take_if(is_done) else { return };
        for name in change.adds {
            self.highest += 1;
            self.waiting.remove(&name);
            self.members.insert(self.highest, name);
        }
        self.earlier.push((now_ms, self.disks.clone()));
        if let Some(left) = change.removes {
            self.members.remove(&left.0);
            self.scalers.remove(&left.0);
            self.disks = self.disks.confined_to(&self.numbers());
        } else {
            self.disks = self.disks.balanced(&self.numbers());
        }
    }

    fn answer(&mut self) {
        let now_ms = self.now_ms;
        self.waiting.extend(self.coming.extract_if(.., |(at_ms, _)| *at_ms <= now_ms).map(|(_, name)| name));
        let due: Vec<Answer> = self.answers.extract_if(.., |answer| answer.at_ms <= now_ms).collect();
        for Answer { to, order, names, .. } in due {
            if self.provider != Provider::Lies {
                self.waiting.extend(names.iter().flatten().cloned());
            }
            self.scaler(to).started(order, names, now_ms);
        }
    }

    fn scaler(&mut self, number: u32) -> &mut Scaler {
        self.scalers.get_mut(&number).expect("it runs")
    }

    fn next_name(&mut self) -> String {
        self.started += 1;
        format!("new{}:7001", self.started)
    }
}
