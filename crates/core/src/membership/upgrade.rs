//! The last steps of an upgrade from a program that does not know hidden keys, typed values or [large sizes](crate::protocol::sizes).
//!
//! Such a program would put hidden keys into other slots, ignore the users, and take typed or large values for damage. So a server announces
//! [`ProtocolLevel::V8Ready`], V8, V10 or V11 only when that program refuses its folder, and the new data waits for all members to
//! announce the level. The format is raised when no member runs that program any more: until then each server can be set back.
//! So the format also proves a level of the members that gossip has not heard since the start (rule R79).

use crate::{
    bug::Bug,
    membership::{gossip::Gossip, layout_log::LayoutRecord},
    placement::layout::Placement,
    protocol::message::{ClusterProtocol, ProtocolLevel},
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
    /// May hold values, records and batches of the [large sizes](crate::protocol::sizes).
    V5 = 5,
    /// All members have run release 0.5, so the folder may hold what needs [`ProtocolLevel::V11`].
    V6 = 6,
}

impl FormatVersion {
    /// The version of a new folder.
    pub const OF_NEW: FormatVersion = FormatVersion::V3;
    /// The highest version of this build.
    pub const NEWEST: FormatVersion = FormatVersion::V6;

    /// The level that a server with such a folder announces.
    fn level(self) -> ProtocolLevel {
        match self {
            FormatVersion::V1 => ProtocolLevel::V5,
            FormatVersion::V2 => ProtocolLevel::V8Ready,
            FormatVersion::V3 | FormatVersion::V4 => ProtocolLevel::V9,
            FormatVersion::V5 => ProtocolLevel::V11Ready,
            FormatVersion::V6 => ProtocolLevel::V12,
        }
    }

    /// This version, or a higher one if a folder needs that for the record. No release before 0.4 can be a member under allocated
    /// virtual nodes.
    pub fn holding(self, record: &LayoutRecord) -> FormatVersion {
        let mut layouts = [record.layout()].into_iter().chain(record.next().map(|next| &next.layout));
        if layouts.any(|layout| layout.spec().placement() == Placement::Allocated) {
            self.max(FormatVersion::V5)
        } else {
            self
        }
    }
}

/// What gossip has heard of the levels of the members since this server started.
#[derive(Clone, Copy, Default, Debug)]
pub struct HeardLevels {
    /// The lowest level, this server included.
    pub lowest: ClusterProtocol,
    /// The highest level of another member. `None`: no other member has been heard.
    pub highest: Option<ProtocolLevel>,
    /// The lowest level among the members that have gossiped with this process. What others say of a member may be outdated.
    pub lowest_met: Option<ProtocolLevel>,
}

impl HeardLevels {
    /// What this gossip knows now.
    pub fn of(gossip: &Gossip) -> HeardLevels {
        let level = |member| Some(gossip.contents(member)?.protocol());
        let members = || gossip.reports().map(|(member, _)| member);
        let lowest = |unheard| {
            members().map(|member| level(member).unwrap_or(unheard)).min().unwrap_or(ProtocolLevel::CURRENT)
        };
        HeardLevels {
            lowest: ClusterProtocol {
                at_least: lowest(ProtocolLevel::V2),
                at_most: lowest(ProtocolLevel::CURRENT),
            },
            highest: members().filter(|member| *member != gossip.me()).filter_map(level).max(),
            lowest_met: members().filter(|member| gossip.has_met(*member)).filter_map(level).min(),
        }
    }

    /// Whether gossip has told if a member runs a release before 0.3. Until then a server looks at the levels at every tick.
    pub fn is_conclusive(self) -> bool {
        self.lowest.at_least >= ProtocolLevel::V5 || self.lowest.at_most < ProtocolLevel::V5
    }
}

/// Whether a server and its cluster are ready for hidden keys, typed values and large sizes.
#[derive(Debug)]
pub struct Upgrade {
    format: FormatVersion,
    allows_hidden_keys: bool,
    /// The level at which the cluster has worked last.
    reached: ProtocolLevel,
    bug: Bug,
}

impl Upgrade {
    /// Begins with the format that the folder has at the start. From format 2 on, members that have not been heard count as
    /// upgraded, so that a restart while a member is down takes no database away.
    pub fn new(format: FormatVersion, bug: Bug) -> Upgrade {
        Upgrade { format, allows_hidden_keys: format >= FormatVersion::V2, reached: format.level(), bug }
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
        self.format.level()
    }

    /// The level at which the cluster works. A member that has not been heard has the level that the folder proves (rule R79).
    pub fn effective(&self, heard: HeardLevels) -> ClusterProtocol {
        // Before format 5 every member has had format 3, and no program that announces V5 or V8Ready creates an older folder.
        let may_be_outdated = |level| {
            matches!(level, ProtocolLevel::V5 | ProtocolLevel::V8Ready)
                || heard.lowest_met.is_none_or(|met| met > level)
        };
        let lift = |level| match level {
            // A server that joins announces V9 until it has raised its format a moment later, and must not lower the limits meanwhile.
            // Its program may be that of 0.5.
            ProtocolLevel::V9 => self.reached.clamp(level, ProtocolLevel::V11),
            // Its program knows V11, and it may go down before it announces so.
            ProtocolLevel::V11Ready => self.own_level().clamp(level, ProtocolLevel::V11),
            _ if self.format >= FormatVersion::V5 && may_be_outdated(level) => {
                self.reached.min(self.proven(heard)).max(level)
            }
            _ => level,
        };
        let at_most = lift(heard.lowest.at_most);
        ClusterProtocol {
            at_least: lift(heard.lowest.at_least).max(self.proven(heard)).min(at_most),
            at_most,
        }
    }

    /// The level that the programs of all members knew when the folder got its format.
    fn proven(&self, heard: HeardLevels) -> ProtocolLevel {
        match self.format {
            _ if self.bug.is(Bug::UnheardMemberIsOldest) => ProtocolLevel::V2,
            FormatVersion::V1 => ProtocolLevel::V2,
            FormatVersion::V2 => ProtocolLevel::V5,
            // A new folder has this format in any cluster, so a second folder must confirm it.
            FormatVersion::V3 if heard.highest < Some(ProtocolLevel::V8) => ProtocolLevel::V2,
            FormatVersion::V3 | FormatVersion::V4 => ProtocolLevel::V8,
            FormatVersion::V5 => ProtocolLevel::V10,
            FormatVersion::V6 => ProtocolLevel::V11,
        }
    }

    /// Follows the levels of the members. Returns the format to which the folder is to be raised.
    pub fn follow(&mut self, heard: HeardLevels) -> Option<FormatVersion> {
        let HeardLevels { lowest, highest, .. } = heard;
        // A member at V5 raises its format within a moment, so it does not end what has begun.
        let needed = if self.allows_hidden_keys { ProtocolLevel::V5 } else { ProtocolLevel::V8Ready };
        self.allows_hidden_keys = self.format >= FormatVersion::V2 && lowest.at_most >= needed;
        self.reached = self.effective(heard).at_most.min(self.own_level());
        let (next, ready, raised) = match self.format {
            FormatVersion::V1 => (FormatVersion::V2, ProtocolLevel::V5, ProtocolLevel::V8Ready),
            FormatVersion::V2 => (FormatVersion::V3, ProtocolLevel::V8Ready, ProtocolLevel::V8),
            FormatVersion::V3 | FormatVersion::V4 => {
                (FormatVersion::V5, ProtocolLevel::V9, ProtocolLevel::V10)
            }
            FormatVersion::V5 => (FormatVersion::V6, ProtocolLevel::V11Ready, ProtocolLevel::V11),
            FormatVersion::V6 => return None,
        };
        // A member that has raised its format may have heard members that have been down since this server started.
        let has_witness = highest >= Some(raised) || self.bug.is(Bug::FormatRaisedEarly);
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
        ClusterProtocol { at_least: V2, at_most }
    }

    fn heard(lowest: ClusterProtocol, highest: ProtocolLevel) -> HeardLevels {
        HeardLevels { lowest, highest: Some(highest), lowest_met: Some(lowest.at_most) }
    }

    #[test]
    fn an_unheard_member_has_the_level_that_the_folder_proves() {
        for (format, alone, with_peer) in [
            (FormatVersion::V1, V2, V2),
            (FormatVersion::V2, V5, V5),
            (FormatVersion::V3, V2, V8),
            (FormatVersion::V5, V10, V10),
            (FormatVersion::V6, V11, V11),
        ] {
            let (upgrade, own) = (started(format), format.level());
            assert_eq!(upgrade.effective(HeardLevels::default()).at_least, alone);
            assert_eq!(upgrade.effective(heard(unheard(own), own)).at_least, with_peer);
            assert_eq!(upgrade.effective(heard(unheard(V2), own)).at_least, V2, "what is heard wins");
        }
    }

    #[test]
    fn gossip_from_the_middle_of_an_upgrade_does_not_lower_the_level_after_a_restart() {
        let outdated = heard(ClusterProtocol::exactly(V8Ready), V9);
        assert_eq!(started(FormatVersion::V6).effective(outdated).at_least, V11);
        assert_eq!(started(FormatVersion::V5).effective(outdated).at_least, V10);
        assert_eq!(started(FormatVersion::V3).effective(outdated).at_least, V8Ready);
        let hearsay = |old| HeardLevels {
            lowest_met: Some(V11Ready),
            ..heard(ClusterProtocol::exactly(old), V11Ready)
        };
        assert_eq!(started(FormatVersion::V6).effective(hearsay(V10)).at_least, V11);
        assert_eq!(started(FormatVersion::V5).effective(hearsay(V8)).at_least, V10);
    }

    #[test]
    fn format_6_waits_for_the_last_program_of_0_4_and_a_join_does_not_lower_the_level() {
        let mut upgrade = started(FormatVersion::V5);
        assert_eq!(upgrade.follow(heard(ClusterProtocol::exactly(V10), V11)), None);
        assert_eq!(upgrade.follow(heard(unheard(V11Ready), V11Ready)), None);
        assert_eq!(upgrade.follow(heard(unheard(V11Ready), V11)), Some(FormatVersion::V6));
        assert_eq!(
            upgrade.follow(heard(ClusterProtocol::exactly(V11Ready), V11Ready)),
            Some(FormatVersion::V6)
        );
        upgrade.note_raised(FormatVersion::V6);
        for (lowest, effective) in [(V11Ready, V11), (V9, V11), (V10, V10), (V9, V10), (V11, V11)] {
            let heard = heard(ClusterProtocol::exactly(lowest), V11);
            assert_eq!(upgrade.follow(heard), None);
            assert_eq!(upgrade.effective(heard), ClusterProtocol::exactly(effective));
        }
    }

    #[test]
    fn only_what_is_heard_shows_that_all_members_run_0_6() {
        let upgrade = started(FormatVersion::V6);
        for (lowest, effective) in [(V9, V11), (V11Ready, V11), (V11, V11), (V12, V12)] {
            let heard = heard(ClusterProtocol::exactly(lowest), V12);
            assert_eq!(upgrade.effective(heard), ClusterProtocol::exactly(effective));
        }
    }

    #[test]
    fn an_old_folder_is_raised_after_the_last_upgrade_and_hidden_keys_wait_for_all_folders() {
        let mut upgrade = started(FormatVersion::V1);
        let step = |upgrade: &mut Upgrade, lowest, highest| {
            (upgrade.follow(heard(lowest, highest)).is_some(), upgrade.allows_hidden_keys)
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
        assert_eq!(upgrade.follow(heard(ClusterProtocol::exactly(V5), V8)), None);
        assert_eq!(upgrade.follow(heard(unheard(V8Ready), V8Ready)), None);
        assert_eq!(upgrade.follow(heard(unheard(V8Ready), V8)), Some(FormatVersion::V3));
        assert_eq!(
            upgrade.follow(heard(ClusterProtocol::exactly(V8Ready), V8Ready)),
            Some(FormatVersion::V3)
        );
        upgrade.note_raised(FormatVersion::V3);
        assert_eq!(
            (upgrade.own_level(), upgrade.follow(heard(ClusterProtocol::exactly(V8), V8))),
            (V9, None)
        );
    }

    #[test]
    fn large_sizes_wait_for_all_folders_and_only_an_old_program_takes_them_away() {
        let mut upgrade = started(FormatVersion::V3);
        assert_eq!(upgrade.follow(heard(ClusterProtocol::exactly(V8), V10)), None);
        assert_eq!(upgrade.follow(heard(unheard(V9), V9)), None);
        assert_eq!(upgrade.follow(heard(unheard(V9), V10)), Some(FormatVersion::V5));
        assert_eq!(upgrade.follow(heard(ClusterProtocol::exactly(V9), V9)), Some(FormatVersion::V5));
        upgrade.note_raised(FormatVersion::V5);
        assert_eq!(upgrade.own_level(), V11Ready);
        for (lowest, effective) in [(V9, V9), (V10, V10), (V9, V10), (V8, V8), (V9, V9)] {
            assert_eq!(upgrade.follow(heard(unheard(lowest), V10)), None);
            assert_eq!(upgrade.effective(heard(unheard(lowest), V10)), ClusterProtocol::exactly(effective));
        }
    }

    #[test]
    fn only_an_old_program_takes_hidden_keys_away() {
        let mut upgrade = started(FormatVersion::V2);
        for (lowest, allowed) in
            [(unheard(V8Ready), true), (unheard(V5), true), (unheard(V2), false), (unheard(V8Ready), true)]
        {
            assert_eq!(upgrade.follow(heard(lowest, V8Ready)), None);
            assert_eq!(upgrade.allows_hidden_keys, allowed, "{lowest:?}");
        }
    }
}
