//! A rolling upgrade from release 0.2, which has no TLS.

use super::{ALWAYS, LIMIT, RESERVE, encryption, page, wait_for_links, wait_for_record};
use crate::{
    harness::{TestCluster, Writers, eventually},
    released::release_binary,
};
use clockwise_wire::resp::Reply;
use std::{process::Command, time::Duration};

#[test]
#[ignore = "long: needs the binary of release 0.2"]
fn a_rolling_upgrade_from_release_0_2_ends_with_encrypted_links() {
    let Some(released) = release_binary("0.2", "the upgrade to encrypted links") else { return };
    let mut cluster = TestCluster::planned(4, 2, &[&RESERVE[..], &["--timeout-ms", "10000"]].concat());
    (0..4).for_each(|server| cluster.start_with(Command::new(&released), server, &[]));
    (0..4).for_each(|server| cluster.wait_until_it_answers(server));
    let init = Command::new(&released).arg("init").args(&cluster.init_command()[2..]).output().unwrap();
    assert!(init.status.success(), "{init:?}");
    cluster.wait_until_all_meet();

    let mut acknowledged = Vec::new();
    // The first server goes back to the released program once.
    for (step, (server, is_new)) in
        [(0, true), (0, false), (0, true), (1, true), (2, true), (3, true)].into_iter().enumerate()
    {
        let others: Vec<_> = (0..4).filter(|it| *it != server).map(|it| cluster.cluster(it)).collect();
        let write =
            |phase| Writers::resting(&format!("{phase}{step}"), 3, &others, Duration::from_millis(10));
        let writers = write("stop");
        writers.wait_for(200);
        cluster.stop(server);
        writers.wait_for(200);
        // Beside a release without drain notices, a write that was forwarded to the stopping server may lose its answer.
        let mut at_the_stop = writers.finish();
        at_the_stop.iter_mut().for_each(|told| told.errors.retain(|code, _| code != "UNKNOWN"));
        acknowledged.extend(at_the_stop);
        let writers = write("start");
        match is_new {
            true => cluster.start(server, &ALWAYS),
            false => cluster.start_with(Command::new(&released), server, &[]),
        }
        cluster.wait_until_it_answers(server);
        cluster.wait_until_all_meet();
        if is_new {
            let upgraded = 2 * server as u64;
            wait_for_links(&cluster, server, (upgraded, 6 - upgraded));
        }
        if is_new && server < 3 {
            assert!(page(&cluster, 0).contains("s1: PLAIN TEXT on the links to s4"));
            assert!(!encryption(&cluster, 0).required);
        }
        writers.wait_for(500);
        let at_the_start = writers.finish();
        for told in &at_the_start {
            let logs = || (0..4).map(|server| cluster.log(server)).collect::<Vec<_>>().join("\n\n");
            assert!(told.errors.is_empty(), "step {step}: {:?}\n{}", told.errors, logs());
        }
        acknowledged.extend(at_the_start);
    }
    (0..4).for_each(|server| wait_for_record(&cluster, server));
    eventually("no plain link", LIMIT, || page(&cluster, 0).contains("encrypted, and plain text is refused"));
    for told in acknowledged {
        assert!(told.errors.is_empty(), "{}: {:?}", told.counter.0, told.errors);
        told.check(&mut cluster.pipe(0)).unwrap();
    }
    for server in 0..4 {
        eventually("the protocol level that has collections", LIMIT, || {
            matches!(cluster.call(server, &["SADD", "set", "member"]), Reply::Integer(_))
        });
    }
    cluster.stop(0);
    cluster.start_with(Command::new(&released), 0, &[]);
    assert!(!cluster.wait(0, LIMIT).success(), "the released program refuses the folder");
}
