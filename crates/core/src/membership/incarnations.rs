//! The incarnation under which this server creates writes, and the newest known incarnation of every other server.

use crate::{
    base::ids::{Actor, MemberNumber},
    base::small_map::SmallMap,
};

/// The known incarnations of all servers.
#[derive(Debug)]
pub(crate) struct Incarnations {
    own: Actor,
    /// No write has been created under this server's incarnation yet.
    unused: bool,
    /// The next incarnation, while it is not on disk yet. Until then no write is created.
    pending: Option<u32>,
    /// The newest incarnation of each member. Records from an older one are refused (rule R5).
    known: SmallMap<MemberNumber, u32>,
}

impl Incarnations {
    /// At the start of a process.
    pub(crate) fn new(own: Actor) -> Incarnations {
        let known = SmallMap::from([(own.member, own.incarnation)]);
        Incarnations { own, unused: false, pending: None, known }
    }

    /// The actor in the dots that this server creates.
    pub(crate) fn own(&self) -> Actor {
        self.own
    }

    /// Whether a new incarnation is being written to disk.
    pub(crate) fn is_changing(&self) -> bool {
        self.pending.is_some()
    }

    /// Notes the incarnation of a member. Returns false if a newer one is known.
    pub(crate) fn accept(&mut self, member: MemberNumber, incarnation: u32) -> bool {
        let known = self.known.entry(member).or_insert(incarnation);
        *known = (*known).max(incarnation);
        *known == incarnation
    }

    /// Notes that no write has been created under this server's incarnation. Damage that is found now needs no new
    /// incarnation.
    pub(crate) fn begin_unused(&mut self) {
        self.unused = true;
    }

    /// A write is about to be created.
    pub(crate) fn note_use(&mut self) {
        self.unused = false;
    }

    /// Whether no write has been created under this server's incarnation.
    pub(crate) fn is_unused(&self) -> bool {
        self.unused
    }

    /// The incarnation to write to disk, because this server may have forgotten a write of its own (rule R18). `None`
    /// if that is under way already.
    pub(crate) fn take_next(&mut self) -> Option<u32> {
        if self.pending.is_none() {
            self.pending = Some(self.own.incarnation.saturating_add(1));
            return self.pending;
        }
        None
    }

    /// A new incarnation is on disk.
    pub(crate) fn durable(&mut self, incarnation: u32) {
        if incarnation > self.own.incarnation {
            self.own.incarnation = incarnation;
            self.accept(self.own.member, incarnation);
        }
        self.pending.take_if(|pending| *pending <= incarnation);
    }
}
