//! A removed server stays until a majority of the members knows the record that removes it (rule R27). A member that
//! was restarting may need this server to learn that record, because the members of the previous record decide it.

use super::LayoutRecord;
use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::LAYOUT_AGAIN_MS,
    protocol::message::LayoutMessage,
};
use alloc::{collections::BTreeSet, vec::Vec};

/// Tracks which members know that this server was removed.
#[derive(Debug, Default)]
pub(super) struct Removal {
    /// The members that have the record.
    informed: BTreeSet<MemberNumber>,
    asked_ms: Option<u64>,
}

impl Removal {
    pub(super) fn is_known_to_majority(&self, newest: &LayoutRecord) -> bool {
        let members = newest.members();
        members.iter().filter(|member| self.informed.contains(member)).count() > members.len() / 2
    }

    pub(super) fn note_informed(&mut self, member: MemberNumber) {
        self.informed.insert(member);
    }

    /// Asks the uninformed members for the newest record. A reply proves that the member has it.
    pub(super) fn poll_members(
        &mut self,
        newest: &LayoutRecord,
        now_ms: u64,
    ) -> Vec<(MemberNumber, LayoutMessage)> {
        if self.asked_ms.is_some_and(|asked_ms| now_ms < asked_ms + LAYOUT_AGAIN_MS) {
            return Vec::new();
        }
        self.asked_ms = Some(now_ms);
        let members = newest.members().into_iter();
        let uninformed = members.filter(|member| !self.informed.contains(member));
        let before = Epoch(newest.epoch().0 - 1);
        uninformed.map(|member| (member, LayoutMessage::Fetch { after: before })).collect()
    }
}
