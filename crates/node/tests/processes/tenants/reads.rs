//! Reads of a namespace with real servers: connections move to the namespace's shard, and slot checks confirm `GET`s.

use super::{expect, four_servers, one_server};
use crate::harness::{Client, add_namespace, namespace_client, pipeline, wait_until};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    thread,
};

#[test]
fn a_connection_keeps_its_session_when_it_moves_to_its_namespace() {
    let (cluster, port) = one_server();
    let mut first = add_namespace(cluster.plain(0), "app");
    expect(&mut first, "SELECT 2 => OK; SET k v => OK");
    let moved = || cluster.metric(0, "clockwise_moved_clients_total");
    // New connections go to the two shards in turn.
    let before = moved();
    let mut at_port = [(); 4].map(|()| Client::connect(port));
    at_port.iter_mut().for_each(|client| expect(client, "SELECT 2 => OK; GET k => v"));
    wait_until("half of them have moved", || moved() == before + 2.0);

    let mut by_login = [(); 4].map(|()| Client::connect(cluster.plain(0)));
    for client in &mut by_login {
        let id = client.text("CLIENT ID");
        expect(client, "CW.NAMESPACE USE app => OK");
        // The connection moves with this pipeline in its buffer.
        assert_eq!(
            pipeline(client, "CLIENT SETNAME mine; SELECT 2; GET k; CLIENT ID"),
            ["OK", "OK", "v", &id]
        );
        expect(
            client,
            "CW.NAMESPACE USE => OK; CLIENT GETNAME => mine; GET k => (nil); CW.NAMESPACE USE app => OK",
        );
        assert_eq!(first.text(&format!("CLIENT KILL ID {id}")), "1");
    }
    wait_until("half of them have moved", || moved() == before + 4.0);
    assert_eq!(first.text("CLIENT LIST").matches(" addr=").count(), 5);
}

#[test]
fn pipelines_of_gets_are_fresh_and_in_order_while_an_owner_is_frozen() {
    let (cluster, mut clients) = four_servers(&[]);
    let long = "v".repeat(40_000);
    expect(
        &mut clients[0],
        &format!("MSET a 0 b 0 long {long} => OK; RPUSH list x => 1; SET gone 1 PX 1 => OK"),
    );
    let checks = |server| cluster.metric(server, "clockwise_slot_checks_total");
    let mut proposer = None;
    wait_until("a proposer has its checks confirmed", || {
        clients.iter_mut().for_each(|client| assert_eq!(pipeline(client, "GET a; GET none"), ["0", "(nil)"]));
        proposer = (0..4).find(|server| checks(*server) > 0.0);
        proposer.is_some()
    });
    let proposer = proposer.unwrap();
    for client in &mut clients {
        let replies = pipeline(client, "GET gone; GET long; GET list; GET long");
        assert!(
            replies[0] == "(nil)"
                && replies[1] == long
                && replies[2].starts_with("WRONGTYPE")
                && replies[3] == long
        );
        assert!(pipeline(client, &["GET a"; 700].join("; ")).iter().all(|it| it == "0"));
        assert_eq!(
            pipeline(client, "GET c; SET c 1; GET c; DEL c; GET c"),
            ["(nil)", "OK", "1", "1", "(nil)"]
        );
    }

    let acknowledged = &AtomicU64::new(0);
    let frozen = Vec::from_iter((0..4).filter(|server| *server != proposer));
    let mut writer = namespace_client(cluster.plain(proposer), "app");
    thread::scope(|scope| {
        // The readers also end if the writer panics.
        let writing = Arc::new(());
        for client in &mut clients {
            let writing = Arc::downgrade(&writing);
            scope.spawn(move || {
                while writing.strong_count() > 0 {
                    let least = acknowledged.load(SeqCst);
                    let found = pipeline(client, "GET a; GET b; GET a");
                    let numbers = Vec::from_iter(found.iter().map(|it| it.parse::<u64>().expect(it)));
                    assert!(numbers[0] >= least && numbers.is_sorted(), "{numbers:?} after {least}");
                }
            });
        }
        for server in frozen {
            for signal in ["-STOP", "-CONT"] {
                cluster.process(server).signal(signal);
                for _ in 0..20 {
                    let next = acknowledged.load(SeqCst) + 1;
                    let is_done = writer.text(&format!("MSET a {next} b {next}")) == "OK";
                    acknowledged.fetch_add(u64::from(is_done), SeqCst);
                }
            }
        }
    });
    assert_eq!(acknowledged.load(SeqCst), 120);
}
