//! What members say about themselves.

use super::world::World;
use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{Resource, ResourceLoad, ScaleReport, Usage},
    protocol::message::MemberLoad,
};

#[test]
fn a_report_spreads_and_is_empty_until_it_is_set() {
    let mut world = World::new(3, 1);
    let usage = Usage { soon: 455, peak: 610 };
    let report =
        ScaleReport { load: Some(ResourceLoad::new(|_| usage)), scales: true, ..ScaleReport::default() };
    world.gossip(1).set_load(MemberLoad { report: report.encode(), ..MemberLoad::default() });
    world.run(7_000);
    let mut said =
        |member| ScaleReport::decode(world.gossip(2).contents(MemberNumber(member)).unwrap().load.report);
    assert!(said(1).scales && said(1).load.unwrap().of(Resource::Cpu) == usage, "{:?}", said(1));
    assert_eq!(said(3), ScaleReport::default());
}
