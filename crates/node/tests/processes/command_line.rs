//! The subcommands against real servers.

use super::harness::{Finished, HANG_GUARD, PATIENT, TestCluster, finish, finish_at, wait_until};
use clockwise_admin::client::{has_quorum, is_ready};
use std::{fs, net::TcpListener};

fn run(cluster: &TestCluster, server: usize, arguments: &[&str]) -> Finished {
    finish_at(cluster.cluster(server), arguments)
}

#[test]
#[ignore = "long: waits for a fixed time"]
fn values_versions_and_contexts_from_the_command_line() {
    let cluster = TestCluster::ready(3, &[]);
    let put = run(&cluster, 0, &["put", "key", "first", "--w", "all", "--level", "strict"]);
    assert_eq!((put.code, put.out.trim()), (Some(0), "OK"), "{put:?}");
    let get = run(&cluster, 1, &["get", "key", "--raw"]);
    assert_eq!((get.code, get.out.as_str()), (Some(0), "first"), "{get:?}");
    assert_eq!(run(&cluster, 0, &["put", "key", "third", "--db", "3"]).code, Some(0));
    assert_eq!(run(&cluster, 1, &["get", "key", "--raw", "--db", "3"]).out, "third");
    assert_eq!(run(&cluster, 2, &["del", "key", "--db", "3"]).out.trim(), "OK");
    assert_eq!(run(&cluster, 1, &["get", "key", "--db", "3"]).code, Some(4));
    assert!(run(&cluster, 1, &["explain", "key", "--db", "4"]).out.contains("no value"));
    assert_eq!(run(&cluster, 1, &["get", "key", "--db", "16"]).code, Some(2));
    assert_eq!(run(&cluster, 1, &["get", "key", "--raw"]).out, "first");
    // Two concurrent writes, then one that replaces both.
    assert_eq!(run(&cluster, 0, &["put", "two", "x", "--causal"]).code, Some(0));
    assert_eq!(run(&cluster, 1, &["put", "two", "y", "--causal"]).code, Some(0));
    let both = run(&cluster, 2, &["get", "two", "--json", "--r", "3"]).json();
    assert_eq!(both["values"].as_array().unwrap().len(), 2, "{both}");
    run(&cluster, 2, &["get", "two", "--raw"]).assert_err(1, "2 concurrent values");
    let context = both["context"].as_str().unwrap();
    run(&cluster, 0, &["put", "two", "xy", "--context", context]).assert_ok();
    assert_eq!(run(&cluster, 1, &["get", "two", "--raw"]).out, "xy");
    let forged = run(&cluster, 0, &["put", "key", "z", "--context", context]);
    assert_eq!(forged.code, Some(1), "a context of another key: {forged:?}");
    assert_eq!(run(&cluster, 0, &["del", "key"]).code, Some(0));
    run(&cluster, 1, &["get", "key"]).assert_out(4, "(no value)");
    assert_eq!(run(&cluster, 0, &["put", "brief", "v", "--ttl", "50"]).code, Some(0));
    std::thread::sleep(std::time::Duration::from_millis(80));
    assert_eq!(run(&cluster, 1, &["get", "brief"]).code, Some(4));
    let explained = run(&cluster, 2, &["explain", "two"]);
    assert_eq!(explained.code, Some(0));
    for word in ["slot", "s1", "s2", "s3"] {
        assert!(explained.out.contains(word), "{word} is not in\n{}", explained.out);
    }
}

#[test]
fn status_shows_which_servers_answer() {
    let mut cluster = TestCluster::ready(3, &PATIENT);
    wait_until("all are live", || {
        let table = run(&cluster, 0, &["status"]);
        assert_eq!(table.code, Some(0), "{table:?}");
        table.out.matches(" live ").count() == 3
    });
    cluster.kill(2);
    wait_until("s3 is suspected", || run(&cluster, 0, &["status"]).out.contains("suspected"));
    let json = run(&cluster, 0, &["status", "--json"]).json();
    assert_eq!(json["servers"].as_array().unwrap().len(), 3);
    assert!(json["servers"][2]["error"].is_string(), "{json}");
    // Load balancers use this answer. A server must not leave them because others are down.
    cluster.kill(1);
    let http = cluster.http(0).to_string();
    wait_until(
        "no quorum",
        || matches!(has_quorum(&http, HANG_GUARD), Ok(Err(why)) if why.contains("no quorum")),
    );
    assert_eq!(is_ready(&http, HANG_GUARD).unwrap(), Ok(()));
    let nobody = run(&cluster, 2, &["status"]);
    assert!(nobody.code == Some(1) && nobody.err.starts_with("clockwise: "), "{nobody:?}");
}

#[test]
fn init_warns_of_fewer_servers_than_replicas_unless_they_are_accepted() {
    let cluster = TestCluster::servers(1, &PATIENT);
    cluster.wait_until_it_answers(0);
    let server = cluster.cluster(0).to_string();
    let warned = finish(["init", "--server", &server]);
    warned.assert_out(0, "made of 1 servers");
    assert!(warned.err.contains("warning: 3 replicas need 3 servers"), "{warned:?}");
    cluster.serves();
    let accepted = finish(["init", "--server", &server, "--accept-fewer-servers"]);
    assert!(accepted.code == Some(0) && accepted.err.is_empty(), "{accepted:?}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn init_can_be_repeated_and_refuses_servers_of_other_clusters() {
    let mut cluster = TestCluster::servers(3, &[]);
    let command = cluster.init_command();
    let before = cluster.call(0, &["SET", "a", "1"]);
    assert!(format!("{before:?}").contains("CLUSTERDOWN"), "{before:?}");
    let http = cluster.http(0).to_string();
    let ready = is_ready(&http, std::time::Duration::from_secs(1)).unwrap();
    assert!(ready.unwrap_err().contains("init"));
    cluster.kill(2);
    let half = finish(command.iter().map(String::as_str).chain(["--timeout-ms", "200ms"]));
    assert_eq!(half.code, Some(1), "a server is down: {half:?}");
    // One server has a layout already, but of a cluster of its own.
    finish(["init", "--server", &cluster.cluster(0).to_string(), "--replicas", "1"]).assert_ok();
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    finish(&command).assert_err(1, "other servers");
    // With a new folder it is a new server. Now `init` creates the cluster, and only once.
    cluster.stop(0);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    finish(&command).assert_ok();
    finish(&command).assert_out(0, "already");
    cluster.wait_until_ready();
    cluster.serves();
}

#[test]
fn a_server_refuses_to_start_on_folders_ports_and_settings_that_do_not_fit() {
    let mut cluster = TestCluster::servers(2, &[]);
    (0..2).for_each(|server| cluster.wait_until_it_answers(server));
    let data = cluster.data(0).to_string_lossy().into_owned();
    let free = super::harness::Ports::reserve();
    let port = free.base.to_string();
    finish(["start", "--data", &data, "--port", &port]).assert_err(1, "in use");
    cluster.stop(0);
    let other = finish(["start", "--data", &data, "--port", &port, "--node-id", &"5".repeat(40)]);
    other.assert_err(1, "belongs to node");
    let taken = TcpListener::bind(free.of(0)[3]).unwrap();
    finish(["start", "--data", &data, "--port", &port]).assert_err(1, "peer");
    drop(taken);
    let open = finish(["start", "--data", &data, "--host", "0.0.0.0", "--advertise-host", "localhost"]);
    open.assert_err(1, "--cluster-secret-file");
    let config = cluster.folder.path().join("clockwise.toml");
    fs::write(&config, "port = 7001\nprot = 2\n").unwrap();
    finish(["start", "--config", &config.to_string_lossy()]).assert_err(1, "line 2");
    // The refused starts have not changed the folder: its last stop still counts as clean.
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    assert!(
        cluster
            .log(0)
            .lines()
            .filter(|line| line.contains("starting"))
            .all(|line| line.contains("clean_start=true"))
    );
}

#[test]
fn commands_need_the_password() {
    let cluster = TestCluster::servers(1, &[&PATIENT[..], &["--password", "open sesame"]].concat());
    cluster.wait_until_it_answers(0);
    let address = cluster.cluster(0).to_string();
    finish(["init", "--server", &address]).assert_err(1, "NOAUTH");
    finish(["init", "--server", &address, "--password", "close sesame"]).assert_err(1, "WRONGPASS");
    let file = cluster.folder.path().join("password");
    fs::write(&file, "open sesame\n").unwrap();
    let file = file.to_string_lossy().into_owned();
    finish(["init", "--replicas", "1", "--server", &address, "--password-file", &file]).assert_ok();
    cluster.wait_until_ready();
    finish(["put", "a", "1", "--server", &address, "--password-file", &file]).assert_ok();
    for server in ["status", "explain a", "get a"] {
        let words = server.split(' ').chain(["--server", &address, "--password", "open sesame"]);
        assert_eq!(finish(words).code, Some(0), "{server}");
    }
}
