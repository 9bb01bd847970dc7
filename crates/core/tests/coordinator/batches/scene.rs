//! A cluster in which every server owns the keys `{k}x`, `{k}y` and `{k}z`, and proposes the changes of its own clients. Time passes and
//! messages arrive only where a test says so.

use crate::{
    cluster::{Cluster, Sent},
    paxos::change,
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    placement::layout::{MapRow, RoutingMap},
    protocol::message::{BatchRequest, Body, Purpose},
    protocol::request::{Basis, Detail, Level, Op, Outcome, Request, Ticket},
    records::slot::Slot,
    shard::{Capacity, LinkState},
};
use std::sync::Arc;

pub const A: u32 = 1;
pub const B: u32 = 2;
pub const C: u32 = 3;
pub const D: u32 = 4;
pub const E: u32 = 5;
pub const ALL: [u32; 3] = [A, B, C];

/// The kinds of messages that scenes tell apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Prepare,
    Settle,
    Accept,
    Commit,
    Release,
    Answer,
    Other,
}

fn step_of(body: &Body) -> Step {
    match body {
        Body::Batch { request, .. } => match &**request {
            BatchRequest::Ask(question) if matches!(question.purpose, Purpose::Settle { .. }) => Step::Settle,
            BatchRequest::Ask(question) if matches!(question.purpose, Purpose::Prepare { .. }) => {
                Step::Prepare
            }
            BatchRequest::Ask(_) | BatchRequest::Check(_) | BatchRequest::Reserve { .. } => Step::Other,
            BatchRequest::Accept(_) | BatchRequest::Offer { .. } => Step::Accept,
            BatchRequest::Commit { .. } | BatchRequest::Decided { .. } => Step::Commit,
            BatchRequest::Release { .. } => Step::Release,
        },
        Body::Attached { .. } => Step::Accept,
        Body::BatchAck { .. } => Step::Answer,
        _ => Step::Other,
    }
}

pub struct BatchScene {
    pub cluster: Cluster,
    /// The messages that have not arrived.
    pub late: Vec<Sent>,
}

impl BatchScene {
    pub fn new(owners: u8, bug: Bug) -> BatchScene {
        BatchScene::of(Cluster::new(owners.into(), owners, bug))
    }

    pub fn with(capacity: Capacity, bug: Bug) -> BatchScene {
        let mut cluster = Cluster::new(3, 3, bug);
        cluster.shrink(capacity, bug);
        BatchScene::of(cluster)
    }

    pub fn of(cluster: Cluster) -> BatchScene {
        let mut scene = BatchScene { cluster, late: Vec::new() };
        scene.let_all_propose();
        scene.cluster.pass_with_disks(4_000);
        scene
    }

    pub fn let_all_propose(&mut self) {
        for (server, number) in self.cluster.servers.iter_mut().zip(1..) {
            let last = Slot::all().last().expect("a slot");
            let rows = vec![MapRow { first: Slot::FIRST, last, master: MemberNumber(number) }];
            server.shard.set_routing_map(Some(Arc::new(RoutingMap { rows, owned_slots: 0 })));
        }
    }

    /// Begins a change, in the notation of `cluster::several`. Its first letter names the key of the request.
    pub fn begin(&mut self, at: u32, text: &str) -> Ticket {
        self.cluster.mono_ms += 1;
        let key = format!("{{k}}{}", text[1..2].to_lowercase());
        self.cluster.begin(at, &key, change(&format!("&{text}")), Level::SLOPPY)
    }

    /// Begins a strict `GET` that does not ask the servers in `without`. Returns its requests too, which do not arrive by themselves.
    pub fn begin_get(&mut self, at: u32, key: &str, without: &[u32]) -> (Ticket, Vec<Sent>) {
        without.iter().for_each(|peer| self.cluster.link(at, *peer, LinkState::Down));
        let ticket = self.cluster.begin(at, key, Op::Get, Level::MAJORITY);
        without.iter().for_each(|peer| self.cluster.link(at, *peer, LinkState::Up));
        (ticket, self.cluster.hold(|_| true))
    }

    /// A plain write among some servers, through the first of them.
    pub fn write(&mut self, servers: &[u32], key: &str, value: Option<&'static str>) {
        self.cluster.mono_ms += 1;
        let set =
            |value: &'static str| Op::Set { basis: Basis::Plain, value: value.into(), expires_ms: None };
        let op = value.map_or(Op::Delete { basis: Basis::Plain }, set);
        // A majority would decide a delete.
        let level = if value.is_some() { Level::SLOPPY } else { crate::cluster::level(1, false) };
        let ticket = self.cluster.begin(servers[0], key, op, level);
        self.reply(ticket, servers);
    }

    /// A strict `GET` of any stored key among some servers, through the first of them.
    pub fn get(&mut self, servers: &[u32], key: impl Into<Bytes>) -> String {
        self.request(servers, key, Op::Get)
    }

    /// Like [`BatchScene::get`], for any operation.
    pub fn request(&mut self, servers: &[u32], key: impl Into<Bytes>, op: Op) -> String {
        let request = Request { key: key.into(), op, level: Level::MAJORITY, timeout_ms: 5_000 };
        self.cluster.mono_ms += 1;
        let ticket = Ticket(!Ticket::FLAGS - self.cluster.mono_ms);
        self.cluster.with(servers[0], |shard, now, store, out| {
            shard.on_request((ticket, Detail::Full), request.slot(), request, now, store, out)
        });
        self.reply(ticket, servers)
    }

    /// Delivers the messages among some servers, except those of some kinds.
    pub fn talk(&mut self, servers: &[u32], except: &[Step]) {
        while let Some((from, to, message)) = self.cluster.queue.front() {
            if servers.contains(&from.0)
                && servers.contains(&to.0)
                && !except.contains(&step_of(&message.body))
            {
                self.cluster.deliver();
            } else {
                self.late.extend(self.cluster.queue.pop_front());
            }
        }
    }

    /// Puts the late messages of one kind for some servers under way again.
    pub fn resend(&mut self, step: Step, to: &[u32]) {
        let is_meant = |sent: &mut Sent| to.contains(&sent.1.0) && step_of(&sent.2.body) == step;
        self.cluster.queue.extend(self.late.extract_if(.., is_meant));
    }

    /// Lets 10 ms pass. Only the servers in `awake` notice that.
    pub fn tick(&mut self, awake: &[u32]) {
        self.cluster.mono_ms += 10;
        for server in awake {
            self.cluster.with(*server, |shard, now, store, out| shard.on_tick(now, store, out));
            while self.cluster.load(*server) {}
        }
    }

    /// Lets time pass at some servers, which talk to each other.
    pub fn pass(&mut self, ms: u64, servers: &[u32], except: &[Step]) {
        for _ in 0..ms / 10 {
            self.tick(servers);
            self.talk(servers, except);
        }
    }

    /// Lets time pass at one server until it begins to settle what it holds.
    pub fn await_settling(&mut self, server: u32) {
        let until_ms = self.cluster.mono_ms + 20_000;
        while !self.cluster.queue.iter().any(|sent| step_of(&sent.2.body) == Step::Settle) {
            assert!(self.cluster.mono_ms < until_ms, "s{server} settles nothing");
            self.talk(&[], &[]);
            self.tick(&[server]);
        }
    }

    /// Lets some servers work until a request ends. Returns its answer, or the value that it has read.
    pub fn reply(&mut self, ticket: Ticket, servers: &[u32]) -> String {
        self.talk(servers, &[]);
        while !self.cluster.replies.contains_key(&ticket) {
            self.pass(10, servers, &[]);
        }
        match &self.cluster.replies[&ticket] {
            Outcome::Changed(answer) => String::from_utf8_lossy(&answer.reply).into_owned(),
            Outcome::Read(read) => crate::values(&read.record).concat(),
            Outcome::Written(_) => String::new(),
            other => panic!("{other:?}"),
        }
    }

    /// Runs a change among some servers, through the first of them.
    pub fn run(&mut self, servers: &[u32], text: &str) -> String {
        let ticket = self.begin(servers[0], text);
        self.reply(ticket, servers)
    }

    /// The first server has a batch decided by these servers, and answers it. Only that server enters the writes.
    pub fn decide(&mut self, servers: &[u32], text: &str) {
        let ticket = self.begin(servers[0], text);
        self.talk(servers, &[Step::Commit]);
        assert!(
            matches!(self.cluster.replies.get(&ticket), Some(Outcome::Changed(_))),
            "the batch is answered"
        );
    }

    /// A server proposes a batch that only it accepts. Its client gives up.
    pub fn leave_open(&mut self, at: u32, text: &str) {
        self.begin(at, text);
        self.talk(&ALL, &[Step::Accept]);
        self.late.clear();
        self.cluster.mono_ms += 6_000;
        self.reset_links(at);
        self.talk(&[], &[]);
        assert!(self.holds(at));
    }

    /// The links of a server break and come back, so that it gives up its rounds.
    pub fn reset_links(&mut self, at: u32) {
        self.tick(&[at]);
        self.cluster.hold(|body| step_of(body) == Step::Accept);
        for peer in ALL.into_iter().filter(|peer| *peer != at) {
            self.cluster.link(at, peer, LinkState::Down);
            self.cluster.link(at, peer, LinkState::Up);
        }
    }

    /// Whether a server holds a proposal.
    pub fn holds(&self, server: u32) -> bool {
        self.cluster.servers[server as usize - 1].shard.stats().proposals > 0
    }

    /// The values of x and y when nothing is held any more.
    pub fn end(&mut self) -> String {
        self.pass(10_000, &ALL, &[]);
        assert!(!ALL.iter().any(|server| self.holds(*server)));
        self.run(&ALL, "0xy")
    }
}
