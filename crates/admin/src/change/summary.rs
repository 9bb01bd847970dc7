//! A change of the layout in a few words.

use crate::names::listed_up_to;
use clockwise_core::placement::layout::{LayoutSpec, Member};

/// The most members that a summary names for one kind of change.
const NAMED: usize = 8;

/// What differs between two layouts, such as `add s4, s5; remove s2`.
pub fn summary(old: &LayoutSpec, new: &LayoutSpec) -> String {
    let changed = |differs: fn(&Member, &Member) -> bool| -> Vec<&Member> {
        let is_changed = |member: &&Member| find(old, member).is_some_and(|before| differs(before, member));
        new.members.iter().filter(is_changed).collect()
    };
    let kinds = [
        ("add", new.members.iter().filter(|member| find(old, member).is_none()).collect()),
        ("remove", old.members.iter().filter(|member| find(new, member).is_none()).collect()),
        ("change the weight of", changed(|before, after| before.weight != after.weight)),
        ("change the rack of", changed(|before, after| before.rack != after.rack)),
        ("rejoin", changed(|before, after| before.node != after.node)),
    ];
    let names = |members: &[&Member]| listed_up_to(NAMED, members.iter().map(|member| member.number));
    let kinds = kinds.iter().filter(|(_, members)| !members.is_empty());
    let mut parts: Vec<String> = kinds.map(|(verb, members)| format!("{verb} {}", names(members))).collect();
    if (old.replicas, &old.replicas_by_dc) != (new.replicas, &new.replicas_by_dc) {
        parts.push(format!("keep {} replicas", new.replicas));
    }
    if old.placement() != new.placement() {
        parts.push(format!("use {} virtual nodes", new.placement()));
    }
    if parts.is_empty() && old.pins() != new.pins() {
        parts.push("move namespaces".to_owned());
    }
    if parts.is_empty() { "change the layout".to_owned() } else { parts.join("; ") }
}

fn find<'a>(layout: &'a LayoutSpec, member: &Member) -> Option<&'a Member> {
    let at = layout.members.binary_search_by_key(&member.number, |member| member.number).ok()?;
    Some(&layout.members[at])
}
