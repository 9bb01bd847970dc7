//! Members that run an older version.

use super::world::World;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    membership::{gossip::Membership, layout_log::LayoutRecord},
    placement::layout::{Addresses, Layout, LayoutSpec, Member},
    placement::scale::{Resource, ResourceLoad, ScaleReport, Usage},
    records::version::{DigestKey, TokenKey},
};
use std::sync::Arc;

#[test]
fn the_hash_of_the_first_layout_is_that_of_all_releases() {
    let member = |number: u32| Member {
        number: MemberNumber(number),
        node: NodeId([number as u8; 20]),
        token_seed: u64::from(number),
        positions: Vec::new(),
        weight: 1,
        dc: "dc1".into(),
        rack: "rack1".into(),
        addresses: Addresses::default(),
    };
    let spec = LayoutSpec {
        cluster: [7; 16],
        epoch: Epoch(1),
        replicas: 3,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([1; 16]),
        digest_key: DigestKey([2; 16]),
        members: (1..=3).map(member).collect(),
    };
    let record = LayoutRecord::first(Arc::new(Layout::new(spec).unwrap()));
    assert_eq!(Membership::of(&record).digest, 0x7942_3601_de13_c704);
}

#[test]
fn loads_spread_and_older_servers_have_none() {
    let mut world = World::new(3, 1);
    let usage = Usage { soon: 455, peak: 610 };
    let report =
        ScaleReport { load: Some(ResourceLoad::new(|_| usage)), scales: true, ..ScaleReport::default() };
    world.gossip(1).set_report(report);
    world.run(7_000);
    let mut said = |member| world.gossip(2).contents(MemberNumber(member)).unwrap().report();
    assert!(said(1).scales && said(1).load.unwrap().of(Resource::Cpu) == usage, "{:?}", said(1));
    assert_eq!(said(3), ScaleReport::default());
}
