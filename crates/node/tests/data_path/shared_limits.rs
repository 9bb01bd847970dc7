//! Readers are slowed down instead of closed (rule R91), and a namespace leaves connections and memory to the others (rule R92).

use crate::harness::{
    Client, Cluster, add_namespace, namespace_client, namespace_password, text, wait_until,
};
use clockwise_wire::resp::Reply;
use std::net::SocketAddr;

const MIB: usize = 1024 * 1024;

fn address(cluster: &Cluster, server: usize) -> SocketAddr {
    cluster.servers[server].plain_client().pipe.stream.peer_addr().unwrap()
}

fn client_bytes(client: &mut Client) -> usize {
    let Some(&Reply::Integer(bytes)) = client.say("MEMORY STATS").field(b"clients.normal") else { panic!() };
    bytes as usize
}

fn string_bytes(reply: &Reply) -> usize {
    reply
        .as_elements()
        .map_or(reply.as_bytes().map_or(0, |it| it.len()), |all| all.iter().map(string_bytes).sum())
}

#[test]
fn sudden_large_replies_come_in_order_and_within_the_memory() {
    let cluster = Cluster::start_with(&[2], |settings| settings.client_memory_bytes = 24 * MIB);
    let (address, value) = (address(&cluster, 0), vec![b'v'; MIB]);
    let mut observer = Client::connect(address);
    for mut client in [add_namespace(address, "app"), Client::connect(address)] {
        client.call(&[b"SET", b"{k}s", &value]);
        client.call(&[b"RPUSH", b"{k}l", &value[..MIB / 2], &value[MIB / 2..]]);
        for read in [
            "GET {k}s",
            "MGET {k}s {k}none",
            "LRANGE {k}l 0 -1",
            "EVAL return(redis.call('get',KEYS[1])) 1 {k}s",
        ] {
            (0..40).for_each(|_| drop(client.say("DEL {k}n")));
            let mut lines = vec![read.to_owned(); 20];
            lines.push("INCR {k}n".to_owned());
            client.send(&[&lines[..], &lines[..]].concat());
            for round in 1..=2 {
                for _ in 0..20 {
                    assert_eq!(string_bytes(&client.reply()), MIB, "{read}");
                    assert!(client_bytes(&mut observer) < 32 * MIB, "{read}");
                }
                assert_eq!(client.reply(), Reply::Integer(round));
            }
        }
    }
}

#[test]
fn subscribers_at_another_server_share_a_message_as_long_as_a_value() {
    let cluster = Cluster::start_with(&[1, 1, 1], |settings| settings.client_memory_bytes = 64 * MIB);
    let mut publisher = add_namespace(address(&cluster, 0), "app");
    let mut subscribers = [(); 10].map(|()| namespace_client(address(&cluster, 1), "app"));
    subscribers.iter_mut().for_each(|it| drop(it.say("PSUBSCRIBE c*")));
    let message = b"12345678".repeat(MIB);
    let script = b"redis.call('incr', KEYS[1]) return redis.call('publish', 'c', ARGV[1])";
    for command in [&[&b"PUBLISH"[..], b"c", &message][..], &[b"EVAL", script, b"1", b"k", &message]] {
        assert!(matches!(publisher.call(command), Reply::Integer(_)));
        publisher.say("PUBLISH c next");
        for subscriber in &mut subscribers {
            for expected in [&message[..], b"next"] {
                assert!(subscriber.reply().as_elements().unwrap()[3].as_bytes() == Some(expected));
            }
            assert!(client_bytes(&mut cluster.servers[1].client()) < 20 * MIB);
        }
    }
}

#[test]
fn a_namespace_leaves_connections_to_the_others() {
    let cluster = Cluster::start_with(&[1], |settings| settings.own.set("max-connections", "45").unwrap());
    let address = address(&cluster, 0);
    let _first = ["leaky", "other"].map(|name| add_namespace(address, name));
    let mut leaked = Vec::new();
    for _ in 0..60 {
        let mut client = Client::connect(address);
        let reply = client.text(&format!("AUTH leaky {}", namespace_password("leaky")));
        if reply != "OK" {
            assert_eq!((&reply[..], client.try_reply()), ("ERR max number of clients reached", None));
        }
        leaked.push((reply, client));
    }
    assert_eq!(leaked.iter().filter(|(reply, _)| reply == "OK").count(), 38);
    for mut client in [namespace_client(address, "other"), Client::connect(address)] {
        assert_eq!(client.text("SET a 1"), "OK");
    }
}

#[test]
fn a_namespace_that_fills_the_memory_loses_only_its_own_connections() {
    let cluster = Cluster::start_with(&[2], |settings| settings.client_memory_bytes = 16 * MIB);
    let (address, value) = (address(&cluster, 0), vec![b'v'; MIB]);
    let (mut other, _first) = (add_namespace(address, "other"), add_namespace(address, "greedy"));
    other.say("MULTI");
    other.call(&[b"SET", b"k", &value]);
    let _greedy = [(); 80].map(|()| {
        let mut client = namespace_client(address, "greedy");
        client.send_all([vec![&b"MULTI"[..]], vec![b"SET", b"k", &value[..MIB / 4]]].into_iter());
        (client.try_reply(), client.try_reply(), client)
    });
    wait_until("the namespace is within its share", || {
        client_bytes(&mut Client::connect(address)) < 16 * MIB
    });
    assert_eq!(text(&other.say("EXEC").as_elements().unwrap()[0]), "OK");
}

#[test]
fn a_namespace_gets_the_whole_limits_if_it_is_alone_or_the_reserve_is_off() {
    for names in [&["app"][..], &["app", "idle"]] {
        let cluster = Cluster::start_with(&[1], |settings| {
            settings.own.set("max-connections", "64").unwrap();
            (settings.client_memory_bytes, settings.namespace_reserve) = (16 * MIB, names.len() == 1);
        });
        let (address, value) = (address(&cluster, 0), vec![b'v'; 230_000]);
        let mut first = Vec::from_iter(names.iter().map(|name| add_namespace(address, name)));
        let clients = [(); 59].map(|()| {
            let mut client = namespace_client(address, "app");
            client.say("MULTI");
            assert_eq!(text(&client.call(&[b"SET", b"k", &value])), "QUEUED");
            client
        });
        // Ticks end this pop, and would close connections.
        first[0].say("BLPOP none 0.2");
        clients.into_iter().for_each(|mut client| assert_eq!(client.text("DISCARD"), "OK"));
    }
}
