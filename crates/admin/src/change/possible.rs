//! Whether a planned change can complete. Does no I/O.

use super::facts::ClusterFacts;
use crate::{
    error::{Result, bail, err},
    names::{MOST_LISTED, listed},
};
use clockwise_core::{base::ids::MemberNumber, membership::layout_log::LayoutRecord, records::slot::Slot};
use std::collections::BTreeSet;

/// Fails if the change that begins with this record cannot complete.
pub(super) fn check(facts: &ClusterFacts, copy: &LayoutRecord) -> Result<()> {
    // A member that is down may seem to run, because a different server answers at its address. The error names such members.
    let strangers =
        facts.members.iter().filter_map(|(member, state)| Some((member, state.stranger.as_ref()?)));
    let strangers = strangers.take(MOST_LISTED).map(|(member, why)| format!("\n{member}: {why}"));
    enough_are_up(facts, copy).map_err(|why| err!(Unavailable, "{why}{}", strangers.collect::<String>()))
}

fn enough_are_up(facts: &ClusterFacts, copy: &LayoutRecord) -> Result<()> {
    let is_up = |number: &MemberNumber| facts.members.get(number).is_none_or(|state| state.up);
    let voters = copy.members();
    let up = voters.iter().filter(|member| is_up(member)).count();
    if up <= voters.len() / 2 {
        bail!(
            Unavailable,
            "only {up} of the {} members are up, and more than half must agree to a change: {} must be started first",
            voters.len(),
            listed(voters.iter().filter(|member| !is_up(member)))
        );
    }
    let joint = copy.advance();
    let catch_up = joint.iter().flat_map(|joint| joint.awaited().iter());
    let waits_for: BTreeSet<&MemberNumber> = copy.awaited().iter().chain(catch_up).collect();
    let silent = || waits_for.iter().copied().filter(|member| !is_up(member));
    if silent().next().is_some() {
        bail!(
            Unavailable,
            "{} would have to copy data and does not answer: start it, or remove or replace it in the same plan",
            listed(silent())
        );
    }
    let lacking = Slot::all().filter(|slot| {
        let owners = copy.layout().owners(*slot);
        let next = joint.as_ref().and_then(|joint| Some((joint, joint.joint_owners(*slot)?)));
        let moves =
            next.is_some_and(|(joint, next)| next.iter().any(|member| joint.must_fetch(*member, *slot)));
        moves && owners.iter().filter(|owner| is_up(owner)).count() < enough(owners.len())
    });
    match lacking.count() {
        0 => Ok(()),
        slots => Err(err!(
            Unavailable,
            "too few owners of {slots} slots are up to copy them from: {} must be started first",
            listed(voters.iter().filter(|member| !is_up(member)))
        )),
    }
}

/// How many old owners a new owner must ask to intersect every write quorum.
fn enough(owners: usize) -> usize {
    owners - owners / 2
}
