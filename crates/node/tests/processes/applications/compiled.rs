//! Jedis, Lettuce and go-redis as cluster clients, while one server is killed and then another one is frozen.
//!
//! `.ci/tools` builds the applications in `java/` and `go/`, and names the results in two variables.

use super::Application;
use crate::harness::{Process, TestCluster, eventually, skipped};
use clockwise_wire::resp::Reply;
use std::{env, ffi::OsString, process::Command, thread::sleep, time::Duration};

const TEST: &str = "java_and_go_pause_briefly_and_list_all_keys_after_a_failure";

/// The longest time in which an application may wait or get errors only.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Longer than that, so that an application fails if it waits for the server.
const OUTAGE: Duration = Duration::from_secs(4);
const LIMIT: Duration = Duration::from_secs(60);

fn built(variable: &str) -> Option<OsString> {
    let value = env::var_os(variable);
    if value.is_none() {
        skipped(TEST, &format!("{variable} is not set: .ci/tools builds the applications and sets it"));
    }
    value
}

/// The words that start a Java application, if it is built.
pub(super) fn java(class: &str) -> Option<Vec<OsString>> {
    let words = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"].map(OsString::from);
    Some([&words[..], &[built("CLOCKWISE_TEST_CLASS_PATH")?, class.into()]].concat())
}

/// The word that starts the Go application, if it is built.
pub(super) fn go() -> Option<Vec<OsString>> {
    built("CLOCKWISE_TEST_GO_REDIS").map(|program| vec![program])
}

/// The applications that are built, with their names.
fn commands() -> Vec<(&'static str, Command)> {
    let programs = [
        ("Jedis", java("JedisApplication"), Some("cluster")),
        ("Lettuce", java("LettuceApplication"), None),
        ("go-redis", go(), Some("cluster")),
    ];
    let command = |(name, words, mode): (_, Option<Vec<OsString>>, Option<&str>)| {
        let words = words?;
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(mode);
        Some((name, command))
    };
    programs.into_iter().filter_map(command).collect()
}

/// Waits until the map of every server names all three, and then until every application has listed its keys `times` times.
fn list_keys(cluster: &TestCluster, applications: &mut [Application], times: usize) {
    eventually("all servers are in the map", LIMIT, || {
        let names_all = |reply: Reply| {
            reply.as_bytes().is_some_and(|info| String::from_utf8_lossy(info).contains("cluster_size:3"))
        };
        (0..3).all(|server| names_all(cluster.call(server, &["CLUSTER", "INFO"])))
    });
    // The applications go back to the server. A pause in doing so counts too.
    sleep(Duration::from_secs(1));
    for Application { name, process } in applications {
        process.tell("list");
        eventually(&format!("{name} lists its keys"), LIMIT, || {
            assert!(process.is_running(), "{name} has ended:\n{}{}", process.out(), process.err());
            process.out().matches("listed ").count() == times
        });
    }
}

#[test]
#[ignore = "long: needs Java, Go and their libraries"]
fn timed_java_and_go_pause_briefly_and_list_all_keys_after_a_failure() {
    let commands = commands();
    if commands.is_empty() {
        return;
    }
    let mut cluster = TestCluster::ready_sharded(3, 1, &["--durability", "periodic"]);
    let seeds: Vec<String> = (0..3).map(|server| cluster.cluster(server).to_string()).collect();
    let mut applications = Vec::new();
    for (name, mut command) in commands {
        let process =
            Process::start(command.args(&seeds), &cluster.folder.path().join(format!("{name}.log")));
        let mut application = Application { name: name.to_owned(), process };
        // One after another: a JVM that starts takes a whole core.
        assert!(application.is_at_work());
        applications.push(application);
    }

    sleep(Duration::from_millis(500));
    cluster.kill(0);
    sleep(OUTAGE);
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    list_keys(&cluster, &mut applications, 1);

    cluster.process(1).signal("-STOP");
    sleep(OUTAGE);
    cluster.process(1).signal("-CONT");
    list_keys(&cluster, &mut applications, 2);

    applications.iter_mut().for_each(|application| application.process.tell("end"));
    let wrong: Vec<String> =
        applications.into_iter().filter_map(|mut it| it.finish(PAUSE_MAX).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    (0..3).for_each(|server| cluster.stop(server));
}

#[test]
fn the_manual_has_the_settings_of_the_applications() {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let clients = ("clients", include_str!("../../../../../docs/develop/clients.md"));
    let others = ("other-clients", include_str!("../../../../../docs/develop/other-clients.md"));
    let applications = ("applications", include_str!("../../../../../docs/develop/applications.md"));
    for ((page, manual), source) in [
        (clients, include_str!("sentinel_redis_py.py")),
        (clients, include_str!("sentinel_ioredis.js")),
        (clients, include_str!("sentinel_node_redis.js")),
        (clients, include_str!("sentinel_predis.php")),
        (clients, include_str!("sentinel_redis_rb.rb")),
        (clients, include_str!("go/sentinel.go")),
        (clients, include_str!("java/SentinelClients.java")),
        (clients, include_str!("bullmq_queue.js")),
        (clients, include_str!("celery_queue.py")),
        (others, include_str!("java/JedisApplication.java")),
        (others, include_str!("java/LettuceApplication.java")),
        (others, include_str!("go/main.go")),
        (others, include_str!("redis_py.py")),
        (others, include_str!("ioredis.js")),
        (applications, include_str!("java/SpringSessions.java")),
        (applications, include_str!("java/RedissonLocks.java")),
        (applications, include_str!("celery_jobs.py")),
    ] {
        let marked: Vec<&str> = source.split(&format!("As in docs/develop/{page}.md:\n")).skip(1).collect();
        assert!(!marked.is_empty());
        for rest in marked {
            // The lines end with their paragraph or their block.
            let lines = rest.lines().take_while(|line| !["", "}"].contains(&line.trim()));
            let settings = lines.collect::<Vec<_>>().join("\n");
            assert!(words(manual).contains(&words(&settings)), "{settings}");
        }
    }
}
