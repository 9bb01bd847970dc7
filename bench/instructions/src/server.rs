//! One server with one shard. It does what the crate `server` does between a socket and `core`, as far as that takes no
//! system call: it parses commands and messages, carries out the effects of each batch together, and writes replies.

use crate::namespace::{NamespaceClients, Senders};
use anyhow::{Result, anyhow};
use bytes::{Buf, Bytes, BytesMut};
use clockwise_commands::{Call, ChangeResult, Command, apply, no_scripts};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    local::hints::HintBudget,
    membership::layout_log::LayoutRecord,
    placement::layout::RoutingMap,
    protocol::outbox::{Outbox, Send},
    protocol::request::{Basis, Detail, FastKind, Level, Op, Outcome, Request, Ticket},
    records::{slot::Slot, version::Value},
    shard::{Durability, LinkState, Shard, ShardConfig},
    time::hlc::{Hlc, Now},
};
use clockwise_store::{Engine, Options, SimDisk, open};
use clockwise_wire::{
    peer::{BatchWriter, Frame, FrameParser, batchable, cluster_tag, encode_frame},
    resp::{Protocol, ReplyWriter, RequestParser, peek_keys},
};
use std::sync::Arc;

/// So large that nothing is flushed.
const MEMTABLE_BYTES: usize = 256 << 20;

/// The cache of a server whose keys are in tables. It has space for about a third of them.
const COLD_CACHE_BYTES: usize = 256 << 10;

/// A shard with its storage engine, its links to the other servers and one client connection.
pub struct Server {
    at: usize,
    shard: Shard,
    engine: Engine,
    disk: SimDisk,
    out: Outbox,
    cluster_tag: u64,
    /// For each server the bytes that wait to be sent to it, and what is known of those that it has sent.
    links: Vec<Link>,
    commands: RequestParser,
    input: BytesMut,
    replies: Vec<u8>,
    tickets: u64,
    namespace: Option<NamespaceClients>,
}

struct Link {
    output: Vec<u8>,
    batch: BatchWriter,
    input: BytesMut,
    frames: FrameParser,
}

fn config(at: usize) -> ShardConfig {
    ShardConfig {
        me: member(at),
        incarnation: 1,
        starts: 1,
        shard: 0,
        shards: 1,
        // There is no disk: a batch for the log counts as written immediately, as with periodic durability.
        durability: Durability::Sync,
        clock_floor: Hlc::ZERO,
        clock_reserved: Hlc(u64::MAX),
        confirmed: true,
        hints: HintBudget::default(),
        far_bytes_per_s: None,
        capacity: Default::default(),
        anti_entropy: false,
        gc: false,
        allows_leases: false,
        apply: |change, old, conditions| apply(change, old, conditions, no_scripts),
        bug: Bug::None,
    }
}

fn member(at: usize) -> MemberNumber {
    MemberNumber(at as u32 + 1)
}

impl Server {
    /// Server `at` of the layout. With `senders`, its clients are in a namespace.
    pub fn new(at: usize, record: &Arc<LayoutRecord>, senders: Option<Senders>) -> Result<Server> {
        let options = Options { memtable_bytes: MEMTABLE_BYTES, hash_seed: 1, ..Options::default() };
        let disk = SimDisk::new(1);
        let mut opened = open(Arc::new(disk.clone()), options)?;
        let engine = opened.engines.pop().ok_or_else(|| anyhow!("there is no shard"))?;
        let cluster_tag = cluster_tag(&record.layout().spec().cluster);
        let link = |_| Link {
            output: Vec::new(),
            batch: BatchWriter::default(),
            input: BytesMut::new(),
            frames: FrameParser::new(cluster_tag),
        };
        let mut shard = Shard::new(config(at), Arc::clone(record));
        // As a server sets them when all servers are up and of this version.
        shard.set_routing_map(Arc::new(RoutingMap::new(record.layout(), "dc", &|_| true)));
        Ok(Server {
            at,
            shard,
            engine,
            disk,
            out: Outbox::default(),
            cluster_tag,
            links: (0..record.layout().spec().members.len()).map(link).collect(),
            commands: RequestParser::new(true),
            input: BytesMut::new(),
            replies: Vec::new(),
            tickets: 0,
            namespace: senders.map(|it| NamespaceClients::new(it, at)),
        })
    }

    /// The links to the other servers are up.
    pub fn connect(&mut self, now: Now) {
        for peer in (0..self.links.len()).filter(|peer| *peer != self.at) {
            self.shard.on_link(member(peer), LinkState::Up, now, &mut self.engine, &mut self.out);
        }
    }

    /// Writes all records to tables, which stay in the page cache, and shrinks the cache.
    pub fn move_to_tables(&mut self) {
        self.disk.set_page_cache(100);
        self.engine.freeze_all();
        let mut jobs = Vec::new();
        self.engine.take_jobs(&mut jobs);
        while let Some(job) = jobs.pop() {
            self.engine.on_job_done(job.run(&self.disk), &mut Vec::new());
            self.engine.take_jobs(&mut jobs);
        }
        self.engine.set_cache_bytes(self.engine.stats().index_bytes as usize + COLD_CACHE_BYTES);
    }

    /// Time passed.
    pub fn tick(&mut self, now: Now) {
        self.engine.end_step();
        self.shard.on_tick(now, &mut self.engine, &mut self.out);
        self.flush(now);
    }

    /// Commands of a client have arrived.
    pub fn requests(&mut self, bytes: &[u8], level: Level, now: Now) {
        self.input.extend_from_slice(bytes);
        if let Some(clients) = &mut self.namespace {
            let commands = Vec::from_iter(std::iter::from_fn(|| self.commands.next(&mut self.input).ok()?));
            for (ticket, request) in clients.start(&commands, now.wall_ms) {
                self.shard.on_request(
                    (ticket, Detail::Full),
                    request.slot(),
                    request,
                    now,
                    &mut self.engine,
                    &mut self.out,
                );
            }
            return self.flush(now);
        }
        peek_keys(bytes).for_each(|(key, changes)| self.engine.expect(Slot::of(key), key, changes));
        loop {
            if self.answer_get(level, now).is_some() {
                continue;
            }
            let Ok(Some(arguments)) = self.commands.next(&mut self.input) else { break };
            match Call::parse(&arguments).map(|call| call.command) {
                Ok(Command::Set { key, value, expiry }) => {
                    let expires_ms = expiry.map(|expiry| expiry.at_ms(now.wall_ms));
                    self.request(key, Op::Set { basis: Basis::Plain, value, expires_ms }, level, now);
                }
                Ok(Command::Modify { key, change }) => {
                    self.request(key, Op::Rmw { change: change.encode() }, level, now);
                }
                Ok(Command::Get { key }) => self.request(key, Op::Get, level, now),
                _ => self.writer().error("ERR no such command here"),
            }
        }
        self.flush(now);
    }

    /// Answers the next command if it is a `GET` that needs no other server.
    fn answer_get(&mut self, level: Level, now: Now) -> Option<()> {
        let (key, length) =
            self.commands.peek_get(&self.input).filter(|_| level.need.of(self.links.len()) == 1)?;
        let value =
            self.shard.value_from_memory(Slot::of(key), key, level, now, &mut self.engine, &mut self.out)?;
        self.writer().optional(value.as_deref());
        self.input.advance(length);
        Some(())
    }

    fn request(&mut self, key: Bytes, op: Op, level: Level, now: Now) {
        self.tickets += 1;
        let detail = if matches!(op, Op::Rmw { .. }) { Detail::Full } else { Detail::ValueOnly };
        let request = Request { key, op, level, timeout_ms: 1_500 };
        self.shard.on_request(
            (Ticket(self.tickets), detail),
            request.slot(),
            request,
            now,
            &mut self.engine,
            &mut self.out,
        );
    }

    /// Messages have arrived at a server that does not coordinate. Callgrind tells what it does apart by the name of
    /// this function, which must therefore not end with a jump to the next one.
    #[inline(never)]
    pub fn replicate(&mut self, from: usize, bytes: &[u8], now: Now) {
        self.messages(from, bytes, now);
        std::hint::black_box(());
    }

    /// Messages have arrived.
    #[inline(never)]
    pub fn messages(&mut self, from: usize, bytes: &[u8], now: Now) {
        let link = &mut self.links[from];
        link.input.extend_from_slice(bytes);
        while let Ok(Some(frame)) = link.frames.next(&mut link.input) {
            let message = match frame {
                Frame::One(message) => message,
                Frame::Proofs(_) | Frame::Fragment(_) => continue,
                Frame::Batch(batch) => {
                    let mut messages = Vec::with_capacity(32);
                    for message in batch.messages().flatten() {
                        if let Some((key, changes)) = message.looks_up() {
                            self.engine.expect(message.slot, key, changes);
                        }
                        messages.push(message);
                    }
                    self.shard.on_batch(member(from), &messages, now, &mut self.engine, &mut self.out);
                    continue;
                }
            };
            if let (Some(slot), Some((key, changes))) = (message.slot, message.looks_up()) {
                self.engine.expect(slot, key, changes);
            }
            self.shard.on_message(member(from), message, now, &mut self.engine, &mut self.out);
        }
        self.flush(now);
    }

    /// The bytes for another server.
    pub fn output(&mut self, to: usize) -> &mut Vec<u8> {
        &mut self.links[to].output
    }

    /// The replies to the client, in the order in which they were ready.
    pub fn take_replies(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.replies)
    }

    /// Carries out all effects, like the flush of a shard.
    fn flush(&mut self, now: Now) {
        loop {
            if self.out.is_empty()
                && let Some(batch) = self.engine.take_batch()
            {
                self.engine.on_durable(batch.last());
                self.shard.on_durable(now, &mut self.engine, &mut self.out);
            }
            if self.out.is_empty() {
                self.links.iter_mut().for_each(|link| link.batch.close(&mut link.output));
                return;
            }
            let mut sends = std::mem::take(&mut self.out.sends);
            for Send { to, message } in &sends {
                for to in to {
                    let Link { batch, output, .. } = &mut self.links[to.0 as usize - 1];
                    if let Some(message) = batchable(message) {
                        batch.push(&message, self.cluster_tag, output);
                    } else {
                        batch.close(output);
                        encode_frame(message, self.cluster_tag, output).expect("no message here is long");
                    }
                }
            }
            sends.clear();
            self.out.sends = sends;
            let mut replies = std::mem::take(&mut self.out.replies);
            match &mut self.namespace {
                Some(clients) => replies.drain(..).for_each(|(ticket, outcome)| {
                    clients.finish(ticket, outcome, now.wall_ms, &mut self.replies)
                }),
                None => replies.drain(..).for_each(|(_, outcome)| self.reply(&outcome, now)),
            }
            self.out.replies = replies;
            for (_, outcome) in self.out.fast_replies.drain(..) {
                let mut writer = ReplyWriter::new(&mut self.replies, Protocol::Resp2);
                match outcome.kind {
                    FastKind::Written => writer.ok(),
                    FastKind::Read(_) | FastKind::Typed => writer.optional(outcome.into_value().as_deref()),
                }
            }
            self.out.actions.clear();
            self.out.events.clear();
        }
    }

    fn writer(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(&mut self.replies, Protocol::Resp2)
    }

    fn reply(&mut self, outcome: &Outcome, now: Now) {
        match outcome {
            Outcome::Written(_) => self.writer().ok(),
            Outcome::Changed(answer) => match ChangeResult::decode(&answer.reply) {
                Some(result) => result.write(&mut self.writer()),
                None => self.writer().error("ERR a change has no answer"),
            },
            Outcome::Read(answer) => {
                let value = answer.record.plain(now.wall_ms).map(|version| &version.value);
                let bytes = value
                    .and_then(|value| if let Value::Bytes(bytes) = value { Some(&bytes[..]) } else { None });
                self.writer().optional(bytes);
            }
            other => self.writer().error(&format!("ERR {other:?}")),
        }
    }
}
