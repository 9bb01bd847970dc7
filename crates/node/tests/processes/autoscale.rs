//! `clockwise autoscale` and providers against real servers. How the size follows the load is tested in `core/tests/scale`.

use super::harness::{PATIENT, TestCluster, add_namespace, clockwise, eventually, finish, ok};
use serde_json::{Value, json};
use std::{fs, io::Read, os::unix::fs::PermissionsExt, path::PathBuf, process::Command, time::Duration};
use tempfile::TempDir;

/// More than the scaler waits before any of its steps here.
const STEP: Duration = Duration::from_secs(180);

fn run(cluster: &TestCluster, command: &str) -> Value {
    let server = cluster.cluster(0).to_string();
    let done = finish(["autoscale", command, "--json", "--server", &server]);
    assert_eq!(done.code, Some(0), "{command}: {done:?}");
    serde_json::from_str(&done.out).unwrap_or_else(|error| panic!("{command}: {error}\n{}", done.out))
}

/// A provider that notes each request, and then runs the shell code in its file `answer`.
struct Provider(TempDir);

impl Provider {
    fn new(answer: &str) -> Provider {
        let provider = Provider(tempfile::tempdir().unwrap());
        let script = "#!/bin/sh\ncd \"${0%/*}\"\nrequest=$(cat)\necho \"$request\" >>requests\n. ./answer\n";
        fs::write(provider.program(), script).unwrap();
        fs::set_permissions(provider.program(), fs::Permissions::from_mode(0o700)).unwrap();
        provider.answers(answer);
        provider
    }

    fn program(&self) -> PathBuf {
        self.0.path().join("provider")
    }

    fn answers(&self, answer: &str) {
        fs::write(self.0.path().join("answer"), answer).unwrap();
    }

    fn requests(&self, action: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.0.path().join("requests")).unwrap_or_default();
        let whole = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        whole.filter(|request| request["action"] == action).collect()
    }

    /// Servers that call this provider, with these flags too. None runs yet.
    fn cluster(&self, servers: usize, flags: &[&str]) -> TestCluster {
        let program = self.program();
        let own = ["--disk-reserve", "16MiB", "--autoscale-command", program.to_str().unwrap()];
        TestCluster::planned(servers, 1, &[&own, flags].concat())
    }
}

/// Makes a cluster of the first server, which has room for others.
fn begin_alone(cluster: &mut TestCluster) {
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    cluster.operate(0, "init --replicas 1").assert_ok();
}

fn join(cluster: &mut TestCluster, server: usize) {
    let seed = cluster.peer(0).to_string();
    cluster.start(server, &["--seeds", &seed]);
}

fn has_grown(cluster: &TestCluster) -> bool {
    std::thread::sleep(Duration::from_millis(500));
    run(cluster, "status")["s1"]["scaling"]["added"] == 1
}

#[test]
#[ignore = "long: the scaler waits before it acts"]
fn the_server_of_a_failed_order_is_added_and_another_one_is_named() {
    let provider = Provider::new("echo the cloud does not answer >&2; exit 1");
    let mut cluster = provider.cluster(3, &["--autoscale-min", "2", "--autoscale-max", "2"]);
    begin_alone(&mut cluster);
    eventually("an order", STEP, || !provider.requests("start").is_empty());
    assert_eq!(provider.requests("start")[0]["members"], json!([cluster.cluster(0).to_string()]));
    join(&mut cluster, 1);
    eventually("the late server is added", STEP, || has_grown(&cluster));
    join(&mut cluster, 2);
    let line = format!("{} waits: no order", cluster.cluster(2));
    eventually("the other one is named", STEP, || {
        run(&cluster, "explain")["now"].to_string().contains(&line)
    });
    assert!(provider.requests("stop").is_empty());
}

#[test]
#[ignore = "long: the scaler waits before it acts"]
fn a_server_is_known_by_its_identity_however_the_provider_spells_it() {
    let provider = Provider::new("");
    let mut cluster = provider.cluster(2, &["--autoscale-min", "2", "--autoscale-max", "2"]);
    provider.answers(&format!(r#"echo '{{"servers":["localhost:{}"]}}'"#, cluster.cluster(1).port()));
    begin_alone(&mut cluster);
    eventually("an order", STEP, || !provider.requests("start").is_empty());
    join(&mut cluster, 1);
    eventually("it is added", STEP, || has_grown(&cluster));
    assert!(provider.requests("stop").is_empty());
}

#[test]
#[ignore = "long: the scaler waits before it acts"]
fn a_server_without_room_for_its_share_is_not_added_but_stopped() {
    let provider = Provider::new("");
    let program = provider.program();
    let mut cluster =
        TestCluster::planned(2, 1, &["--weight", "1", "--autoscale-command", program.to_str().unwrap()]);
    provider.answers(&format!("echo '{}'", json!({ "servers": [cluster.cluster(1).to_string()] })));
    let mut small = Command::new("unshare");
    let mount = r#"mkdir -p "$0" && mount -t tmpfs -o size=24m small "$0" && exec "$@""#;
    small
        .args(["--map-root-user", "--mount", "sh", "-c", mount])
        .arg(cluster.data(1))
        .arg(clockwise().get_program());
    cluster.start(0, &["--disk-reserve", "16MiB"]);
    cluster.wait_until_it_answers(0);
    cluster.operate(0, "init --replicas 1").assert_ok();
    for key in 0..60 {
        let mut noise = vec![0; 1 << 20];
        fs::File::open("/dev/urandom").unwrap().read_exact(&mut noise).unwrap();
        assert_eq!(cluster.pipe(0).call(&[b"SET", &[key], &noise]).unwrap(), ok());
    }
    cluster.operate(0, "config set autoscale-min 2 autoscale-max 2").assert_ok();
    eventually("an order", STEP, || !provider.requests("start").is_empty());
    let seed = cluster.peer(0).to_string();
    cluster.start_with(small, 1, &["--seeds", &seed]);
    eventually("a stop", STEP, || !provider.requests("stop").is_empty());
    let trouble = run(&cluster, "status")["s1"]["scaling"]["trouble"].to_string();
    assert!(trouble.contains("the disk of s2 has no room"), "{trouble}");
    assert_eq!(cluster.metric(0, "clockwise_epoch"), 1.0);
}

#[test]
#[ignore = "long: the scaler waits before it acts"]
fn neither_a_member_nor_a_server_of_another_cluster_is_stopped() {
    let other = TestCluster::ready(1, &["--disk-reserve", "16MiB"]);
    let provider = Provider::new("");
    let flags = ["--autoscale-min", "2", "--autoscale-max", "4", "--autoscale-timeout-ms", "8000"];
    let mut cluster = provider.cluster(2, &flags);
    let never_comes = cluster.cluster(1).to_string();
    let names = [
        format!("localhost:{}", cluster.cluster(0).port()),
        other.cluster(0).to_string(),
        never_comes.clone(),
    ];
    provider.answers(&format!("echo '{}'", json!({ "servers": names })));
    begin_alone(&mut cluster);
    eventually("a stop", STEP, || !provider.requests("stop").is_empty());
    assert_eq!(provider.requests("stop")[0]["servers"], json!([never_comes]));
    let log = cluster.log(0);
    assert!(log.contains("is the member s1") && log.contains("belongs to another cluster"), "{log}");
}

#[test]
#[ignore = "long: the shortest cool-down is a minute"]
fn the_server_leaves_that_the_provider_agrees_to() {
    let provider = Provider::new("");
    let flags = ["--autoscale-max", "4", "--autoscale-cool-down-ms", "60000", "--autoscale-cpu", "95%"];
    let mut cluster = provider.cluster(4, &[&flags[..], &["--autoscale-disk", "95%"]].concat());
    let [second, third, fourth] = [1, 2, 3].map(|server| cluster.cluster(server).to_string());
    provider
        .answers(&format!(r#"case $request in *'"{second}"'*) ;; *) echo '{{"allowed":false}}' ;; esac"#));
    (0..4).for_each(|server| cluster.start(server, &["--weight", "1"]));
    cluster.init();
    eventually("a stop", STEP * 2, || !provider.requests("stop").is_empty());
    assert_eq!(provider.requests("stop")[0]["servers"], json!([second]));
    let asked: Vec<Value> = provider.requests("may-stop").iter().map(|it| it["candidate"].clone()).collect();
    assert!(asked.contains(&json!(fourth)) && asked.contains(&json!(third)), "{asked:?}");
    assert!(cluster.wait(1, STEP).success());
}

#[test]
#[ignore = "long: the shortest cool-down is a minute"]
fn shrinking_spares_the_servers_of_a_moved_namespace_but_not_of_a_removed_one() {
    let provider = Provider::new("case $request in *may-stop*) exit 1 ;; esac");
    let flags = ["--autoscale-max", "4", "--autoscale-cool-down-ms", "60000", "--autoscale-cpu", "95%"];
    let mut cluster = provider.cluster(4, &[&flags[..], &["--autoscale-disk", "95%"]].concat());
    (0..4).for_each(|server| cluster.start(server, &["--weight", "1"]));
    cluster.init();
    let [mut client, _] = ["app", "old"].map(|name| add_namespace(cluster.plain(0), name));
    assert_eq!(client.text("SET key value"), "OK");
    let server = cluster.cluster(0).to_string();
    for line in ["move app --to s4,s3,s1", "move old --to s2", "remove old --yes"] {
        let done = finish(format!("namespace {line} --server {server}").split(' '));
        assert_eq!(done.code, Some(0), "{line}: {done:?}");
    }
    eventually("a stop", STEP * 2, || !provider.requests("stop").is_empty());
    assert_eq!(provider.requests("stop")[0]["servers"], json!([cluster.cluster(1).to_string()]));
    assert_eq!(client.text("GET key"), "value");
}

#[test]
fn a_pause_of_scaling_outlives_a_restart() {
    let mut cluster =
        TestCluster::ready(1, &[&PATIENT[..], &["--autoscale-max", "3", "--disk-reserve", "16MiB"]].concat());
    let paused = |cluster: &TestCluster| run(cluster, "status")["s1"]["scaling"]["paused"].clone();
    assert_eq!(paused(&cluster), false);
    assert_eq!(run(&cluster, "pause")["told"], 1);
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    assert_eq!(paused(&cluster), true);
    assert_eq!(run(&cluster, "resume")["told"], 1);
    assert_eq!(paused(&cluster), false);
}
