//! Pipelines with several commands on each key: held commands, and a `SET` that is joined with its `EXPIRE`.

use crate::harness::{Client, Cluster, text, wait_until};
use std::{thread::sleep, time::Duration};

fn lines(text: &str) -> Vec<String> {
    text.split("; ").map(str::to_owned).collect()
}

/// Nine commands that run one after another, because scripts share no round.
fn increments(key: &str) -> Vec<String> {
    vec![format!("EVAL return(redis.call('incr',KEYS[1])) 1 {key}"); 9]
}

#[test]
fn a_pipeline_gives_the_same_replies_as_its_commands_one_by_one() {
    const COMMANDS: [&str; 17] = [
        "RPUSH {#}a 1 2; LMOVE {#}a {#}b LEFT RIGHT; LRANGE {#}b 0 -1",
        "LPOP {#}b; RPOPLPUSH {#}b {#}a; LPOP {#}a",
        "HINCRBY {#}h f 1; MGET # {#}h absent",
        "SET # 1",
        "SET # 2; PEXPIREAT # 9000000000000",
        "SET # 3; EXPIREAT # 1",
        "SET # 4; EXPIREAT # 8000000000 XX",
        "SET # 5; EXPIRE # x",
        "SET # 6; EXPIRE absent 100",
        "SET # 7 PXAT 7000000000000; EXPIREAT # 6000000000",
        "SET # 8 NX",
        "INCR #",
        "GET #",
        "GET #; PEXPIRETIME #",
        "DEL #",
        "GETDEL #",
        "MULTI; SET # 9; EXPIREAT # 5000000000; INCR #:other; EXEC",
    ];
    let cluster = Cluster::start_with(&[2, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    let mut rng = fastrand::Rng::with_seed(1);
    // Many slots, few slots, and many keys in one slot.
    for (keys, tag) in [(12, ""), (2, ""), (6, "{tag}")] {
        let script: Vec<_> =
            (0..120).map(|_| (COMMANDS[rng.usize(..COMMANDS.len())], rng.u8(..keys))).collect();
        let all = |name: &str| -> Vec<String> {
            let of = |(command, key): &(&str, u8)| {
                lines(&command.replace('#', &format!("{tag}{name}:{keys}:{key}")))
            };
            script.iter().flat_map(of).collect()
        };
        let expected: Vec<String> = all("single").iter().map(|line| client.text(line)).collect();
        assert_eq!(client.texts(&all("pipelined")), expected);
    }
}

#[test]
fn a_job_is_handed_over_after_the_writes_before_it() {
    let cluster = Cluster::periodic(&[2]);
    let (mut producer, mut worker) = (cluster.servers[0].plain_client(), cluster.servers[0].plain_client());
    for (hand_over, poll) in [("RPUSH q 1", "LLEN q"), ("SADD s 1", "SCARD s"), ("ZADD z 1 a", "ZCARD z")] {
        let pipeline = [increments("job"), lines(hand_over)].concat();
        producer.send(&pipeline);
        wait_until("the job arrives", || worker.text(poll) == "1");
        assert_eq!(worker.text("GETDEL job"), "9", "{hand_over}");
        pipeline.iter().for_each(|_| drop(producer.reply()));
    }
}

#[test]
fn a_change_that_waits_for_its_followers_starts_whatever_follows() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    let followers =
        ["GET {k}s", "SET {k}s v", "LLEN k", "INCR {k}n", "ECHO k", "NOTHING k", "LPUSH k", "WATCH k"];
    for (follower, length) in followers.iter().zip(1..) {
        assert_eq!(client.texts(&lines(&format!("RPUSH k a; {follower}")))[0], length.to_string());
    }
    let mut leaving = cluster.servers[0].plain_client();
    leaving.send(&lines("RPUSH gone a; GET {gone}s"));
    drop(leaving);
    wait_until("the push is applied", || client.text("LLEN gone") == "1");
}

#[test]
fn a_move_in_a_shared_round_keeps_its_order_with_other_slots() {
    let cluster = Cluster::start_with(&[1, 1, 1], |_| {});
    let [mut client, mut observer] = [0, 0].map(|server| cluster.servers[server].plain_client());
    let job = lines("RPUSH {q}a job; LMOVE {q}a {q}b LEFT LEFT");
    client.send(&[increments("before"), job.clone()].concat());
    wait_until("the job has moved", || observer.text("LLEN {q}b") == "1");
    assert_eq!(observer.text("GET before"), "9");
    // Searches share no round, so the move is late.
    client.send(&[vec!["LREM {q}b 0 absent".to_owned(); 9], job, lines("SET after v")].concat());
    wait_until("the last command is applied", || observer.text("GET after") == "v");
    assert_eq!(observer.text("LLEN {q}b"), "2");
}

#[test]
#[ignore = "long: acts between delayed round trips"]
fn timed_held_commands_let_other_keys_pass_wait_for_a_pause_and_outlive_their_client_unless_it_is_killed() {
    let cluster = Cluster::distant(100);
    let server = &cluster.servers[0];
    let mut admin = server.plain_client();
    assert_eq!(admin.text("CW.SESSION R 1"), "OK");
    // Each increment takes at least 200 ms, and the `SET` is visible on this server as soon as it has started.
    let begin = |admin: &mut Client, key: &str| {
        let mut client = server.plain_client();
        assert_eq!(client.text("CW.SESSION TIMEOUT 9000"), "OK");
        client.send(&[increments(key), vec![format!("SET {key}:last v")]].concat());
        wait_until("the last command has started", || admin.text(&format!("GET {key}:last")) == "v");
        client
    };
    let count = |admin: &mut Client, key: &str| admin.text(&format!("GET {key}")).parse().unwrap_or(0);
    let _killed = begin(&mut admin, "killed");
    assert_eq!(admin.text("CLIENT KILL TYPE normal"), "1");
    drop(begin(&mut admin, "gone"));
    assert_eq!(admin.text("CLIENT PAUSE 600000 WRITE"), "OK");
    // Without the pause, all nine would have ended by then.
    sleep(Duration::from_secs(4));
    assert!(count(&mut admin, "gone") < 8);
    assert_eq!(admin.text("CLIENT UNPAUSE"), "OK");
    wait_until("all held commands have run", || count(&mut admin, "gone") == 9);
    assert!(count(&mut admin, "killed") < 8);
}

#[test]
fn expire_is_a_part_of_the_set_before_it_if_a_majority_of_the_owners_must_acknowledge_both() {
    let mut cluster = Cluster::start_with(&[1, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    // The dot of a plain write names its coordinator, and that of a change does not.
    let writer = |client: &mut Client, key: &str| {
        let words = client.text(&format!("CW.GET {key}"));
        words.split(' ').skip_while(|word| *word != "dot").nth(1).unwrap().to_owned()
    };
    assert_eq!(client.text("SET plain v"), "OK");
    let plain = writer(&mut client, "plain");
    for (level, is_joined) in [("quorum", true), ("all", true), ("one", false)] {
        assert_eq!(client.text(&format!("CW.SESSION W {level}")), "OK");
        let all = lines(&"SET # v; EXPIRE # 1000; TTL #".replace('#', level));
        let answers = client.texts(&all);
        assert_eq!(answers[..2], ["OK", "1"]);
        assert!((900..=1000).contains(&answers[2].parse().unwrap()), "{answers:?}");
        assert_eq!(writer(&mut client, level) == plain, is_joined, "{level}");
    }

    cluster.servers[2].stop();
    assert_eq!(client.text("CW.SESSION W all TIMEOUT 200"), "OK");
    let refusals = client.texts(&lines("SET refused v; EXPIRE refused 1000"));
    assert!(refusals[0] != "OK" && refusals[0] == refusals[1], "{refusals:?}");
}

#[test]
#[ignore = "long: acts between delayed round trips"]
fn timed_held_and_joined_commands_need_the_rights_of_their_user() {
    let cluster = Cluster::distant(100);
    let (mut client, mut admin) = (cluster.servers[0].plain_client(), cluster.servers[0].plain_client());
    wait_until("the user exists", || admin.text("ACL SETUSER app on >secret ~* +@all -expire") == "OK");
    assert_eq!([client.text("AUTH app secret"), client.text("CW.SESSION TIMEOUT 9000")], ["OK", "OK"]);
    let answers = client.texts(&lines("SET k v; EXPIRE k 1000; TTL k"));
    assert!(answers[0] == "OK" && answers[1].starts_with("NOPERM") && answers[2] == "-1", "{answers:?}");

    // An edit of the users takes about as long as two of these commands.
    client.send(&increments("counter"));
    assert_eq!(text(&client.reply()), "1");
    assert_eq!(admin.text("ACL SETUSER app -eval"), "OK");
    let rest: Vec<String> = (1..9).map(|_| text(&client.reply())).collect();
    let done = rest.iter().take_while(|reply| !reply.starts_with("NOPERM")).count();
    assert!(done < 8 && rest[done..].iter().all(|reply| reply.starts_with("NOPERM")), "{rest:?}");
    assert_eq!(admin.text("GET counter"), (done + 1).to_string());
}
