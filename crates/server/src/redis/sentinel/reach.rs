//! Of which keyspaces this server reaches a majority, and since when.

use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    membership::layout_log::LayoutRecord,
    records::{key::Namespace, slot::Slot},
};

/// A server is cut off when it has lacked a majority for this long, in milliseconds.
const CUT_OFF_MS: u64 = 2_000;
/// A server that has a majority again listens for this long before it names a master, in milliseconds: it may have missed a switch.
const RETURN_MS: u64 = 400;

/// The members that a keyspace needs.
pub(super) struct Majority<'a> {
    pub(super) members: &'a [MemberNumber],
    pub(super) needed: usize,
    /// The next owners in the last stage of a layout change. Requests need a majority of these too.
    pub(super) joint: Option<&'a [MemberNumber]>,
}

impl<'a> Majority<'a> {
    pub(super) fn of(
        keyspace: Option<Namespace>,
        record: &'a LayoutRecord,
        members: &'a [MemberNumber],
    ) -> Majority<'a> {
        let Some(slot) = keyspace.map(Slot::from) else {
            // Half is enough, so that the loss of one of two sites does not take the other out of service.
            let needed = members.len().div_ceil(2).max(record.layout().replicas().min(2));
            return Majority { members, needed: needed.min(members.len()), joint: None };
        };
        let members = record.layout().owners(slot);
        Majority { members, needed: members.len() / 2 + 1, joint: record.joint_owners(slot) }
    }

    pub(super) fn is_met(&self, counts: impl Fn(MemberNumber) -> bool) -> bool {
        let count = |members: &[MemberNumber]| members.iter().filter(|member| counts(**member)).count();
        count(self.members) >= self.needed && self.joint.is_none_or(|next| count(next) > next.len() / 2)
    }
}

/// What this server knows about the majority of a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Availability {
    Reached,
    /// Silent members may form one.
    Unknown,
    /// Too many members refuse connections.
    Down,
}

/// How this server stands to one keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Contact {
    Steady,
    /// It has just lost or regained its majority.
    Unsteady,
    CutOff,
}

/// The keyspaces that are not steady: whether each has a majority, and since when, in monotonic milliseconds.
#[derive(Default)]
pub(super) struct Outages(SmallMap<Option<Namespace>, (bool, u64)>);

impl Outages {
    pub(super) fn note(&mut self, keyspace: Option<Namespace>, has_majority: bool, now_ms: u64) -> Contact {
        let since_ms = match self.0.remove(&keyspace) {
            None if has_majority => return Contact::Steady,
            Some((had_majority, since_ms)) if had_majority == has_majority => since_ms,
            _ => now_ms,
        };
        if has_majority && now_ms >= since_ms + RETURN_MS {
            return Contact::Steady;
        }
        self.0.insert(keyspace, (has_majority, since_ms));
        if now_ms >= since_ms + CUT_OFF_MS { Contact::CutOff } else { Contact::Unsteady }
    }

    pub(super) fn retain(&mut self, exists: impl Fn(Namespace) -> bool) {
        self.0.retain(|keyspace, _| keyspace.is_none_or(&exists));
    }
}

#[cfg(test)]
mod tests {
    use super::{Contact::*, *};

    #[test]
    fn only_an_unbroken_outage_cuts_a_server_off() {
        let mut outages = Outages::default();
        for (now_ms, has_majority, contact) in [
            (0, true, Steady),
            (10, false, Unsteady),
            (1_900, true, Unsteady),
            (2_100, false, Unsteady),
            (2_100 + CUT_OFF_MS, false, CutOff),
            (9_000, true, Unsteady),
            (9_000 + RETURN_MS, true, Steady),
        ] {
            assert_eq!(outages.note(None, has_majority, now_ms), contact, "at {now_ms}");
        }
    }
}
