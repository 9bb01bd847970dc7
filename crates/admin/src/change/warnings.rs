//! What an operator should know before a change is made. Does no I/O.

use super::{
    known::Known,
    moves::{Move, received},
};
use crate::{
    amounts::size,
    names::alike,
    replicas::{Numbers, servers},
    view::Identified,
};
use clockwise_core::{
    ids::MemberNumber,
    layout::{Layout, LayoutSpec, Member},
    layout_log::LayoutRecord,
    slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

/// All warnings about a change that begins with this record.
pub fn warnings(known: &Known, copy: &LayoutRecord, moves: &[Move]) -> Vec<String> {
    let Some(next) = copy.next() else { return Vec::new() };
    let mut warnings = Vec::new();
    for (member, load) in &known.members {
        let lost = || Slot::all().filter(|slot| loses(*member, *slot, copy)).count();
        if let Some(why) = &load.stranger {
            warnings.push(format!(
                "{member} does not answer, but {why}. If {member} has only lost its disk, `clockwise rejoin` brings it back"
            ));
        }
        if next.dead.contains(member) {
            let held = match load.hints {
                Some(0) => String::new(),
                Some(hints) => {
                    format!("that it holds for other servers ({hints} when it was last heard), and those ")
                }
                None => "that it holds for other servers, and those ".to_owned(),
            };
            warnings.push(format!(
                "{member} is down and leaves as dead: it must not be started again. Writes {held}that no other server has \
                 are lost"
            ));
        } else if !load.up {
            let lost = match lost() {
                0 => String::new(),
                slots => {
                    format!(". It loses {slots} slots, with the writes in them that no other server has")
                }
            };
            warnings.push(format!("{member} is down{lost}"));
        } else if load.slots_filling > 0 {
            let slots = load.slots_filling;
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
    warnings.extend(other_seeds(known));
    let known_before = alike(&copy.layout().spec().members);
    warnings.extend(alike(members).into_iter().filter(|warning| !known_before.contains(warning)));
    warnings.extend(full_disks(known, copy, moves));
    warnings.extend(shared_racks(&next.layout));
    warnings
}

/// Copies that the change deletes: in all, and in single data centres.
fn fewer_copies(before: &Layout, after: &Layout) -> Vec<String> {
    // The copies that every key has there, rounded down.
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

/// New servers that wait to be added to another cluster, as it seems.
fn other_seeds(known: &Known) -> Vec<String> {
    let listed = known.record.everyone().into_iter().map(|member| &member.addresses.cluster);
    let said = known.members.values().filter_map(|load| Some(&load.identity.as_ref()?.addresses.cluster));
    let strangers = known.members.iter().filter(|(_, load)| load.stranger.is_some());
    let taken: Vec<&String> =
        strangers.filter_map(|(member, _)| Some(&known.record.member(*member)?.addresses.cluster)).collect();
    let ours: BTreeSet<&String> = listed.filter(|address| !taken.contains(address)).chain(said).collect();
    let other = |(server, new): &(String, Identified)| {
        let member = new.joins.as_ref().filter(|member| !ours.contains(member))?;
        Some(format!("{server} waits to be added to the cluster of {member}, which is no member of this one"))
    };
    known.new.iter().filter_map(other).collect()
}

/// Data centres that have lost servers, so that they hold fewer copies than they should.
fn few_servers(next: &LayoutSpec) -> Vec<String> {
    let (numbers, servers) =
        (Numbers { replicas: next.replicas, by_dc: next.replicas_by_dc.clone() }, servers(&next.members));
    let warn = |(dc, copies, servers): (&str, u8, usize)| {
        format!(
            "the data centre {dc} has too few servers for its copies (servers {servers}, copies {copies})"
        )
    };
    numbers.too_many(&servers).map(warn).collect()
}

fn loses(member: MemberNumber, slot: Slot, copy: &LayoutRecord) -> bool {
    let after = copy.next().map(|next| next.layout.owners(slot));
    copy.layout().owners(slot).contains(&member) && after.is_some_and(|after| !after.contains(&member))
}

/// Members whose disk has less room than they get.
fn full_disks(known: &Known, copy: &LayoutRecord, moves: &[Move]) -> Vec<String> {
    let room = |member: MemberNumber| match known.members.get(&member) {
        Some(load) => load.room_bytes,
        None => {
            let node = copy.member(member)?.node.to_string();
            let (_, identified) = known.new.iter().find(|(_, new)| new.node == node)?;
            known.new_room_bytes.get(&node).copied().or_else(|| Some(identified.capacity?.disk_free_bytes))
        }
    };
    let full = |(member, (_, bytes)): (MemberNumber, (u64, u64))| {
        let room = room(member).filter(|room| *room < bytes)?;
        let (bytes, room) = (size(bytes), size(room));
        Some(format!("the disk of {member} has no room: it gets about {bytes}, and {room} are free for data"))
    };
    received(moves).into_iter().filter_map(full).collect()
}

/// Racks that hold two replicas of some slots, if there are several racks. Where data centres have numbers, several in
/// the same one.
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
