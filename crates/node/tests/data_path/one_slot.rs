//! Scripts, transactions and moves on several keys of a slot.

use crate::harness::{Cluster, add_namespace, run, text, wait_until};
use std::thread;

fn start() -> Cluster {
    Cluster::periodic(&[1, 2, 1])
}

#[test]
fn moves_need_no_hash_tag() {
    let cluster = start();
    let sharded = cluster.servers[0].plain_client();
    let tenant = add_namespace(sharded.pipe.stream.peer_addr().unwrap(), "shop");
    for (mut client, in_script) in [(sharded, "CROSSSLOT"), (tenant, "7")] {
        assert_eq!(run(&mut client, "SADD s x; RPUSH a 7 6 5 4 3 2"), "6");
        let moves = [
            "SMOVE s t x",
            "LMOVE a b RIGHT LEFT",
            "RPOPLPUSH a b",
            "BLMOVE a b RIGHT LEFT 0",
            "BRPOPLPUSH a b 0",
        ];
        for (reply, line) in (1..).zip(moves) {
            assert_eq!(client.text(line), reply.to_string(), "{line}");
        }
        assert_eq!(
            run(&mut client, "MULTI; BRPOPLPUSH a b 0; LRANGE b 0 -1; SMEMBERS t; EXEC"),
            "6 6 5 4 3 2 x"
        );
        assert!(client.text("EVAL return(redis.call('rpoplpush',KEYS[1],'b')) 1 a").starts_with(in_script));
        let once = format!("CW.ONCE {} RPOPLPUSH b a", client.text("CW.TOKEN"));
        let expected = if in_script == "7" { "2" } else { "ERR CW.ONCE takes" };
        assert!([client.text(&once), client.text(&once)].iter().all(|it| it.starts_with(expected)));
    }
}

#[test]
fn watch_on_two_keys_loses_no_transfer() {
    let cluster = start();
    let mut reader = cluster.servers[0].plain_client();
    assert_eq!(run(&mut reader, "MSET {bank}a 1000 {bank}b 0"), "OK");
    thread::scope(|scope| {
        for (number, server) in cluster.servers.iter().enumerate() {
            let mut client = server.plain_client();
            // A command without a key must not cost the atomicity.
            let keyless = ["", "PING; ", "PUBLISH news sent; "][number];
            scope.spawn(move || {
                let mut committed = 0;
                while committed < 30 {
                    assert_eq!(client.text("WATCH {bank}a {bank}b"), "OK");
                    let [a, b] =
                        ["GET {bank}a", "GET {bank}b"].map(|line| client.text(line).parse::<i64>().unwrap());
                    let transfer =
                        format!("MULTI; SET {{bank}}a {}; {keyless}SET {{bank}}b {}; EXEC", a - 1, b + 1);
                    let reply = run(&mut client, &transfer);
                    assert!(reply.starts_with("OK") || reply == "(nil)", "{reply}");
                    committed += usize::from(reply != "(nil)");
                }
            });
        }
        for _ in 0..100 {
            let both = run(&mut reader, "MULTI; GET {bank}a; GET {bank}b; EXEC");
            assert_eq!(both.split(' ').map(|part| part.parse::<i64>().expect(&both)).sum::<i64>(), 1_000);
        }
    });
    assert_eq!(run(&mut reader, "MGET {bank}a {bank}b"), "910 90");
}

#[test]
fn a_transaction_that_cannot_be_atomic_is_refused() {
    let cluster = start();
    let mut client = cluster.servers[0].plain_client();
    let many: String =
        (0..=clockwise_core::limits::BATCH_KEYS).map(|number| format!(" {{t}}{number} 1")).collect();
    for (commands, error) in [
        ("MULTI; INCR a; FLUSHDB; EXEC", "ERR a transaction is atomic"),
        ("MULTI; INCR a; CW.SET b 1; EXEC", "ERR a transaction is atomic"),
        (&format!("MULTI; MSET{many}; EXEC"), "TOOLARGE"),
        (&format!("MULTI; INCR a; MSET{many}; EXEC"), "TOOLARGE"),
    ] {
        let reply = run(&mut client, commands);
        assert!(reply.starts_with(error), "{commands:.60}: {reply:.100}");
    }
    assert_eq!(client.text("EXISTS a b {t}0"), "0");
}

#[test]
fn scripts_stay_in_one_slot_on_both_ports() {
    let cluster = start();
    for (mut client, tag) in
        [(cluster.servers[0].client(), "{x}"), (cluster.servers[1].plain_client(), "{y}")]
    {
        let mut ask = |line: &str| run(&mut client, &line.replace('@', tag));
        assert_eq!(ask("EVAL return(redis.call('mset',KEYS[1],1,KEYS[2],2,'@c',3)) 2 @a @b"), "OK");
        assert!(ask("EVAL return(1) 2 @a other").starts_with("CROSSSLOT"));
        let reply = ask("EVAL redis.call('del','@b')redis.pcall('get','other') 1 @a");
        assert!(reply.starts_with("CROSSSLOT"), "{reply}");
        let once = format!("CW.ONCE {} EVAL return(redis.call('incr',KEYS[2])) 2 @a @b", ask("CW.TOKEN"));
        assert_eq!([ask(&once), ask(&once), ask("MGET @a @b @c")], ["3", "3", "1 3 3"]);
    }
}

#[test]
fn a_change_of_several_keys_keeps_its_place_in_a_pipeline() {
    let cluster = start();
    let mut client = cluster.servers[0].plain_client();
    for round in 0..30 {
        for commands in [
            "DEL {t}b; RPUSH {t}a #; RPOPLPUSH {t}a {t}b; LPOP {t}b",
            "SET {t}c #; RENAME {t}c {t}d; GET {t}d",
            "SET {t}e #; EVAL redis.call('copy','{t}e','{t}f','replace') 1 {t}x; SET {t}e later; GET {t}f",
        ] {
            assert_eq!(
                run(&mut client, &commands.replace('#', &round.to_string())),
                round.to_string(),
                "{commands}"
            );
        }
    }
}

#[test]
fn a_blocking_move_wakes_the_client_that_waits_for_its_destination() {
    let cluster = start();
    let [mut mover, mut taker, mut pusher] = [0, 1, 2].map(|server| cluster.servers[server].plain_client());
    taker.send(&["BLPOP {q}active 0".to_owned()]);
    mover.send(&["BLMOVE {q}waiting {q}active LEFT RIGHT 0".to_owned()]);
    assert_eq!(pusher.text("RPUSH {q}waiting job"), "1");
    assert_eq!([text(&mover.reply()), text(&taker.reply())], ["job", "{q}active job"]);

    mover.send(&["SET {q}text v".to_owned(), "BLMOVE {q}waiting {q}text LEFT RIGHT 0".to_owned()]);
    assert_eq!([text(&mover.reply()), pusher.text("RPUSH {q}waiting job")], ["OK", "1"]);
    assert!(text(&mover.reply()).starts_with("WRONGTYPE"));
    assert_eq!(pusher.text("LLEN {q}waiting"), "1");
}

#[test]
fn a_client_that_waits_for_two_keys_of_a_transaction_is_served_from_the_first() {
    let cluster = start();
    let [mut taker, mut pusher] = [0, 0].map(|server| cluster.servers[server].plain_client());
    // A pop that a starting cluster refuses leaves no note at the proposer, so only a later probe would find its key.
    wait_until("all serve", || cluster.servers.iter().all(|server| server.handle().status().quorum));
    wait_until("the slot takes changes", || pusher.text("LPUSHX {q}urgent 0") == "0");
    // The second key sorts first.
    taker.send(&["BLPOP {q}urgent {q}later 0".to_owned()]);
    wait_until("the client blocks", || pusher.text("INFO clients").contains("blocked_clients:1"));
    assert_eq!(run(&mut pusher, "MULTI; RPUSH {q}urgent 1; RPUSH {q}later 2; EXEC"), "1 1");
    assert_eq!(text(&taker.reply()), "{q}urgent 1");
}
