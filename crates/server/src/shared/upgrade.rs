//! The last steps of an upgrade from a program that does not know hidden keys or typed values.
//!
//! Such a program would put hidden keys into other slots, ignore the users, and take typed values for damage. So a server announces
//! [`ProtocolLevel::V8Ready`] or [`ProtocolLevel::V8`] only when that program refuses its folder, and the new data waits for all members to
//! announce the level. The format is raised when no member runs that program any more: until then each server can be set back.

use super::{Control, MembershipView, Shared};
use crate::folder::FormatVersion;
use clockwise_core::gossip::{ClusterProtocol, ProtocolLevel};
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

/// Whether this server and its cluster are ready for hidden keys and typed values.
#[derive(Debug, Default)]
pub(crate) struct Upgrade {
    /// The number of the folder's format.
    format: AtomicU8,
    /// The highest format that the control thread was asked for.
    requested: AtomicU8,
    allows_hidden_keys: AtomicBool,
}

impl Upgrade {
    /// Sets the format that the folder has at the start. From format 2 on, members that have not been heard count as
    /// upgraded, so that a restart while a member is down takes no database away.
    pub(crate) fn start(&self, format: FormatVersion) {
        self.note_raised(format);
        self.allows_hidden_keys.store(format >= FormatVersion::V2, Relaxed);
    }

    /// Notes that a format is durable.
    pub(crate) fn note_raised(&self, format: FormatVersion) {
        self.format.store(format as u8, Relaxed);
    }

    /// The number of the folder's format.
    pub(crate) fn format(&self) -> u8 {
        self.format.load(Relaxed)
    }

    /// The level that this server announces.
    pub(crate) fn own_level(&self) -> ProtocolLevel {
        match self.format() {
            ..=1 => ProtocolLevel::V5,
            2 => ProtocolLevel::V8Ready,
            _ => ProtocolLevel::CURRENT,
        }
    }

    /// Follows the levels of the members. `highest` is the highest one. Returns the format to which the folder is to be raised.
    fn follow(&self, lowest: ClusterProtocol, highest: ProtocolLevel) -> Option<FormatVersion> {
        // A member at V5 raises its format within a moment, so it does not end what has begun.
        let needed =
            if self.allows_hidden_keys.load(Relaxed) { ProtocolLevel::V5 } else { ProtocolLevel::V8Ready };
        self.allows_hidden_keys.store(self.format() >= 2 && lowest.at_most >= needed, Relaxed);
        let (next, ready, raised) = match self.format() {
            ..=1 => (FormatVersion::V2, ProtocolLevel::V5, ProtocolLevel::V8Ready),
            2 => (FormatVersion::V3, ProtocolLevel::V8Ready, ProtocolLevel::V8),
            _ => return None,
        };
        // A member that has raised its format may have heard members that have been down since this server started.
        (lowest.at_least >= ready || lowest.at_most >= ready && highest >= raised).then_some(next)
    }
}

impl Shared {
    /// Takes the next step of the upgrade if the levels of the members allow it.
    pub(super) fn follow_upgrade(&self, view: &MembershipView) {
        let upgrade = &self.upgrade;
        if let Some(next) = upgrade.follow(view.protocol(), view.highest_level())
            && upgrade.requested.load(Relaxed) < next as u8
            && self.control.send(Control::RaiseFormat(next))
        {
            upgrade.requested.store(next as u8, Relaxed);
        }
    }

    /// Whether other databases than 0, and the policy, may be used. The error is the reply to a client.
    #[inline]
    pub(crate) fn allows_hidden_keys(&self) -> Result<(), String> {
        if self.upgrade.allows_hidden_keys.load(Relaxed) { Ok(()) } else { Err(self.why_no_hidden_keys()) }
    }

    /// Whether one change may use several keys of a slot. A member that is down must not cost a transaction its atomicity,
    /// and this server reaches V8 only after all members are upgraded.
    pub(crate) fn allows_batches(&self) -> bool {
        self.settings.rmw == clockwise_core::shard::Rmw::Linearizable
            && self.membership().protocol().at_most >= ProtocolLevel::V8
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
        let step = |lowest, highest| {
            (upgrade.follow(lowest, highest).is_some(), upgrade.allows_hidden_keys.load(Relaxed))
        };
        assert_eq!(step(ClusterProtocol::exactly(V2), V8Ready), (false, false));
        assert_eq!(step(unheard(V5), V5), (false, false));
        assert_eq!(step(unheard(V5), V8Ready), (true, false));
        assert_eq!(step(ClusterProtocol::exactly(V5), V5), (true, false));
        assert_eq!(upgrade.own_level(), V5);
        upgrade.note_raised(FormatVersion::V2);
        assert_eq!(upgrade.own_level(), V8Ready);
        assert_eq!(step(ClusterProtocol::exactly(V5), V8Ready), (false, false));
        assert_eq!(step(ClusterProtocol::exactly(V8Ready), V8Ready), (true, true));
    }

    #[test]
    fn format_3_waits_until_every_member_has_been_seen_with_a_program_that_reads_it() {
        let upgrade = started(FormatVersion::V2);
        assert_eq!(upgrade.follow(ClusterProtocol::exactly(V5), V8), None);
        assert_eq!(upgrade.follow(unheard(V8Ready), V8Ready), None);
        assert_eq!(upgrade.follow(unheard(V8Ready), V8), Some(FormatVersion::V3));
        assert_eq!(upgrade.follow(ClusterProtocol::exactly(V8Ready), V8Ready), Some(FormatVersion::V3));
        upgrade.note_raised(FormatVersion::V3);
        assert_eq!((upgrade.own_level(), upgrade.follow(ClusterProtocol::exactly(V8), V8)), (V8, None));
    }

    #[test]
    fn only_an_old_program_takes_hidden_keys_away() {
        let upgrade = started(FormatVersion::V2);
        for (lowest, allowed) in
            [(unheard(V8Ready), true), (unheard(V5), true), (unheard(V2), false), (unheard(V8Ready), true)]
        {
            assert_eq!(upgrade.follow(lowest, V8Ready), None);
            assert_eq!(upgrade.allows_hidden_keys.load(Relaxed), allowed, "{lowest:?}");
        }
    }
}
