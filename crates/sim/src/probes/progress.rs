//! Checks that every kind of command succeeds in time while a majority works. A refusal is no progress: the client tries again, and its
//! time runs on.
//!
//! In a *round*, each working server has a client in the sharded keyspace and one in a namespace. All use the same keys of a busy slot at once.

use super::{
    calls::{Calls, ProbeTarget, serving, tag_of},
    outage::{Outage, damaged_server},
};
use crate::{
    server::{ProcessState, ShardInput, Stop},
    world::World,
};
use bytes::Bytes;
use clockwise_commands::Change;
use clockwise_core::{
    limits::{DEFAULT_TIMEOUT_MS, DOWN_AFTER_MS, LARGE_EXTENSION_MS, LIST_KEYS, LISTS_SERVED},
    protocol::request::{Level, Op, Outcome, Request},
    records::{key::Namespace, slot::Slot},
};
use clockwise_store::limits::SLOT_SUMS;
use fastrand::Rng;

/// The kinds of commands. `@` stands for the hash tag.
const KINDS: [&str; 11] = [
    "SET @plain 1",
    "GET @count",
    "DEL @plain",
    "INCR @count",
    "RPUSH @list 1; LPOP @list",
    "MULTI; INCR @a; INCR @b; EXEC",
    "MSET @c 1 @d 1; MGET @a @b",
    "EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',KEYS[2])} 2 @a @count",
    "KEYS *",
    "FLUSHDB",
    "DBSIZE",
];
/// The commands that their server cannot forward to an owner.
const LISTINGS: [&str; 3] = ["KEYS *", "FLUSHDB", "DBSIZE"];
/// How long a command may take with all its tries: a first try may run into its deadline, and the second one compete with all other clients.
const BOUND_US: u64 = 3 * DEFAULT_TIMEOUT_MS * 1_000;
/// The listings of a round: each of [`LISTINGS`] twice in both keyspaces, but `DBSIZE` only in the namespace.
const ROUND_LISTINGS: usize = 10;
/// The pause before the next try.
const AGAIN_US: u64 = 30_000;
/// After this time gossip has declared a silent server down, and requests wait for it no longer.
const VERDICT_US: u64 = (DOWN_AFTER_MS + 1_500) * 1_000;

#[derive(Debug)]
enum Chore {
    Commands(String),
    /// A read-modify-write that leaves a key of the other clients as it is. It must first settle their open proposals.
    Touch(Bytes),
}

impl Chore {
    fn is_listing(&self) -> bool {
        matches!(self, Chore::Commands(kind) if LISTINGS.contains(&kind.as_str()))
    }
}

struct Prober {
    target: ProbeTarget,
    /// The last one is under way.
    chores: Vec<Chore>,
    since_us: u64,
    call: Option<u64>,
    next_try_us: u64,
    error: Option<String>,
    /// The most pages that a try of the chore has listed.
    pages: usize,
}

impl Prober {
    /// How long the chore may take. Three tiny limits make a listing slower without stopping it: the listings of a round take turns
    /// for an owner's few lists, `DBSIZE` lists a whole namespace whose sums were too many to store, and short lists need many pages.
    fn bound_us(&self) -> u64 {
        let are_real = [LISTS_SERVED, LIST_KEYS].iter().all(|it| it.get() == it.real)
            && SLOT_SUMS.get() == SLOT_SUMS.real;
        if are_real || !self.chores.last().is_some_and(Chore::is_listing) {
            return BOUND_US;
        }
        let turns = ROUND_LISTINGS.div_ceil(LISTS_SERVED.get()) as u64;
        // A page has a deadline of its own. Asking for the same page again earns no time.
        turns * BOUND_US + self.pages as u64 * DEFAULT_TIMEOUT_MS * 1_000
    }
}

/// One outage with its rounds.
pub(super) struct ProgressCheck<'a> {
    world: &'a mut World,
    calls: &'a mut Calls,
    rng: Rng,
    slot: Slot,
    tag: String,
    probers: Vec<Prober>,
    /// The outage is the only fault, so a namespace must answer no error at all.
    is_single_fault: bool,
    /// A damaged owner at the end of a broken link. It reaches no majority of whole copies, so it cannot list keys.
    doubly_faulty: Option<usize>,
    longest_us: u64,
}

impl<'a> ProgressCheck<'a> {
    pub(super) fn new(world: &'a mut World, calls: &'a mut Calls, rng: Rng) -> ProgressCheck<'a> {
        let slot = world.slots_in_use().first().copied().unwrap_or(Slot::FIRST);
        ProgressCheck {
            world,
            calls,
            rng,
            slot,
            tag: tag_of(slot),
            probers: Vec::new(),
            is_single_fault: false,
            doubly_faulty: None,
            longest_us: 0,
        }
    }

    /// Returns the longest wait, and leaves the cluster healed. `is_healthy`: the earlier faults are long over.
    pub(super) fn run(mut self, is_healthy: bool) -> Result<u64, String> {
        // A server that is still stopping would be a second fault.
        for server in 0..self.world.servers.len() {
            if self.world.servers[server].is_stopping() {
                self.world.stop_server(server, Stop::Clean);
                self.world.start_server(server);
            }
        }
        let members = serving(self.world);
        let outage = Outage::any(self.world, self.slot, &members, &mut self.rng);
        self.doubly_faulty = damaged_server(self.world)
            .filter(|it| matches!(outage, Outage::BrokenLink { from, to, .. } if [from, to].contains(it)));
        let during = self.endure(&outage, &members, is_healthy);
        self.doubly_faulty = None;
        self.world.heal();
        let result =
            during.and_then(|()| self.round(&members).map_err(|what| format!("after healing: {what}")));
        self.calls.hang_up();
        result.map(|()| self.longest_us).map_err(|what| format!("{outage:?}: {what}"))
    }

    fn endure(&mut self, outage: &Outage, members: &[usize], is_healthy: bool) -> Result<(), String> {
        let working: Vec<usize> =
            members.iter().copied().filter(|it| !outage.failed().contains(it)).collect();
        self.is_single_fault = is_healthy;
        self.begin_round(&working);
        // These clients leave requests half done.
        self.begin_round(outage.failed());
        let strikes_us = self.world.queue.now_us() + if is_healthy { self.rng.u64(..30_000) } else { 0 };
        self.work_until(strikes_us)?;
        outage.begin(self.world);
        self.probers.retain(|prober| working.contains(&prober.target.server));
        self.work_until(u64::MAX)?;
        self.calls.hang_up();
        let later = match self.rng.u8(..6) {
            0 => {
                self.world.idle = true;
                self.world.run_for(VERDICT_US);
                self.world.idle = false;
                self.round(&working).map_err(|what| format!("seconds later: {what}"))
            }
            1 | 2 => {
                self.is_single_fault = false;
                for &server in &working {
                    self.world
                        .stop_server(server, [Stop::Clean, Stop::Kill, Stop::Power][self.rng.usize(..3)]);
                }
                working.iter().for_each(|server| self.world.start_server(*server));
                self.round(&working).map_err(|what| format!("after a restart of the others: {what}"))
            }
            _ => Ok(()),
        };
        self.is_single_fault = false;
        later
    }

    fn round(&mut self, servers: &[usize]) -> Result<(), String> {
        self.begin_round(servers);
        self.work_until(u64::MAX)
    }

    /// Each kind is sent twice in each keyspace, so a round costs the same in a cluster of any size.
    fn begin_round(&mut self, servers: &[usize]) {
        let since_us = self.world.queue.now_us();
        // In the profiles with namespaces, this is the busiest one.
        for namespace in [None, Namespace::new(1, self.slot.number())] {
            let kinds = KINDS.iter().filter(|kind| namespace.is_some() || **kind != "DBSIZE");
            let mut chores: Vec<Chore> = kinds
                .clone()
                .chain(kinds)
                .map(|kind| Chore::Commands(kind.replace('@', &self.tag)))
                .collect();
            // These keys may have other owners, of which one has failed and another is damaged.
            if namespace.is_none() && damaged_server(self.world).is_none() {
                chores.extend(self.world.busy_keys.iter().cloned().map(Chore::Touch));
            }
            self.rng.shuffle(&mut chores);
            for (at, &server) in servers.iter().enumerate() {
                let target = ProbeTarget {
                    server,
                    namespace,
                    level: self.world.plan.level,
                    slots: (self.slot, self.slot),
                };
                let mut chores = chores.split_off(chores.len() - chores.len() / (servers.len() - at));
                if self.doubly_faulty == Some(server) {
                    chores.retain(|it| !it.is_listing());
                }
                self.probers.push(Prober {
                    target,
                    chores,
                    since_us,
                    call: None,
                    next_try_us: 0,
                    error: None,
                    pages: 0,
                });
            }
        }
    }

    /// Ends earlier if the round does.
    fn work_until(&mut self, until_us: u64) -> Result<(), String> {
        while !self.probers.is_empty() && self.world.queue.now_us() < until_us {
            // A layout change that began with the last fault may remove a server.
            self.probers
                .retain(|it| self.world.record.member(self.world.servers[it.target.server].number).is_some());
            for mut prober in std::mem::take(&mut self.probers) {
                self.tend(&mut prober).map_err(|what| {
                    let ProbeTarget { server, namespace, .. } = prober.target;
                    let Prober { chores, since_us, error, .. } = &prober;
                    format!(
                        "{:?} in {namespace:?} at s{} since {since_us} us {what}: {error:?}",
                        chores.last(),
                        server + 1
                    )
                })?;
                self.probers.extend((!prober.chores.is_empty()).then_some(prober));
            }
            if !self.calls.step(self.world) {
                break;
            }
        }
        Ok(())
    }

    fn tend(&mut self, prober: &mut Prober) -> Result<(), &'static str> {
        let now_us = self.world.queue.now_us();
        self.longest_us = self.longest_us.max(now_us - prober.since_us);
        prober.pages = prober.pages.max(prober.call.map_or(0, |call| self.calls.pages(call)));
        // Beside a large change, the deadline of a try is longer (rule R58).
        let has_large = prober.since_us < self.world.large_change_until_us;
        if now_us
            > prober.since_us + prober.bound_us() + if has_large { LARGE_EXTENSION_MS * 1_000 } else { 0 }
        {
            return Err("has not succeeded");
        }
        if let Some(call) = prober.call {
            let Some(result) = self.result_of(call) else { return Ok(()) };
            prober.call = None;
            prober.error = result.err();
            if prober.error.is_none() {
                prober.chores.pop();
                (prober.since_us, prober.pages) = (now_us, 0);
            } else if self.is_single_fault && prober.target.namespace.is_some() {
                return Err("gets an error");
            } else {
                prober.next_try_us = now_us + AGAIN_US;
            }
        }
        let server = prober.target.server;
        if now_us >= prober.next_try_us && self.world.servers[server].state == ProcessState::Running {
            prober.call = prober.chores.last().map(|chore| match chore {
                Chore::Commands(pipeline) => self.calls.send(self.world, prober.target, pipeline),
                Chore::Touch(key) => {
                    let op = Op::Rmw { change: Change::get().encode() };
                    let request = Request {
                        key: key.clone(),
                        op,
                        level: Level::MAJORITY,
                        timeout_ms: DEFAULT_TIMEOUT_MS,
                    };
                    self.calls.ask(self.world, server, request.slot(), |it| ShardInput::Request(it, request))
                }
            });
        }
        Ok(())
    }

    fn result_of(&mut self, call: u64) -> Option<Result<(), String>> {
        Some(match self.calls.outcomes.remove(&call) {
            Some(Outcome::Changed(_)) => Ok(()),
            Some(other) => Err(format!("{other:?}")),
            None => self.calls.replies.remove(&call)?.into_iter().try_for_each(|it| it.reply.map(drop)),
        })
    }
}
