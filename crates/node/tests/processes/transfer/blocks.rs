//! `CW.PUT`, and the imports and restores that write their neighbouring keys with it.

use super::{
    only_missing::{
        self,
        Interference::{After, Answer, Before, LoseReply},
        assert_counts, lines_of, run_relayed,
    },
    restoring::{back_up, send},
    *,
};
use crate::harness::{self, Client, add_namespace};

const READ: &str = "MGET {t}0 {t}1 {t}2 {t}3 {t}4";

fn five_lines() -> String {
    (0..5).map(|at| plain_line(&format!("{{t}}{at}"), "1")).collect()
}

#[test]
fn a_block_is_written_whole_or_not_at_all_in_both_keyspaces() {
    let cluster = TestCluster::ready(1, &FLAGS);
    for mut client in [Client::connect(cluster.plain(0)), add_namespace(cluster.plain(0), "app")] {
        client.converse(&[
            "SELECT 3 => OK",
            "RPUSH {t}b old => 1",
            "CW.PUT NX {t}a 0 STRING 1 {t}b 0 STRING 2 {t}a 0 STRING 3 => 1 2",
            "GET {t}a => 1",
            "CW.PUT REPLACE {t}a 4000000000000 STRING 4 {t}b 0 STRING 5 {t}b 0 STRING 6 {t}c 1 STRING 7 => ",
            "MGET {t}a {t}b {t}c => 4 6 (nil)",
            "PEXPIRETIME {t}a => 4000000000000",
            "CW.PUT REPLACE {t}a 0 STRING x {t}b 0 DUMP x => ERR…",
            "CW.PUT REPLACE {t}a 0 STRING x {t}b -1 STRING x => ERR invalid expire…",
            "CW.PUT REPLACE {t}a 0 STRING x {t}b 0 TEXT x => ERR syntax…",
            "CW.PUT REPLACE {t}a 0 STRING x {t}b => ERR wrong number…",
            "CW.PUT XX {t}a 0 STRING x => ERR syntax…",
            "MGET {t}a {t}b => 4 6",
            "MULTI => OK",
            "CW.PUT NX {t}d 0 STRING 8 {t}a 0 STRING x => QUEUED",
            "INCR {t}d => QUEUED",
            "EXEC => 1 9",
            "SELECT 0 => OK",
            "DBSIZE => 0",
        ]);
    }
    Client::connect(cluster.plain(0))
        .converse(&["CW.PUT NX a 0 STRING 1 b 0 STRING 2 => CROSSSLOT…", "EXISTS a b => 0"]);
}

#[test]
fn a_block_needs_the_rights_to_all_its_keys_and_room_in_its_namespace() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    Client::connect(cluster.plain(0)).converse(&[
        "CW.NAMESPACE SET app MAXBYTES 100000 => …",
        "ACL SETUSER narrow on >a-long-password ~{t}a +@all => OK",
        "AUTH narrow a-long-password => OK",
        "CW.PUT NX {t}a 0 STRING 1 {t}b 0 STRING 2 => NOPERM…",
        "CW.PUT NX {t}a 0 STRING 1 => ",
    ]);
    let block = |at| format!("CW.PUT NX a{at} 0 STRING {0} b{at} 0 STRING {0}", "v".repeat(20_000));
    let refused = (0..100).find(|at| app.text(&block(*at)).starts_with("OOM")).unwrap();
    assert_eq!(app.text(&format!("EXISTS a{refused} b{refused}")), "0");
}

#[test]
fn blocks_carry_all_types_expiries_and_databases_and_yield_to_clients() {
    let cluster = TestCluster::ready(1, &FLAGS);
    let all = "SET {t}s v EXAT 4000000000; HSET {t}h f v; RPUSH {t}l v; SADD {t}m v; ZADD {t}z 1 v; \
        XADD {t}x 1-1 f v; PEXPIREAT {t}h 4000000000000; SELECT 2; MSET {t}a 1 {t}h 2 {t}t 3 {t}y 4; SELECT 0";
    let lines = lines_of(&cluster, all);
    let planned = vec![("CW.PUT REPLACE", Before("SET {t}l old")), ("CW.PUT REPLACE", Before("PING"))];
    run_relayed(&cluster, &["import", &save(&cluster, "lines", &lines)], planned).assert_says(0, "10 keys");
    let (location, _) = back_up(&cluster, &[]);
    assert_same_lines(&lines_of(&cluster, "PING"), &lines);

    let restore = |planned| run_relayed(&cluster, &["restore", "--from", &location], planned);
    restore(vec![("CW.PUT NX", Before("PING")), ("CW.PUT NX", LoseReply)]).assert_says(0, "Restored 10 keys");
    assert_same_lines(&lines_of(&cluster, "PING"), &lines);
    // Only one database has a block of these keys, so the client's write comes before it.
    let some = ["restore", "--from", &location, "--match", "{t}[hlmsxz]"];
    assert_eq!(run_relayed(&cluster, &some, vec![("CW.PUT NX", Before("RPUSH {t}l new"))]).code, Some(3));
    assert_eq!([send(&cluster, "LRANGE {t}l 0 -1"), send(&cluster, "DBSIZE")], ["new", "6"]);
}

#[test]
fn the_keys_of_a_failed_block_go_one_by_one() {
    let cluster = TestCluster::ready(1, &FLAGS);
    for (failure, written, expected) in [
        (Answer("-NOPERM\r\n"), 5, "1 1 1 1 1"),
        (Answer("-TRYAGAIN\r\n"), 5, "1 1 1 1 1"),
        (Answer("-UNKNOWN\r\n"), 5, "1 1 1 1 1"),
        (LoseReply, 0, "1 1 1 1 1"),
        (Before("MSET {t}1 new {t}4 new"), 3, "1 new 1 1 new"),
        (After("DEL {t}2"), 5, "1 1 (nil) 1 1"),
    ] {
        let result = only_missing::import(&cluster, &five_lines(), vec![("CW.PUT NX", failure)]);
        assert_counts(&result, written, 5 - written);
        assert_eq!(send(&cluster, READ), expected);
        send(&cluster, "FLUSHALL");
    }
}

#[test]
fn the_last_line_of_a_key_wins_in_blocks_and_between_them() {
    let cluster = TestCluster::ready(3, &FLAGS);
    let mut app = add_namespace(cluster.plain(0), "app");
    // Every 700th value is too large for a block.
    let value = |at: usize| if at % 700 == 699 { "v".repeat(20_000) } else { at.to_string() };
    let lines: String = (0..3_505).map(|at| plain_line(&format!("{{t}}{}", at % 5), &value(at))).collect();
    let file = save(&cluster, "lines", lines);
    succeed(cluster.cluster(0), &["import", &file]);
    succeed(cluster.cluster(0), &["import", &file, "--namespace", "app"]);
    assert_eq!([send(&cluster, READ), harness::run(&mut app, READ)], ["3500 3501 3502 3503 3504"; 2]);
}
