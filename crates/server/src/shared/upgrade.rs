//! The last step of an upgrade from a program that does not know hidden keys.
//!
//! Such a program would put hidden keys into other slots and ignore the users. So a server announces
//! [`ProtocolLevel::V6`] only when that program refuses its folder, and hidden keys wait for all members to announce it. The
//! format is raised when no member runs that program any more: until then each server can be set back.

use super::{Control, MembershipView, Shared};
use crate::folder::FormatVersion;
use clockwise_core::gossip::{ClusterProtocol, ProtocolLevel};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether this server and its cluster are ready for hidden keys.
#[derive(Debug, Default)]
pub(crate) struct Upgrade {
    /// The folder has format 2.
    is_raised: AtomicBool,
    /// The control thread was asked to raise the format.
    is_raising: AtomicBool,
    allows_hidden_keys: AtomicBool,
}

impl Upgrade {
    /// Sets the format that the folder has at the start. With format 2, members that have not been heard count as
    /// upgraded, so that a restart while a member is down takes no database away.
    pub(crate) fn start(&self, format: FormatVersion) {
        let is_raised = format >= FormatVersion::V2;
        self.is_raised.store(is_raised, Relaxed);
        self.allows_hidden_keys.store(is_raised, Relaxed);
    }

    /// Notes that format 2 is durable.
    pub(crate) fn note_raised(&self) {
        self.is_raised.store(true, Relaxed);
    }

    /// The level that this server announces.
    pub(crate) fn own_level(&self) -> ProtocolLevel {
        if self.is_raised.load(Relaxed) { ProtocolLevel::CURRENT } else { ProtocolLevel::V5 }
    }

    /// Follows the levels of the members. `highest` is the highest one. Returns whether the format is to be raised.
    fn follow(&self, lowest: ClusterProtocol, highest: ProtocolLevel) -> bool {
        // A member at V5 raises its format within a moment, so it does not end what has begun.
        let needed =
            if self.allows_hidden_keys.load(Relaxed) { ProtocolLevel::V5 } else { ProtocolLevel::V6 };
        let is_raised = self.is_raised.load(Relaxed);
        self.allows_hidden_keys.store(is_raised && lowest.at_most >= needed, Relaxed);
        // A member at V6 may have heard members that have been down since this server started.
        let all_upgraded = lowest.at_least >= ProtocolLevel::V5
            || lowest.at_most >= ProtocolLevel::V5 && highest >= ProtocolLevel::V6;
        !is_raised && all_upgraded
    }
}

impl Shared {
    /// Takes the next step of the upgrade if the levels of the members allow it.
    pub(super) fn follow_upgrade(&self, view: &MembershipView) {
        let upgrade = &self.upgrade;
        if upgrade.follow(view.protocol(), view.highest_level()) && !upgrade.is_raising.load(Relaxed) {
            upgrade.is_raising.store(self.control.send(Control::RaiseFormat), Relaxed);
        }
    }

    /// Whether other databases than 0, and the policy, may be used. The error is the reply to a client.
    #[inline]
    pub(crate) fn allows_hidden_keys(&self) -> Result<(), String> {
        if self.upgrade.allows_hidden_keys.load(Relaxed) { Ok(()) } else { Err(self.why_no_hidden_keys()) }
    }

    #[cold]
    fn why_no_hidden_keys(&self) -> String {
        let lack = "has no databases, users and cluster settings";
        self.membership().require(ProtocolLevel::V5, lack).err().unwrap_or_else(|| {
            "TRYAGAIN the upgrade is not finished: databases, users and cluster settings work a few seconds after all \
             servers run this version"
                .to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{ProtocolLevel::*, *};

    fn started(format: FormatVersion) -> Upgrade {
        let upgrade = Upgrade::default();
        upgrade.start(format);
        upgrade
    }

    fn unheard(at_most: ProtocolLevel) -> ClusterProtocol {
        ClusterProtocol { at_least: V1, at_most }
    }

    #[test]
    fn an_old_folder_is_raised_after_the_last_upgrade_and_hidden_keys_wait_for_all_folders() {
        let upgrade = started(FormatVersion::V1);
        let step =
            |lowest, highest| (upgrade.follow(lowest, highest), upgrade.allows_hidden_keys.load(Relaxed));
        assert_eq!(step(ClusterProtocol::exactly(V2), V6), (false, false));
        assert_eq!(step(unheard(V5), V5), (false, false));
        assert_eq!(step(unheard(V5), V6), (true, false));
        assert_eq!(step(ClusterProtocol::exactly(V5), V5), (true, false));
        assert_eq!(upgrade.own_level(), V5);
        upgrade.note_raised();
        assert_eq!(upgrade.own_level(), ProtocolLevel::CURRENT);
        assert_eq!(step(ClusterProtocol::exactly(V5), V6), (false, false));
        assert_eq!(step(ClusterProtocol::exactly(V6), V6), (false, true));
    }

    #[test]
    fn only_an_old_program_takes_hidden_keys_away() {
        let upgrade = started(FormatVersion::V2);
        for (lowest, allowed) in
            [(unheard(V6), true), (unheard(V5), true), (unheard(V4), false), (unheard(V6), true)]
        {
            assert!(!upgrade.follow(lowest, V6));
            assert_eq!(upgrade.allows_hidden_keys.load(Relaxed), allowed, "{lowest:?}");
        }
    }
}
