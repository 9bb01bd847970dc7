//! Whether this process may create writes, and which processes of others it has met: applies the rules of
//! `core::witness` with threads and files.

use super::{Shared, control::Control, message::ShardMessage};
use clockwise_core::{
    hlc::Now,
    ids::MemberNumber,
    witness::{Confirmation, Doubts, Met, Process, Witness, lone_incarnation},
};
use std::sync::{Mutex, PoisonError};

/// How long a process with a layout waits until a majority of the others confirms it, in milliseconds. Then it takes an
/// incarnation that no other process can have.
const CONFIRM_MS: u64 = 3_000;
/// The same limit while a write waits for nothing else.
const CONFIRM_URGENT_MS: u64 = 400;

/// What is known about a peer's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Judged {
    /// It is the latest one and may take part.
    Current,
    /// A member of a current majority has met a later process: this one must stop.
    Outlived,
    /// A later process was met, but perhaps the whole cluster was restored from copies.
    Doubted,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Standing {
    process: Process,
    known: Mutex<KnownProcesses>,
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

impl Standing {
    pub(crate) fn new(process: Process, witness: Witness) -> Standing {
        Standing { process, known: Mutex::new(KnownProcesses { witness, ..KnownProcesses::default() }) }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, KnownProcesses> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
            // Processes that were accepted since are known, and later ones of the same member are newer.
            Met::Outlived if self.knows_all_are_old() && !self.confirmation.is_by(peer) => Judged::Current,
            Met::Outlived if self.confirmation.is_majority(others.iter().copied()) => Judged::Outlived,
            Met::Outlived if self.doubts.are_all(others.len() + 1) => Judged::Current,
            Met::Outlived => Judged::Doubted,
        }
    }
}

impl Shared {
    /// The identity of this process.
    pub(crate) fn process(&self) -> Process {
        self.standing.process
    }

    /// The number of starts of a peer's latest process that was met; 0 if none was.
    pub(crate) fn starts_met(&self, peer: MemberNumber) -> u32 {
        self.standing.known().witness.latest(peer).map_or(0, |start| start.starts)
    }

    /// The other members. Empty without a layout.
    fn others(&self) -> Vec<MemberNumber> {
        let layout = self.layout();
        let members = layout.iter().flat_map(|layout| &layout.spec().members);
        members.filter(|member| member.node != self.node).map(|member| member.number).collect()
    }

    /// What is known about a peer's process.
    pub(crate) fn judge(&self, peer: MemberNumber, process: Process) -> Judged {
        self.standing.known().judge(peer, process, &self.others())
    }

    /// Judges a peer that has proven its identity. If it may take part, it has also confirmed this process, because it
    /// went on with the handshake.
    pub(crate) fn met(&self, peer: MemberNumber, process: Process) -> Judged {
        let others = self.others();
        let mut known = self.standing.known();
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
            // If the control thread has no room, the next meeting tries again.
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
        let mut known = self.standing.known();
        known.doubts.doubted();
        known.set_back = true;
    }

    /// Lets all shards create writes once enough others have met this process.
    pub(crate) fn confirm_if_enough(&self) {
        let Some(layout) = self.layout() else { return };
        let others = layout.spec().members.iter().filter(|member| member.node != self.node);
        let mut known = self.standing.known();
        if known.confirmed_ms.is_none() && known.confirmation.is_enough(others.map(|member| member.number)) {
            if known.set_back {
                return self.take_lone_incarnation(&mut known, self.clock.read().now);
            }
            known.confirmed_ms = Some(self.clock.read().now.mono_ms);
            drop(known);
            self.tell_all(|| ShardMessage::Confirmed);
        }
    }

    /// Whether shards may create writes.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.confirmed_ms().is_some()
    }

    /// Since when shards may create writes, in monotonic milliseconds. `None` if they may not.
    pub(crate) fn confirmed_ms(&self) -> Option<u64> {
        self.standing.known().confirmed_ms
    }

    /// Takes an incarnation that no other process can have, if this process was not confirmed in time. `is_urgent`: a
    /// write waits for it.
    pub(crate) fn confirm_alone(&self, now: Now, is_urgent: bool) {
        let mut known = self.standing.known();
        // A server that was told that its data is old waits until a peer accepts it as current.
        let in_doubt = known.doubts.is_own() && !known.knows_all_are_old();
        if known.confirmed_ms.is_some() || self.layout().is_none() || in_doubt {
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
            // If that takes too long, it is requested again.
            known.waits_since_ms = Some(now.mono_ms);
        }
    }

    /// The incarnation that no other process can have is durable: shards may create writes.
    pub(crate) fn confirmed_alone(&self) {
        self.standing.known().confirmed_ms = Some(self.clock.read().now.mono_ms);
        self.tell_all(|| ShardMessage::Confirmed);
    }

    /// Marks the data folder as outdated and stops, because a peer has met a later process of this server.
    pub(crate) fn outlived(&self) {
        if !self.control.send(Control::Outlived) {
            self.end_outlived();
        }
    }

    /// Stops to serve, because a member says that this server has left the cluster.
    pub(crate) fn left(&self, by: MemberNumber) {
        // If there is no room, the next attempt to reach a member says so again.
        self.control.send(Control::Left(by));
    }

    /// Ends the server, because it has left the cluster.
    pub(crate) fn end_left(&self) {
        self.lifecycle.fail(
            "this server has left the cluster and serves nothing any more. Keep its data folder until `clockwise status` says \
             that the others are complete"
                .to_owned(),
        );
    }

    /// Stops the server, because a later process of it was met.
    pub(crate) fn end_outlived(&self) {
        self.lifecycle.fail(
            "another server has met a later process of this one: the data folder is a copy, or was set back to an \
             older state. Its data must not be served again: `clockwise rejoin` makes an empty folder that the others fill"
                .to_owned(),
        );
    }
}
