//! The thread that runs the server's [`Keeper`]: it turns events into inputs, and carries out the effects.
//!
//! The thread never waits for the disk or the network. The control thread stores the copy, and shard 0 sends the messages
//! and the requests for the policy's key.

use crate::{
    state::Shared,
    state::cluster::policy::{EditReply, LEASE_MS, PolicyEvent},
    state::queues::{Control, ShardMessage},
};
use bytes::Bytes;
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Basis, Level, Op, Outcome, Rejected, Request},
    records::version::{Token, Value},
    records::{key, slot::Slot},
};
use clockwise_policy::{
    EditError, EditResult, Effect, Input, Keeper, KeyOutcome, PolicyMessage, PolicyPeer, Situation,
};
use std::{
    collections::HashMap,
    io,
    sync::{Arc, mpsc::RecvTimeoutError},
    thread::{self, JoinHandle},
    time::Duration,
};

/// The deadline of a request for the key, in milliseconds. It does not follow `timeout-ms`, so that a bad value of that
/// setting can be taken back.
const REQUEST_MS: u64 = 2 * DEFAULT_TIMEOUT_MS;
/// The pause between two looks at a server that has no layout, in milliseconds.
const NO_LAYOUT_MS: u64 = 1_000;

/// Starts the thread. It ends with [`PolicyEvent::End`].
pub(crate) fn start_policy_thread(shared: &Arc<Shared>) -> io::Result<JoinHandle<()>> {
    let seed = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let shared = Arc::clone(shared);
    thread::Builder::new().name("policy".to_owned()).spawn(move || {
        let _guard = shared.panic_guard("the policy thread");
        let events = shared.policy.take_queue();
        let mut thread = PolicyThread {
            shared,
            seed,
            keeper: None,
            replies: HashMap::new(),
            tickets: 0,
            read_token: Token::EMPTY,
            is_writing: false,
            must_store: false,
            stepped_ms: 0,
        };
        let mut pause_ms = 0;
        loop {
            pause_ms = match events.recv_timeout(Duration::from_millis(pause_ms)) {
                Ok(PolicyEvent::End) | Err(RecvTimeoutError::Disconnected) => break,
                Ok(event) => thread.on_event(event),
                Err(RecvTimeoutError::Timeout) => thread.on_event(PolicyEvent::Wake),
            };
        }
        thread.replies.into_values().for_each(|reply| reply(Err(EditError::Unknown)));
    })
}

struct PolicyThread {
    shared: Arc<Shared>,
    seed: u64,
    /// `None` until the server has a layout.
    keeper: Option<Keeper>,
    /// Who waits for each open edit, by ticket.
    replies: HashMap<u64, EditReply>,
    tickets: u64,
    /// Covers the values that the last read has found.
    read_token: Token,
    /// The request in flight is a write.
    is_writing: bool,
    /// The control thread has not been asked yet to store the copy.
    must_store: bool,
    /// When the last event was handled, in monotonic milliseconds.
    stepped_ms: u64,
}

impl PolicyThread {
    /// Handles an event. Returns how long the thread may sleep, in milliseconds.
    fn on_event(&mut self, event: PolicyEvent) -> u64 {
        // First, so that `input` knows of a join whenever the situation does.
        let situation = situation(&self.shared);
        let input = self.input(event);
        let Some(situation) = situation else {
            if let Input::Edit { ticket, .. } = input {
                let why = "this server belongs to no cluster yet".to_owned();
                self.answer(ticket, Err(EditError::TryAgain(why)));
            }
            return NO_LAYOUT_MS;
        };
        let (shared, now_ms) = (Arc::clone(&self.shared), situation.now_ms);
        let is_leased = shared.policy.is_current(now_ms);
        let mut keeper = self.keeper.take().unwrap_or_else(|| {
            self.stepped_ms = now_ms;
            Keeper::new(shared.policy.record(), is_leased, self.seed, now_ms)
        });
        // During a check there is no lease, but the thread ticks often. Answers from before a stall must not count.
        let has_stalled = if keeper.is_current() { !is_leased } else { now_ms >= self.stepped_ms + LEASE_MS };
        self.stepped_ms = now_ms;
        if has_stalled {
            shared.policy.suspend();
            shared.policy.count(|counts| counts.stalls += 1);
        }
        let inputs = if has_stalled { vec![Input::Stalled, input] } else { vec![input] };
        for input in inputs {
            let effects = keeper.step(input, &situation);
            // Before the answer to an edit, whose client may ask at once who has the new version.
            shared.policy.peer_versions.set(keeper.peer_versions());
            self.carry_out(effects, now_ms);
        }
        shared.policy.set_alone(situation.peers.is_empty(), now_ms);
        self.must_store = self.must_store && !shared.control.send(Control::Policy);
        self.keeper.insert(keeper).pause_ms(&situation)
    }

    fn input(&mut self, event: PolicyEvent) -> Input {
        match event {
            PolicyEvent::Wake | PolicyEvent::End => Input::Tick,
            PolicyEvent::Peer(peer, bytes) => {
                self.shared.policy.note_taken(bytes.as_ref());
                match bytes.map(PolicyMessage::decode) {
                    None => Input::Linked(peer),
                    Some(Some(message)) => Input::Message(peer, message),
                    Some(None) => Input::Tick,
                }
            }
            PolicyEvent::Edit(_, author, reply) if self.shared.policy.precedes_join(author.generation) => {
                self.shared.policy.count(|counts| counts.edits_rejected += 1);
                reply(Err(EditError::TryAgain("this server has just joined a cluster".to_owned())));
                Input::Tick
            }
            PolicyEvent::Edit(edit, author, reply) => {
                self.tickets += 1;
                self.replies.insert(self.tickets, reply);
                Input::Edit { ticket: self.tickets, edit, author: author.name }
            }
            PolicyEvent::Outcome(outcome) => Input::Key(self.key_outcome(*outcome)),
            PolicyEvent::Stored(version) => Input::Stored(version),
        }
    }

    fn key_outcome(&mut self, outcome: Outcome) -> KeyOutcome {
        match outcome {
            Outcome::Read(_) if self.is_writing => KeyOutcome::Outdated,
            Outcome::Read(read) => {
                self.read_token = read.record.token();
                let values = read.record.versions.into_iter().filter_map(|version| match version.value {
                    Value::Bytes(bytes) => Some(bytes),
                    Value::Freed => None,
                });
                KeyOutcome::Read(values.collect())
            }
            Outcome::Written(_) => KeyOutcome::Written,
            Outcome::Rejected(why) => KeyOutcome::Rejected(obstacle(why)),
            _ => KeyOutcome::Unknown,
        }
    }

    fn carry_out(&mut self, effects: Vec<Effect>, now_ms: u64) {
        let mut sends = Vec::new();
        for effect in effects {
            match effect {
                Effect::Send(to, message) => sends.push((to, message.encode())),
                Effect::Adopt(record) => {
                    if let Some(document) = record.document() {
                        tracing::info!(
                            version = document.version().number,
                            "new users and settings are in force"
                        );
                    }
                    let (before, after) = (self.shared.policy.current(), record.policy());
                    self.shared.admin.scripts.follow_replacements(&before.namespaces, &after.namespaces);
                    self.shared.policy.publish(record);
                    self.shared.admin.keep_only(&self.shared.policy.current().namespaces);
                    crate::state::run_time::refresh(&self.shared);
                    self.must_store = true;
                }
                Effect::Current => self.shared.policy.resume(now_ms),
                Effect::Read => self.request(Op::Get),
                Effect::Write(value) => {
                    self.request(Op::Set {
                        basis: Basis::Checked(self.read_token.clone()),
                        value,
                        expires_ms: None,
                    });
                }
                Effect::Answer(ticket, result) => self.answer(ticket, result),
                Effect::Unreadable(version) => tracing::error!(
                    version = version.number,
                    "this server cannot read the newest users and settings of its cluster: upgrade it"
                ),
            }
        }
        if !sends.is_empty() {
            self.shared.mailboxes[0].post(ShardMessage::PolicyMessages(sends));
        }
    }

    fn request(&mut self, op: Op) {
        self.is_writing = op.is_write();
        let key = Bytes::from_static(key::POLICY);
        let request = Request { key, op, level: Level::MAJORITY, timeout_ms: REQUEST_MS };
        self.shared.mailboxes[0].post(ShardMessage::PolicyRequest(Box::new(request)));
    }

    fn answer(&mut self, ticket: u64, result: EditResult) {
        self.shared.policy.count(|counts| match result {
            Ok(_) => counts.edits_done += 1,
            Err(EditError::Unknown) => counts.edits_unknown += 1,
            Err(_) => counts.edits_rejected += 1,
        });
        self.replies.remove(&ticket).expect("the keeper answers each edit once")(result);
    }
}

/// The cluster as the keeper needs to know it. `None` on a server without a layout.
fn situation(shared: &Shared) -> Option<Situation> {
    let (record, reports) = (shared.record()?, shared.health.peers());
    let me = record.by_node(shared.node).map(|member| member.number);
    let others = record.everyone().into_iter().map(|member| member.number).filter(|it| Some(*it) != me);
    let peers: Vec<PolicyPeer> = others
        .map(|member| PolicyPeer {
            member,
            is_live: reports.iter().any(|report| report.member == member && report.answers),
        })
        .collect();
    let owns_key = me.is_some_and(|me| record.layout().owners(Slot::of(key::POLICY)).contains(&me));
    let now = shared.clock.read().now;
    Some(Situation { now_ms: now.mono_ms, wall_ms: now.wall_ms, epoch: record.epoch().0, peers, owns_key })
}

/// Why a request for the key was rejected, for the client of an edit.
fn obstacle(why: Rejected) -> String {
    match why {
        Rejected::NoQuorum { required, alive: answered }
        | Rejected::ReadTimeout { required, acked: answered } => {
            format!("{required} of the servers that hold them must answer, and {answered} did")
        }
        Rejected::DiskFull => "the disks of the servers that hold them are full".to_owned(),
        Rejected::Overloaded => "too many requests are in flight".to_owned(),
        Rejected::NotReady => "the servers that hold them are not ready".to_owned(),
        other => format!("their key was refused ({other:?})"),
    }
}
