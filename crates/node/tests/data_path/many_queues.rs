//! Clients of a namespace that wait for several keys.

use crate::harness::{Cluster, add_namespace, namespace_client, wait_until};

#[test]
fn a_pop_sees_its_keys_at_one_moment_and_passes_other_types_once_it_waits() {
    let cluster = Cluster::start([1, 2, 1]);
    let address = |at: usize| cluster.servers[at].plain_client().pipe.stream.peer_addr().unwrap();
    let mut producer = add_namespace(address(0), "app");
    let [mut worker, mut observer] = [(); 2].map(|()| namespace_client(address(1), "app"));
    for (wait, writes, expected) in [
        ("BLPOP a b c 0", "RPUSH c low;RPUSH b high", "high"),
        ("BZMPOP 0 3 x y z MIN COUNT 2", "SET x text;ZADD z 1 member", "member"),
        (
            "XREAD BLOCK 0 STREAMS r s t $ $ $",
            "XADD t * f entry;XGROUP CREATE t g $;XGROUP CREATE s g $ MKSTREAM",
            "entry",
        ),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s t > >", "XADD t * f second", "second"),
    ] {
        worker.send(&[wait.to_owned()]);
        wait_until("the worker waits", || observer.text("CLIENT LIST").contains("flags=b"));
        format!("MULTI;{writes};EXEC").split(';').for_each(|line| drop(producer.say(line)));
        let reply = format!("{:?}", worker.reply());
        assert!(reply.contains(expected), "{wait}: {reply}");
    }
    assert!(worker.text("BLPOP a x c 0").starts_with("WRONGTYPE"));
    assert!(format!("{:?}", worker.say("BLPOP a c x 0")).contains("low"));
}
