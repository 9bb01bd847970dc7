//! Layouts with allocated virtual nodes: balance, movement, shared slots, and the stored form.

use crate::{
    churn::{Churn, gains},
    cluster::{member, spec},
};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::MEMBERS,
    placement::layout::{Layout, LayoutError, LayoutSpec, Member, Placement, Position, RoutingMap},
    records::slot::Slot,
};
use fastrand::Rng;
use std::collections::BTreeSet;

fn allocated(spec: LayoutSpec) -> Layout {
    spec.placed(Placement::Allocated).and_then(Layout::new).expect("a layout")
}

fn equal(servers: u32) -> Layout {
    allocated(spec((0..servers).map(|index| member(index, 1, "", "")).collect(), 3))
}

fn changed(present: &Layout, down: &[MemberNumber], change: impl FnOnce(&mut LayoutSpec)) -> Layout {
    let mut spec = present.spec().clone();
    change(&mut spec);
    spec.placed_after(present, down).and_then(Layout::new).expect("a layout")
}

fn check_sequences(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        for (at, (servers, joins)) in (0..).zip([(5, 50), (30, 50), (3, 100), (110, 0)]) {
            let (weights, racks) =
                ([&[1, 2, 4][..], &[1], &[2, 3, 10]][seed as usize % 3], 1 + (seed as u32 + at) % 5);
            let run = Churn::new(servers, weights, racks, seed).run(100, joins);
            let (most, moved) = (run.most, run.moved());
            assert!(
                most <= 1.15 && moved <= 1.5,
                "seed {seed}, {servers} servers: load {most}, moved {moved}"
            );
        }
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_hundred_joins_and_leaves_keep_the_load_even_and_move_little() {
    check_sequences(0..1);
}

#[test]
#[ignore = "long: 240 sequences"]
fn many_sequences_keep_the_load_even_and_move_little() {
    check_sequences(1..61);
}

#[test]
fn few_sets_of_three_of_thirty_servers_hold_a_slot() {
    assert!(Churn::new(30, &[1, 2, 4], 3, 1).triples() <= 1.0);
    for (servers, steps, joins) in [(3, 27, 100), (60, 30, 0)] {
        let triples = Churn::new(servers, &[1, 2, 4], 1, 1).run(steps, joins).triples();
        assert!(triples <= 8.0, "from {servers} servers: {triples} %");
    }
}

#[test]
fn the_routing_map_names_an_owner_of_every_slot_and_is_even() {
    for layout in [equal(12), equal(99), equal(500), Churn::new(60, &[1], 1, 1).run(39, 100).layout] {
        let (map, members) = (RoutingMap::new(&layout, "", &|_| true), &layout.spec().members);
        assert!(Slot::all().all(|slot| layout.owners(slot).contains(&map.row(slot).master)));
        for member in members {
            let rows = map.rows.iter().filter(|row| row.master == member.number);
            let slots: usize = rows.map(|row| usize::from(row.last.number() - row.first.number() + 1)).sum();
            assert!(slots * members.len() <= 16384 * 115 / 100, "{slots} slots at one of {}", members.len());
        }
    }
}

#[test]
fn virtual_nodes_are_few_and_follow_the_weights() {
    let layout = allocated(spec(
        (0..9).map(|index| member(index, [1, 1, 2][index as usize % 3], "", "")).collect(),
        3,
    ));
    assert!(
        layout.spec().members.iter().all(|member| member.positions.len() == 8 * usize::from(member.weight))
    );
}

#[test]
fn the_hints_for_a_server_go_to_several_stand_ins() {
    let layout = equal(12);
    for member in &layout.spec().members {
        let owned = Slot::all().filter(|slot| layout.owners(*slot).contains(&member.number));
        assert!(BTreeSet::from_iter(owned.map(|slot| layout.stand_ins(slot)[0])).len() >= 3);
    }
}

#[test]
fn servers_ask_few_owners_mutually_and_evenly() {
    for racks in [1, 3] {
        let layout = allocated(spec(
            (0..12).map(|index| member(index, 1, "", &(index % racks).to_string())).collect(),
            3,
        ));
        for choice in 0..3 {
            let requests =
                Slot::all().step_by(64).flat_map(|slot| (1..=12).map(move |me| (slot, MemberNumber(me))));
            let remote = requests.filter(|(slot, me)| !layout.owners(*slot).contains(me));
            let links = BTreeSet::from_iter(
                remote.map(|(slot, me)| (me, layout.owners_to_ask(slot, me).nth(choice).unwrap())),
            );
            assert!(
                links.len() == 12 * 3 && links.iter().all(|(from, to)| links.contains(&(*to, *from))),
                "{links:?}"
            );
        }
    }
}

#[test]
fn a_member_that_is_down_gains_slots_only_if_it_must() {
    let down = [MemberNumber(2)];
    for servers in 3..20 {
        let before = equal(servers);
        let after = changed(&before, &down, |spec| spec.members.push(member(99, 1, "", "")));
        assert!(gains(&before, &after).all(|member| member != down[0]), "{servers} servers");
    }
    let before = equal(8);
    assert!(
        gains(&before, &changed(&before, &down, |spec| spec.members[1].weight = 2))
            .any(|member| member == down[0])
    );
}

/// The planner and the walk have separate code for data centres and racks.
#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_the_walk_finds_the_planned_owners_in_any_topology() {
    for seed in 0..150 {
        let mut rng = Rng::with_seed(seed);
        let (dcs, racks) = (rng.u8(1..=4), rng.u8(1..=4));
        let mut draws = rng.fork();
        let mut random = |index| {
            member(index, draws.u16(1..=6), &draws.u8(..dcs).to_string(), &draws.u8(..racks).to_string())
        };
        let mut first = spec((0..rng.u32(1..20)).map(&mut random).collect(), rng.u8(1..=7));
        if seed % 3 == 0 {
            first.replicas_by_dc = (0..dcs).map(|dc| (dc.to_string(), rng.u8(0..=3))).collect();
            first.replicas_by_dc.insert(first.members[0].dc.clone(), 2);
            first.replicas = first.replicas_by_dc.values().sum();
        }
        let before = allocated(first);
        let after = changed(&before, &[], |spec| {
            spec.members.extend((50..53).map(&mut random));
            spec.members.remove(1);
            spec.members[0].rack = "other".into();
            if spec.replicas_by_dc.is_empty() {
                spec.replicas = rng.u8(1..=7);
            }
        });
        for layout in [before, after] {
            for Member { number, positions, .. } in &layout.spec().members {
                for Position { slot, offset } in positions {
                    let owner = layout.owners(Slot::new(*slot).unwrap()).get(usize::from(*offset));
                    assert!(owner.is_none_or(|owner| owner == number), "seed {seed}");
                }
            }
            assert_eq!(Layout::decode(layout.encode().into()).unwrap().spec(), layout.spec());
            assert_eq!(gains(&layout, &changed(&layout, &[], |_| ())).count(), 0, "seed {seed}");
        }
    }
}

#[test]
fn after_a_recovery_the_survivors_keep_their_slots_and_a_plan_evens_the_load() {
    let (before, lost) = (equal(12), [1, 2, 3, 5, 6, 9].map(MemberNumber));
    let after = Layout::new(before.spec().without(&lost)).unwrap();
    assert!(gains(&after, &before).all(|member| lost.contains(&member)));
    assert!(changed(&after, &[], |_| ()).shares().iter().all(|(_, slots)| *slots == 8192));
}

#[test]
#[ignore = "long: plans for the most members"]
fn the_largest_cluster_is_even() {
    let members = (0..MEMBERS as u32).map(|index| member(index, 1, "", &(index % 3).to_string()));
    let layout = changed(&allocated(spec(members.collect(), 3)), &[], |spec| drop(spec.members.remove(7)));
    assert!(layout.shares().iter().all(|(_, slots)| (11..=13).contains(slots)));
}

/// Three members with two replicas, at positions that no planner would choose.
fn irregular() -> LayoutSpec {
    let positions = [&[(100, 1), (9000, 0)][..], &[(100, 0)], &[(300, 7)]];
    let at = |(index, positions): (u32, &[(u16, u16)])| Member {
        positions: positions.iter().map(|&(slot, offset)| Position { slot, offset }).collect(),
        token_seed: index.into(),
        ..member(index, 1, "", "")
    };
    spec((0..).zip(positions).map(at).collect(), 2)
}

#[test]
fn the_owners_and_the_bytes_are_those_of_the_format_document() {
    let layout = Layout::new(irregular()).unwrap();
    for (slot, owners) in [(0, [2, 1]), (100, [2, 1]), (101, [3, 1]), (301, [1, 2]), (9001, [2, 1])] {
        assert_eq!(layout.owners(Slot::new(slot).unwrap()), owners.map(MemberNumber));
    }
    let mut bytes = [&[3, 3][..], &[7; 16], &[1, 2, 0], &[1; 16], &[2; 16], &[3]].concat();
    for (index, positions) in
        (0..).zip([&[2, 100, 0, 1, 0, 0x28, 0x23, 0, 0][..], &[1, 100, 0, 0, 0], &[1, 0x2c, 1, 7, 0]])
    {
        bytes.extend(
            [&[index + 1, 0, 0, 0, index][..], &[0; 16], &[index], &[0; 7], &[1], &[0; 6], positions]
                .concat(),
        );
    }
    bytes.extend(0x3880_8f6d_638b_5399_u64.to_le_bytes());
    assert_eq!(layout.encode(), bytes);
    for end in 0..bytes.len() {
        assert_eq!(Layout::decode(bytes[..end].to_vec().into()).err(), Some(LayoutError::BadBytes));
    }
}

#[test]
fn wrong_positions_are_refused_with_the_reason() {
    let bytes = Layout::new(irregular()).unwrap().encode();
    let (head, checksum) = (&bytes[..bytes.len() - 13], &bytes[bytes.len() - 8..]);
    for (positions, reason) in [
        (&[0][..], "s3 has none"),
        (&[1, 0, 0x40, 0, 0], "s3 has one at slot 16384 offset 0, but the last slot is 16383"),
        (&[1, 100, 0, 1, 0], "s1 and s3 both have one at slot 100 offset 1"),
        (&[2, 9, 0, 0, 0, 8, 0, 0, 0], "positions of s3 are not in rising order"),
        (&[1, 0x2d, 1, 7, 0], "other owners than the checksum"),
        (&[0xff, 0xff, 0xff, 0xff, 0x0f], "no layout"),
    ] {
        let error = Layout::decode([head, positions, checksum].concat().into()).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let mut crowded = irregular();
    crowded.members[0].positions =
        (0..16384).flat_map(|slot| (10..27).map(move |offset| Position { slot, offset })).collect();
    assert!(Layout::new(crowded).unwrap_err().to_string().contains("at most"));
}
