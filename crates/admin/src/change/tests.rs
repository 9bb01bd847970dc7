//! Plans for clusters of a few members, without any server.

use super::{
    facts::{ClusterFacts, MemberFacts},
    plan::{ChangePlan, plan_from},
    progress::ChangeProgress,
    request::ChangeRequest,
};
use crate::{
    error::{ErrorKind, err},
    fixtures::{addresses, counting, identified, member, spec},
    members::{Answers, stranger},
    replicas::Replicas,
    view::{Capacity, ChangeView, Identified, NamespaceUsage, PartView, WorkView},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, LayoutSpec, Placement},
    records::slot::Slot,
};
use std::{collections::BTreeMap, sync::Arc};

const CAPACITY: Capacity = Capacity {
    cores: 4,
    millicores: 4_000,
    memory_bytes: 8 << 30,
    disk_bytes: 100 << 30,
    disk_free_bytes: 50 << 30,
};

pub(super) fn cluster(count: u32, replicas: u8) -> ClusterFacts {
    let state = MemberFacts {
        up: true,
        keys: 60_000,
        bytes: 600 << 20,
        free_bytes: Some(50 << 30),
        hints: None,
        slots_filling: 0,
        capacity: Some(CAPACITY),
        identity: None,
        stranger: None,
    };
    ClusterFacts {
        record: LayoutRecord::first(Arc::new(Layout::new(spec(count, replicas)).unwrap())),
        members: (1..=count).map(|number| (MemberNumber(number), state.clone())).collect(),
        pace: None,
        copy_rate: None,
        namespaces: BTreeMap::new(),
        proposers: BTreeMap::new(),
        slots_in_use: [].into(),
        new: Vec::new(),
        new_free_bytes: BTreeMap::new(),
    }
}

/// A new server, with the address by which it is named.
pub(super) fn new_server(facts: &mut ClusterFacts, number: u32) -> String {
    let address = addresses(number).cluster;
    let identified = Identified { capacity: Some(CAPACITY), ..identified(number) };
    facts.new.push((address.clone(), identified));
    address
}

pub(super) fn planned(facts: &ClusterFacts, request: ChangeRequest) -> Result<ChangePlan, String> {
    plan_from(facts, &request, &mut counting()).map_err(|error| error.message)
}

pub(super) fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(super) fn down(facts: &mut ClusterFacts, number: u32) {
    facts.members.get_mut(&MemberNumber(number)).unwrap().up = false;
}

#[test]
fn a_namespace_counts_whole_if_its_slot_moves_and_else_not_at_all() {
    let mut facts = cluster(3, 3);
    let add = vec![new_server(&mut facts, 8)];
    let plan = |facts: &ClusterFacts| {
        planned(facts, ChangeRequest { add: add.clone(), ..ChangeRequest::default() }).unwrap()
    };
    let next = Layout::new(plan(&facts).target.spec.clone()).unwrap();
    for (moves, expected) in [(true, [60_000, 600 << 20]), (false, [0; 2])] {
        let slot = Slot::all().find(|slot| next.owners(*slot).contains(&MemberNumber(4)) == moves).unwrap();
        facts.namespaces = BTreeMap::from([(
            slot,
            NamespaceUsage { keys: 60_000, bytes: 900 << 20, ..NamespaceUsage::default() },
        )]);
        assert_eq!(plan(&facts).total()[1..], expected);
    }
}

#[test]
fn a_new_server_gets_its_share_from_all_others() {
    let mut facts = cluster(3, 3);
    let add = vec![new_server(&mut facts, 8)];
    let plan = planned(&facts, ChangeRequest { add, ..ChangeRequest::default() }).unwrap();
    assert_eq!(plan.target.spec.epoch, Epoch(1));
    assert!(plan.target.dead.is_empty() && plan.warnings.is_empty(), "{:?}", plan.warnings);
    let joins = plan.shares.last().unwrap();
    assert_eq!((joins.member, joins.part, joins.weight), (MemberNumber(4), "joins", [0, 1]));
    assert!((200..300).contains(&joins.share[1]), "{joins:?}");
    // Nothing moves between the members that stay.
    assert!(plan.moves.iter().all(|moved| moved.to == MemberNumber(4)), "{:?}", plan.moves);
    assert_eq!(plan.moves.len(), 3);
    let [slots, bytes]: [u64; 2] =
        [plan.moves.iter().map(|it| it.slots).sum(), plan.moves.iter().map(|it| it.bytes).sum()];
    assert_eq!(slots, u64::from(joins.slots[1]));
    // Each of the three owners holds all slots in 600 MiB.
    let expected = (600u64 << 20) * slots / u64::from(Slot::LAST.number() + 1);
    assert!(bytes.abs_diff(expected) < 10, "{bytes} {expected}");
    assert_eq!(joins.address, "127.0.0.1:7008");
    assert_eq!(plan.json()["members"][3]["weight"]["after"], 1);
}

#[test]
fn a_replacement_takes_over_just_the_slots_of_the_old_server() {
    let mut facts = cluster(5, 3);
    facts.members.values_mut().for_each(|state| state.capacity = None);
    let replace = vec![("s2".to_owned(), new_server(&mut facts, 9))];
    let plan = planned(&facts, ChangeRequest { replace, ..ChangeRequest::default() }).unwrap();
    let (old, new) = (&facts.record.layout().spec().members[1], plan.target.spec.members.last().unwrap());
    assert_eq!((new.number, new.token_seed, new.weight), (MemberNumber(6), old.token_seed, old.weight));
    assert_eq!(plan.moves.len(), 1, "{:?}", plan.moves);
    assert_eq!((plan.moves[0].from, plan.moves[0].to), (MemberNumber(2), MemberNumber(6)));
    assert_eq!(plan.moves[0].slots, u64::from(facts.record.layout().slots_owned(MemberNumber(2))));
}

#[test]
fn a_dead_server_leaves_as_dead_and_its_slots_come_from_the_others() {
    let mut facts = cluster(4, 3);
    let request = ChangeRequest { remove: names(&["S4"]), ..ChangeRequest::default() };
    assert!(planned(&facts, request.clone()).unwrap().target.dead.is_empty());
    down(&mut facts, 4);
    let plan = planned(&facts, request).unwrap();
    assert_eq!(plan.target.dead, [MemberNumber(4)]);
    assert!(plan.moves.iter().all(|moved| moved.from != MemberNumber(4)), "{:?}", plan.moves);
    assert!(
        plan.warnings.iter().any(|text| text.contains("s4") && text.contains("lost")),
        "{:?}",
        plan.warnings
    );
    let mentions_hints = |hints| {
        let mut facts = facts.clone();
        facts.members.get_mut(&MemberNumber(4)).unwrap().hints = Some(hints);
        let request = ChangeRequest { remove: names(&["s4"]), ..ChangeRequest::default() };
        planned(&facts, request).unwrap().warnings.concat().contains("(7 when it was last heard)")
    };
    assert!(mentions_hints(7) && !mentions_hints(0));
}

#[test]
fn the_expected_time_follows_the_limit_for_copying() {
    let mut facts = cluster(3, 3);
    let add = vec![new_server(&mut facts, 9)];
    let mut takes_ms = |pace| {
        facts.pace = pace;
        planned(&facts, ChangeRequest { add: add.clone(), ..ChangeRequest::default() }).unwrap().takes_ms
    };
    let (free, limited) = (takes_ms(None), takes_ms(Some(1 << 20)));
    assert!(limited > 100_000 && limited > 2 * free, "{free} ms, with 1 MiB a second {limited} ms");
    (facts.pace, facts.copy_rate) = (None, Some(1 << 20));
    let plan = planned(&facts, ChangeRequest { add, ..ChangeRequest::default() }).unwrap();
    assert_eq!(plan.takes_ms, limited, "a measured rate replaces the assumed one");
}

#[test]
fn several_changes_are_one_plan() {
    let mut facts = cluster(4, 2);
    let add = vec![new_server(&mut facts, 9)];
    let request = ChangeRequest {
        weight: vec![("s1".to_owned(), 2), (add[0].clone(), 3)],
        rack: vec![("s2".to_owned(), "rack2".to_owned())],
        remove: names(&["s4"]),
        replicas: Some(Replicas::InAll(3)),
        add,
        ..ChangeRequest::default()
    };
    let plan = planned(&facts, request).unwrap();
    let spec = &plan.target.spec;
    assert_eq!(
        spec.members.iter().map(|it| (it.number.0, it.weight)).collect::<Vec<_>>(),
        [(1, 2), (2, 1), (3, 1), (5, 3)]
    );
    assert_eq!((spec.members[1].rack.as_str(), spec.replicas, plan.replicas), ("rack2", 3, [2, 3]));
    assert!(plan.warnings.iter().any(|text| text.contains("rack rack1")), "{:?}", plan.warnings);
}

#[test]
fn what_cannot_end_is_refused_with_the_reason() {
    let mut facts = cluster(3, 3);
    let weight = || ChangeRequest {
        weight: vec![("s1".to_owned(), 4)],
        replicas: Some(Replicas::InAll(2)),
        ..ChangeRequest::default()
    };
    down(&mut facts, 3);
    let silent = planned(&facts, weight()).unwrap_err();
    assert!(silent.starts_with("s3 would have to copy data"), "{silent}");
    down(&mut facts, 2);
    let minority = planned(&facts, weight()).unwrap_err();
    assert!(minority.contains("only 1 of the 3 members") && minority.contains("s2, s3"), "{minority}");
    // The only copy of some slots is on a server that is down.
    let mut single = cluster(3, 1);
    down(&mut single, 3);
    let lost =
        planned(&single, ChangeRequest { remove: names(&["s3"]), ..ChangeRequest::default() }).unwrap_err();
    assert!(lost.starts_with("too few owners of") && lost.contains("s3"), "{lost}");
    let mut busy = cluster(3, 3);
    let spec = LayoutSpec { replicas: 2, ..busy.record.layout().spec().clone() };
    busy.record = busy.record.begin(spec, Vec::new()).unwrap();
    assert!(planned(&busy, weight()).unwrap_err().contains("under way"));
}

#[test]
fn mistakes_get_errors_that_name_them() {
    let mut facts = cluster(3, 3);
    let server = new_server(&mut facts, 9);
    let none = ChangeRequest::default;
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let cases = [
        (none(), "--replicas"),
        (ChangeRequest { remove: names(&["s7"]), ..none() }, "no member s7. The members are s1, s2, s3"),
        (ChangeRequest { remove: names(&["s1", "s1"]), ..none() }, "s1 cannot leave twice"),
        (ChangeRequest { remove: names(&["s1", "s2", "s3"]), ..none() }, "no server would be left"),
        (
            ChangeRequest { remove: names(&["s1"]), replace: vec![pair("s1", &server)], ..none() },
            "s1 cannot leave twice",
        ),
        (ChangeRequest { remove: names(&["s1"]), weight: vec![pair_of("s1", 2)], ..none() }, "s1 leaves"),
        (
            ChangeRequest { weight: vec![pair_of("s1", 2), pair_of("S1", 3)], ..none() },
            "--weight names S1 twice",
        ),
        (ChangeRequest { weight: vec![pair_of("s1", 1)], ..none() }, "changes nothing"),
        (ChangeRequest { weight: vec![pair_of("s1", 60_000)], ..none() }, "the layout is not valid: members"),
        (ChangeRequest { add: vec![server.clone(), server.clone()], ..none() }, "named twice"),
    ];
    for (request, why) in cases {
        let error = planned(&facts, request.clone()).expect_err(why);
        assert!(error.contains(why), "{request:?}: {error}");
    }
}

fn pair_of(name: &str, weight: u16) -> (String, u16) {
    (name.to_owned(), weight)
}

#[test]
fn servers_that_cannot_join_are_refused() {
    let refused = |change: fn(&mut Identified)| {
        let mut facts = cluster(3, 3);
        let add = vec![new_server(&mut facts, 9)];
        change(&mut facts.new[0].1);
        planned(&facts, ChangeRequest { add, ..ChangeRequest::default() }).unwrap_err()
    };
    assert!(refused(|it| it.node = member(2).node.to_string()).contains("is s2 already"));
    assert!(refused(|it| it.cluster = Some("77".repeat(16))).contains("empty data folder"));
    assert!(refused(|it| it.unresolved = Some("no address".to_owned())).contains("no address"));
    assert!(refused(|it| it.node = "x".to_owned()).contains("node id"));
}

#[test]
fn fewer_servers_than_replicas_and_full_disks_are_mentioned() {
    let mut facts = cluster(4, 3);
    let fewer =
        planned(&facts, ChangeRequest { remove: names(&["s3", "s4"]), ..ChangeRequest::default() }).unwrap();
    assert!(fewer.warnings[0].contains("there will be 2"), "{:?}", fewer.warnings);
    facts.members.values_mut().for_each(|state| state.free_bytes = Some(1 << 20));
    let full = planned(&facts, ChangeRequest { remove: names(&["s4"]), ..ChangeRequest::default() }).unwrap();
    assert_eq!(full.warnings.len(), 3, "{:?}", full.warnings);
    assert!(full.warnings[0].contains("the disk of s1 has no room"), "{:?}", full.warnings);
}

#[test]
fn the_reserve_of_a_new_server_is_no_room() {
    let mut facts = cluster(3, 3);
    let add = vec![new_server(&mut facts, 9)];
    facts.new_free_bytes.insert(member(9).node.to_string(), 1 << 20);
    let warnings = planned(&facts, ChangeRequest { add, ..ChangeRequest::default() }).unwrap().warnings;
    assert!(warnings.concat().contains("the disk of s4 has no room"), "{warnings:?}");
}

#[test]
fn plans_that_lower_the_number_of_copies_warn() {
    let mut facts = cluster(4, 3);
    let warned = |facts: &ClusterFacts, text: &str| {
        let request = ChangeRequest { replicas: Some(text.parse().unwrap()), ..ChangeRequest::default() };
        planned(facts, request).unwrap().warnings.join("\n")
    };
    assert!(warned(&facts, "1").contains("from 3 copies to 1: the other copies are deleted"));
    assert_eq!(warned(&facts, "4"), "");
    let mut spec = facts.record.layout().spec().clone();
    spec.members[3].dc = "east".to_owned();
    facts.record = LayoutRecord::first(Arc::new(Layout::new(spec).unwrap()));
    assert_eq!(warned(&facts, "dc1=3,east=0"), "the data centre east goes from 1 to 0 copies of every key");
}

#[test]
fn new_servers_with_a_misspelt_place_or_the_seeds_of_another_cluster_are_mentioned() {
    let warned = |change: fn(&mut Identified)| {
        let mut facts = cluster(3, 3);
        let add = vec![new_server(&mut facts, 9)];
        change(&mut facts.new[0].1);
        planned(&facts, ChangeRequest { add, ..ChangeRequest::default() }).unwrap().warnings.concat()
    };
    assert!(
        warned(|it| it.dc = "DC1".to_owned()).contains("DC1 and dc1 differ only in upper and lower case")
    );
    assert!(warned(|it| it.rack = "Rack1".to_owned()).contains("different racks in dc1"));
    assert!(warned(|it| it.joins = Some("other:7001".to_owned())).contains("cluster of other:7001"));
    assert_eq!(warned(|it| it.joins = Some(addresses(1).cluster)), "");
}

#[test]
fn only_the_right_cluster_and_node_count_as_a_member() {
    let mut facts = cluster(3, 3);
    new_server(&mut facts, 9);
    let who = |cluster: Option<&str>, node: NodeId, epoch: u64| {
        let cluster = cluster.map(|byte| byte.repeat(16));
        let found = Identified { cluster, node: node.to_string(), epoch, ..facts.new[0].1.clone() };
        stranger(&facts.record, Some(member(2).node), &found).unwrap_or_default()
    };
    let (node, renewed) = (member(2).node, member(2).node.renewed([7; 4]));
    assert_eq!(who(Some("01"), node, 1), "");
    assert_eq!(who(None, node, 0), "", "it has not got its first layout yet");
    assert_eq!(who(Some("01"), renewed, 2), "", "it has rejoined under a newer record");
    assert!(who(Some("01"), renewed, 1).contains("is no member"));
    assert!(who(Some("02"), node, 9).contains("another cluster"));
    assert_eq!(who(Some("01"), member(3).node, 9), "it is s3");
    assert_eq!(who(None, member(9).node, 0), "it belongs to no cluster");
}

#[test]
fn progress_is_put_together_from_all_members() {
    let facts = cluster(4, 3);
    let spec = facts.record.layout().spec().clone();
    let spec = LayoutSpec { members: spec.members[..3].to_vec(), ..spec };
    let record = facts.record.begin(spec, Vec::new()).unwrap();
    let view = |own: u32, to_copy: u64| {
        let part = |number: u32| PartView {
            member: MemberNumber(number).to_string(),
            own: number == own,
            ready: false,
            leaves: number == 4,
            slots: if number == 4 { 0 } else { 100 },
            left: (number == own).then(|| WorkView {
                slots_to_copy: to_copy,
                hints: if number == 4 { 5 } else { 0 },
                copied_bytes: Some(1 << 20),
                left_bytes: Some(3 << 20),
                left_ms: Some(3_000),
                ..WorkView::default()
            }),
        };
        ChangeView {
            epoch: 2,
            stage: "copy".to_owned(),
            members: (1..=4).map(part).collect(),
            ..ChangeView::default()
        }
    };
    let mut views: Answers<ChangeView> = BTreeMap::new();
    views.insert(MemberNumber(1), Ok(view(1, 25)));
    views.insert(MemberNumber(2), Ok(view(2, 25)));
    views.insert(MemberNumber(3), Err(err!(Unavailable, "refused")));
    views.insert(MemberNumber(4), Ok(view(4, 0)));
    let progress = ChangeProgress::of(&record, &views);
    assert_eq!(progress.slots(), (150, 300));
    let mut later = progress.clone();
    later.members[0].left.fetched_records += 1;
    assert_ne!(later.counters(), progress.counters(), "the copy of one large slot is no stall");
    let line = progress.waits_for();
    for text in ["s1 (25 slots)", "s3 (does not answer)", "s4 (5 hints)"] {
        assert!(line.contains(text), "{text} is not in {line}");
    }
    assert!(progress.left_ms.is_none(), "nobody knows when s3 is back");
    assert_eq!(progress.json()["waits_for"].as_array().unwrap().len(), 4);
    assert!(line.starts_with("; waits for s3 (does not answer)"), "{line}");
    views.insert(MemberNumber(3), Ok(view(3, 25)));
    let progress = ChangeProgress::of(&record, &views);
    assert!(progress.left_ms.is_some() && progress.waits_for().starts_with("; waits for s1"), "{progress:?}");
    for (third, brief, promises) in [
        (ChangeView { disk_full: true, ..view(3, 25) }, "s3 (its disk is full)", false),
        (ChangeView::default(), "s3 (has not heard of this step)", false),
        (ChangeView { unreached: names(&["s1"]), ..view(3, 25) }, "s3 (no connection to s1)", true),
    ] {
        views.insert(MemberNumber(3), Ok(third));
        let progress = ChangeProgress::of(&record, &views);
        assert!(
            progress.waits_for().starts_with(&format!("; waits for {brief}")),
            "{}",
            progress.waits_for()
        );
        assert_eq!((progress.left_ms.is_some(), progress.reasons().len()), (promises, 1), "{brief}");
    }
    let paused = ChangeView { pace: Some(0), ..view(1, 25) };
    views.insert(MemberNumber(1), Ok(paused));
    assert_eq!(ChangeProgress::of(&record, &views).pace, Some(0));
}

#[test]
fn data_centres_get_their_own_numbers_and_keep_them() {
    let mut facts = cluster(5, 3);
    let mut spec = facts.record.layout().spec().clone();
    spec.members.iter_mut().for_each(|it| it.dc = if it.number.0 > 3 { "east" } else { "west" }.to_owned());
    facts.record = LayoutRecord::first(Arc::new(Layout::new(spec).unwrap()));
    let request_of =
        |text: &str| ChangeRequest { replicas: Some(text.parse().unwrap()), ..ChangeRequest::default() };
    let plan = planned(&facts, request_of("WEST=2,east=2")).unwrap();
    assert_eq!((plan.replicas, plan.by_dc[1]["west"], plan.by_dc[1]["east"]), ([3, 4], 2, 2));
    // Both servers in the east hold everything, and a third less is at each in the west.
    let shares: Vec<u32> = plan.shares.iter().map(|it| it.share[1]).collect();
    assert!(shares[3..] == [250, 250] && shares[..3].iter().all(|it| (140..195).contains(it)), "{shares:?}");
    assert_eq!(plan.json()["replicas_by_dc"]["after"]["east"], 2);
    assert_eq!(plan.json()["replicas"]["after"], 4);
    assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);

    facts.record = LayoutRecord::first(Arc::new(Layout::new(plan.target.spec).unwrap()));
    let fewer =
        planned(&facts, ChangeRequest { remove: names(&["s3"]), ..ChangeRequest::default() }).unwrap();
    assert_eq!(fewer.by_dc[1], fewer.by_dc[0]);
    let refused =
        planned(&facts, ChangeRequest { remove: names(&["s4"]), ..ChangeRequest::default() }).unwrap_err();
    assert!(
        refused.contains("data centre east") && refused.contains("--replicas east=1,west=2"),
        "{refused}"
    );
    let even = planned(&facts, request_of("3")).unwrap();
    assert!(even.by_dc[1].is_empty() && even.replicas == [4, 3], "{:?}", even.by_dc);
}

#[test]
fn the_kind_of_an_error_says_what_helps() {
    let mut facts = cluster(3, 3);
    let kind = |facts: &ClusterFacts, member| {
        let request = ChangeRequest { remove: names(&[member]), ..ChangeRequest::default() };
        plan_from(facts, &request, &mut counting()).unwrap_err().kind
    };
    assert_eq!(kind(&facts, "s7"), ErrorKind::Invalid);
    down(&mut facts, 2);
    down(&mut facts, 3);
    assert_eq!(kind(&facts, "s3"), ErrorKind::Unavailable);
    facts.record = facts.record.begin(spec(3, 2), Vec::new()).unwrap();
    assert_eq!(kind(&facts, "s3"), ErrorKind::Conflict);
}

#[test]
fn a_cluster_keeps_its_placement_until_a_plan_names_another() {
    let (mut facts, none) = (cluster(6, 3), ChangeRequest::default);
    let shrunk =
        |facts: &ClusterFacts| planned(facts, ChangeRequest { remove: names(&["s6"]), ..none() }).unwrap();
    assert_eq!(shrunk(&facts).target.spec.placement(), Placement::Hashed);
    let plan = planned(&facts, ChangeRequest { placement: Some(Placement::Allocated), ..none() }).unwrap();
    assert!((23_000..26_000).contains(&plan.total()[0]), "half of the replicas move");
    assert_eq!(plan.tolerance.map(|it| it.data.one_more_server), [Some(0.0), Some(0.9)]);

    facts.record = LayoutRecord::first(Arc::new(Layout::new(plan.target.spec).unwrap()));
    let plan = shrunk(&facts);
    assert_eq!(plan.target.spec.placement(), Placement::Allocated);
    // The two peers of s6 have its slots already, so they get their larger shares from the other group.
    assert!((8_192..=8_192 * 3 / 2).contains(&plan.total()[0]));
    let replace = ChangeRequest { replace: vec![("s2".to_owned(), new_server(&mut facts, 9))], ..none() };
    assert_eq!(planned(&facts, replace).unwrap().moves.len(), 1);
}

#[test]
fn a_change_takes_as_long_as_its_slowest_member_and_says_nothing_before_all_know() {
    let facts = cluster(4, 3);
    let spec = facts.record.layout().spec().clone();
    let spec = LayoutSpec { members: spec.members[..3].to_vec(), ..spec };
    let record = facts.record.begin(spec, Vec::new()).unwrap();
    let view = |number: u32, left_ms| {
        let left = Some(WorkView { slots_to_copy: 1, left_ms, ..WorkView::default() });
        let part =
            PartView { member: format!("s{number}"), own: true, slots: 1, left, ..PartView::default() };
        (MemberNumber(number), Ok(ChangeView { epoch: 2, members: vec![part], ..ChangeView::default() }))
    };
    for (second, expected) in [(Some(100_000), Some(100_000)), (None, None)] {
        let views = [view(1, Some(5_000)), view(2, second)].into();
        assert_eq!(ChangeProgress::of(&record, &views).left_ms, expected);
    }
}
