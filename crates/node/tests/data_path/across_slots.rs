//! Commands of several requests beside other clients, with more servers than copies.

use crate::harness::{Cluster, run, text, wait_until};
use clockwise_admin::view::MetricGroup;
use std::thread;

fn cluster() -> Cluster {
    Cluster::periodic(&[1, 2, 1, 1])
}

#[test]
fn renames_of_a_busy_counter_neither_lose_nor_double_a_count() {
    let cluster = cluster();
    let collect = |server: usize| {
        let (mut client, mut sum) = (cluster.servers[server].plain_client(), 0);
        let rename = ["RENAME views mine", "RENAMENX views ours"][server.min(1)];
        for _ in 0..15 {
            match &*run(&mut client, &format!("INCR views; {rename}")) {
                "OK" | "1" => {
                    sum += client
                        .text(&format!("GETDEL {}", &rename[rename.len() - 4..]))
                        .parse::<i64>()
                        .unwrap()
                }
                other => assert!(other == "0" || other == "ERR no such key", "{other}"),
            }
        }
        sum
    };
    let sums = thread::scope(|scope| {
        [0, 1, 2].map(|at| scope.spawn(move || collect(at))).map(|it| it.join().unwrap())
    });
    let left = cluster.servers[3].plain_client().text("GET views").parse().unwrap_or(0);
    assert_eq!(sums.iter().sum::<i64>() + left, 45);
}

#[test]
fn a_worker_finds_the_whole_job_that_it_has_popped() {
    let cluster = cluster();
    let [mut producer, mut worker] = [0, 1].map(|at| cluster.servers[at].plain_client());
    let writes = "HSET @job a 1; HSET @job b 1; SET @state new; HSET @job c 1; LPUSH @queue job";
    for round in 0..10 {
        for (prefix, lines) in
            [(format!("{round}"), format!("MULTI; {writes}; EXEC")), (format!("{{t}}{round}"), writes.into())]
        {
            worker
                .send(&["BRPOP @queue 20", "HLEN @job", "GET @state"].map(|line| line.replace('@', &prefix)));
            run(&mut producer, &lines.replace('@', &prefix));
            assert_eq!([(); 3].map(|()| text(&worker.reply()))[1..], ["3", "new"], "{lines}");
        }
    }
}

#[test]
fn commands_that_have_arrived_run_although_the_client_has_closed() {
    let cluster = cluster();
    let mut client = cluster.servers[0].plain_client();
    // Each `MSET` waits for the reply before it, and the closed socket refuses that reply.
    client.send(
        &(0..30)
            .flat_map(|at| [format!("MSET a {at} b {at}"), format!("RPUSH list {at}")])
            .collect::<Vec<_>>(),
    );
    drop(client);
    let mut other = cluster.servers[1].plain_client();
    wait_until("all commands have run", || other.text("LLEN list") == "30");
}

#[test]
fn a_write_beyond_the_limits_is_refused_whole() {
    let cluster = cluster();
    let mut client = cluster.servers[0].plain_client();
    let members: String = (0..270_000).map(|member| format!(" {member}")).collect();
    for commands in [format!("SADD set{members}"), format!("MULTI; INCR a; SADD set{members}; EXEC")] {
        let reply = run(&mut client, &commands);
        assert!(reply.starts_with("TOOLARGE") && reply.contains("262144"), "{reply:.200}");
        assert_eq!(client.text("EXISTS a set"), "0");
    }
}

#[test]
fn transactions_are_counted_and_see_their_own_writes() {
    let cluster = cluster();
    let mut client = cluster.servers[0].plain_client();
    for (commands, reply, count) in [
        ("MULTI; INCR {t}a; SELECT 1; INCR {t}a; SELECT 0; MSET {t}b 1 {t}c 2; EXEC", "1 OK 1 OK OK", 0),
        ("MULTI; INCR a; PING; EXEC", "1 PONG", 0),
        ("MULTI; EVAL return(redis.call('incr','{t}b')) 0; RENAME {t}b {t}d; GET {t}d; EXEC", "2 OK 2", 0),
        ("MULTI; INCR a; INCR b; EXEC", "2 1", 1),
        ("WATCH a; MULTI; INCR a; INCR b; EXEC", "3 2", 2),
        ("WATCH a; INCR a; MULTI; INCR a; INCR b; EXEC", "(nil)", 2),
        ("MULTI; RENAME a c; INCR c; MGET a b c; DBSIZE; EXEC", "OK 5 (nil) 2 5 5", 3),
    ] {
        let reply_got = run(&mut client, commands);
        let commits = cluster.servers[0].handle().metrics().total(MetricGroup::Own, "transaction_commits");
        assert_eq!((&*reply_got, commits), (reply, count), "{commands}");
    }
    assert_eq!(cluster.servers[0].handle().metrics().total(MetricGroup::Own, "watches_across_slots"), 2);
}

#[test]
fn wait_counts_the_copies_of_every_key_of_a_transaction() {
    let mut cluster = Cluster::periodic(&[1, 1, 1]);
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(run(&mut client, "MULTI; INCR a; INCR b; EXEC; WAIT 2 20000"), "2");
    assert_eq!(run(&mut client, "MULTI; INCR a; INCR b; EXEC"), "2 2");
    cluster.servers[2].stop();
    assert_eq!(client.text("WAIT 2 200"), "1");
}
