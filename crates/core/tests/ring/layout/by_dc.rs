//! Layouts with numbers of replicas by data centre: which are refused, who owns what, and the stored form.

use super::{decode, golden_spec, members, spread};
use crate::cluster::{self, member};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, LayoutError, LayoutSpec, Member},
    records::slot::Slot,
};
use proptest::{prelude::*, test_runner::RngSeed};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Written by a separate program that follows only `docs/internals/formats/layout.md`.
const GOLDEN: &str = "0202000102030405060708090a0b0c0d0e0fac0203\
    03016102016201016300\
    a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b005\
    01111111111111111111111111111111111111111165000000000000000101610272310768313a393030310768313a37303031\
    0768313a363030310768313a38303031\
    022222222222222222222222222222222222222222ca000000000000000201610272310768323a393030310768323a37303031\
    0768323a363030310768323a38303031\
    0555555555555555555555555555555555555555552f010000000000000101610272320768353a393030310768353a37303031\
    0768353a363030310768353a38303031\
    06666666666666666666666666666666666666666694010000000000000101620272310768363a393030310768363a37303031\
    0768363a363030310768363a38303031\
    077777777777777777777777777777777777777777f9010000000000000101630272310768373a393030310768373a37303031\
    0768373a363030310768373a38303031\
    ff385ddb7ee96b5f";

fn numbers(numbers: &[(&str, u8)]) -> BTreeMap<String, u8> {
    numbers.iter().map(|(dc, number)| ((*dc).to_owned(), *number)).collect()
}

fn spec(members: Vec<Member>, replicas_by_dc: BTreeMap<String, u8>) -> LayoutSpec {
    let replicas = replicas_by_dc.values().sum();
    LayoutSpec { replicas_by_dc, ..cluster::spec(members, replicas) }
}

fn layout(members: Vec<Member>, by_dc: &BTreeMap<String, u8>) -> Layout {
    Layout::new(spec(members, by_dc.clone())).expect("a well-formed layout")
}

/// Members with these numbers in each data centre.
fn crowd(sizes: &[(&str, u32)]) -> Vec<Member> {
    let dcs = sizes.iter().flat_map(|(dc, count)| (0..*count).map(move |_| *dc));
    (0..).zip(dcs).map(|(at, dc)| member(at, 1, dc, "")).collect()
}

#[test]
fn the_stored_form_is_the_golden_one() {
    let first = golden_spec().members;
    let at = |from: usize, number: u32, token_seed, dc: &str, rack: &str| {
        let mut member = Member { number: MemberNumber(number), token_seed, ..first[from].clone() };
        (member.dc, member.rack) = (dc.into(), rack.into());
        member.node.0 = [number as u8 * 0x11; 20];
        let addresses = &mut member.addresses;
        for address in
            [&mut addresses.peer, &mut addresses.cluster, &mut addresses.plain, &mut addresses.http]
        {
            *address = format!("h{number}:{}", &address[3..]);
        }
        member
    };
    let members = vec![
        at(0, 1, 101, "a", "r1"),
        at(1, 2, 202, "a", "r1"),
        at(2, 5, 303, "a", "r2"),
        at(2, 6, 404, "b", "r1"),
        at(2, 7, 505, "c", "r1"),
    ];
    let replicas_by_dc = numbers(&[("a", 2), ("b", 1), ("c", 0)]);
    let spec = LayoutSpec { replicas: 3, replicas_by_dc, members, ..golden_spec() };
    let layout = Layout::new(spec).unwrap();
    let bytes = layout.encode();
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(digits, GOLDEN);
    assert_eq!(decode(&bytes).unwrap().spec(), layout.spec());
    assert_eq!(layout.owners(Slot::new(0).unwrap()), [1, 6, 5].map(MemberNumber));
    assert_eq!(layout.owners(Slot::new(8191).unwrap()), [2, 5, 6].map(MemberNumber));
    // Names in another order, a name that occurs twice, an empty list, and the ring algorithm of the other form.
    let changed = |at: usize, to: u8| [&bytes[..at], &[to], &bytes[at + 1..]].concat();
    for wrong in [changed(23, b'z'), changed(26, b'a'), changed(21, 0), changed(1, 1), changed(0, 1)] {
        assert!(decode(&wrong).is_err());
    }
    assert!((0..bytes.len()).all(|end| decode(&bytes[..end]).is_err()));
}

#[test]
fn numbers_that_do_not_fit_the_members_are_refused() {
    let refused =
        |by_dc: &[(&str, u8)]| Layout::new(spec(crowd(&[("west", 3), ("east", 2)]), numbers(by_dc))).err();
    assert_eq!(refused(&[("west", 3), ("east", 2)]), None);
    assert_eq!(refused(&[("west", 3), ("east", 0)]), None);
    assert_eq!(refused(&[("west", 3)]), Some(LayoutError::BadReplicasByDc), "east has members");
    assert_eq!(refused(&[("west", 9), ("east", 8)]), Some(LayoutError::BadReplicas), "more than 16");
    assert_eq!(refused(&[("west", 0), ("east", 0)]), Some(LayoutError::BadReplicas));
    let nobody = [("west", 0), ("east", 0), ("north", 3)];
    assert_eq!(refused(&nobody), Some(LayoutError::BadReplicasByDc), "nobody would own a slot");
    let mut wrong = spec(crowd(&[("west", 3)]), numbers(&[("west", 3)]));
    wrong.replicas = 2;
    assert_eq!(Layout::new(wrong).err(), Some(LayoutError::BadReplicasByDc), "another sum");
}

#[test]
fn a_data_centre_without_copies_keeps_no_hints_and_each_has_stand_ins_of_its_own() {
    let layout = layout(
        crowd(&[("west", 9), ("east", 4), ("north", 5)]),
        &numbers(&[("west", 2), ("east", 1), ("north", 0)]),
    );
    for slot in Slot::all() {
        let mut in_dcs = BTreeMap::new();
        for stand_in in layout.stand_ins(slot) {
            *in_dcs.entry(layout.member(*stand_in).unwrap().dc.as_str()).or_insert(0) += 1;
        }
        assert_eq!(in_dcs, BTreeMap::from([("east", 2), ("west", 4)]));
        assert!(layout.owners(slot).iter().all(|owner| !layout.stand_ins(slot).contains(owner)));
    }
}

#[test]
fn numbers_stay_when_members_are_lost_for_good() {
    let numbers = numbers(&[("west", 2), ("east", 2), ("north", 0)]);
    let layout = layout(crowd(&[("west", 2), ("east", 2), ("north", 1)]), &numbers);
    let record = LayoutRecord::first(Arc::new(layout));
    let left = |lost: &[u32]| {
        let lost: Vec<_> = lost.iter().copied().map(MemberNumber).collect();
        let left = record.recover(&lost).expect("somebody is left");
        (left.layout().spec().replicas_by_dc.clone(), left.layout().replicas())
    };
    assert_eq!(left(&[2, 3]), (numbers.clone(), 2));
    assert_eq!(left(&[1, 2]), (numbers, 2), "the west is lost");
    assert_eq!(left(&[1, 2, 3, 4]), (BTreeMap::new(), 1), "only the north is left, and keeps a copy");
}

#[test]
fn who_stays_catches_up_where_a_data_centre_gets_fewer_owners() {
    let members = crowd(&[("west", 3), ("east", 3)]);
    let awaited = |before: &[(&str, u8)], after: &[(&str, u8)]| {
        let record = LayoutRecord::first(Arc::new(layout(members.clone(), &numbers(before))));
        let copy = record.begin(spec(members.clone(), numbers(after)), Vec::new()).unwrap();
        let joint = copy.advance().unwrap();
        joint.awaited().iter().map(|member| member.0).collect::<Vec<_>>()
    };
    // A local quorum of three may be at the two that leave.
    assert_eq!(awaited(&[("west", 3), ("east", 1)], &[("west", 1), ("east", 3)]), [1, 2, 3, 4, 5, 6]);
    assert_eq!(awaited(&[("west", 3), ("east", 1)], &[("west", 3), ("east", 2)]), [4, 5, 6]);
}

/// Random numbers for the data centres of [`members`].
fn by_dc() -> impl Strategy<Value = BTreeMap<String, u8>> {
    prop::collection::vec(0u8..=3, 4)
        .prop_map(|all| (0..).zip(all).map(|(at, number)| (format!("dc{at}"), number)).collect())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_data_centre_has_its_number_of_owners_in_as_many_racks_as_possible(members in members(14), by_dc in by_dc()) {
        let (mut servers, mut racks) = (BTreeMap::<&str, u8>::new(), BTreeMap::<&str, BTreeSet<&str>>::new());
        for member in &members {
            *servers.entry(&member.dc).or_default() += 1;
            racks.entry(&member.dc).or_default().insert(&member.rack);
        }
        let expected: BTreeMap<&str, usize> =
            servers.iter().map(|(dc, servers)| (*dc, usize::from(by_dc[*dc].min(*servers)))).filter(|(_, count)| *count > 0).collect();
        prop_assume!(!expected.is_empty());
        let in_racks: usize = expected.iter().map(|(dc, count)| racks[dc].len().min(*count)).sum();
        let layout = layout(members.clone(), &by_dc);
        prop_assert_eq!(layout.replicas(), expected.values().sum::<usize>());
        for slot in Slot::all() {
            prop_assert_eq!(layout.owners(slot).iter().collect::<BTreeSet<_>>().len(), layout.replicas());
            prop_assert_eq!(spread(&layout, slot), (expected.clone(), in_racks));
        }
        let read = decode(&layout.encode()).unwrap();
        prop_assert_eq!(read.spec(), layout.spec());
        prop_assert!(Slot::all().all(|slot| read.owners(slot) == layout.owners(slot)));
    }

    #[test]
    fn a_join_changes_at_most_one_owner_and_only_in_its_data_centre(members in members(14), by_dc in by_dc(), new in 0usize..14) {
        let mut before = members.clone();
        let joined = before.remove(new % members.len());
        prop_assume!(before.iter().any(|member| by_dc[&member.dc] > 0));
        let (before, after) = (layout(before, &by_dc), layout(members, &by_dc));
        for slot in Slot::all() {
            let (old, new) = (before.owners(slot), after.owners(slot));
            prop_assert!(new.iter().all(|owner| old.contains(owner) || *owner == joined.number));
            let left: Vec<_> = old.iter().filter(|owner| !new.contains(owner)).collect();
            prop_assert!(left.len() <= 1 && left.iter().all(|it| before.member(**it).unwrap().dc == joined.dc));
        }
    }
}

#[test]
fn shares_follow_the_weights_within_a_data_centre() {
    let weights = [("west", [1, 2, 4]), ("east", [3, 3, 3])];
    let places = weights.iter().flat_map(|(dc, weights)| weights.iter().map(move |weight| (*dc, *weight)));
    let members: Vec<Member> =
        (0..).zip(places).map(|(at, (dc, weight))| member(at, weight * 2, dc, "")).collect();
    let layout = layout(members, &numbers(&[("west", 1), ("east", 1)]));
    let expected = [1.0 / 7.0, 2.0 / 7.0, 4.0 / 7.0, 1.0 / 3.0, 1.0 / 3.0, 1.0 / 3.0];
    for ((member, slots), expected) in layout.shares().into_iter().zip(expected) {
        let ratio = f64::from(slots) / 16384.0 / expected;
        assert!((0.85..=1.15).contains(&ratio), "{member} has {ratio} of its share");
    }
}
