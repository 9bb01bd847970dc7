//! The end of a run: heals everything and reads every key.

use crate::{
    client::ClientAnswer,
    clock::WALL_BASE_MS,
    history::{End, Final, Operation, OwnerCopy, What},
    profile::faults::FaultKind,
    server::{ProcessState, SimServer},
    world::World,
};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::request::{Level, Need, Op, Request},
    records::version::{Record, SlotMeta},
    records::{slot::Slot, storage::Storage, tree},
    time::hlc::Hlc,
};
use std::collections::{BTreeMap, BTreeSet};

/// How long a healed cluster is left alone, in microseconds: longer than any request lives.
const CALM_US: u64 = 5_000_000;
/// How long the delivery of hints may take after `CALM_US`, in microseconds.
const DRAIN_US: u64 = 20_000_000;
/// How often the progress of hint delivery is checked, in microseconds.
const DRAIN_STEP_US: u64 = 100_000;
/// How long all servers may take to compare all their slots, in microseconds.
const EXCHANGE_US: u64 = 120_000_000;
/// How long to wait until all that is deleted or expired can be collected, in microseconds: longer than the safety
/// margin of GC rounds and a bucket.
const AGEING_US: u64 = 24_000_000;
/// How long the collection may take after `AGEING_US`, in microseconds.
const COLLECT_US: u64 = 30_000_000;
/// How long the last reads may take, in microseconds.
const LAST_US: u64 = 4_000_000;
/// A record that could be collected for this long must be gone, in milliseconds: time for the safety margin, a scan of all
/// slots and a few GC rounds.
const SETTLED_MS: u64 = 8_000;
/// How many times each of the last reads is tried.
const TRIES: usize = 3;
/// The pause before the next try, in microseconds: a server refuses repairs while it writes a full memtable to a table.
const AGAIN_US: u64 = 100_000;

/// The work that all running servers have left after faults.
#[derive(Default, PartialEq)]
struct Leftovers {
    hints: u64,
    proposals: u64,
    /// Slots of which an owner's copy is not complete.
    slots: u64,
}

impl Leftovers {
    fn of(servers: &[SimServer]) -> Leftovers {
        let mut left = Leftovers::default();
        for stats in servers.iter().flat_map(|server| server.stats()) {
            left.hints += stats.hints.held;
            left.proposals += stats.proposals as u64;
            left.slots += stats.rebuild.slots_rebuilding + stats.rebuild.slots_salvaging;
        }
        left
    }
}

impl World {
    /// Ends all faults: links work, servers run, clocks are right.
    pub fn heal(&mut self) {
        self.healing = true;
        self.note(|| "heal".to_owned());
        let at_us = self.queue.now_us();
        for (a, b) in self.network.calm(at_us) {
            self.break_link(a, b);
        }
        for server in 0..self.servers.len() {
            self.end_fault(crate::event::FaultEnd::Lasting { server });
            let host = &mut self.servers[server];
            host.disk_slowness = 1;
            host.sync_fails = false;
            host.disk.files.fill(false);
            host.clock.drift(0, at_us);
            host.clock.jump(0, at_us);
            match host.state {
                ProcessState::Down => self.start_server(server),
                ProcessState::Paused => self.resume(server),
                ProcessState::Running => {}
            }
        }
    }

    /// Sends a request of the run itself, not of a client.
    pub fn ask(&mut self, server: usize, key: usize, op: Op, level: Level) -> u64 {
        let name = self.history.keys[key].name.clone();
        let number = self.begin(Operation {
            client: usize::MAX,
            key,
            what: What::Read,
            level,
            server,
            process_number: 0,
            owner: false,
            invoked_us: self.queue.now_us(),
            ended_us: u64::MAX,
            end: End::Open,
        });
        self.send_request(server, number, Request { key: name, op, level, timeout_ms: 1_500 }, None);
        number
    }

    /// Waits for the answers to these operations.
    fn collect(&mut self, asked: &BTreeSet<u64>) -> BTreeMap<u64, ClientAnswer> {
        let until_us = self.queue.now_us() + LAST_US;
        let mut answers = BTreeMap::new();
        while answers.len() < asked.len() && self.queue.now_us() < until_us && self.step() {
            let inbox = std::mem::take(&mut self.inbox);
            answers.extend(inbox.into_iter().filter(|(number, _)| asked.contains(number)));
        }
        answers
    }

    /// Reads every key that was used at all owners, then through other servers. Then asks each owner what it holds.
    pub fn read_all(&mut self) {
        self.run_for(CALM_US);
        self.await_layout();
        self.drain_hints();
        if self.plan.weights[FaultKind::Rot as usize] > 0 {
            self.meet_damage();
        }
        self.await_exchange();
        let collected = self.await_collection();
        let used: BTreeSet<usize> = self.history.operations.iter().map(|operation| operation.key).collect();
        let keys: Vec<usize> = used.into_iter().collect();
        let mut unread = if self.plan.anti_entropy { self.explain_all(&keys) } else { BTreeMap::new() };
        let mut reads = BTreeMap::new();
        for attempt in 0..TRIES {
            if attempt > 0 && reads.len() < keys.len() {
                self.run_for(AGAIN_US);
            }
            // The reads may be the first to meet damage, which starts a rebuild.
            self.drain_hints();
            let asked: BTreeMap<u64, usize> = keys
                .iter()
                .copied()
                .filter(|key| !reads.contains_key(key))
                .collect::<Vec<_>>()
                .into_iter()
                .map(|key| (self.ask_any(key, Op::Get, Level { need: Need::All, strict: true }), key))
                .collect();
            for (number, answer) in self.collect(&asked.keys().copied().collect()) {
                if let ClientAnswer::Read { seen, .. } = answer {
                    reads.insert(asked[&number], seen);
                }
            }
        }
        if !self.plan.anti_entropy {
            // An owner may have joined the repairs of the first reads with a tombstone that the other owners have
            // collected. Without anti-entropy only a further read gives them the missing dots.
            let deletes = self
                .history
                .operations
                .iter()
                .filter(|it| matches!(&it.what, What::Write(write) if write.delete));
            let deleted: BTreeSet<usize> = deletes.map(|operation| operation.key).collect();
            let level = Level { need: Need::All, strict: true };
            let keys = keys.iter().filter(|key| deleted.contains(key));
            let again = keys.map(|key| self.ask_any(*key, Op::Get, level)).collect();
            self.collect(&again);
        }
        self.drain_hints();
        let mut others: BTreeMap<u64, usize> = BTreeMap::new();
        for key in &keys {
            for (op, need) in [(Op::Get, Need::One), (Op::Get, Need::Quorum), (Op::Explain, Need::All)] {
                let strict = need != Need::One;
                others.insert(self.ask_any(*key, op, Level { need, strict }), *key);
            }
        }
        let mut answers: BTreeMap<usize, Vec<ClientAnswer>> = BTreeMap::new();
        for (number, answer) in self.collect(&others.keys().copied().collect()) {
            answers.entry(others[&number]).or_default().push(answer);
        }
        explain_again(self, &mut answers);
        for key in keys {
            let answers = answers.remove(&key).unwrap_or_default();
            let mut last = self.last_of(key, reads.remove(&key), answers);
            last.unread = unread.remove(&key);
            (last.until, last.collected) = (self.true_time(), collected);
            self.history.finals.push(last);
        }
        self.history.ended_us = self.queue.now_us();
        self.history.skew_us = self.largest_skew_us();
    }

    /// How far the times that any two processes have used, or one of them and the true time, can have been apart.
    pub fn largest_skew_us(&self) -> u64 {
        let extremes = self.servers.iter().map(|server| server.clock.extremes_us(self.queue.now_us()));
        let (least, most) = extremes.fold((0, 0), |(a, b), (c, d)| (a.min(c), b.max(d)));
        least.abs_diff(most)
    }

    /// Waits until every hint is delivered, every damaged slot is rebuilt, and every accepted proposal is decided.
    pub fn drain_hints(&mut self) {
        let until_us = self.queue.now_us() + DRAIN_US;
        let left =
            |world: &World| Leftovers::of(&world.servers) != Leftovers::default() && world.broken.is_none();
        while left(self) && self.queue.now_us() < until_us {
            self.run_for(DRAIN_STEP_US);
        }
        let Leftovers { hints, proposals, slots } = Leftovers::of(&self.servers);
        if hints > 0 && self.broken.is_none() {
            self.broken = Some(format!("{hints} hints are left long after healing"));
        }
        if proposals > 0 && self.broken.is_none() {
            self.broken = Some(format!("{proposals} proposals are open long after healing"));
        }
        if slots > 0 && self.broken.is_none() {
            let stats = self.servers.iter().flat_map(|server| server.stats().map(|stats| stats.rebuild));
            let left: Vec<_> =
                stats.filter(|rebuild| rebuild.slots_rebuilding + rebuild.slots_salvaging > 0).collect();
            self.broken = Some(format!("slots are not rebuilt long after healing: {left:?}"));
        }
        let stats = self.servers.iter().flat_map(|server| server.stats());
        self.stats.hints = stats.map(|stats| stats.hints.delivered).sum();
    }

    /// Has every owner look up every key, so that all damage is found and repaired.
    fn meet_damage(&mut self) {
        let keys: Vec<usize> = (0..self.history.keys.len()).collect();
        for _ in 0..TRIES {
            self.explain_all(&keys);
            self.run_for(DRAIN_STEP_US);
            self.drain_hints();
        }
    }

    /// Counts the slots of which an owner's copy is not complete.
    pub fn slots_to_rebuild(&self) -> u64 {
        Leftovers::of(&self.servers).slots
    }

    /// Waits until every server has compared all its slots with all other owners since the healing and found no
    /// difference.
    fn await_exchange(&mut self) {
        if !self.plan.anti_entropy {
            return;
        }
        let began_us = self.queue.now_us();
        let settled = |world: &World| {
            let since_ms = (world.queue.now_us() - began_us) / 1_000;
            let mut stats =
                world.servers.iter().flat_map(|server| server.stats()).map(|stats| stats.exchange);
            stats.all(|stats| stats.slots_in_doubt == 0 && stats.round_age_ms < since_ms)
        };
        while !settled(self) && self.broken.is_none() && self.queue.now_us() < began_us + EXCHANGE_US {
            self.run_for(DRAIN_STEP_US);
        }
        if !settled(self) && self.broken.is_none() {
            let stats = self.servers.iter().flat_map(|server| server.stats());
            let doubts: u64 = stats.map(|stats| stats.exchange.slots_in_doubt).sum();
            self.broken = Some(format!("{doubts} slots are in doubt long after healing"));
        }
    }

    /// The true time, which the clocks of all servers show after healing.
    fn true_time(&self) -> Hlc {
        Hlc::from_wall_ms(WALL_BASE_MS + self.queue.now_us() / 1_000)
    }

    /// Waits until GC has removed everything that it can, if the plan asks for that. Returns the time up to which GC is complete.
    fn await_collection(&mut self) -> Option<Hlc> {
        let stats = self.servers.iter().flat_map(|server| server.stats()).map(|stats| stats.collect);
        for stats in stats {
            self.stats.collected += stats.collected;
            self.stats.rounds[0] += stats.rounds_done;
            self.stats.rounds[1] += stats.rounds_void;
        }
        // After its time has jumped ahead, a server collects nothing for an hour, which is longer than any run.
        let processes = self.servers.iter().filter_map(|server| server.process.as_ref());
        let rests = processes.into_iter().any(|process| process.timekeeper.judgement().leapt);
        if !self.plan.awaits_collection || rests {
            return None;
        }
        let ended = self.true_time();
        self.idle = true;
        self.run_for(AGEING_US);
        self.idle = false;
        let until_us = self.queue.now_us() + COLLECT_US;
        while self.uncollected() > 0 && self.broken.is_none() && self.queue.now_us() < until_us {
            self.run_for(DRAIN_STEP_US);
        }
        if self.broken.is_none() {
            if self.uncollected() > 0 {
                let slots = self.uncollected();
                let whom: Vec<_> = self.collection_waits().collect();
                self.broken = Some(format!(
                    "{slots} slots wait for their collection long after healing, for whom: {whom:?}"
                ));
            } else if let Some(slot) = self.roots_differ() {
                self.broken = Some(format!("the owners of {slot:?} have different roots"));
            }
        }
        Some(ended)
    }

    /// Which servers the collection waits for, as each shard sees it, and in how many slots.
    fn collection_waits(&self) -> impl Iterator<Item = (u32, SmallMap<MemberNumber, u64>)> {
        let servers =
            self.servers.iter().filter_map(|server| Some((server.number.0, server.process.as_ref()?)));
        servers.flat_map(|(number, process)| {
            process.units.iter().map(move |unit| (number, unit.shard.collect_waits()))
        })
    }

    /// Counts the slots that still have something that should be collected by now, once for each owner.
    fn uncollected(&self) -> usize {
        let past = Hlc(self.true_time().0 - Hlc::from_wall_ms(SETTLED_MS).0);
        let mut slots = 0;
        for server in &self.servers {
            let Some(process) = &server.process else { continue };
            let left = |slot: &Slot| {
                let unit = &process.units[server.shard_of(Some(*slot))];
                // Most slots have no buckets, so this cheap check comes first.
                unit.store.leaves_total(*slot).is_none()
                    && tree::bucket_ends(&unit.store.sums(*slot).unwrap_or_default()).any(|end| end <= past)
            };
            slots += Slot::all().filter(left).filter(|slot| server.owns(*slot)).count();
        }
        slots
    }

    /// A slot whose owners have different digests.
    fn roots_differ(&self) -> Option<Slot> {
        Slot::all().find(|slot| {
            let owners =
                self.record.layout().owners(*slot).iter().map(|owner| &self.servers[owner.0 as usize - 1]);
            let roots = owners.filter_map(|server| {
                let unit = &server.process.as_ref()?.units[server.shard_of(Some(*slot))];
                let meta = unit.store.slot_meta(*slot).and_then(|bytes| SlotMeta::decode(bytes).ok());
                let collect = meta.unwrap_or_default().watermark;
                Some(tree::total(&unit.store.sums(*slot)?, collect))
            });
            let roots: BTreeSet<u128> = roots.collect();
            roots.len() > 1
        })
    }

    /// Asks each owner of each key what it holds. No key is read, because reading would repair it.
    fn explain_all(&mut self, keys: &[usize]) -> BTreeMap<usize, Vec<(u32, Option<OwnerCopy>)>> {
        let mut holdings = BTreeMap::new();
        for _ in 0..TRIES {
            self.drain_hints();
            let level = Level { need: Need::All, strict: true };
            let left = keys.iter().copied().filter(|key| !holdings.contains_key(key)).collect::<Vec<_>>();
            let asked: BTreeMap<u64, usize> =
                left.into_iter().map(|key| (self.ask_any(key, Op::Explain, level), key)).collect();
            for (number, answer) in self.collect(&asked.keys().copied().collect()) {
                if let ClientAnswer::Explained(copies) = answer {
                    holdings.insert(asked[&number], held(copies));
                }
            }
        }
        holdings
    }

    fn ask_any(&mut self, key: usize, op: Op, level: Level) -> u64 {
        // A removed server ends by itself, and would take the request with it.
        let runs = |server: &usize| {
            let server = &self.servers[*server];
            server.process.is_some() && self.record.member(server.number).is_some()
        };
        let running: Vec<usize> = (0..self.servers.len()).filter(runs).collect();
        let server = running[self.work_rng.usize(0..running.len())];
        self.ask(server, key, op, level)
    }

    fn last_of(
        &self,
        key: usize,
        read: Option<Vec<crate::history::Seen>>,
        answers: Vec<ClientAnswer>,
    ) -> Final {
        let owners = self.record.layout().owners(Slot::of(&self.history.keys[key].name)).len();
        let mut last = Final {
            key,
            read,
            others: Vec::new(),
            holdings: Vec::new(),
            unread: None,
            owners,
            until: Hlc::ZERO,
            collected: None,
        };
        for answer in answers {
            match answer {
                ClientAnswer::Read { seen, .. } => last.others.push(seen),
                ClientAnswer::Explained(copies) => last.holdings = held(copies),
                _ => {}
            }
        }
        last
    }
}

/// Asks once more where an owner has not said what it holds, because a link may still go down after the healing.
fn explain_again(world: &mut World, answers: &mut BTreeMap<usize, Vec<ClientAnswer>>) {
    const RECONNECT_US: u64 = 500_000;
    let lacks_owner = |answer: &ClientAnswer| match answer {
        ClientAnswer::Explained(copies) => copies.iter().any(|(_, record)| record.is_none()),
        _ => false,
    };
    let unheard = Vec::from_iter(answers.iter_mut().filter(|(_, answers)| answers.iter().any(lacks_owner)));
    if !unheard.is_empty() {
        world.run_for(RECONNECT_US);
    }
    for (key, answers) in unheard {
        let asked = world.ask_any(*key, Op::Explain, Level { need: Need::All, strict: true });
        answers.extend(world.collect(&[asked].into()).into_values());
    }
}

/// Turns the owners' answers into what the history keeps.
fn held(copies: Vec<(u32, Option<Record>)>) -> Vec<(u32, Option<OwnerCopy>)> {
    copies.into_iter().map(|(member, record)| (member, record.map(OwnerCopy::Record))).collect()
}
