//! A removed server stays until a majority of the members knows the record that removes it (rule R27). A member that
//! was restarting may need this server to learn that record, because the members of the previous record decide it.

use super::LayoutLog;
use crate::{
    ids::{Epoch, MemberNumber},
    limits::LAYOUT_AGAIN_MS,
    message::LayoutMessage,
};
use alloc::{collections::BTreeSet, vec::Vec};

/// Tracks which members know that this server was removed.
#[derive(Debug, Default)]
pub(super) struct Removal {
    /// The members that have the record.
    informed: BTreeSet<MemberNumber>,
    asked_ms: Option<u64>,
}

impl LayoutLog {
    /// Whether this server is no member in the newest record.
    pub fn has_left(&self) -> bool {
        self.newest.member(self.me).is_none()
    }

    /// Whether this server was removed and a majority of the members knows that.
    pub fn may_stop(&self) -> bool {
        let members = self.newest.members();
        let informed = members.iter().filter(|member| self.leaving.informed.contains(member));
        self.has_left() && informed.count() > members.len() / 2
    }

    /// A member knows that this server has left.
    pub fn informed(&mut self, member: MemberNumber) {
        self.leaving.informed.insert(member);
    }

    /// Asks the uninformed members for the newest record. A reply proves that the member has it.
    pub(super) fn poll_members(&mut self, now_ms: u64) -> Vec<(MemberNumber, LayoutMessage)> {
        if self.leaving.asked_ms.is_some_and(|asked_ms| now_ms < asked_ms + LAYOUT_AGAIN_MS) {
            return Vec::new();
        }
        self.leaving.asked_ms = Some(now_ms);
        let members = self.newest.members().into_iter();
        let unknown = members.filter(|member| !self.leaving.informed.contains(member));
        let before = Epoch(self.newest.epoch().0 - 1);
        unknown.map(|member| (member, LayoutMessage::Fetch { after: before })).collect()
    }
}
