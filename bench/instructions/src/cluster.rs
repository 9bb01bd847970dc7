//! Servers with three replicas of each key, and the bytes between them.

use crate::{namespace::Senders, server::Server};
use anyhow::{Result, anyhow};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    membership::layout_log::LayoutRecord,
    placement::layout::{Addresses, Layout, LayoutSpec, Member},
    protocol::request::Level,
    records::slot::Slot,
    records::version::{DigestKey, TokenKey},
    time::hlc::Now,
};
use std::{collections::BTreeMap, sync::Arc};

/// Time between two ticks of a shard, in milliseconds.
const TICK_MS: u64 = 10;
/// How long the servers run before the first request, in milliseconds. After a start, requests take the slow path.
const STARTING_MS: u64 = 5_000;

/// The servers and their time.
pub struct Cluster {
    servers: Vec<Server>,
    record: Arc<LayoutRecord>,
    now_ms: u64,
}

/// The member with this number, from 1 on.
pub fn member(number: u32) -> Member {
    Member {
        number: MemberNumber(number),
        node: NodeId([number as u8; 20]),
        token_seed: u64::from(number),
        positions: Vec::new(),
        weight: 1,
        dc: "dc".into(),
        rack: "rack".into(),
        addresses: Addresses::default(),
    }
}

/// A first layout with up to three replicas.
pub fn layout(members: Vec<Member>) -> Result<Layout> {
    let spec = LayoutSpec {
        cluster: [7; 16],
        epoch: Epoch(1),
        replicas: members.len().min(3) as u8,
        replicas_by_dc: BTreeMap::new(),
        token_key: TokenKey([1; 16]),
        digest_key: DigestKey([2; 16]),
        members,
    };
    Layout::new(spec).map_err(|error| anyhow!("{error:?}"))
}

impl Cluster {
    /// Starts the servers and waits until they take the fast path.
    pub fn new(servers: u32, senders: Option<Senders>) -> Result<Cluster> {
        let record = Arc::new(LayoutRecord::first(Arc::new(layout((1..=servers).map(member).collect())?)));
        let servers =
            (0..servers as usize).map(|at| Server::new(at, &record, senders)).collect::<Result<_>>()?;
        let mut cluster = Cluster { servers, record, now_ms: 0 };
        let now = cluster.now();
        cluster.servers.iter_mut().for_each(|server| server.connect(now));
        (0..STARTING_MS / TICK_MS).for_each(|_| cluster.tick());
        Ok(cluster)
    }

    /// Whether the first server owns the key.
    pub fn first_owns(&self, key: &str) -> bool {
        self.record.layout().owners(Slot::of(key.as_bytes())).contains(&MemberNumber(1))
    }

    fn now(&self) -> Now {
        let wall_ms = 1_700_000_000_000 + self.now_ms;
        Now { mono_ms: self.now_ms, wall_ms, machine_ms: wall_ms }
    }

    /// Lets time pass until the next tick.
    fn tick(&mut self) {
        self.now_ms = (self.now_ms / TICK_MS + 1) * TICK_MS;
        let now = self.now();
        self.servers.iter_mut().for_each(|server| server.tick(now));
        self.settle(0, now);
    }

    /// See [`Server::move_to_tables`].
    pub fn move_to_tables(&mut self) {
        self.servers.iter_mut().for_each(Server::move_to_tables);
    }

    /// Serves the requests of a client of one server. Returns the replies.
    pub fn serve(&mut self, at: usize, input: &[u8], level: Level) -> Vec<u8> {
        self.tick();
        let now = self.now();
        self.servers[at].requests(input, level, now);
        self.settle(at, now);
        self.servers[at].take_replies()
    }

    /// Like [`Cluster::serve`], while callgrind counts. Ticks do not count: how many there are for a request depends on
    /// the load.
    pub fn measured_requests(&mut self, at: usize, input: &[u8], level: Level) -> Vec<u8> {
        self.tick();
        let now = self.now();
        counted(self, at, input, level, now);
        self.servers[at].take_replies()
    }

    /// Delivers messages until none is left. `at` is the server that coordinates.
    fn settle(&mut self, at: usize, now: Now) {
        loop {
            let mut moved = false;
            for from in 0..self.servers.len() {
                for to in (0..self.servers.len()).filter(|to| *to != from) {
                    let Ok([sender, receiver]) = self.servers.get_disjoint_mut([from, to]) else { continue };
                    let bytes = sender.output(to);
                    if bytes.is_empty() {
                        continue;
                    }
                    moved = true;
                    match to == at {
                        true => receiver.messages(from, bytes, now),
                        false => receiver.replicate(from, bytes, now),
                    }
                    bytes.clear();
                }
            }
            if !moved {
                return;
            }
        }
    }
}

/// The name by which callgrind knows when to count.
#[inline(never)]
fn counted(cluster: &mut Cluster, at: usize, input: &[u8], level: Level, now: Now) {
    cluster.servers[at].requests(input, level, now);
    cluster.settle(at, now);
}
