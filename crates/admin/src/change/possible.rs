//! Whether a planned change can complete. Does no I/O.

use super::facts::ClusterFacts;
use crate::{
    error::{Result, bail, err},
    names::{MOST_LISTED, listed},
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{LayoutSpec, Placement},
    records::slot::Slot,
};
use std::collections::BTreeSet;

/// Fails if a server runs a version that cannot read the next layout.
pub(super) fn check_versions(facts: &ClusterFacts, next: &LayoutSpec) -> Result<()> {
    check_new_servers(facts)?;
    let members = facts
        .members
        .iter()
        .filter_map(|(member, state)| Some((member.to_string(), state.identity.as_ref()?)));
    let new = facts.new.iter().map(|(server, identified)| (server.clone(), identified));
    let old = members.chain(new).filter(|(_, identified)| !identified.can_read(next));
    let old: Vec<String> = old.map(|(name, _)| name).collect();
    if old.is_empty() {
        return Ok(());
    }
    let lack = match next.placement() {
        Placement::Allocated => "use allocated virtual nodes",
        Placement::Hashed => "keep replicas by data centre",
    };
    Err(err!(Incompatible, "{} cannot {lack}, because the version is too old: upgrade first", listed(old)))
}

/// Fails if a new server runs a version that cannot hold the data of the cluster, unless members run such a version too.
fn check_new_servers(facts: &ClusterFacts) -> Result<()> {
    let members = facts.members.values().filter_map(|state| state.identity.as_ref());
    let Some(lowest) = members.map(|identified| identified.folder_format).min() else { return Ok(()) };
    // A release before 0.5 does not say what it reads, but its new folder has the newest of these formats that it knows.
    for (format, lack) in [(1, "databases and users"), (3, "collections"), (6, "protocol of release 0.5")] {
        let old = facts.new.iter().filter(|(_, it)| it.folder_format.max(it.newest_folder_format) < format);
        let old: Vec<String> = old.map(|(server, _)| server.clone()).collect();
        if lowest >= format && !old.is_empty() {
            return Err(err!(
                Incompatible,
                "{} has no {lack}, because the version is too old: upgrade first",
                listed(old)
            ));
        }
    }
    Ok(())
}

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
