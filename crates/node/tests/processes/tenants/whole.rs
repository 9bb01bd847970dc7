//! Scripts, clients and statistics of a namespace are those of all its servers.

use super::{expect, four_servers};
use crate::harness::{Client, add_namespace, namespace_client, wait_until};
use clockwise_wire::resp::Reply;

#[test]
fn scripts_clients_and_statistics_cover_all_servers_and_no_other_namespace() {
    let (mut cluster, [mut a, mut b, mut c, _d]) = four_servers(&[]);
    let mut stranger = add_namespace(cluster.plain(0), "other");
    for number in 0..20 {
        let digest = a.text(&format!("SCRIPT LOAD return({number})"));
        expect(&mut b, &format!("EVALSHA {digest} 0 => {number}; SCRIPT FLUSH => OK"));
        expect(&mut c, &format!("EVALSHA {digest} 0 => NOSCRIPT"));
    }

    let mut sharded = [0, 1].map(|server| Client::connect(cluster.plain(server)));
    for number in 0..20 {
        let digest = sharded[0].text(&format!("SCRIPT LOAD return({number})"));
        expect(
            &mut sharded[1],
            &format!("EVALSHA {digest} 0 => {number}; SCRIPT FLUSH => OK; EVALSHA {digest} 0 => NOSCRIPT"),
        );
    }

    let id = b.text("CLIENT ID");
    expect(&mut a, "CONFIG RESETSTAT => OK");
    expect(&mut b, "CLIENT SETNAME worker => OK; SET k v => OK; GET k => v; LPOP k => WRONGTYPE");
    b.send(&["BLPOP queue 0".into()]);
    c.say("MGET k none k");
    let fields = [
        "connected_clients:4",
        "blocked_clients:1",
        "keyspace_hits:3",
        "keyspace_misses:1",
        "errorstat_WRONGTYPE:count=1",
        "cmdstat_get:calls=1",
        "cmdstat_lpop:calls=1",
        "failed_calls=1",
    ];
    wait_until("INFO has the numbers of the others", || {
        let info = a.text("INFO all");
        fields.iter().all(|field| info.split(['\r', '\n', ',']).any(|it| it == *field))
    });
    assert!(stranger.text("INFO stats").contains("keyspace_hits:0"));
    assert_eq!(
        [&mut a, &mut stranger].map(|it| it.text("CLIENT LIST").matches("name=worker").count()),
        [1, 0]
    );
    expect(&mut stranger, &format!("CLIENT UNBLOCK {id} => 0; CLIENT KILL ID {id} => 0"));
    expect(&mut a, &format!("CLIENT UNBLOCK {id} ERROR => 1"));
    assert!(matches!(b.reply(), Reply::Error(text) if text.starts_with(b"UNBLOCKED")));
    expect(&mut a, &format!("CLIENT KILL ID {id} => 1"));
    assert_eq!(b.try_reply(), None);

    let digest = a.text("SCRIPT LOAD return(7)");
    cluster.kill(3);
    cluster.start(3, &[]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    let mut restarted = namespace_client(cluster.plain(3), "app");
    expect(&mut restarted, &format!("MULTI => OK; EVALSHA {digest} 1 k => QUEUED"));
    assert_eq!(restarted.say("EXEC"), Reply::Array(vec![Reply::Integer(7)]));
    expect(&mut stranger, &format!("EVALSHA {digest} 0 => NOSCRIPT"));

    (1..4).for_each(|server| cluster.kill(server));
    assert!(a.text("INFO").contains("db0:keys=1,"), "without a majority, INFO has the last count");
}
