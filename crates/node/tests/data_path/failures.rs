//! Servers that stop and come back, and one that does not belong to the cluster.

use crate::harness::{Cluster, PATIENT, wait_until};
use bytes::Bytes;
use clockwise::server::Exit;
use clockwise_core::{
    protocol::request::{Level, Need, Op, Outcome, Request},
    shard::Durability,
};

#[test]
#[ignore = "long: requests must meet the default deadline while a server stops"]
fn two_of_three_go_on_and_the_third_comes_back_with_its_data() {
    for durability in [Durability::Sync, Durability::Periodic] {
        let mut cluster =
            Cluster::with_default_deadline(&[2, 1, 3], |settings| settings.durability = durability);
        let mut client = cluster.servers[0].client();
        for key in 0..200 {
            assert_eq!(client.text(&format!("SET k:{key} {key}")), "OK");
        }
        assert_eq!(cluster.servers[1].stop(), Exit::Clean);
        for key in 0..200 {
            assert_eq!(client.text(&format!("SET k:{key} {key}b")), "OK");
        }
        wait_until("the map forgets the server", || {
            !client.text("CLUSTER SLOTS").contains(&cluster.servers[1].node.to_string())
        });
        assert_eq!(client.text("WAIT 2 20"), "1", "the third server has not got the writes");
        cluster.servers[1].start();
        cluster.wait_ready();
        // A client that has asked for the map gets `MOVED` for keys of the server that came back. Other clients are
        // served.
        let mut other = cluster.servers[0].client();
        let address = cluster.servers[1].settings.advertise.cluster.clone();
        wait_until("the map names the server", || {
            assert!(!other.text("GET k:1").starts_with("MOVED"));
            (0..200).any(|key| client.text(&format!("GET k:{key}")).ends_with(&address))
        });
        assert!(client.text("CLUSTER SLOTS").contains(&cluster.servers[1].node.to_string()));
        assert!((0..200).all(|key| client.text(&format!("GET k:{key}")) == format!("{key}b")));
        assert_eq!(client.text("WAIT 2 10000"), "2");
        let mut back = cluster.servers[1].client();
        for key in 0..200 {
            assert_eq!(back.text(&format!("GET k:{key}")), format!("{key}b"));
        }
        let incarnations = |at: usize| cluster.servers[at].handle().status().incarnation;
        assert_eq!(incarnations(1), 1, "a clean stop keeps the incarnation");
    }
}

#[test]
fn all_three_come_back_from_their_folders() {
    let mut cluster = Cluster::start([1, 2, 1]);
    let mut client = cluster.servers[0].client();
    for key in 0..100 {
        assert_eq!(client.text(&format!("SET k:{key} {key}")), "OK");
    }
    for server in &mut cluster.servers {
        assert_eq!(server.stop(), Exit::Clean);
    }
    for (server, shards) in cluster.servers.iter_mut().zip([2, 1, 4]) {
        // The number of shards may change at any restart.
        server.settings.shards = shards;
        server.start();
    }
    cluster.wait_ready();
    let mut client = cluster.servers[2].client();
    for key in 0..100 {
        assert_eq!(client.text(&format!("GET k:{key}")), key.to_string());
    }
    assert_eq!(cluster.servers[0].plain_client().text("DBSIZE"), "100");
}

#[test]
#[ignore = "long: waits a fixed time for a link that must not come up"]
fn a_server_with_another_secret_is_kept_out() {
    let mut cluster = Cluster::uninitialised(&[1, 1, 1], |_| {});
    let layout = Bytes::from(cluster.layout([5; 16]).encode());
    cluster.servers[2].stop();
    cluster.servers[2].settings.cluster_secret = b"wrong".to_vec();
    cluster.servers[2].start();
    for server in &cluster.servers {
        server.handle().install_layout(layout.clone()).unwrap();
    }
    let live =
        |at: usize| cluster.servers[at].handle().status().members.iter().filter(|member| member.live).count();
    wait_until("the two see each other", || live(0) == 2 && live(1) == 2);
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert_eq!((live(0), live(1), live(2)), (2, 2, 1));
    assert!(cluster.servers[2].client().text("SET a 1").starts_with("TRYAGAIN NOQUORUM required=2 alive=1"));
    // One of two others is not enough to confirm a process, so it takes an incarnation that no other process can have.
    wait_until("the first one takes writes", || cluster.servers[0].client().text("SET a 1") == "OK");
}

#[test]
#[ignore = "long: waits for the deadlines of requests"]
fn a_minority_refuses_and_says_how_many_answer() {
    let mut cluster = Cluster::with_default_deadline(&[1, 2, 1], |_| {});
    cluster.servers[1].stop();
    cluster.servers[2].stop();
    let mut client = cluster.servers[0].client();
    wait_until("the stopped servers are noticed", || {
        client.text("SET a 1").starts_with("TRYAGAIN NOQUORUM required=2 alive=1")
    });
    assert!(client.text("MGET a b c").starts_with("TRYAGAIN"));
    assert!(client.text("GET a").starts_with("TRYAGAIN"));
    assert!(client.text("CLUSTER INFO").contains("cluster_state:ok"));
    client.text("CW.SESSION R 1 W 1");
    assert_eq!(client.text("SET a 1"), "OK");
    assert_eq!(client.text("GET a"), "1");
}

#[test]
fn other_threads_reach_the_shards_through_the_handle() {
    let cluster = Cluster::start([3, 1, 1]);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let request = |key: &'static str, op| Request {
        key: Bytes::from(key),
        op,
        level: Level { need: Need::Quorum, strict: true },
        timeout_ms: PATIENT[1].parse().unwrap(),
    };
    for key in ["a", "b", "c", "d", "e"] {
        let set = Op::Set {
            basis: clockwise_core::protocol::request::Basis::Plain,
            value: Bytes::from(key),
            expires_ms: None,
        };
        let written = runtime.block_on(cluster.servers[0].handle().submit(request(key, set), None, None));
        assert!(matches!(written, Outcome::Written(_)), "{written:?}");
        let read = runtime.block_on(cluster.servers[1].handle().submit(request(key, Op::Get), None, None));
        assert!(matches!(&read, Outcome::Read(read) if read.record.plain(0).is_some()), "{read:?}");
    }
    let metrics = cluster.servers[0].handle().metrics();
    assert_eq!(metrics.shards.len(), 3);
    assert!(metrics.log_sync.count() > 0);
    assert!(metrics.log.get("written_bytes").is_some_and(|count| count > 0), "{:?}", metrics.log);
}
