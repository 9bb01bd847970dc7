//! Databases: every way to a key keeps it in the database of its connection, and no reply shows the prefix.

use super::harness::{Client, Cluster, text, wait_until};
use bytes::Bytes;
use clockwise_core::{
    limits::KEY_BYTES,
    records::key::{self, Database},
    records::slot::Slot,
};
use clockwise_wire::resp::Reply;
use std::collections::{BTreeMap, BTreeSet};

/// A command of every kind that has keys. The first two keys exist before each of them.
const COMMANDS: &[&str] = &[
    "APPEND a x",
    "BITCOUNT a",
    "BITFIELD a INCRBY u8 0 1",
    "BITFIELD_RO a GET u8 0",
    "BITOP OR c a b",
    "BITPOS a 1",
    "COPY a c",
    "CW.DEL a",
    "CW.DUMP a",
    "CW.EXPLAIN a",
    "CW.GET a",
    "CW.ONCE TOKEN INCR a",
    "CW.READ a",
    "CW.SET a x",
    "DECR a",
    "DECRBY a 2",
    "DEL a b",
    "DELIFEQ a 1",
    "DUMP a",
    "EVAL return(redis.call('incr',KEYS[1])) 1 a",
    "EVAL_RO return(redis.call('get',KEYS[1])) 1 a",
    "EXISTS a b",
    "EXPIRE a 0",
    "GET a",
    "GETDEL a",
    "GETEX a PERSIST",
    "GETRANGE a 0 0",
    "GETSET a x",
    "INCRBYFLOAT a 1.5",
    "LCS a b",
    "MEMORY USAGE a",
    "MGET a b",
    "MSET a x c y",
    "MSETNX c x d y",
    "OBJECT ENCODING a",
    "RENAME a c",
    "RENAMENX a c",
    "SET a x",
    "SET a x XX GET",
    "SETBIT a 1 1",
    "SETRANGE a 1 x",
    "STRLEN a",
    "TTL a",
    "TYPE a",
    "UNLINK a",
];

fn client_in(cluster: &Cluster, server: usize, database: u8) -> Client {
    let mut client = cluster.servers[server].plain_client();
    assert_eq!(client.text(&format!("SELECT {database}")), "OK");
    client
}

/// Sends the commands, separated by `; `, as one pipeline, and joins the replies likewise.
fn pipeline(client: &mut Client, commands: &str) -> String {
    crate::harness::pipeline(client, commands).join("; ")
}

/// Four servers, so that each one forwards some keys.
fn cluster() -> Cluster {
    Cluster::periodic(&[2, 1, 1, 1])
}

#[test]
fn keys_stay_in_their_database() {
    let cluster = cluster();
    each_database_is_counted_listed_and_flushed_alone(&cluster);
    commands_act_as_in_database_0(&cluster);
    pipelines_and_reads_from_memory(&cluster);
    transactions(&cluster);
    scripts_and_contexts(&cluster);
    moves_and_copies(&cluster);
    reserved_and_long_keys(&cluster);
    the_connection_shows_its_database(&cluster);
}

fn each_database_is_counted_listed_and_flushed_alone(cluster: &Cluster) {
    // The policy is a key too, which no command may show or delete.
    assert_eq!(client_in(cluster, 0, 0).text("ACL SETUSER stays"), "OK");
    let (mut plain, mut parts) =
        (client_in(cluster, 0, 0), Vec::from_iter(cluster.servers.iter().map(|it| it.client())));
    assert_eq!(plain.text("CW.SESSION W all"), "OK");
    for (database, keys, expiry) in [(0, 30, ""), (1, 20, " EX 9000"), (15, 1, "")] {
        let sets: Vec<String> = (0..keys).map(|key| format!("SET k{key} v{expiry}")).collect();
        pipeline(&mut plain, &format!("SELECT {database}; {}", sets.join("; ")));
    }
    for (database, keys) in [(0, 30), (1, 20), (2, 0), (15, 1)] {
        let mut client = client_in(cluster, 3, database);
        assert_eq!(client.text("DBSIZE"), keys.to_string());
        let expected: BTreeSet<String> = (0..keys).map(|key| format!("k{key}")).collect();
        assert_eq!(
            BTreeSet::from_iter(client.text("KEYS *").split_whitespace().map(str::to_owned)),
            expected
        );
        let (mut cursor, mut scanned) = ("0".to_owned(), Vec::new());
        loop {
            let page = client.text(&format!("SCAN {cursor} MATCH k* COUNT 7"));
            let mut words = page.split_whitespace().map(str::to_owned);
            cursor = words.next().unwrap();
            scanned.extend(words);
            if cursor == "0" {
                break;
            }
        }
        assert_eq!((scanned.len(), &BTreeSet::from_iter(scanned)), (keys, &expected));
        let random = client.text("RANDOMKEY");
        assert!(expected.contains(&random) || keys == 0 && random == "(nil)", "{random}");
        let count =
            format!("SELECT {database}; CLUSTER COUNTKEYSINSLOT {}; SELECT 0", Slot::of(b"k25").number());
        assert_eq!(pipeline(&mut parts[0], &count), format!("OK; {}; OK", keys / 26));
    }
    // The cluster ports add up to exact numbers, also of the keys that expire.
    let mut sums = BTreeMap::<String, [u64; 2]>::new();
    for line in parts.iter_mut().map(|part| part.text("INFO keyspace")).collect::<String>().lines() {
        let words: Vec<&str> = line.split([':', '=', ',']).collect();
        if let [database, "keys", keys, "expires", expiring, ..] = words[..] {
            let sum = sums.entry(database.to_owned()).or_default();
            *sum = [sum[0] + keys.parse::<u64>().unwrap(), sum[1] + expiring.parse::<u64>().unwrap()];
        }
    }
    assert_eq!(format!("{sums:?}"), r#"{"db0": [30, 0], "db1": [20, 20], "db15": [1, 0]}"#);
    let sizes = "SELECT 0; DBSIZE; SELECT 1; DBSIZE; SELECT 15; DBSIZE";
    assert_eq!(pipeline(&mut plain, &format!("SELECT 1; FLUSHDB; {sizes}")), "OK; OK; OK; 30; OK; 0; OK; 1");
    assert_eq!(pipeline(&mut plain, &format!("SELECT 2; FLUSHALL; {sizes}")), "OK; OK; OK; 0; OK; 0; OK; 0");
    assert_eq!(plain.text("ACL DELUSER stays"), "1");
}

/// Each command has the same reply and effect in database 7 as in database 0, and leaves the other database alone.
fn commands_act_as_in_database_0(cluster: &Cluster) {
    let mut clients = [client_in(cluster, 0, 0), client_in(cluster, 1, 7)];
    let token = clients[0].text("CW.TOKEN");
    for command in COMMANDS {
        let results = [0, 1].map(|at| {
            pipeline(&mut clients[1 - at], "DEL a b c d");
            pipeline(&mut clients[at], "DEL c d; MSET a 1 b 21");
            let reply = clients[at].say(&command.replace("TOKEN", &token));
            assert!(!matches!(reply, Reply::Error(_)), "{command}: {reply:?}");
            assert_eq!(clients[1 - at].text("EXISTS a b c d"), "0", "{command}");
            // These replies have clocks and receipts.
            let reply = if command.starts_with("CW.") { Reply::Null } else { reply };
            (reply, clients[at].text("MGET a b c d"))
        });
        assert_eq!(results[0], results[1], "{command}");
    }
}

fn pipelines_and_reads_from_memory(cluster: &Cluster) {
    let mut client = cluster.servers[0].client();
    let (mut commands, mut replies) = (vec!["CW.SESSION R one W all".to_owned()], vec!["OK".to_owned()]);
    for verb in ["SET", "GET"] {
        for (database, key) in (0..16).flat_map(|database| (0..8).map(move |key| (database, key))) {
            let value = format!("{database}-{key}");
            let (rest, reply) =
                if verb == "SET" { (format!(" {value}"), "OK") } else { (String::new(), &*value) };
            commands.push(format!("SELECT {database}; {verb} p{key}{rest}"));
            replies.push(format!("OK; {reply}"));
        }
    }
    assert_eq!(pipeline(&mut client, &commands.join("; ")), replies.join("; "));
    // A `GET` that comes alone is answered without the parser, if its shard has the key.
    for database in [3, 0, 15] {
        assert_eq!(client.text(&format!("SELECT {database}")), "OK");
        (0..8).for_each(|key| assert_eq!(client.text(&format!("GET p{key}")), format!("{database}-{key}")));
    }
    assert_eq!(pipeline(&mut client, "SET w 1; SELECT 2; WAIT 2 0; GET w"), "OK; OK; 2; (nil)");
    assert_eq!(client.text("CLUSTER KEYSLOT foo"), "12182");
    // `SELECT` does not overtake a command that goes through the keys.
    let replies =
        pipeline(&mut client_in(cluster, 1, 3), "KEYS p1; FLUSHDB; SELECT 4; GET p1; SELECT 3; KEYS *");
    assert_eq!(replies, "p1; OK; OK; 4-1; OK; ");
}

fn transactions(cluster: &Cluster) {
    let (mut client, mut other) = (client_in(cluster, 0, 1), client_in(cluster, 2, 1));
    let replies =
        pipeline(&mut client, "MULTI; SET t one; SELECT 2; SET t two; SELECT 16; GET t; EXEC; GET t");
    assert!(replies.ends_with("QUEUED; OK OK OK ERR DB index is out of range two; two"), "{replies}");
    assert_eq!(other.text("GET t"), "one");
    assert!(pipeline(&mut client, "MULTI; SELECT 1; DISCARD; GET t").ends_with("OK; two"));
    assert!(pipeline(&mut client, "MULTI; SELECT 1; NOSUCH; EXEC; GET t").ends_with("errors.; two"));

    assert_eq!(pipeline(&mut client, "SELECT 1; WATCH t; SELECT 2"), "OK; OK; OK");
    assert_eq!(other.text("SET t changed"), "OK");
    assert!(pipeline(&mut client, "MULTI; SELECT 3; SET t lost; EXEC; GET t").ends_with("(nil); two"));
    assert_eq!(client.text("WATCH t"), "OK");
    assert_eq!(other.text("SET t again"), "OK");
    assert!(pipeline(&mut client, "MULTI; APPEND t s; GET t; EXEC").ends_with("4 twos"));
}

fn scripts_and_contexts(cluster: &Cluster) {
    let (mut client, mut other) = (client_in(cluster, 3, 4), client_in(cluster, 3, 5));
    let mut eval = |script: &str| text(&client.call(&[b"EVAL", script.as_bytes(), b"1", b"s"]));
    assert_eq!(eval("redis.call('set', 's', 'v') return {KEYS[1], redis.call('get', KEYS[1])}"), "s v");
    assert_eq!(eval("return redis.call('select', 4)"), "OK");
    assert!(
        eval("return redis.call('select', 0)").starts_with("ERR a script stays in the database of its key")
    );
    assert_eq!(pipeline(&mut client, "EVAL return(redis.call('select',9)) 0; GET s"), "OK; v");

    let context = text(client.say("CW.GET s").field(b"context").unwrap());
    assert!(other.text(&format!("CW.SET s w CONTEXT {context}")).starts_with("BADCONTEXT"));
    assert!(client.say(&format!("CW.SET s w CONTEXT {context}")).field(b"receipt").is_some());
    let [here, there] = [&mut client, &mut client_in(cluster, 3, 0)].map(|it| it.say("CW.EXPLAIN s"));
    assert_eq!(
        (text(here.field(b"key").unwrap()), here.field(b"slot")),
        ("s".to_owned(), there.field(b"slot"))
    );
}

fn moves_and_copies(cluster: &Cluster) {
    let mut client = client_in(cluster, 1, 8);
    let replies =
        pipeline(&mut client, "SET m v PXAT 4102444800000; COPY m m DB 0; MOVE m 0; MOVE m 9; MOVE m 9");
    assert_eq!(replies, "OK; 1; 0; 1; 0");
    for database in [0, 9] {
        let replies = pipeline(&mut client, &format!("SELECT {database}; GET m; PEXPIRETIME m"));
        assert_eq!(replies, "OK; v; 4102444800000");
    }
    assert!(client.text("SWAPDB 0 1").starts_with("ERR SWAPDB is not supported"));

    // Of several clients that move a key, one succeeds, and the key ends in one database.
    let moved: Vec<String> = std::thread::scope(|scope| {
        let mover = |to: u8| {
            scope.spawn(move || client_in(cluster, usize::from(to % 4), 9).text(&format!("MOVE m {to}")))
        };
        [10, 11, 12].map(mover).map(|thread| thread.join().unwrap()).into()
    });
    assert_eq!(moved.iter().filter(|reply| *reply == "1").count(), 1, "{moved:?}");
    let found = [9, 10, 11, 12].map(|database| client_in(cluster, 0, database).text("EXISTS m"));
    assert_eq!((&found[0][..], &found[1..]), ("0", &moved[..]));
}

/// A key that looks like a stored key of another database, or like the policy's key, is a key like any other.
fn reserved_and_long_keys(cluster: &Cluster) {
    let stored = |name: Vec<u8>| key::stored(Database::new(6).unwrap(), Bytes::from(name));
    let (mut first, mut sixth) = (client_in(cluster, 0, 0), client_in(cluster, 0, 6));
    assert_eq!([first.text("CW.SESSION R one W all"), sixth.text("CW.SESSION R one W all")], ["OK", "OK"]);
    for number in 0..8 {
        assert_eq!(sixth.text(&format!("SET r{number} theirs")), "OK");
        let twin = stored(format!("r{number}").into());
        assert_eq!(first.call(&[b"GET", &twin]), Reply::Null);
        assert_eq!(text(&first.call(&[b"SET", &twin, b"mine"])), "OK");
        assert_eq!(text(&first.call(&[b"GET", &twin])), "mine");
        let script = b"return {KEYS[1] == ARGV[1], redis.call('getdel', KEYS[1])}";
        assert_eq!(text(&first.call(&[b"EVAL", script, b"1", &twin, &twin])), "1 mine");
        assert_eq!(sixth.text(&format!("GET r{number}")), "theirs");
    }
    let longest = stored(vec![b'k'; KEY_BYTES - stored(Vec::new()).len()]);
    for (client, key) in [(&mut first, key::POLICY), (&mut sixth, &longest[..])] {
        assert_eq!(client.call(&[b"GET", key]), Reply::Null);
        assert_eq!(text(&client.call(&[b"SET", key, b"1"])), "OK");
        assert_eq!(client.call(&[b"INCR", key]), Reply::Integer(2));
        assert_eq!(client.call(&[b"CW.EXPLAIN", key]).field(b"key").and_then(Reply::as_bytes), Some(key));
        assert_eq!(client.call(&[b"MOVE", key, b"13"]), Reply::Integer(1));
        assert_eq!(text(&client_in(cluster, 2, 13).call(&[b"GET", key])), "2");
    }
    assert!(text(&sixth.call(&[b"GET", &[b'k'; KEY_BYTES + 1]])).starts_with("ERR key is too long"));
}

fn the_connection_shows_its_database(cluster: &Cluster) {
    let mut client = client_in(cluster, 2, 14);
    assert!(client.text("CLIENT INFO").contains(" db=14 ") && client.text("CLIENT LIST").contains(" db=14 "));
    assert_eq!(client.text("CONFIG GET databases"), "databases 16");
    assert_eq!(client.text("CONFIG SET slowlog-log-slower-than 0"), "OK");
    wait_until("the slow log has the key without its prefix", || {
        client.say("INCR slow");
        client.text("SLOWLOG GET").contains(" incr slow ")
    });
    assert_eq!(pipeline(&mut client, "RESET; GET slow"), "RESET; (nil)");
    assert!(client.text("CLIENT INFO").contains(" db=0 "));
}
