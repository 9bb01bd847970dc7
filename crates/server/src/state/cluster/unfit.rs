//! Which unfit members the routing map leaves out.

use crate::{limits::BEHIND_PATIENCE_MS, telemetry::health::is_outranked};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::message::Fitness,
};

/// From when each unfit member is left out, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct UnfitMembers(SmallMap<MemberNumber, u64>);

impl UnfitMembers {
    /// `members`: the verdict of each in this data centre, or `None` if the map cannot name it anyway. `is_returning`: the present map
    /// shows it as down. `replicas`: how many of them own each slot.
    pub(crate) fn left_out(
        &mut self,
        members: impl Iterator<Item = (MemberNumber, Option<Fitness>)> + Clone,
        is_returning: impl Fn(MemberNumber) -> bool,
        replicas: usize,
        now_ms: u64,
    ) -> Vec<MemberNumber> {
        let (before, verdicts) = (std::mem::take(&mut self.0), members.clone().filter_map(|(_, it)| it));
        let (mut due, mut spare) = (Vec::new(), replicas.saturating_sub(1));
        for (member, fitness) in members {
            match fitness {
                None => spare = spare.saturating_sub(1),
                Some(fitness) if is_outranked(fitness, verdicts.clone()) => {
                    let waits = fitness == Fitness::Behind && !is_returning(member);
                    let from_ms = if waits {
                        before.get(&member).copied().unwrap_or(now_ms + BEHIND_PATIENCE_MS)
                    } else {
                        now_ms
                    };
                    self.0.insert(member, from_ms);
                    due.extend((from_ms <= now_ms).then_some((fitness, member)));
                }
                Some(_) => {}
            }
        }
        // Every slot must keep an owner that the map may name. The worst go first.
        due.sort_unstable();
        due.into_iter().rev().take(spare).map(|(_, member)| member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfit_members_are_left_out_while_enough_others_remain() {
        let mut unfit = UnfitMembers::default();
        // A letter for each member: fit, behind, behind and returning, hung, or down.
        for (now_ms, states, expected) in [
            (0, "ffb", &[][..]),
            (BEHIND_PATIENCE_MS - 1, "ffb", &[]),
            (BEHIND_PATIENCE_MS, "ffb", &[2]),
            (5_000, "fff", &[]),
            (5_010, "ffr", &[2]),
            (5_020, "ffb", &[2]),
            (5_030, "hfb", &[0]),
            (5_040, "hhh", &[]),
            (5_050, "hrdfff", &[0]),
            (5_060, "hddfff", &[]),
        ] {
            let verdict = |state| match state {
                b'f' => Some(Fitness::Fit),
                b'b' | b'r' => Some(Fitness::Behind),
                b'h' => Some(Fitness::HungDisk),
                _ => None,
            };
            let members = (0..).map(MemberNumber).zip(states.bytes().map(verdict));
            let left_out = unfit.left_out(members, |it| states.as_bytes()[it.0 as usize] == b'r', 3, now_ms);
            assert_eq!(Vec::from_iter(left_out.iter().map(|it| it.0)), expected, "{states} at {now_ms}");
        }
    }
}
