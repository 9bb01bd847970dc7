//! Rule R93 on real shards: a large removal is cheap, and the sweep finishes it although its proposer dies.

use super::meter::{MeteredNamespace, words};
use clockwise_commands::collection::Root;
use clockwise_core::{changes::pages::PageId, records::version::Record};
use clockwise_sim::server::Stop;
use clockwise_wire::resp::Reply;

/// The one root at the client's server, and the number of live pages beside its header.
fn stored(namespace: &mut MeteredNamespace) -> (Root, usize) {
    let MeteredNamespace { world, slot, server, .. } = namespace;
    let records = world.servers[*server].records_of(*slot, world.queue.now_us()).unwrap();
    world.settle(*server);
    let live = |(key, record)| Some((key, Record::decode(record).ok()?.plain(0)?.entry()?));
    let live = Vec::from_iter(records.into_iter().filter_map(live));
    let pages = live.iter().filter_map(|(key, _)| PageId::parse(*slot, key)).count();
    (live.iter().find_map(|(_, value)| Root::of(value)).unwrap(), pages - 1)
}

#[test]
fn another_proposer_finishes_a_large_removal() {
    let mut namespace = MeteredNamespace::new(3, true);
    let member = |at: usize| format!("{at:04}{}", "m".repeat(if at < 1_200 { 1_996 } else { 996 }));
    let members = String::from_iter((0..1_500).map(|at| format!(" {at} {}", member(at))));
    namespace.send(&[words(&format!("ZADD z{members}"))]);
    let ([_, _, read, logged], _) =
        namespace.measure(&["MULTI", "ZREMRANGEBYSCORE z 0 1199", "RENAME z y", "EXEC"].map(words));
    assert!(read < 200_000 && logged < 100_000, "{read} bytes read, {logged} logged");

    let runs = clockwise_sim::commands::runs();
    let has_begun = (0..10_000).any(|_| {
        namespace.world.run_for(10_000);
        clockwise_sim::commands::runs() > runs + 8
    });
    assert!(has_begun);
    namespace.world.stop_server(namespace.server, Stop::Power);
    namespace.server = (namespace.server + 1) % 3;
    assert_eq!(namespace.send(&[words(&format!("ZADD y 7 {}", member(7)))]), Reply::Integer(1));
    let (_, pages_before) = stored(&mut namespace);

    namespace.world.run_for(80_000_000);
    let (root, pages) = stored(&mut namespace);
    assert_eq!((root.len(), root.item_bytes(), root.pages()), (301, 300 * 1_010 + 2_010, pages));
    assert!(pages < pages_before / 2, "{pages} of {pages_before}");
    assert_eq!(namespace.send(&[words(&format!("ZREM y {} {}", member(7), member(8)))]), Reply::Integer(1));
}
