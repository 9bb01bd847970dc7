//! A server that has left stays until a majority of the members knows the record without it (rule R27): a member that was
//! restarting meanwhile may need this server to learn of that record, because the members of the record before decide what
//! comes next.

use super::Chain;
use crate::{
    ids::{Epoch, MemberNumber},
    limits::LAYOUT_AGAIN_MS,
    message::ChainMessage,
};
use alloc::{collections::BTreeSet, vec::Vec};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Leaving {
    /// The members that have the record.
    informed: BTreeSet<MemberNumber>,
    asked_ms: Option<u64>,
}

impl Chain {
    /// Whether the newest record is without this server.
    pub fn has_left(&self) -> bool {
        self.newest.member(self.me).is_none()
    }

    /// For a server that has left: whether the others need it no more.
    pub fn may_stop(&self) -> bool {
        let members = self.newest.members();
        let informed = members.iter().filter(|member| self.leaving.informed.contains(member));
        self.has_left() && informed.count() > members.len() / 2
    }

    /// A member knows that this server has left.
    pub fn informed(&mut self, member: MemberNumber) {
        self.leaving.informed.insert(member);
    }

    /// Asks the members for the newest record: who has it answers with it.
    pub(super) fn ask_who_knows(&mut self, now_ms: u64) -> Vec<(MemberNumber, ChainMessage)> {
        if self.leaving.asked_ms.is_some_and(|asked_ms| now_ms < asked_ms + LAYOUT_AGAIN_MS) {
            return Vec::new();
        }
        self.leaving.asked_ms = Some(now_ms);
        let members = self.newest.members().into_iter();
        let unknown = members.filter(|member| !self.leaving.informed.contains(member));
        let before = Epoch(self.newest.epoch().0 - 1);
        unknown.map(|member| (member, ChainMessage::Fetch { after: before })).collect()
    }
}
