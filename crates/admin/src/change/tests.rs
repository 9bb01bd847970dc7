//! Plans for clusters of a few members, without any server.

use super::{
    known::{Known, Load},
    plan::{Plan, plan},
    progress::Progress,
    request::Wishes,
};
use crate::{
    members::stranger,
    replicas::Replicas,
    view::{Capacity, ChangeView, Identified, PartView, ServerAddresses, WorkView},
};
use clockwise_core::{
    ids::{Epoch, MemberNumber, NodeId},
    layout::{Layout, LayoutSpec, Member},
    layout_log::LayoutRecord,
    slot::Slot,
    version::{DigestKey, TokenKey},
};
use std::{collections::BTreeMap, sync::Arc};

const CAPACITY: Capacity = Capacity {
    cores: 4,
    millicores: 4_000,
    memory_bytes: 8 << 30,
    disk_bytes: 100 << 30,
    disk_free_bytes: 50 << 30,
};

fn member(number: u32) -> Member {
    Member {
        number: MemberNumber(number),
        node: NodeId([number as u8; 20]),
        token_seed: u64::from(number) * 77,
        weight: 1,
        dc: "dc1".to_owned(),
        rack: "rack1".to_owned(),
        addresses: addresses(number).into(),
    }
}

fn addresses(number: u32) -> ServerAddresses {
    let at = |base: u32| format!("127.0.0.1:{}", base + number);
    ServerAddresses { peer: at(9000), cluster: at(7000), plain: at(6000), http: at(8000) }
}

fn cluster(count: u32, replicas: u8) -> Known {
    let spec = LayoutSpec {
        cluster: [1; 16],
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: BTreeMap::new(),
        token_key: TokenKey([2; 16]),
        digest_key: DigestKey([3; 16]),
        members: (1..=count).map(member).collect(),
    };
    let load = Load {
        up: true,
        keys: 60_000,
        bytes: 600 << 20,
        room_bytes: Some(50 << 30),
        hints: None,
        slots_filling: 0,
        capacity: Some(CAPACITY),
        identity: None,
        stranger: None,
    };
    Known {
        record: LayoutRecord::first(Arc::new(Layout::new(spec).unwrap())),
        members: (1..=count).map(|number| (MemberNumber(number), load.clone())).collect(),
        pace: None,
        new: Vec::new(),
        new_room_bytes: BTreeMap::new(),
    }
}

/// A new server, with the address by which it is named.
fn new_server(known: &mut Known, number: u32) -> String {
    let address = addresses(number).cluster;
    let identified = Identified {
        node: member(number).node.to_string(),
        version: "0".to_owned(),
        addresses: addresses(number),
        dc: "dc1".to_owned(),
        rack: "rack1".to_owned(),
        weight: 1,
        weight_is_set: false,
        capacity: Some(CAPACITY),
        epoch: 0,
        cluster: None,
        layout: None,
        layout_format: 2,
        record: None,
        joins: None,
        unresolved: None,
    };
    known.new.push((address.clone(), identified));
    address
}

fn planned(known: &Known, wishes: Wishes) -> Result<Plan, String> {
    let mut next = 0;
    plan(known, &wishes, &mut |bytes| {
        bytes.iter_mut().for_each(|byte| {
            next += 1;
            *byte = next;
        });
        Ok(())
    })
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn down(known: &mut Known, number: u32) {
    known.members.get_mut(&MemberNumber(number)).unwrap().up = false;
}

#[test]
fn a_new_server_gets_its_share_from_all_others() {
    let mut known = cluster(3, 3);
    let add = vec![new_server(&mut known, 8)];
    let plan = planned(&known, Wishes { add, ..Wishes::default() }).unwrap();
    assert_eq!(plan.on, Epoch(1));
    assert!(plan.wanted.dead.is_empty() && plan.warnings.is_empty(), "{:?}", plan.warnings);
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
    let page = plan.page();
    for text in ["s4", "joins", "127.0.0.1:7008", "0 → 1", "expected time"] {
        assert!(page.contains(text), "{text} is not in\n{page}");
    }
    assert_eq!(plan.json()["members"][3]["weight"]["after"], 1);
}

#[test]
fn a_replacement_takes_over_just_the_slots_of_the_old_server() {
    let mut known = cluster(5, 3);
    known.members.values_mut().for_each(|load| load.capacity = None);
    let replace = vec![("s2".to_owned(), new_server(&mut known, 9))];
    let plan = planned(&known, Wishes { replace, ..Wishes::default() }).unwrap();
    let (old, new) = (&known.record.layout().spec().members[1], plan.wanted.spec.members.last().unwrap());
    assert_eq!((new.number, new.token_seed, new.weight), (MemberNumber(6), old.token_seed, old.weight));
    assert_eq!(plan.moves.len(), 1, "{:?}", plan.moves);
    assert_eq!((plan.moves[0].from, plan.moves[0].to), (MemberNumber(2), MemberNumber(6)));
    assert_eq!(plan.moves[0].slots, u64::from(known.record.layout().slots_owned(MemberNumber(2))));
}

#[test]
fn a_dead_server_leaves_as_dead_and_its_slots_come_from_the_others() {
    let mut known = cluster(4, 3);
    let wishes = Wishes { remove: names(&["S4"]), ..Wishes::default() };
    assert!(planned(&known, wishes.clone()).unwrap().wanted.dead.is_empty());
    down(&mut known, 4);
    let plan = planned(&known, wishes).unwrap();
    assert_eq!(plan.wanted.dead, [MemberNumber(4)]);
    assert!(plan.moves.iter().all(|moved| moved.from != MemberNumber(4)), "{:?}", plan.moves);
    assert!(
        plan.warnings.iter().any(|text| text.contains("s4") && text.contains("lost")),
        "{:?}",
        plan.warnings
    );
    let held = |hints| {
        let mut known = known.clone();
        known.members.get_mut(&MemberNumber(4)).unwrap().hints = Some(hints);
        let wishes = Wishes { remove: names(&["s4"]), ..Wishes::default() };
        planned(&known, wishes).unwrap().warnings.concat().contains("(7 when it was last heard)")
    };
    assert!(held(7) && !held(0));
}

#[test]
fn the_expected_time_follows_the_limit_for_copying() {
    let mut known = cluster(3, 3);
    let add = vec![new_server(&mut known, 9)];
    let mut takes_ms = |pace| {
        known.pace = pace;
        planned(&known, Wishes { add: add.clone(), ..Wishes::default() }).unwrap().takes_ms
    };
    let (free, limited) = (takes_ms(None), takes_ms(Some(1 << 20)));
    assert!(limited > 100_000 && limited > 2 * free, "{free} ms, with 1 MiB a second {limited} ms");
}

#[test]
fn several_changes_are_one_plan() {
    let mut known = cluster(4, 2);
    let add = vec![new_server(&mut known, 9)];
    let wishes = Wishes {
        weight: vec![("s1".to_owned(), 2), (add[0].clone(), 3)],
        rack: vec![("s2".to_owned(), "rack2".to_owned())],
        remove: names(&["s4"]),
        replicas: Some(Replicas::InAll(3)),
        add,
        ..Wishes::default()
    };
    let plan = planned(&known, wishes).unwrap();
    let spec = &plan.wanted.spec;
    assert_eq!(
        spec.members.iter().map(|it| (it.number.0, it.weight)).collect::<Vec<_>>(),
        [(1, 2), (2, 1), (3, 1), (5, 3)]
    );
    assert_eq!((spec.members[1].rack.as_str(), spec.replicas, plan.replicas), ("rack2", 3, [2, 3]));
    assert!(plan.warnings.iter().any(|text| text.contains("rack rack1")), "{:?}", plan.warnings);
}

#[test]
fn what_cannot_end_is_refused_with_the_reason() {
    let mut known = cluster(3, 3);
    let weight = || Wishes {
        weight: vec![("s1".to_owned(), 4)],
        replicas: Some(Replicas::InAll(2)),
        ..Wishes::default()
    };
    down(&mut known, 3);
    let silent = planned(&known, weight()).unwrap_err();
    assert!(silent.starts_with("s3 would have to copy data"), "{silent}");
    down(&mut known, 2);
    let minority = planned(&known, weight()).unwrap_err();
    assert!(minority.contains("only 1 of the 3 members") && minority.contains("s2, s3"), "{minority}");
    // The only copy of some slots is on a server that is down.
    let mut single = cluster(3, 1);
    down(&mut single, 3);
    let lost = planned(&single, Wishes { remove: names(&["s3"]), ..Wishes::default() }).unwrap_err();
    assert!(lost.starts_with("too few owners of") && lost.contains("s3"), "{lost}");
    let mut busy = cluster(3, 3);
    let spec = LayoutSpec { replicas: 2, ..busy.record.layout().spec().clone() };
    busy.record = busy.record.begin(spec, Vec::new()).unwrap();
    assert!(planned(&busy, weight()).unwrap_err().contains("under way"));
}

#[test]
fn mistakes_get_errors_that_name_them() {
    let mut known = cluster(3, 3);
    let server = new_server(&mut known, 9);
    let none = Wishes::default;
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let cases = [
        (none(), "--replicas"),
        (Wishes { remove: names(&["s7"]), ..none() }, "no member s7. The members are s1, s2, s3"),
        (Wishes { remove: names(&["s1", "s1"]), ..none() }, "s1 cannot leave twice"),
        (Wishes { remove: names(&["s1", "s2", "s3"]), ..none() }, "no server would be left"),
        (
            Wishes { remove: names(&["s1"]), replace: vec![pair("s1", &server)], ..none() },
            "s1 cannot leave twice",
        ),
        (Wishes { remove: names(&["s1"]), weight: vec![pair_of("s1", 2)], ..none() }, "s1 leaves"),
        (Wishes { weight: vec![pair_of("s1", 2), pair_of("S1", 3)], ..none() }, "--weight names S1 twice"),
        (Wishes { weight: vec![pair_of("s1", 1)], ..none() }, "changes nothing"),
        (Wishes { weight: vec![pair_of("s1", 60_000)], ..none() }, "the layout is not valid: members"),
        (Wishes { add: vec![server.clone(), server.clone()], ..none() }, "named twice"),
    ];
    for (wishes, why) in cases {
        let said = planned(&known, wishes.clone()).expect_err(why);
        assert!(said.contains(why), "{wishes:?}: {said}");
    }
}

fn pair_of(name: &str, weight: u16) -> (String, u16) {
    (name.to_owned(), weight)
}

#[test]
fn servers_that_cannot_join_are_refused() {
    let refused = |change: fn(&mut Identified)| {
        let mut known = cluster(3, 3);
        let add = vec![new_server(&mut known, 9)];
        change(&mut known.new[0].1);
        planned(&known, Wishes { add, ..Wishes::default() }).unwrap_err()
    };
    assert!(refused(|it| it.node = member(2).node.to_string()).contains("is s2 already"));
    assert!(refused(|it| it.cluster = Some("77".repeat(16))).contains("empty data folder"));
    assert!(refused(|it| it.unresolved = Some("no address".to_owned())).contains("no address"));
    assert!(refused(|it| it.node = "x".to_owned()).contains("node id"));
}

#[test]
fn fewer_servers_than_replicas_and_full_disks_are_mentioned() {
    let mut known = cluster(4, 3);
    let fewer = planned(&known, Wishes { remove: names(&["s3", "s4"]), ..Wishes::default() }).unwrap();
    assert!(fewer.warnings[0].contains("there will be 2"), "{:?}", fewer.warnings);
    known.members.values_mut().for_each(|load| load.room_bytes = Some(1 << 20));
    let full = planned(&known, Wishes { remove: names(&["s4"]), ..Wishes::default() }).unwrap();
    assert_eq!(full.warnings.len(), 3, "{:?}", full.warnings);
    assert!(full.warnings[0].contains("the disk of s1 has no room"), "{:?}", full.warnings);
}

#[test]
fn the_reserve_of_a_new_server_is_no_room() {
    let mut known = cluster(3, 3);
    let add = vec![new_server(&mut known, 9)];
    known.new_room_bytes.insert(member(9).node.to_string(), 1 << 20);
    let warnings = planned(&known, Wishes { add, ..Wishes::default() }).unwrap().warnings;
    assert!(warnings.concat().contains("the disk of s4 has no room"), "{warnings:?}");
}

#[test]
fn plans_that_lower_the_number_of_copies_warn() {
    let mut known = cluster(4, 3);
    let warned = |known: &Known, text: &str| {
        let wishes = Wishes { replicas: Some(text.parse().unwrap()), ..Wishes::default() };
        planned(known, wishes).unwrap().warnings.join("\n")
    };
    assert!(warned(&known, "1").contains("from 3 copies to 1: the other copies are deleted"));
    assert_eq!(warned(&known, "4"), "");
    let mut spec = known.record.layout().spec().clone();
    spec.members[3].dc = "east".to_owned();
    known.record = LayoutRecord::first(Arc::new(Layout::new(spec).unwrap()));
    assert_eq!(warned(&known, "dc1=3,east=0"), "the data centre east goes from 1 to 0 copies of every key");
}

#[test]
fn new_servers_with_a_misspelt_place_or_the_seeds_of_another_cluster_are_mentioned() {
    let warned = |change: fn(&mut Identified)| {
        let mut known = cluster(3, 3);
        let add = vec![new_server(&mut known, 9)];
        change(&mut known.new[0].1);
        planned(&known, Wishes { add, ..Wishes::default() }).unwrap().warnings.concat()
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
    let mut known = cluster(3, 3);
    new_server(&mut known, 9);
    let who = |cluster: Option<&str>, node: NodeId, epoch: u64| {
        let cluster = cluster.map(|byte| byte.repeat(16));
        let found = Identified { cluster, node: node.to_string(), epoch, ..known.new[0].1.clone() };
        stranger(&known.record, Some(member(2).node), &found).unwrap_or_default()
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
    let known = cluster(4, 3);
    let spec = known.record.layout().spec().clone();
    let spec = LayoutSpec { members: spec.members[..3].to_vec(), ..spec };
    let record = known.record.begin(spec, Vec::new()).unwrap();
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
    let mut views: BTreeMap<_, Result<_, String>> = BTreeMap::new();
    views.insert(MemberNumber(1), Ok(view(1, 25)));
    views.insert(MemberNumber(2), Ok(view(2, 25)));
    views.insert(MemberNumber(3), Err("refused".to_owned()));
    views.insert(MemberNumber(4), Ok(view(4, 0)));
    let progress = Progress::of(&record, &views);
    assert_eq!(progress.slots(), (150, 300));
    let line = progress.line();
    for text in ["50 %", "150 of 300 slots", "s1 (25 slots)", "s3 (does not answer)", "s4 (5 hints)"] {
        assert!(line.contains(text), "{text} is not in {line}");
    }
    assert!(progress.left_ms.is_none(), "nobody knows when s3 is back");
    assert_eq!(progress.json()["waits_for"].as_array().unwrap().len(), 4);
    let narrow = progress.line_within(79);
    assert!(narrow.len() <= 79 && narrow.contains("50 %; waits for s3 (does not answer)"), "{narrow}");
    views.insert(MemberNumber(3), Ok(view(3, 25)));
    let narrow = Progress::of(&record, &views).line_within(79);
    assert!(narrow.len() <= 79 && narrow.contains(" left; waits for s1"), "{narrow}");
    for (third, brief, promises) in [
        (ChangeView { disk_full: true, ..view(3, 25) }, "s3 (its disk is full)", false),
        (ChangeView::default(), "s3 (has not heard of this step)", false),
        (ChangeView { unreached: names(&["s1"]), ..view(3, 25) }, "s3 (no connection to s1)", true),
    ] {
        views.insert(MemberNumber(3), Ok(third));
        let progress = Progress::of(&record, &views);
        assert!(progress.line_within(79).contains(brief), "{}", progress.line());
        assert_eq!((progress.left_ms.is_some(), progress.reasons().len()), (promises, 1), "{brief}");
    }
    let paused = ChangeView { pace: Some(0), ..view(1, 25) };
    views.insert(MemberNumber(1), Ok(paused));
    assert!(Progress::of(&record, &views).line().contains("PAUSED"));
}

#[test]
fn data_centres_get_their_own_numbers_and_keep_them() {
    let mut known = cluster(5, 3);
    let mut spec = known.record.layout().spec().clone();
    spec.members.iter_mut().for_each(|it| it.dc = if it.number.0 > 3 { "east" } else { "west" }.to_owned());
    known.record = LayoutRecord::first(Arc::new(Layout::new(spec).unwrap()));
    let wish = |text: &str| Wishes { replicas: Some(text.parse().unwrap()), ..Wishes::default() };
    let plan = planned(&known, wish("WEST=2,east=2")).unwrap();
    assert_eq!((plan.replicas, plan.by_dc[1]["west"], plan.by_dc[1]["east"]), ([3, 4], 2, 2));
    // Both servers in the east hold everything, and a third less is at each in the west.
    let shares: Vec<u32> = plan.shares.iter().map(|it| it.share[1]).collect();
    assert!(shares[3..] == [250, 250] && shares[..3].iter().all(|it| (140..195).contains(it)), "{shares:?}");
    let page = plan.page();
    assert!(page.contains("3 → 4 (east=2,west=2) copies of every key") && page.contains(" dc "), "{page}");
    assert_eq!(plan.json()["replicas_by_dc"]["after"]["east"], 2);
    assert_eq!(plan.json()["replicas"]["after"], 4);
    assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);

    let one_is_old = |format| {
        let (_, mut identity) = {
            let mut known = cluster(1, 1);
            new_server(&mut known, 9);
            known.new.remove(0)
        };
        identity.layout_format = format;
        let mut known = known.clone();
        known.members.get_mut(&MemberNumber(2)).unwrap().identity = Some(identity);
        planned(&known, wish("west=2,east=2"))
    };
    assert!(one_is_old(0).unwrap_err().starts_with("s2 cannot keep replicas by data centre"));
    assert!(one_is_old(2).is_ok());

    known.record = LayoutRecord::first(Arc::new(Layout::new(plan.wanted.spec).unwrap()));
    let fewer = planned(&known, Wishes { remove: names(&["s3"]), ..Wishes::default() }).unwrap();
    assert_eq!(fewer.by_dc[1], fewer.by_dc[0]);
    let refused = planned(&known, Wishes { remove: names(&["s4"]), ..Wishes::default() }).unwrap_err();
    assert!(
        refused.contains("data centre east") && refused.contains("--replicas east=1,west=2"),
        "{refused}"
    );
    let even = planned(&known, wish("3")).unwrap();
    assert!(even.by_dc[1].is_empty() && even.replicas == [4, 3], "{:?}", even.by_dc);
}
