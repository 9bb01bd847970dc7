//! `import --from` with a real Redis. `CLOCKWISE_TEST_REDIS` names another program than `redis-server`, such as Valkey.

use super::*;
use crate::{
    harness::{Ports, RedisServer},
    tls::Pki,
};

/// The command that writes the key with this number, and its line. Every third key expires.
fn numbered(at: usize) -> (Vec<String>, String) {
    let (key, value, expiry) = (format!("key:{at}"), format!("{at:0100}"), LATER_MS + at as u64);
    let (line, mut command) = (plain_line(&key, &value), vec!["SET".to_owned(), key, value]);
    if !at.is_multiple_of(3) {
        return (command, line);
    }
    command.extend(["PXAT".to_owned(), expiry.to_string()]);
    (command, line.replace("}\n", &format!(",\"expires_at_ms\":{expiry}}}\n")))
}

/// Writes numbered keys in pipelines.
fn set_numbered(pipe: &mut Pipe, numbers: &[usize]) {
    for chunk in numbers.chunks(1_000) {
        let commands: Vec<_> = chunk.iter().map(|at| numbered(*at).0).collect();
        pipe.send(&Vec::from_iter(commands.iter().map(|words| words.iter().map(String::as_bytes).collect())))
            .unwrap();
        chunk.iter().for_each(|_| assert_eq!(pipe.receive().unwrap(), crate::harness::ok()));
    }
}

/// Writes strings at the limits and keys that cannot be copied. Returns the lines of the strings.
fn fill(redis: &mut Pipe) -> String {
    let numbers = Vec::from_iter(0..2_500);
    set_numbered(redis, &numbers);
    let large = "x".repeat(8 << 20);
    let commands = format!(
        "SET large {large};SET empty ;SET longer x{large};SET {} v;SET \x1b[2J\nset x{large};\
         SELECT 15;SET last 1;SELECT 16;SET beyond 1;SELECT 0",
        "k".repeat(4_097)
    );
    commands.split(';').for_each(|command| drop(say(redis, command)));
    let special = plain_line("large", &large)
        + &plain_line("empty", "")
        + &plain_line("last", "1").replace(":0,", ":15,");
    numbers.iter().fold(special, |all, at| all + &numbered(*at).1)
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_redis_is_copied_and_each_key_that_is_left_is_named() {
    let (ports, pki) = (Ports::reserve(), Pki::new());
    let [address, tls, ..] = ports.of(0);
    let (tls_port, certificate, key) =
        (tls.port().to_string(), pki.path("server.pem"), pki.path("server.key"));
    let flags = [
        "--databases",
        "17",
        "--tls-port",
        &tls_port,
        "--tls-cert-file",
        &certificate,
        "--tls-key-file",
        &key,
    ];
    let flags = [&flags[..], &["--tls-auth-clients", "no"]].concat();
    let Some(mut redis) = RedisServer::source("a_redis_is_copied", address, &flags) else { return };
    let expected = fill(&mut redis.pipe);
    say(&mut redis.pipe, "ACL SETUSER copier on >sesame ~* +@read +info +select");
    say(&mut redis.pipe, "ACL SETUSER old on >sesame ~key:3* +@read +info +select -pexpiretime");
    say(&mut redis.pipe, "CONFIG SET requirepass other");
    let cluster = TestCluster::ready(1, &FLAGS);
    let (server, password) = (cluster.cluster(0), save(&cluster, "password", "sesame\n"));
    let secure = format!("rediss://copier@{tls}");
    for (url, cause) in [
        (format!("redis://{address}"), "--from-password-file"),
        (format!("redis://copier:sesame2@{address}"), "refuses the login"),
        (format!("redis://copier:sesame@{tls}"), "write rediss://"),
        (format!("rediss://copier:sesame@{tls}"), "--from-cacert"),
        (format!("redis://copier:sesame@{address}/x"), "--from takes"),
        (format!("redis://{}", cluster.plain(0)), "is a Clockwise server"),
    ] {
        let refused = run(server, &["import", "--from", &url]);
        assert!(
            refused.code == Some(1) && refused.err.contains(cause) && !refused.err.contains("sesame"),
            "{refused:?}"
        );
    }
    let login = ["--from-password-file", &password, "--from-cacert", &pki.path("ca.pem")];
    let done = run(server, &[&["import", "--json", "--from", &secure], &login[..]].concat());
    assert_eq!(done.code, Some(3), "{}", done.err);
    let result = json(&done.out);
    let named = |key: &Value| {
        format!("{} {:.6} {}\n", key["db"], key["key"].as_str().unwrap_or("base64"), key["reason"])
    };
    let left = "0 longer \"value_too_long\"\n0 kkkkkk \"key_too_long\"\n\
                0 base64 \"value_too_long\"\n16 beyond \"database\"";
    assert_same_lines(
        &result["skipped_keys"].as_array().unwrap().iter().map(named).collect::<String>(),
        left,
    );
    assert_eq!([&result["keys"], &result["skipped"]], [2_503, 4]);
    assert_same_lines(&succeed(server, &["export"]), &expected);
    let url = format!("redis://copier:sesame@{address}");
    let done = run(server, &["import", "--from", &url, "--match", "*set"]);
    assert!(
        done.out.starts_with("Skipped key \"\\u{1b}[2J\\nset\" of database 0: its value has"),
        "{done:?}"
    );
    assert!(succeed(server, &["import", "--from", &format!("{url}/15")]).starts_with("Imported 1 key "));
    // Without `PEXPIRETIME`, as before Redis 7, an expiry is off by the time that a reply takes.
    let done = run(server, &["import", "--from", &url.replace("copier", "old"), "--match", "key:[34]"]);
    done.assert_out(3, "\"key:4\" of database 0: the user of");
    let found = json(&succeed(server, &["export", "--match", "key:3"]))["expires_at_ms"].as_u64().unwrap();
    assert!(found.abs_diff(LATER_MS) < 30_000, "{found}");
}

#[test]
#[ignore = "long: needs redis-server"]
fn all_masters_of_a_redis_cluster_are_copied() {
    let ports = Ports::reserve();
    let bus = |at: usize| ports.of(at)[3].port().to_string();
    let start = |at: usize| {
        let flags = ["--cluster-enabled", "yes", "--cluster-port", &bus(at)];
        RedisServer::source("all_masters_of_a_redis_cluster_are_copied", ports.of(at)[0], &flags)
    };
    let (Some(mut first), Some(mut second)) = (start(0), start(1)) else { return };
    let cluster = TestCluster::ready(1, &FLAGS);
    let import = ["import", "--from", &format!("redis://{}", first.address)];
    say(&mut first.pipe, "CLUSTER ADDSLOTSRANGE 0 8191");
    run(cluster.cluster(0), &import).assert_err(1, "slot 8192 has no master");
    say(&mut second.pipe, "CLUSTER ADDSLOTSRANGE 8192 16383");
    say(&mut first.pipe, &format!("CLUSTER MEET 127.0.0.1 {} {}", second.address.port(), bus(1)));
    let is_low =
        |at: &usize| clockwise_core::records::slot::Slot::of(format!("key:{at}").as_bytes()).number() < 8_192;
    let (low, high): (Vec<usize>, Vec<usize>) = (0..300).partition(is_low);
    for (redis, numbers) in [(&mut first, low), (&mut second, high)] {
        eventually("the Redis Cluster is up", PATIENCE, || {
            say(&mut redis.pipe, "CLUSTER INFO").as_bytes().unwrap().starts_with(b"cluster_state:ok")
        });
        set_numbered(&mut redis.pipe, &numbers);
    }
    assert!(succeed(cluster.cluster(0), &import).starts_with("Imported 300 keys"));
    assert_same_lines(
        &succeed(cluster.cluster(0), &["export"]),
        &(0..300).map(|at| numbered(at).1).collect::<String>(),
    );
    let id = say(&mut second.pipe, "CLUSTER MYID");
    say(
        &mut first.pipe,
        &format!("CLUSTER SETSLOT 0 MIGRATING {}", String::from_utf8_lossy(id.as_bytes().unwrap())),
    );
    run(cluster.cluster(0), &import).assert_err(1, "are moving");
}
