//! What an operator should know before a change is made. Does no I/O.

use super::{
    disks::DiskForecast,
    facts::ClusterFacts,
    moves::{Move, received},
    placement::obstacle,
};
use crate::{
    amounts::size,
    names::alike,
    replicas::{ReplicaCounts, servers},
    view::Identified,
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, LayoutSpec, Member},
    records::slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// All warnings about a change that begins with this record.
pub(super) fn warnings(facts: &ClusterFacts, copy: &LayoutRecord, moves: &[Move]) -> Vec<String> {
    let next = copy.next().expect("the record begins a change");
    let mut warnings = Vec::new();
    for (member, state) in &facts.members {
        let loses = |slot: &Slot| {
            copy.layout().owners(*slot).contains(member) && !next.layout.owners(*slot).contains(member)
        };
        if let Some(why) = &state.stranger {
            warnings.push(format!(
                "{member} does not answer, but {why}. If {member} has only lost its disk, `clockwise rejoin` brings it back"
            ));
        }
        if next.dead.contains(member) {
            let hints = match state.hints {
                Some(0) => String::new(),
                Some(hints) => {
                    format!("that it holds for other servers ({hints} when it was last heard), and those ")
                }
                None => "that it holds for other servers, and those ".to_owned(),
            };
            warnings.push(format!(
                "{member} is down and leaves as dead: it must not be started again. Writes {hints}that no other server has \
                 are lost"
            ));
        } else if !state.up {
            let lost = match Slot::all().filter(loses).count() {
                0 => String::new(),
                slots => {
                    format!(". It loses {slots} slots, with the writes in them that no other server has")
                }
            };
            warnings.push(format!("{member} is down{lost}"));
        } else if state.slots_filling > 0 {
            let slots = state.slots_filling;
            warnings
                .push(format!("{member} still fills {slots} slots after damage: the change may wait for it"));
        }
    }
    let LayoutSpec { members, replicas, replicas_by_dc, .. } = next.layout.spec();
    let servers = members.len();
    if !replicas_by_dc.is_empty() {
        warnings.extend(few_servers(next.layout.spec()));
    } else if servers < usize::from(*replicas) {
        warnings.push(format!(
            "{replicas} copies of every key need {replicas} servers, and there will be {servers}: every key has {servers}"
        ));
    }
    warnings.extend(fewer_copies(copy.layout(), &next.layout));
    warnings.extend(other_seeds(facts));
    let alike_before = alike(&copy.layout().spec().members);
    warnings.extend(alike(members).into_iter().filter(|warning| !alike_before.contains(warning)));
    warnings.extend(full_disks(facts, copy, moves));
    warnings.extend(unplaced_namespaces(facts, next.layout.spec()));
    warnings.extend(shared_racks(&next.layout));
    warnings
}

/// Warns if namespaces are left to the ring, or lose the servers that an operator has chosen.
fn unplaced_namespaces(facts: &ClusterFacts, next: &LayoutSpec) -> Vec<String> {
    if let Some(why) = obstacle(next)
        && !facts.namespaces.is_empty()
    {
        return vec![format!("the plan ignores the size and load of namespaces, because {why}")];
    }
    let [before, after] = [facts.record.layout().spec(), next].map(LayoutSpec::pins);
    let ends =
        |slot| [&before, &after].map(|pins| pins.get(slot).is_some_and(|pin| pin.is_manual)) == [true, false];
    let released = facts.namespaces.iter().filter(|(slot, _)| ends(*slot));
    released
        .map(|(_, it)| {
            format!("the namespace {} was placed by hand; from now on plans choose its servers", it.name)
        })
        .collect()
}

/// Warns of copies that the change deletes, in total and in each data centre.
fn fewer_copies(before: &Layout, after: &Layout) -> Vec<String> {
    // The copies per key in `dc`, or in the whole cluster, rounded down.
    let copies = |layout: &Layout, dc: Option<&String>| {
        let there = layout.spec().members.iter().filter(|member| dc.is_none_or(|dc| member.dc == *dc));
        there.map(|member| layout.slots_owned(member.number) as usize).sum::<usize>() / Slot::all().count()
    };
    let mut warnings = Vec::new();
    let (had, has) = (copies(before, None), copies(after, None));
    if has < had {
        let risk = match has {
            1 => {
                ". With one copy, a lost disk loses data, and the keys of a server that is down cannot be read"
            }
            2 => ". With two copies, a quorum of the owners needs both",
            _ => "",
        };
        warnings
            .push(format!("every key goes from {had} copies to {has}: the other copies are deleted{risk}"));
    }
    let dcs = [before, after].map(|layout| servers(&layout.spec().members));
    if dcs.iter().any(|dcs| dcs.len() > 1) {
        for dc in dcs[0].keys() {
            let (had, has) = (copies(before, Some(dc)), copies(after, Some(dc)));
            if has < had {
                warnings.push(format!("the data centre {dc} goes from {had} to {has} copies of every key"));
            }
        }
    }
    warnings
}

/// New servers that wait to be added to another cluster.
fn other_seeds(facts: &ClusterFacts) -> Vec<String> {
    let listed = facts.record.everyone().into_iter().map(|member| &member.addresses.cluster);
    let advertised =
        facts.members.values().filter_map(|state| Some(&state.identity.as_ref()?.addresses.cluster));
    let strangers = facts.members.iter().filter(|(_, state)| state.stranger.is_some());
    let taken: Vec<&String> =
        strangers.filter_map(|(member, _)| Some(&facts.record.member(*member)?.addresses.cluster)).collect();
    let ours: BTreeSet<&String> =
        listed.filter(|address| !taken.contains(address)).chain(advertised).collect();
    let other = |(server, new): &(String, Identified)| {
        let member = new.joins.as_ref().filter(|member| !ours.contains(member))?;
        Some(format!("{server} waits to be added to the cluster of {member}, which is no member of this one"))
    };
    facts.new.iter().filter_map(other).collect()
}

/// Data centres that have lost servers, so that they hold fewer copies than they should.
fn few_servers(next: &LayoutSpec) -> Vec<String> {
    let (numbers, servers) = (ReplicaCounts::in_layout(next), servers(&next.members));
    let warn = |(dc, copies, servers): (&str, u8, usize)| {
        format!(
            "the data centre {dc} has too few servers for its copies (servers {servers}, copies {copies})"
        )
    };
    numbers.too_many(&servers).map(warn).collect()
}

/// Members whose disk has too little space for the data that they get, or stays full.
fn full_disks(facts: &ClusterFacts, copy: &LayoutRecord, moves: &[Move]) -> Vec<String> {
    let full = |(member, (_, bytes)): (MemberNumber, (u64, u64))| {
        let free = facts.free_bytes(copy.member(member)?).filter(|free| *free < bytes)?;
        let (bytes, free) = (size(bytes), size(free));
        Some((
            member,
            format!("the disk of {member} has no room: it gets about {bytes}, and {free} are free for data"),
        ))
    };
    let mut warnings =
        DiskForecast::new(facts).warnings(&copy.next().expect("the record begins a change").layout);
    warnings.extend(received(moves).into_iter().filter_map(full));
    warnings.into_values().collect()
}

/// Warns of racks that hold two replicas of some slots, if there are several racks. With replica counts per data centre,
/// only data centres with several racks are checked.
fn shared_racks(layout: &Layout) -> Vec<String> {
    let place = |member: &Member| (member.dc.clone(), member.rack.clone());
    let places: BTreeMap<MemberNumber, (String, String)> =
        layout.spec().members.iter().map(|member| (member.number, place(member))).collect();
    let racks: BTreeSet<_> = places.values().collect();
    if racks.len() < 2 {
        return Vec::new();
    }
    let by_dc = !layout.spec().replicas_by_dc.is_empty();
    let matters =
        |(dc, _): &(String, String)| !by_dc || racks.iter().filter(|(other, _)| other == dc).count() > 1;
    let mut shared: BTreeMap<&(String, String), u64> = BTreeMap::new();
    for slot in Slot::all() {
        let mut seen = BTreeSet::new();
        let twice: BTreeSet<_> = layout
            .owners(slot)
            .iter()
            .filter_map(|owner| places.get(owner))
            .filter(|place| !seen.insert(*place))
            .collect();
        twice.into_iter().for_each(|place| *shared.entry(place).or_default() += 1);
    }
    let warn = |((dc, rack), slots): (&(String, String), u64)| {
        format!("rack {rack} in {dc} holds two replicas or more of {slots} slots")
    };
    shared.into_iter().filter(|(place, _)| matters(place)).map(warn).collect()
}
