//! Whether a planned change can come to its end. Does no I/O.

use super::known::Known;
use clockwise_core::{ids::MemberNumber, layout::LayoutSpec, layout_log::LayoutRecord, slot::Slot};
use std::collections::BTreeSet;

/// Names that an error lists. More would hide the reason.
const SHOWN: usize = 10;

/// Fails if a server runs a version that cannot read the next layout.
pub fn check_versions(known: &Known, next: &LayoutSpec) -> Result<(), String> {
    let members =
        known.members.iter().filter_map(|(it, load)| Some((it.to_string(), load.identity.as_ref()?)));
    let new = known.new.iter().map(|(server, identified)| (server.clone(), identified));
    let old = members.chain(new).filter(|(_, identified)| !identified.can_read(next));
    let old: Vec<String> = old.map(|(name, _)| name).collect();
    if old.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} cannot keep replicas by data centre, because the version is too old: upgrade first",
        shortened(&old)
    ))
}

/// Says why a change cannot end that begins with this record.
pub fn check(known: &Known, copy: &LayoutRecord) -> Result<(), String> {
    // A member may seem to run, because another server does at its address.
    let strangers = known.members.iter().filter_map(|(member, load)| Some((member, load.stranger.as_ref()?)));
    let strangers = strangers.take(SHOWN).map(|(member, why)| format!("\n{member}: {why}"));
    enough_are_up(known, copy).map_err(|why| why + &strangers.collect::<String>())
}

fn enough_are_up(known: &Known, copy: &LayoutRecord) -> Result<(), String> {
    let is_up = |number: &MemberNumber| known.members.get(number).is_none_or(|load| load.up);
    let voters = copy.members();
    let up = voters.iter().filter(|member| is_up(member)).count();
    if up <= voters.len() / 2 {
        return Err(format!(
            "only {up} of the {} members are up, and more than half must agree to a change: {} must be started first",
            voters.len(),
            names(voters.iter().filter(|member| !is_up(member)))
        ));
    }
    let joint = copy.advance();
    let catch_up = joint.iter().flat_map(|joint| joint.awaited().iter());
    let waits_for: BTreeSet<&MemberNumber> = copy.awaited().iter().chain(catch_up).collect();
    let silent = || waits_for.iter().copied().filter(|member| !is_up(member));
    if silent().next().is_some() {
        return Err(format!(
            "{} would have to copy data and does not answer: start it, or remove or replace it in the same plan",
            names(silent())
        ));
    }
    let lacking = Slot::all().filter(|slot| {
        let owners = copy.layout().owners(*slot);
        let next = joint.as_ref().and_then(|joint| Some((joint, joint.joint_owners(*slot)?)));
        let moves = next.is_some_and(|(joint, next)| next.iter().any(|it| joint.must_fetch(*it, *slot)));
        moves && owners.iter().filter(|owner| is_up(owner)).count() < enough(owners.len())
    });
    match lacking.count() {
        0 => Ok(()),
        slots => Err(format!(
            "too few owners of {slots} slots are up to copy them from: {} must be started first",
            names(voters.iter().filter(|member| !is_up(member)))
        )),
    }
}

/// How many of the old owners a new one must ask, so that it learns of every write that a quorum has.
fn enough(owners: usize) -> usize {
    owners - owners / 2
}

/// Names, separated by commas.
pub fn names<'a>(members: impl Iterator<Item = &'a MemberNumber>) -> String {
    shortened(&members.map(ToString::to_string).collect::<Vec<_>>())
}

fn shortened(all: &[String]) -> String {
    let more = if all.len() > SHOWN { format!(" and {} more", all.len() - SHOWN) } else { String::new() };
    all[..all.len().min(SHOWN)].join(", ") + &more
}
