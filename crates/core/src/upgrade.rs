//! The last steps of an upgrade from a program that does not know hidden keys, typed values or [large sizes](crate::sizes).
//!
//! Such a program would put hidden keys into other slots, ignore the users, and take typed or large values for damage. So a server announces
//! [`ProtocolLevel::V8Ready`], V8 or V10 only when that program refuses its folder, and the new data waits for all members to
//! announce the level. The format is raised when no member runs that program any more: until then each server can be set back.

use crate::{
    bug::Bug,
    gossip::{ClusterProtocol, Gossip, ProtocolLevel},
    layout::Placement,
    layout_log::LayoutRecord,
};

/// The version of a data folder or a backup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FormatVersion {
    /// All releases read it.
    V1 = 1,
    /// May hold hidden keys and a policy, which programs that know only version 1 would misplace and ignore.
    V2 = 2,
    /// May hold typed values, which older programs would take for damage.
    V3 = 3,
    /// May hold a layout with allocated virtual nodes, which older programs would take for damage.
    V4 = 4,
    /// May hold values, records and batches of the [large sizes](crate::sizes).
    V5 = 5,
}

impl FormatVersion {
    /// The version of a new folder.
    pub const OF_NEW: FormatVersion = FormatVersion::V3;

    /// This version, or a higher one if a folder needs that for the record. No older release can be a member under allocated
    /// virtual nodes, so a new cluster has the newest format from its start.
    pub fn holding(self, record: &LayoutRecord) -> FormatVersion {
        let mut layouts = [record.layout()].into_iter().chain(record.next().map(|next| &next.layout));
        if layouts.any(|layout| layout.spec().placement() == Placement::Allocated) {
            FormatVersion::V5
        } else {
            self
        }
    }
}

/// The lowest level among the members, this server included, and the highest level that a member is known to have.
pub fn member_levels(gossip: &Gossip) -> (ClusterProtocol, ProtocolLevel) {
    let levels = || gossip.reports().map(|(member, _)| Some(gossip.contents(member)?.protocol()));
    let lowest = |unheard| levels().map(|it| it.unwrap_or(unheard)).min().unwrap_or(ProtocolLevel::CURRENT);
    (
        ClusterProtocol { at_least: lowest(ProtocolLevel::V1), at_most: lowest(ProtocolLevel::CURRENT) },
        levels().flatten().max().unwrap_or(ProtocolLevel::V1),
    )
}

/// Whether a server and its cluster are ready for hidden keys, typed values and large sizes.
#[derive(Debug)]
pub struct Upgrade {
    format: FormatVersion,
    allows_hidden_keys: bool,
    /// The cluster has reached V10, and no older program has been seen since.
    is_finished: bool,
    bug: Bug,
}

impl Upgrade {
    /// Begins with the format that the folder has at the start. From format 2 on, members that have not been heard count as
    /// upgraded, so that a restart while a member is down takes no database away.
    pub fn new(format: FormatVersion, bug: Bug) -> Upgrade {
        Upgrade {
            format,
            allows_hidden_keys: format >= FormatVersion::V2,
            is_finished: format >= FormatVersion::V5,
            bug,
        }
    }

    /// Notes that a format is durable.
    pub fn note_raised(&mut self, format: FormatVersion) {
        self.format = format;
    }

    /// The format of the folder.
    pub fn format(&self) -> FormatVersion {
        self.format
    }

    /// Whether other databases than 0, and the policy, may be used.
    pub fn allows_hidden_keys(&self) -> bool {
        self.allows_hidden_keys
    }

    /// The level that this server announces.
    pub fn own_level(&self) -> ProtocolLevel {
        match self.format {
            FormatVersion::V1 => ProtocolLevel::V5,
            FormatVersion::V2 => ProtocolLevel::V8Ready,
            FormatVersion::V3 | FormatVersion::V4 => ProtocolLevel::V9,
            FormatVersion::V5 => ProtocolLevel::V10,
        }
    }

    /// The level at which the cluster works. A server that joins announces V9 until it has raised its format a moment later, and must not
    /// lower the limits meanwhile.
    pub fn effective(&self, lowest: ClusterProtocol) -> ClusterProtocol {
        let lift =
            |level| if self.is_finished && level == ProtocolLevel::V9 { ProtocolLevel::V10 } else { level };
        ClusterProtocol { at_least: lift(lowest.at_least), at_most: lift(lowest.at_most) }
    }

    /// Follows the [`member_levels`]. Returns the format to which the folder is to be raised.
    pub fn follow(&mut self, lowest: ClusterProtocol, highest: ProtocolLevel) -> Option<FormatVersion> {
        // A member at V5 raises its format within a moment, so it does not end what has begun.
        let needed = if self.allows_hidden_keys { ProtocolLevel::V5 } else { ProtocolLevel::V8Ready };
        self.allows_hidden_keys = self.format >= FormatVersion::V2 && lowest.at_most >= needed;
        self.is_finished =
            self.format >= FormatVersion::V5 && self.effective(lowest).at_most >= ProtocolLevel::V10;
        let (next, ready, raised) = match self.format {
            FormatVersion::V1 => (FormatVersion::V2, ProtocolLevel::V5, ProtocolLevel::V8Ready),
            FormatVersion::V2 => (FormatVersion::V3, ProtocolLevel::V8Ready, ProtocolLevel::V8),
            FormatVersion::V3 | FormatVersion::V4 => {
                (FormatVersion::V5, ProtocolLevel::V9, ProtocolLevel::V10)
            }
            FormatVersion::V5 => return None,
        };
        // A member that has raised its format may have heard members that have been down since this server started.
        let has_witness = highest >= raised || self.bug.is(Bug::FormatRaisedEarly);
        (lowest.at_least >= ready || lowest.at_most >= ready && has_witness).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::{ProtocolLevel::*, *};

    fn started(format: FormatVersion) -> Upgrade {
        Upgrade::new(format, Bug::None)
    }

    fn unheard(at_most: ProtocolLevel) -> ClusterProtocol {
        ClusterProtocol { at_least: V1, at_most }
    }

    #[test]
    fn an_old_folder_is_raised_after_the_last_upgrade_and_hidden_keys_wait_for_all_folders() {
        let mut upgrade = started(FormatVersion::V1);
        let step = |upgrade: &mut Upgrade, lowest, highest| {
            (upgrade.follow(lowest, highest).is_some(), upgrade.allows_hidden_keys)
        };
        assert_eq!(step(&mut upgrade, ClusterProtocol::exactly(V2), V8Ready), (false, false));
        assert_eq!(step(&mut upgrade, unheard(V5), V5), (false, false));
        assert_eq!(step(&mut upgrade, unheard(V5), V8Ready), (true, false));
        assert_eq!(step(&mut upgrade, ClusterProtocol::exactly(V5), V5), (true, false));
        assert_eq!(upgrade.own_level(), V5);
        upgrade.note_raised(FormatVersion::V2);
        assert_eq!(upgrade.own_level(), V8Ready);
        assert_eq!(step(&mut upgrade, ClusterProtocol::exactly(V5), V8Ready), (false, false));
        assert_eq!(step(&mut upgrade, ClusterProtocol::exactly(V8Ready), V8Ready), (true, true));
    }

    #[test]
    fn format_3_waits_until_every_member_has_been_seen_with_a_program_that_reads_it() {
        let mut upgrade = started(FormatVersion::V2);
        assert_eq!(upgrade.follow(ClusterProtocol::exactly(V5), V8), None);
        assert_eq!(upgrade.follow(unheard(V8Ready), V8Ready), None);
        assert_eq!(upgrade.follow(unheard(V8Ready), V8), Some(FormatVersion::V3));
        assert_eq!(upgrade.follow(ClusterProtocol::exactly(V8Ready), V8Ready), Some(FormatVersion::V3));
        upgrade.note_raised(FormatVersion::V3);
        assert_eq!((upgrade.own_level(), upgrade.follow(ClusterProtocol::exactly(V8), V8)), (V9, None));
    }

    #[test]
    fn large_sizes_wait_for_all_folders_and_only_an_old_program_takes_them_away() {
        let mut upgrade = started(FormatVersion::V3);
        assert_eq!(upgrade.follow(ClusterProtocol::exactly(V8), V10), None);
        assert_eq!(upgrade.follow(unheard(V9), V9), None);
        assert_eq!(upgrade.follow(unheard(V9), V10), Some(FormatVersion::V5));
        assert_eq!(upgrade.follow(ClusterProtocol::exactly(V9), V9), Some(FormatVersion::V5));
        upgrade.note_raised(FormatVersion::V5);
        assert_eq!(upgrade.own_level(), V10);
        for (lowest, effective) in [(V9, V9), (V10, V10), (V9, V10), (V8, V8), (V9, V9)] {
            assert_eq!(upgrade.follow(unheard(lowest), V10), None);
            assert_eq!(upgrade.effective(unheard(lowest)), unheard(effective));
        }
    }

    #[test]
    fn only_an_old_program_takes_hidden_keys_away() {
        let mut upgrade = started(FormatVersion::V2);
        for (lowest, allowed) in
            [(unheard(V8Ready), true), (unheard(V5), true), (unheard(V2), false), (unheard(V8Ready), true)]
        {
            assert_eq!(upgrade.follow(lowest, V8Ready), None);
            assert_eq!(upgrade.allows_hidden_keys, allowed, "{lowest:?}");
        }
    }
}
