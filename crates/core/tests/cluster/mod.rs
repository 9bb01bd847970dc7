//! A few shards that talk to each other directly, without delay or loss. Their disks answer when a test says so. This
//! is for tests of single rules; everything else is tested in the simulator.
//!
//! All servers speak the current protocol level unless a test chooses another. Every test also checks the invariants of the shards,
//! and that no request is answered twice.

pub mod kinds;
mod locks;
mod memory;
mod pinned;
mod renames;
mod several;

pub use memory::Memory;

use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    bug::Bug,
    changes::change::{Changed, Conditions, Effect, Entry, Target},
    changes::flush::DatabaseSet,
    changes::transaction::{Duty, SEES_LOCKS},
    local::hints::HintBudget,
    membership::layout_log::LayoutRecord,
    placement::layout::{Addresses, Layout, LayoutSpec, Member},
    protocol::message::{Body, Message},
    protocol::outbox::{Action, Event, Outbox},
    protocol::request::{
        Basis, Detail, FastOutcome, Level, Need, Op, Outcome, ReadAnswer, Request, Ticket, WriteAnswer,
    },
    records::key::{Databases, flush_marker},
    records::slot::Slot,
    records::version::{DigestKey, Token, TokenKey},
    shard::{Capacity, Durability, LinkState, Shard, ShardConfig},
    time::hlc::{Hlc, Now},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

/// A message that is under way: sender, receiver and message.
pub type Sent = (MemberNumber, MemberNumber, Message);

type Input = dyn FnOnce(&mut Shard, Now, &mut Memory, &mut Outbox);

/// One server with one shard.
pub struct Server {
    pub shard: Shard,
    pub store: Memory,
    pub up: bool,
    /// How far its wall clock is ahead of the common one, in milliseconds.
    pub skew_ms: i64,
    /// What the next process gets after a kill.
    config: ShardConfig,
}

/// All servers and the messages between them.
pub struct Cluster {
    pub servers: Vec<Server>,
    pub mono_ms: u64,
    pub queue: VecDeque<Sent>,
    pub replies: BTreeMap<Ticket, Outcome>,
    pub fast_replies: BTreeMap<Ticket, FastOutcome>,
    pub events: Vec<(MemberNumber, Event)>,
    /// The messages of publish and subscribe that have arrived, each with its receiver and its sender.
    pub published: Vec<(u32, u32, clockwise_core::records::slot::Slot, Bytes)>,
    /// The duties that servers were given and have not ended.
    pub duties: Vec<(u32, Duty)>,
    /// Links that lose every message, as (from, to).
    pub cut: Vec<(u32, u32)>,
    /// Which messages the network loses, on all links.
    pub lost: Option<fn(MemberNumber, &Body) -> bool>,
    /// Which servers have reported that they are ready for a change, and for which epochs.
    pub ready: BTreeSet<(u32, u64)>,
    /// All requests that were ever answered.
    answered: BTreeSet<Ticket>,
    /// How often a server has asked a peer for a newer layout.
    pub asked_for_layouts: usize,
    inputs: usize,
    pub next: u64,
}

pub fn layout(epoch: u64, numbers: &[u32], replicas: u8) -> Arc<Layout> {
    let member = |&number: &u32| Member {
        number: MemberNumber(number),
        node: NodeId([number as u8; 20]),
        token_seed: u64::from(number),
        positions: Vec::new(),
        weight: 1,
        dc: "dc".into(),
        rack: "rack".into(),
        addresses: Addresses::default(),
    };
    let spec = LayoutSpec {
        cluster: [7; 16],
        epoch: Epoch(epoch),
        replicas,
        replicas_by_dc: BTreeMap::new(),
        token_key: TokenKey([1; 16]),
        digest_key: DigestKey([2; 16]),
        members: numbers.iter().map(member).collect(),
    };
    Arc::new(Layout::new(spec).expect("valid"))
}

/// The record of a layout as that of a new cluster has it.
fn first(layout: Arc<Layout>) -> Arc<LayoutRecord> {
    Arc::new(LayoutRecord::first(layout))
}

/// Changes for tests: `+` adds a number, `?` sets a value if there is none, `=` only reads. Each returns the value after
/// it. `#` and a text stores the text as a typed value. `@` sets the expiry, or
/// without a number removes it. `&` begins a change of [`several`], `>` one of [`renames`], and [`SEES_LOCKS`] one of [`locks`].
fn apply(change: &Bytes, target: Target<'_>, _: Conditions) -> Changed {
    if let Some(change) = change.strip_prefix(b"&") {
        return several::apply(change, target).unwrap_or_else(|_| Changed::new(Effect::None, Bytes::new()));
    }
    if let Some(change) = change.strip_prefix(b">") {
        return renames::apply(change, Slot::of(target.key));
    }
    if let Some(step) = change.strip_prefix(&[SEES_LOCKS]) {
        return locks::apply(step, target);
    }
    if *change == "~flush" {
        let request = Effect::Set(DatabaseSet::from(Databases::All(None)).to_request());
        let mut changed = Changed::new(Effect::None, Bytes::new());
        changed.others.push((flush_marker(Slot::of(target.key).number()), request));
        return changed;
    }
    if let (Some(at_ms), Some(old)) = (change.strip_prefix(b"@"), target.old) {
        let expires_ms = std::str::from_utf8(at_ms).ok().and_then(|text| text.parse().ok());
        return Changed::new(Effect::Set(Entry { expires_ms, ..old.clone() }), Bytes::new());
    }
    let old = target.old.map(|old| old.bytes.clone());
    let number = |bytes: &[u8]| {
        std::str::from_utf8(bytes).ok().and_then(|text| text.parse::<i64>().ok()).expect("a number")
    };
    let new = match (change[0], &old) {
        (b'+', _) => (number(old.as_deref().unwrap_or(b"0")) + number(&change[1..])).to_string().into(),
        (b'?', None) | (b'#', _) => change.slice(1..),
        // The answer is the change itself, and a retry token keeps all but its first byte.
        (b'!', _) => return Changed { unstored_bytes: 1, ..Changed::new(Effect::None, change.clone()) },
        _ => return Changed::new(Effect::None, old.unwrap_or_default()),
    };
    Changed::new(Effect::Set(Entry::new(new.clone(), None, change[0] == b'#')), new)
}

fn config(number: u32, bug: Bug) -> ShardConfig {
    ShardConfig {
        me: MemberNumber(number),
        incarnation: 1,
        starts: 1,
        shard: 0,
        shards: 1,
        durability: Durability::Sync,
        clock_floor: Hlc::ZERO,
        clock_reserved: Hlc(u64::MAX),
        confirmed: true,
        hints: HintBudget::default(),
        far_bytes_per_s: None,
        // Scenes order the prepare and the accept of a batch by hand. Those in `batches::attached` use the default.
        capacity: Capacity { attached_keys: 0, ..Capacity::default() },
        anti_entropy: false,
        gc: false,
        allows_leases: false,
        apply,
        bug,
    }
}

impl Cluster {
    /// Creates `count` servers with one layout and links between all of them.
    pub fn new(count: u32, replicas: u8, bug: Bug) -> Cluster {
        let numbers: Vec<u32> = (1..=count).collect();
        Cluster::under(&layout(1, &numbers, replicas), count, bug)
    }

    /// Like [`Cluster::new`], with servers that attach batches to their prepare, as by default.
    pub fn attaching(count: u32, replicas: u8, bug: Bug) -> Cluster {
        let mut cluster = Cluster::new(count, replicas, bug);
        cluster.shrink(Capacity::default(), bug);
        cluster
    }

    /// Creates `count` servers under a layout that may lack some of them.
    pub fn under(layout: &Arc<Layout>, count: u32, bug: Bug) -> Cluster {
        let numbers: Vec<u32> = (1..=count).collect();
        let server = |&number: &u32| Server {
            shard: Shard::new(config(number, bug), first(layout.clone())),
            store: Memory::new(),
            up: true,
            skew_ms: 0,
            config: config(number, bug),
        };
        let mut cluster = Cluster {
            servers: numbers.iter().map(server).collect(),
            mono_ms: 0,
            queue: VecDeque::new(),
            replies: BTreeMap::new(),
            fast_replies: BTreeMap::new(),
            events: Vec::new(),
            published: Vec::new(),
            duties: Vec::new(),
            cut: Vec::new(),
            lost: None,
            ready: BTreeSet::new(),
            answered: BTreeSet::new(),
            inputs: 0,
            next: 0,
            asked_for_layouts: 0,
        };
        for a in 1..=count {
            for b in (1..=count).filter(|&b| b != a) {
                cluster.link(a, b, LinkState::Up);
            }
        }
        cluster
    }

    fn now(&self, number: u32) -> Now {
        let skew_ms = self.servers[number as usize - 1].skew_ms;
        let wall_ms = (1_000_000 + self.mono_ms).saturating_add_signed(skew_ms);
        Now { mono_ms: self.mono_ms, wall_ms, machine_ms: wall_ms }
    }

    /// Gives one input to one server.
    pub fn with<T>(
        &mut self,
        number: u32,
        input: impl FnOnce(&mut Shard, Now, &mut Memory, &mut Outbox) -> T,
    ) -> T {
        let now = self.now(number);
        let server = &mut self.servers[number as usize - 1];
        let mut out = Outbox::default();
        let result = input(&mut server.shard, now, &mut server.store, &mut out);
        self.inputs += 1;
        // After every input of a short scene. Scenes with thousands of requests would take quadratic time.
        if self.inputs.is_multiple_of(1 + self.next as usize / 32) {
            server.shard.check_invariants();
        }
        let from = MemberNumber(number);
        let mut newer = Vec::new();
        for send in out.sends {
            for to in send.to {
                self.queue.push_back((from, to, send.message.clone()));
            }
        }
        for (ticket, outcome) in out.replies {
            assert!(self.answered.insert(ticket), "{ticket:?} is answered twice, now with {outcome:?}");
            self.replies.insert(ticket, outcome);
        }
        for (ticket, outcome) in out.fast_replies {
            assert!(self.answered.insert(ticket), "{ticket:?} is answered twice, now with {outcome:?}");
            self.fast_replies.insert(ticket, outcome);
        }
        self.events.extend(out.events.into_iter().map(|event| (from, event)));
        for action in out.actions {
            match action {
                Action::TakeIncarnation(incarnation, _) => {
                    server.config.incarnation = incarnation;
                    server.shard.on_incarnation(incarnation);
                }
                Action::ReserveHlc(reserved) => server.shard.on_hlc_reserved(reserved),
                Action::PeerHasNewer(peer) => newer.push(peer.0),
                Action::Ready(epoch) => {
                    self.ready.insert((number, epoch.0));
                }
                Action::DelayBatch
                | Action::LongSteps(_)
                | Action::LayoutLog(..)
                | Action::Wake(_)
                | Action::Publish(..)
                | Action::Policy(..) => {}
                Action::Run(duty) => self.duties.push((number, duty)),
                Action::PubSub(from, slot, bytes) => self.published.push((number, from.0, slot, bytes)),
            }
        }
        self.asked_for_layouts += newer.len();
        for peer in newer {
            let layout = Arc::clone(self.servers[peer as usize - 1].shard.layout());
            self.install(number, layout);
        }
        result
    }

    /// A server has made a layout durable and uses it.
    pub fn install(&mut self, number: u32, layout: Arc<Layout>) {
        let input: Box<Input> =
            Box::new(move |shard, now, store, out| shard.on_record(first(layout), now, store, out));
        self.with(number, input);
    }

    /// All servers that are up enter the next record of a change.
    pub fn enter(&mut self, record: LayoutRecord) {
        let record = Arc::new(record);
        for number in 1..=self.servers.len() as u32 {
            let next = Arc::clone(&record);
            if self.servers[number as usize - 1].up {
                self.with(number, |shard, now, store, out| shard.on_record(next, now, store, out));
            }
        }
        self.settle();
    }

    /// The record that a server works under.
    pub fn record(&self, number: u32) -> LayoutRecord {
        LayoutRecord::clone(self.servers[number as usize - 1].shard.record())
    }

    /// Like [`Cluster::install`], and as if the server had copied all slots that it gains.
    pub fn install_with_copies(&mut self, number: u32, layout: Arc<Layout>) {
        self.install(number, layout);
        self.with(number, |shard, now, store, out| shard.force_complete(Slot::all(), now, store, out));
        self.settle();
    }

    pub fn link(&mut self, at: u32, peer: u32, state: LinkState) {
        self.with(at, |shard, now, store, out| shard.on_link(MemberNumber(peer), state, now, store, out));
    }

    /// Starts a new process of a server on the same store.
    fn start_process(&mut self, number: u32, config: ShardConfig) {
        let server = &mut self.servers[number as usize - 1];
        let record = server.shard.record().clone();
        server.config = config.clone();
        server.shard = Shard::new(config, record);
        for peer in 1..=self.servers.len() as u32 {
            if peer != number && self.servers[peer as usize - 1].up {
                self.link(number, peer, LinkState::Up);
            }
        }
    }

    /// Restarts all servers. `change` starts from the default settings.
    fn restart_all(&mut self, bug: Bug, change: impl Fn(ShardConfig) -> ShardConfig) {
        for number in 1..=self.servers.len() as u32 {
            self.start_process(number, change(config(number, bug)));
        }
    }

    /// Restarts a server after a clean stop.
    pub fn restart(&mut self, number: u32) {
        let config = ShardConfig { starts: 2, ..config(number, Bug::None) };
        self.start_process(number, config);
    }

    /// Restarts a server that knows how far its clock had come, and so what it may have forgotten.
    pub fn restart_with_clock_floor(&mut self, number: u32) {
        let clock_floor = Hlc::from_wall_ms(self.now(number).wall_ms + 1);
        self.start_process(number, ShardConfig { starts: 2, clock_floor, ..config(number, Bug::None) });
    }

    /// Restarts a server with the same settings, in its next incarnation.
    pub fn kill_and_restart(&mut self, number: u32) {
        let clock_floor = Hlc::from_wall_ms(self.now(number).wall_ms + 1);
        let Server { store, config, .. } = &mut self.servers[number as usize - 1];
        (store.jobs, store.durable) = (VecDeque::new(), store.last);
        let config = ShardConfig {
            starts: config.starts + 1,
            incarnation: config.incarnation + 1,
            clock_floor,
            ..*config
        };
        self.start_process(number, config);
    }

    /// Restarts all servers with changed settings.
    pub fn reconfigure(&mut self, change: impl Fn(&mut ShardConfig)) {
        for number in 1..=self.servers.len() as u32 {
            let mut config = self.servers[number as usize - 1].config.clone();
            change(&mut config);
            self.start_process(number, config);
        }
    }

    /// Restarts a server that has this record on its disk.
    pub fn restart_under(&mut self, number: u32, record: LayoutRecord) {
        let server = &mut self.servers[number as usize - 1];
        server.shard = Shard::new(config(number, Bug::None), Arc::new(record));
        self.restart(number);
    }

    /// Restarts a server whose new process is not confirmed yet.
    pub fn restart_unconfirmed(&mut self, number: u32) {
        let config = ShardConfig { starts: 2, confirmed: false, ..config(number, Bug::None) };
        self.start_process(number, config);
    }

    /// Restarts a server that acknowledges writes before they are synced.
    pub fn sync_periodically(&mut self, number: u32, bug: Bug) {
        self.start_process(number, ShardConfig { durability: Durability::Periodic, ..config(number, bug) });
    }

    /// Starts a server that was stopped, with an injected bug.
    pub fn start_again(&mut self, number: u32, bug: Bug) {
        self.servers[number as usize - 1].up = true;
        self.start_process(number, ShardConfig { starts: 2, clock_floor: Hlc(1), ..config(number, bug) });
        for at in (1..=self.servers.len() as u32).filter(|at| *at != number) {
            self.link(at, number, LinkState::Up);
        }
    }

    /// Restarts all servers with anti-entropy switched on.
    pub fn exchange(&mut self, bug: Bug) {
        self.restart_all(bug, |base| ShardConfig { anti_entropy: true, ..base });
    }

    /// Restarts all servers with anti-entropy and a limit for what they fetch from other data centres.
    pub fn exchange_with_limit(&mut self, far_bytes_per_s: Option<u64>) {
        self.restart_all(Bug::None, |base| ShardConfig { anti_entropy: true, far_bytes_per_s, ..base });
    }

    /// Restarts all servers with anti-entropy and collection switched on.
    pub fn collect(&mut self, bug: Bug) {
        self.restart_all(bug, |base| ShardConfig { anti_entropy: true, gc: true, ..base });
    }

    /// Like [`Cluster::collect`], with another size from which a slot is large.
    pub fn collect_large(&mut self, large_slot_keys: u64, bug: Bug) {
        let capacity = Capacity { large_slot_keys, ..Capacity::default() };
        self.restart_all(bug, |base| ShardConfig { anti_entropy: true, gc: true, capacity, ..base });
    }

    /// Like [`Cluster::collect`], under an incarnation that no server has had.
    pub fn collect_as(&mut self, incarnation: u32) {
        self.restart_all(Bug::None, |base| ShardConfig { incarnation, anti_entropy: true, gc: true, ..base });
    }

    /// Like [`Cluster::pass`], with disks that answer every lookup.
    pub fn pass_with_disks(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.pass(10);
            self.settle_with_disks();
        }
    }

    /// Like [`Cluster::pass_with_disks`]. Returns the duties of that time, each of which ends at once without success.
    pub fn pass_with_duties(&mut self, ms: u64) -> Vec<(u32, Duty)> {
        let mut all = Vec::new();
        for _ in 0..ms / 10 {
            self.pass_with_disks(10);
            for (at, duty) in std::mem::take(&mut self.duties) {
                all.push((at, duty.clone()));
                self.with(at, |shard, now, store, out| shard.on_duty_done(duty, Vec::new(), now, store, out));
            }
        }
        all
    }

    /// Gives another budget for hints to a server that has not done anything yet.
    pub fn budget(&mut self, number: u32, hints: HintBudget) {
        let config = ShardConfig { hints, ..config(number, Bug::None) };
        self.start_process(number, config);
    }

    /// Gives other sizes to the tables of all servers, which have not done anything yet.
    pub fn shrink(&mut self, capacity: Capacity, bug: Bug) {
        self.restart_all(bug, |base| ShardConfig { capacity, ..base });
    }

    /// Stops a server. Its links go down at all others.
    pub fn stop(&mut self, number: u32) {
        self.servers[number as usize - 1].up = false;
        for at in 1..=self.servers.len() as u32 {
            if at != number {
                self.link(at, number, LinkState::Down);
            }
        }
    }

    /// Delivers all messages that are under way.
    pub fn settle(&mut self) {
        while !self.queue.is_empty() {
            self.deliver();
        }
    }

    /// Delivers the oldest message.
    pub fn deliver(&mut self) {
        let Some((from, to, message)) = self.queue.pop_front() else { return };
        let reachable = self.servers[to.0 as usize - 1].up && self.servers[from.0 as usize - 1].up;
        let reachable = reachable && !self.lost.is_some_and(|lost| lost(to, &message.body));
        if reachable && !self.cut.contains(&(from.0, to.0)) {
            self.with(to.0, |shard, now, store, out| shard.on_message(from, message, now, store, out));
        }
    }

    /// Takes messages that are under way out of the queue, so that a test can deliver them later or never.
    pub fn hold(&mut self, wanted: impl Fn(&Body) -> bool) -> Vec<Sent> {
        let sent = self.queue.drain(..);
        let (held, rest): (VecDeque<_>, VecDeque<_>) = sent.partition(|(.., message)| wanted(&message.body));
        self.queue = rest;
        held.into()
    }

    /// Lets the disk of a server answer its oldest open lookup. False if there is none.
    pub fn load(&mut self, number: u32) -> bool {
        let Some(loaded) = self.servers[number as usize - 1].store.jobs.pop_front() else { return false };
        self.with(number, |shard, now, store, out| shard.on_loaded(loaded, now, store, out));
        true
    }

    /// Like [`Cluster::settle`], with the disk of one server answering every lookup.
    pub fn settle_with_disk(&mut self, number: u32) {
        self.settle();
        while self.load(number) {
            self.settle();
        }
    }

    /// Like [`Cluster::settle`], with all disks answering every lookup.
    pub fn settle_with_disks(&mut self) {
        self.settle();
        while (1..=self.servers.len() as u32).any(|number| self.load(number)) {
            self.settle();
        }
    }

    /// Lets time pass at all servers, in steps of 10 ms.
    pub fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 10 {
            self.mono_ms += 10;
            self.tick();
        }
    }

    /// Lets 10 ms pass. Only one server notices that.
    pub fn tick_alone(&mut self, number: u32) {
        self.mono_ms += 10;
        self.with(number, |shard, now, store, out| shard.on_tick(now, store, out));
    }

    /// All servers that run tick now.
    pub fn tick(&mut self) {
        for number in 1..=self.servers.len() as u32 {
            if self.servers[number as usize - 1].up {
                self.with(number, |shard, now, store, out| shard.on_tick(now, store, out));
            }
        }
        self.settle();
    }

    /// Starts a request.
    pub fn begin(&mut self, at: u32, key: &str, op: Op, level: Level) -> Ticket {
        self.begin_for(Detail::Full, at, key, op, level)
    }

    pub fn begin_for(&mut self, detail: Detail, at: u32, key: &str, op: Op, level: Level) -> Ticket {
        self.next += 1;
        let ticket = Ticket(self.next);
        let request = Request { key: Bytes::copy_from_slice(key.as_bytes()), op, level, timeout_ms: 5_000 };
        self.with(at, |shard, now, store, out| {
            shard.on_request((ticket, detail), request.slot(), request, now, store, out)
        });
        ticket
    }

    /// Runs a request until it is answered.
    pub fn run(&mut self, at: u32, key: &str, op: Op, level: Level) -> Outcome {
        let ticket = self.begin(at, key, op, level);
        self.settle();
        if !self.replies.contains_key(&ticket) {
            self.pass(6_000);
        }
        self.replies.remove(&ticket).expect("every request ends")
    }

    pub fn set(&mut self, at: u32, key: &str, value: &str, basis: Basis, level: Level) -> WriteAnswer {
        let value = Bytes::copy_from_slice(value.as_bytes());
        match self.run(at, key, Op::Set { basis, value, expires_ms: None }, level) {
            Outcome::Written(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    pub fn get(&mut self, at: u32, key: &str, level: Level) -> ReadAnswer {
        match self.run(at, key, Op::Get, level) {
            Outcome::Read(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    /// Reads the plain value.
    pub fn value(&mut self, at: u32, key: &str, level: Level) -> Option<String> {
        let record = self.get(at, key, level).record;
        let version = record.plain(u64::MAX / 2)?;
        match &version.value {
            clockwise_core::records::version::Value::Bytes(bytes) => {
                Some(String::from_utf8_lossy(bytes).into_owned())
            }
            clockwise_core::records::version::Value::Freed => None,
        }
    }
}

pub const fn level(count: u8, strict: bool) -> Level {
    Level { need: Need::Count(count), strict }
}

/// A `SET` without expiry.
pub fn plain(value: &str) -> Op {
    Op::Set { basis: Basis::Plain, value: Bytes::copy_from_slice(value.as_bytes()), expires_ms: None }
}

pub const BLIND: Basis = Basis::Causal(Token::EMPTY);
