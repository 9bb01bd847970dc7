//! Held commands: they wait for an earlier command on their key, without holding up the commands on other keys behind them.
//!
//! A held command has passed all checks and has its place among the replies. It starts in the step in which its last blocker
//! ends, and so before any later command on its key. Its deadline counts from then. `CLIENT PAUSE` can still delay it,
//! and `CLIENT KILL` or a change of rights can still refuse it.

use super::{
    access,
    connection::PendingWork,
    handler::{Counted, Handler},
    replies::{Access, KeyUse},
};
use crate::{driver::ReplySize, shared::Seq};
use clockwise_commands::Expiry;
use clockwise_core::request::{Op, Outcome, Request};
use clockwise_wire::resp::Args;
use std::collections::VecDeque;

/// Held commands of a connection on one key. They run one after another, so more would gain nothing.
const HELD_PER_KEY: usize = 8;
/// Memory of a connection's held commands at which no further command is held, in bytes.
const HELD_BYTES: usize = 128 * 1024;
/// The blocker of a command that waits only for the end of a pause.
const PAUSE: Seq = Seq::MAX;

/// The request of a command, before it starts.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) request: Request,
    /// The expiry of a `SET`. A relative one counts from the start.
    pub(super) expiry: Option<Expiry>,
    pub(super) has_small_reply: bool,
}

impl Prepared {
    fn memory_bytes(&self) -> usize {
        let value_bytes = match &self.request.op {
            Op::Set { value: bytes, .. } | Op::Rmw { change: bytes } => bytes.len(),
            _ => 0,
        };
        size_of::<Held>() + self.request.key.len() + value_bytes
    }
}

#[derive(Debug)]
struct Held {
    seq: Seq,
    /// The latest unfinished command that this one waits for.
    blocker: Seq,
    uses: KeyUse,
    prepared: Prepared,
    /// The arguments, and the revision of the login that has allowed them. `None` in a transaction, which runs to its end.
    checked: Option<(Args, u64)>,
}

/// The held commands of a connection, in their order.
#[derive(Debug, Default)]
pub(super) struct HeldCommands {
    commands: VecDeque<Held>,
    bytes: usize,
    /// A command may wait for the end of a pause. No other command of the connection starts meanwhile.
    is_paused: bool,
    is_killed: bool,
}

impl HeldCommands {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    #[inline]
    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// An operator has closed the connection: only the commands of a transaction may still start.
    pub(super) fn kill(&mut self) {
        self.is_killed = true;
    }

    /// The place of the last held command.
    pub(super) fn last(&self) -> Option<Seq> {
        self.commands.back().map(|held| held.seq)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether another command on this key may be held.
    pub(super) fn has_room(&self, key: &[u8]) -> bool {
        let hash = KeyUse::new(Access::Read, key).hash;
        self.bytes < HELD_BYTES
            && self.commands.iter().filter(|held| held.uses.hash == hash).count() < HELD_PER_KEY
    }

    fn remove(&mut self, at: usize) -> Held {
        let held = self.commands.remove(at).expect("the caller has found it");
        self.bytes -= held.prepared.memory_bytes();
        if self.commands.is_empty() {
            self.commands = VecDeque::new();
        }
        held
    }
}

/// Holds the command at `seq` until `blocker` and its other blockers have ended.
pub(super) fn hold(handler: &mut Handler<'_>, seq: Seq, blocker: Seq, prepared: Prepared, args: &Args) {
    let client = &mut *handler.client;
    if !prepared.has_small_reply {
        let bytes = client.estimate(ReplySize::Foreign, handler.queues.large_reply);
        client.replies.charge(seq, bytes);
    }
    let uses = KeyUse::new(Access::of(&prepared.request.op), &prepared.request.key);
    client.held.bytes += prepared.memory_bytes();
    let checked = client.due.is_none().then(|| (args.clone(), client.session.login.revision()));
    client.held.commands.push_back(Held { seq, blocker, uses, prepared, checked });
    handler.account();
}

/// The command at `ended` has its outcome: starts the commands that have waited for it alone.
#[inline]
pub(super) fn release(handler: &mut Handler<'_>, ended: Seq) {
    if !handler.client.held.is_empty() {
        start_unblocked(handler, ended);
    }
}

/// Starts the commands that have waited for the end of a pause, if the pause has ended.
pub(super) fn resume(handler: &mut Handler<'_>) {
    if std::mem::take(&mut handler.client.held.is_paused) && !waits_for_pause(handler, true) {
        start_unblocked(handler, PAUSE);
    }
}

/// Whether a command must wait for [`resume`]. Once one waits, all do, so that none overtakes it when the pause ends.
fn waits_for_pause(handler: &mut Handler<'_>, is_write: bool) -> bool {
    let (held, driver) = (&mut handler.client.held, &*handler.driver);
    if !held.is_paused && driver.shared.admin.pause.holds(is_write, driver.reading.now.mono_ms) {
        held.is_paused = true;
        handler.queues.paused.push(handler.connection);
    }
    held.is_paused
}

fn start_unblocked(handler: &mut Handler<'_>, ended: Seq) {
    while let Some(at) = handler.client.held.commands.iter().position(|held| held.blocker == ended) {
        let held = &handler.client.held.commands[at];
        let is_write = held.prepared.request.op.is_write();
        let blocker = handler.client.replies.blocker_before(held.seq, held.uses);
        match blocker.or_else(|| (ended != PAUSE && waits_for_pause(handler, is_write)).then_some(PAUSE)) {
            Some(blocker) => handler.client.held.commands[at].blocker = blocker,
            None => {
                let Held { seq, prepared, checked, .. } = handler.client.held.remove(at);
                if checked.is_none_or(|(args, revision)| !refuses(handler, seq, &args, revision)) {
                    start(handler, seq, prepared);
                }
            }
        }
    }
}

/// Answers a command with an error if the connection was killed, or if the rights have changed since `revision` and forbid it.
fn refuses(handler: &mut Handler<'_>, seq: Seq, args: &Args, revision: u64) -> bool {
    access::follow_policy(handler);
    let checked = match () {
        () if handler.client.held.is_killed => Err("ERR the connection was killed".to_owned()),
        () if handler.client.session.login.revision() == revision => Ok(()),
        () => access::check_held(handler.client, handler.driver, args),
    };
    let Err(text) = checked else { return false };
    handler.finish_with(seq, Counted::No, |writer| writer.error(&text));
    release(handler, seq);
    true
}

fn start(handler: &mut Handler<'_>, seq: Seq, Prepared { mut request, expiry, has_small_reply }: Prepared) {
    let reading = handler.driver.reading;
    let pending = handler.client.replies.get_mut(seq).expect("a held command keeps its place");
    let PendingWork::One(kind) = &pending.work else { unreachable!("a held command has one request") };
    let detail = kind.detail();
    pending.started_us = reading.mono_us;
    if let Op::Set { expires_ms, .. } = &mut request.op {
        *expires_ms = expiry.map(|expiry| expiry.at_ms(reading.now.wall_ms));
    }
    if request.op == Op::Get
        && let Some(answer) = handler.driver.read_from_memory(&request.key, request.level)
    {
        // The recursion ends after `HELD_PER_KEY` commands.
        return handler.on_outcome(seq, 0, Outcome::Read(answer));
    }
    let bytes = handler.submit(detail, seq, 0, request);
    handler.client.replies.charge(seq, if has_small_reply { 0 } else { bytes });
}
