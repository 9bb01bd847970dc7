//! Whether this process may create writes, and which processes of others it has met: applies the rules of
//! `core::membership::witness` with threads and files.

use super::layouts::Layouts;
use crate::{
    state::queues::{Control, ControlQueue, Mailboxes, ShardMessage},
    system::clock::Clock,
    system::sync::{Mutex, Published},
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::witness::{Confirmation, Doubts, Met, Process, Witness, lone_incarnation},
    time::hlc::{Hlc, Now},
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// How long a process with a layout waits until a majority of the others confirms it, in milliseconds. Then it takes an
/// incarnation that no other process can have.
const CONFIRM_MS: u64 = 3_000;
/// Replaces `CONFIRM_MS` while a write waits only for the confirmation.
const CONFIRM_URGENT_MS: u64 = 400;

/// What is known about a peer's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Judged {
    /// It is the peer's latest process and may take part.
    Current,
    /// A member of a current majority has met a later process: the judged process must stop.
    Outlived,
    /// A later process was met, but perhaps the whole cluster was restored from copies.
    Doubted,
}

/// The durable state of this start of the server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartState {
    pub(crate) incarnation: u32,
    /// No earlier process had this incarnation.
    pub(crate) fresh: bool,
    /// How many processes have started on this folder.
    pub(crate) starts: u32,
    /// No write gets a time at or below this.
    pub(crate) clock_floor: Hlc,
    /// Writes may get times up to this.
    pub(crate) clock_reserved: Hlc,
}

/// The identity of this process, and what it knows of the processes of the other members.
pub(crate) struct Identity {
    process: Process,
    start: Published<StartState>,
    next_session: AtomicU64,
    known: Mutex<KnownProcesses>,
    layouts: Arc<Layouts>,
    clock: Arc<Clock>,
    mailboxes: Mailboxes,
    control: Arc<ControlQueue>,
}

#[derive(Debug, Default)]
struct KnownProcesses {
    witness: Witness,
    confirmation: Confirmation,
    doubts: Doubts,
    /// The cluster was restored from copies. It is not known which writes this server created after its data was
    /// copied.
    set_back: bool,
    /// This server itself has found out that the whole cluster was restored.
    accepts: bool,
    /// Since when this process may create writes, in monotonic milliseconds.
    confirmed_ms: Option<u64>,
    /// Since when this process waits to be confirmed, in monotonic milliseconds.
    waits_since_ms: Option<u64>,
}

impl KnownProcesses {
    /// Whether it is certain that the whole cluster was restored from copies: this server has found that out itself, or
    /// a peer has accepted it as current although its data is old.
    fn knows_all_are_old(&self) -> bool {
        self.accepts || self.doubts.is_own() && !self.confirmation.is_empty()
    }

    fn judge(&self, peer: MemberNumber, process: Process, others: &[MemberNumber]) -> Judged {
        let met = self.witness.judge(peer, process);
        match met {
            Met::Same | Met::Newer => Judged::Current,
            // Accept a restored peer only once: after that the witness knows its process, and its later processes count as newer.
            Met::Outlived if self.knows_all_are_old() && !self.confirmation.is_by(peer) => Judged::Current,
            Met::Outlived if self.confirmation.is_majority(others.iter().copied()) => Judged::Outlived,
            Met::Outlived if self.doubts.are_all(others.len() + 1) => Judged::Current,
            Met::Outlived => Judged::Doubted,
        }
    }
}

impl Identity {
    pub(crate) fn new(
        process: Process,
        start: StartState,
        witness: Witness,
        layouts: Arc<Layouts>,
        clock: Arc<Clock>,
        mailboxes: Mailboxes,
        control: Arc<ControlQueue>,
    ) -> Identity {
        let known = Mutex::new(KnownProcesses { witness, ..KnownProcesses::default() });
        Identity {
            process,
            start: Published::new(start),
            next_session: AtomicU64::new(0),
            known,
            layouts,
            clock,
            mailboxes,
            control,
        }
    }

    /// The durable state of this start.
    pub(crate) fn start_state(&self) -> StartState {
        self.start.get()
    }

    pub(crate) fn set_start_state(&self, change: impl FnOnce(&mut StartState)) {
        self.start.update(change);
    }

    /// A number for a session with a peer. It is higher than all earlier ones, even those of earlier starts, whatever
    /// the clocks say.
    pub(crate) fn next_session(&self) -> u64 {
        (u64::from(self.start_state().starts) << 31) + self.next_session.fetch_add(1, Relaxed)
    }

    /// The identity of this process.
    pub(crate) fn process(&self) -> Process {
        self.process
    }

    /// The start count of the peer's latest process that this server has met; 0 if it has met none.
    pub(crate) fn starts_met(&self, peer: MemberNumber) -> u32 {
        self.known.lock().witness.latest(peer).map_or(0, |start| start.starts)
    }

    /// What is known about a peer's process.
    pub(crate) fn judge(&self, peer: MemberNumber, process: Process) -> Judged {
        self.known.lock().judge(peer, process, &self.layouts.others().unwrap_or_default())
    }

    /// Judges a peer that has proven its identity. If it may take part, it has also confirmed this process, because it
    /// went on with the handshake.
    pub(crate) fn met(&self, peer: MemberNumber, process: Process) -> Judged {
        let others = self.layouts.others().unwrap_or_default();
        let mut known = self.known.lock();
        let judged = known.judge(peer, process, &others);
        match judged {
            Judged::Outlived => return judged,
            Judged::Doubted => {
                known.doubts.doubt(peer);
                return judged;
            }
            Judged::Current => {}
        }
        let met = known.witness.meet(peer, process);
        if met == Met::Outlived {
            tracing::warn!(
                %peer,
                "the data of most servers is older than what they have done since: the cluster was restored from copies"
            );
            known.witness.accept(peer, process);
            (known.set_back, known.accepts) = (true, true);
        }
        if met != Met::Same {
            // If the control queue is full, a later handshake with a new process stores the witness.
            self.control.send(Control::Witness(known.witness.encode()));
        }
        known.confirmation.add(peer);
        known.doubts.end(peer);
        drop(known);
        self.confirm_if_enough();
        judged
    }

    /// Notes that a peer has met a later process of this server, but that perhaps the whole cluster was restored.
    pub(crate) fn doubted(&self) {
        let mut known = self.known.lock();
        known.doubts.doubted();
        known.set_back = true;
    }

    /// Lets all shards create writes once enough others have met this process.
    pub(crate) fn confirm_if_enough(&self) {
        let Some(others) = self.layouts.others() else { return };
        let mut known = self.known.lock();
        if known.confirmed_ms.is_none() && known.confirmation.is_enough(others.into_iter()) {
            if known.set_back {
                return self.take_lone_incarnation(&mut known, self.clock.read().now);
            }
            known.confirmed_ms = Some(self.clock.read().now.mono_ms);
            drop(known);
            self.mailboxes.broadcast(|| ShardMessage::Confirmed);
        }
    }

    /// Whether this process and those that it has met are a majority of the members.
    pub(crate) fn has_met_majority(&self) -> bool {
        self.known.lock().confirmation.is_majority(self.layouts.others().unwrap_or_default().into_iter())
    }

    /// Whether shards may create writes.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed_ms().is_some()
    }

    /// Since when shards may create writes, in monotonic milliseconds. `None` if they may not.
    pub(crate) fn confirmed_ms(&self) -> Option<u64> {
        self.known.lock().confirmed_ms
    }

    /// Takes an incarnation that no other process can have, if this process was not confirmed in time. `is_urgent`: a
    /// write waits for the confirmation.
    pub(crate) fn confirm_alone(&self, now: Now, is_urgent: bool) {
        let mut known = self.known.lock();
        // A server whose data a peer has reported as outdated waits until a peer accepts it as current.
        let in_doubt = known.doubts.is_own() && !known.knows_all_are_old();
        if known.confirmed_ms.is_some() || self.layouts.record().is_none() || in_doubt {
            return;
        }
        let patience_ms = if is_urgent { CONFIRM_URGENT_MS } else { CONFIRM_MS };
        if now.mono_ms < *known.waits_since_ms.get_or_insert(now.mono_ms) + patience_ms {
            return;
        }
        self.take_lone_incarnation(&mut known, now);
    }

    fn take_lone_incarnation(&self, known: &mut KnownProcesses, now: Now) {
        let incarnation = lone_incarnation(self.start_state().incarnation, now.wall_ms);
        if self.control.send(Control::LoneIncarnation(incarnation)) {
            // If the control thread takes too long, the incarnation is requested again.
            known.waits_since_ms = Some(now.mono_ms);
        }
    }

    /// Called once the incarnation that no other process can have is durable: shards may create writes.
    pub(crate) fn confirmed_alone(&self) {
        self.known.lock().confirmed_ms = Some(self.clock.read().now.mono_ms);
        self.mailboxes.broadcast(|| ShardMessage::Confirmed);
    }
}
