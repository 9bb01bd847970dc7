//! Commands that release 0.3 lacks, during an upgrade from it.

use super::release_binary;
use crate::harness::{Client, TestCluster, eventually, text};
use clockwise_commands::{Group, all_specs};
use clockwise_wire::resp::Reply;
use std::{process::Command, time::Duration};

/// In this order none fails. All keys are in one slot.
const LINES: &[&str] = &[
    "pfadd {}p a",
    "pfcount {}p",
    "pfcount {}p {}q",
    "pfmerge {}q {}p",
    "pfdebug encoding {}p",
    "pfselftest",
    "geoadd {}g 1 2 a",
    "geodist {}g a a",
    "geohash {}g a",
    "geopos {}g a",
    "georadius {}g 1 2 3 km store {}to",
    "georadius_ro {}g 1 2 3 km",
    "georadiusbymember {}g a 3 km",
    "georadiusbymember_ro {}g a 3 km",
    "geosearch {}g frommember a byradius 3 km",
    "geosearchstore {}to {}g frommember a byradius 3 km",
    "hgetdel {}h fields 1 a",
    "hscan {}h 0 novalues",
    "set {}k a ifeq b",
    "xadd {}x 1-1 f v",
    "xlen {}x",
    "xrange {}x - +",
    "xrevrange {}x + -",
    "xread streams {}x 0",
    "xread block 1 streams {}x 0",
    "xgroup create {}x g 0",
    "xreadgroup group g c streams {}x >",
    "xpending {}x g",
    "xclaim {}x g d 0 1-1",
    "xautoclaim {}x g c 0 0",
    "xack {}x g 1-1",
    "xinfo stream {}x",
    "xsetid {}x 2-2",
    "xdel {}x 1-1",
    "xtrim {}x maxlen 0",
];

fn lines(tag: &str) -> impl Iterator<Item = String> {
    LINES.iter().map(move |line| line.replace("{}", tag))
}

#[test]
#[ignore = "long: needs the binary of release 0.3"]
fn new_commands_are_refused_during_an_upgrade_from_release_0_3() {
    let Some(released) = release_binary("0.3", "new commands during an upgrade") else { return };
    for spec in
        all_specs().filter(|spec| matches!(spec.group, Group::Geo | Group::HyperLogLog | Group::Stream))
    {
        assert!(
            LINES.iter().any(|line| line.split(' ').next() == spec.name.split('|').next()),
            "{}",
            spec.name
        );
    }
    let mut cluster = TestCluster::planned(3, 1, &["--timeout-ms", "15000"]);
    (0..2).for_each(|server| cluster.start(server, &[]));
    cluster.start_with(Command::new(&released), 2, &[]);
    cluster.init();
    let mut client = Client::connect(cluster.plain(0));
    // Several slots, so that old and new servers propose.
    for tag in ["{a}", "{b}", "{c}", "{d}", "{e}", "{f}"] {
        assert_eq!(cluster.call_when_able(0, &["SADD", tag, "a"]), Reply::Integer(1));
        for line in lines(tag) {
            assert!(client.text(&line).contains("upgrade"), "{line}");
            let replies = ["MULTI", &format!("DEL {tag}"), &line, "EXEC"].map(|line| client.text(line));
            assert!(replies[3].starts_with("EXECABORT"), "{line}: {replies:?}");
            // For a missing key, 0.3 ignores the options of a scan.
            for server in [0, 2].into_iter().filter(|_| !line.starts_with("hscan")) {
                let script =
                    ["EVAL", "return redis.call(unpack(ARGV))", "1", tag].into_iter().chain(line.split(' '));
                let reply = text(&cluster.call_when_able(server, &script.collect::<Vec<_>>()));
                assert!(reply.starts_with("ERR"), "{line}: {reply}");
            }
        }
    }
    assert_eq!(client.text("KEYS *").split(' ').count(), 6);
    cluster.stop(2);
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    eventually("the end of the upgrade", Duration::from_secs(60), || {
        (0..3).all(|server| cluster.call_when_able(server, &["PFCOUNT", "k"]) == Reply::Integer(0))
    });
    for line in lines("{a}") {
        let reply = cluster.call_when_able(0, &line.split(' ').collect::<Vec<_>>());
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    }
}
