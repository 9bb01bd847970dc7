//! Which copies are restored under which layout, and which are refused.

use super::{CopyFacts, NewAddress, RestorePlan, RestoreRequest, plan};
use crate::{
    error::Result,
    fixtures::{member, spec},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::layout::{Layout, LayoutSpec, Member},
    records::{slot::Slot, version::SlotState},
};
use std::{collections::BTreeSet, path::Path};

static COMPLETE: BTreeSet<Slot> = BTreeSet::new();

fn layout(cluster: u8) -> Layout {
    Layout::new(LayoutSpec { cluster: [cluster; 16], ..of(3, 3, &[1, 2, 3]).spec().clone() }).unwrap()
}

fn of(epoch: u64, replicas: u8, members: &[u8]) -> Layout {
    let member = |number: &u8| Member { token_seed: (*number).into(), ..member((*number).into()) };
    let members = members.iter().map(member).collect();
    Layout::new(LayoutSpec { cluster: [7; 16], epoch: Epoch(epoch), members, ..spec(0, replicas) }).unwrap()
}

fn copy(member: u32, layout: &Layout) -> CopyFacts<'_> {
    let highest_number = layout.spec().members.last().unwrap().number;
    let member = MemberNumber(member);
    CopyFacts {
        path: Path::new("copy"),
        member,
        layout,
        entering: None,
        highest_number,
        incomplete: &COMPLETE,
    }
}

fn planned(members: &[u32], name: Option<&str>, addresses: &[&str]) -> Result<Layout> {
    let layout = layout(7);
    let copies: Vec<_> = members.iter().map(|number| copy(*number, &layout)).collect();
    let addresses: Result<Vec<NewAddress>> = addresses.iter().map(|text| text.parse()).collect();
    let planned = plan(&copies, &RestoreRequest { name, addresses: &addresses?, accept_loss: false })?;
    Ok(Layout::clone(planned.record.layout()))
}

fn members(planned: &RestorePlan) -> Vec<u32> {
    planned.record.members().iter().map(|member| member.0).collect()
}

#[test]
fn the_new_cluster_has_the_places_of_the_old_one_and_ids_of_its_own() {
    let (old, new) = (layout(7), planned(&[2, 1, 3], None, &[]).unwrap());
    assert_ne!(old.spec().cluster, new.spec().cluster);
    for (old, new) in old.spec().members.iter().zip(&new.spec().members) {
        assert_ne!(old.node, new.node);
        assert_eq!(Member { node: old.node, ..new.clone() }, *old);
    }
    assert_eq!(old.spec().token_key, new.spec().token_key);
    assert_ne!(new.spec(), planned(&[2, 1, 3], None, &[]).unwrap().spec(), "two restores are two clusters");
}

#[test]
fn machines_that_restore_one_copy_each_agree_by_the_name() {
    let [one, two, other] = [(1, "a"), (2, "a"), (3, "b")]
        .map(|(member, name)| planned(&[member], Some(name), &["s2=10.0.0.9:7102"]).unwrap());
    assert_eq!(one.spec(), two.spec());
    assert_ne!(one.spec().cluster, other.spec().cluster);
    let moved = &one.spec().members[1].addresses;
    assert_eq!((moved.peer.as_str(), moved.http.as_str()), ("10.0.0.9:9102", "10.0.0.9:8102"));
}

#[test]
fn what_makes_no_cluster_is_refused_with_its_reason() {
    let refused =
        |members: &[u32], addresses: &[&str]| planned(members, None, addresses).unwrap_err().message;
    assert!(refused(&[1, 3], &[]).contains("no copy of s2"));
    assert!(refused(&[1, 2, 2, 3], &[]).contains("a second copy of s2"));
    assert!(refused(&[1, 2, 3], &["s9=h:1"]).contains("no member `s9`"));
    assert!(refused(&[1, 2, 3], &["s1=h:65000"]).contains("would not be ports"));
    for wrong in ["s1", "s1=h", "s1=:7", "=h:7", "s1=h:0", "s1=h:x"] {
        assert!(refused(&[1, 2, 3], &[wrong]).contains("is not MEMBER=HOST:PORT"), "{wrong}");
    }
    let (one, other) = (layout(1), layout(2));
    let copies = [copy(1, &one), copy(2, &other)];
    assert!(plan(&copies, &RestoreRequest::default()).unwrap_err().message.contains("two clusters"));
}

#[test]
fn copies_from_both_sides_of_a_shrink_are_refused_unless_the_loss_is_accepted() {
    let (five, three) = (of(1, 3, &[1, 2, 3, 4, 5]), of(4, 3, &[1, 2, 3]));
    let copies = [copy(1, &five), copy(2, &five), copy(3, &three)];
    let why = plan(&copies, &RestoreRequest::default()).unwrap_err().message;
    assert!(why.contains("the layout changed between the copies") && why.contains("s3 has epoch 4"), "{why}");
    let accepted = plan(&copies, &RestoreRequest { accept_loss: true, ..RestoreRequest::default() }).unwrap();
    assert!(accepted.loss.is_some() && !accepted.fetches(MemberNumber(1)).is_empty());

    // With the copies of those that left, the older layout is whole.
    let all = [&copies[..], &[copy(4, &five), copy(5, &five)]].concat();
    let planned = plan(&all, &RestoreRequest::default()).unwrap();
    assert_eq!((members(&planned), planned.record.epoch()), (vec![1, 2, 3, 4, 5], Epoch(4)));
}

#[test]
fn a_copy_fetches_the_slots_that_it_never_held_and_used_numbers_stay_used() {
    let (four, three) = (of(1, 3, &[1, 2, 3, 4]), of(4, 3, &[1, 2, 3]));
    let planned =
        plan(&[copy(1, &four), copy(2, &three), copy(3, &three)], &RestoreRequest::default()).unwrap();
    let gained = Slot::all().filter(|slot| !four.owners(*slot).contains(&MemberNumber(1)));
    let gained: Vec<_> = gained.map(|slot| (slot, SlotState::Rebuilding { has_watermarks: false })).collect();
    assert_eq!(planned.fetches(MemberNumber(1)), gained);
    assert!(planned.fetches(MemberNumber(2)).is_empty());
    assert_eq!((members(&planned), planned.record.highest_number()), (vec![1, 2, 3], MemberNumber(4)));
    assert_eq!(planned.record.epoch(), Epoch(4));
}

#[test]
fn a_copy_from_before_the_replicas_became_fewer_does_not_count_alone() {
    let (three, two, one) = (of(1, 3, &[1, 2]), of(4, 2, &[1, 2, 3]), of(4, 1, &[1, 2, 3]));
    let before = of(1, 3, &[1, 2, 3]);
    // The copy of s1 may have missed a write that s2 and s3 acknowledged and have dropped since.
    assert!(plan(&[copy(1, &before), copy(2, &one), copy(3, &one)], &RestoreRequest::default()).is_err());
    let planned =
        plan(&[copy(1, &before), copy(2, &two), copy(3, &two)], &RestoreRequest::default()).unwrap();
    let fetches = planned.fetches(MemberNumber(1));
    assert_eq!(fetches.len(), two.slots_owned(MemberNumber(1)) as usize);
    assert!(fetches.iter().all(|(_, state)| *state == SlotState::SetBack));
    // Of two owners each has every write.
    assert!(plan(&[copy(1, &three), copy(2, &one), copy(3, &one)], &RestoreRequest::default()).is_ok());
}

#[test]
fn slots_that_were_being_filled_or_given_up_do_not_count() {
    let (layout, filling) = (layout(7), Slot::all().take(5).collect());
    let incomplete = |member| CopyFacts { incomplete: &filling, ..copy(member, &layout) };
    assert!(plan(&[incomplete(1), copy(2, &layout), copy(3, &layout)], &RestoreRequest::default()).is_ok());
    let why = plan(&[incomplete(1), incomplete(2), copy(3, &layout)], &RestoreRequest::default())
        .unwrap_err()
        .message;
    assert!(why.starts_with("5 slots") && why.contains("were incomplete"), "{why}");

    let (old, new) = (of(3, 1, &[1]), of(4, 1, &[1, 2]));
    assert!(
        plan(&[CopyFacts { entering: Some(&new), ..copy(1, &old) }], &RestoreRequest::default()).is_err()
    );
}

#[test]
fn copies_of_different_layouts_on_different_machines_form_no_cluster() {
    let (five, three) = (of(2, 3, &[1, 2, 3, 4, 5]), of(4, 3, &[1, 2, 3]));
    let request = RestoreRequest { name: Some("a"), ..RestoreRequest::default() };
    let id = |copy| plan(&[copy], &request).unwrap().record.layout().spec().cluster;
    assert_ne!(id(copy(1, &five)), id(copy(2, &three)));
    let apart = of(4, 3, &[4, 5]);
    assert!(
        plan(&[copy(1, &three), copy(4, &apart)], &request).unwrap_err().message.contains("went on apart")
    );
}
