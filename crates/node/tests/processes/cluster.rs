//! `clockwise cluster` against real servers, while clients write.

use super::harness::{Finished, PATIENT, TestCluster, Writers, clockwise, eventually, wait_until};
use clockwise_wire::resp::Reply;
use serde_json::{Value, json};
use std::{
    process::Stdio,
    thread::{self, sleep},
    time::{Duration, Instant},
};

/// Low, because the disk of a test machine may be nearly full, and that is not tested here.
const FLAGS: [&str; 2] = ["--disk-reserve", "16MiB"];

/// Runs `clockwise cluster` with one of the servers. Its plans are kept in a folder of the test.
pub fn run(cluster: &TestCluster, server: usize, arguments: &[&str]) -> Finished {
    let output = clockwise()
        .arg("cluster")
        .args(arguments)
        .args(["--server", &cluster.cluster(server).to_string()])
        .env("XDG_STATE_HOME", cluster.folder.path().join(format!("operator{server}")))
        .stdin(Stdio::null())
        .output()
        .expect("the binary runs");
    output.into()
}

pub fn done(cluster: &TestCluster, server: usize, arguments: &[&str]) -> String {
    let done = run(cluster, server, arguments);
    assert_eq!(done.code, Some(0), "{arguments:?}: {done:?}");
    done.out
}

pub fn told(cluster: &TestCluster, server: usize, arguments: &[&str]) -> Value {
    let text = done(cluster, server, &[arguments, &["--json"]].concat());
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}\n{text}"))
}

fn fails(cluster: &TestCluster, server: usize, arguments: &[&str], why: &str) {
    let failed = run(cluster, server, arguments);
    assert!(failed.code != Some(0) && failed.err.contains(why), "{arguments:?}: {why} is not in {failed:?}");
}

/// Writes some values, so that copying takes a moment.
fn fill(cluster: &TestCluster) {
    let mut pipe = cluster.pipe(0);
    let value = vec![b'v'; 1_000];
    let keys: Vec<String> = (0..10_000).map(|key| format!("fill-{key}")).collect();
    for some in keys.chunks(500) {
        pipe.send(&some.iter().map(|key| vec![&b"SET"[..], key.as_bytes(), &value]).collect::<Vec<_>>())
            .unwrap();
        some.iter().for_each(|_| drop(pipe.receive().unwrap()));
    }
}

fn epoch(cluster: &TestCluster, server: usize) -> u64 {
    told(cluster, server, &["status"])["epoch"].as_u64().unwrap()
}

#[test]
#[ignore = "long: half a minute of processor time"]
fn timed_a_cluster_shrinks_and_changes_weights_while_clients_write() {
    let cluster = TestCluster::ready(4, &FLAGS);
    let writers =
        Writers::start("cluster", 4, &(0..3).map(|server| cluster.cluster(server)).collect::<Vec<_>>());
    writers.wait_for(2_000);
    let plan = told(&cluster, 0, &["plan", "--remove", "s4", "--weight", "s1=2"]);
    assert_eq!(
        (plan["epoch"].as_u64(), plan["members"][3]["part"].as_str()),
        (Some(1), Some("leaves")),
        "{plan}"
    );
    assert_eq!(plan["members"][0]["weight"]["after"], 2);
    assert!(plan["slots"].as_u64() > Some(10_000), "{plan}");
    assert_eq!(epoch(&cluster, 0), 1, "a plan changes nothing");
    let committed = told(&cluster, 0, &["commit", "--wait"]);
    assert_eq!(committed["complete"], true, "{committed}");
    let status = told(&cluster, 1, &["status"]);
    assert_eq!((status["epoch"].as_u64(), status["stage"].as_str()), (Some(4), Some("stable")), "{status}");
    // The plan belonged to the first epoch.
    fails(&cluster, 0, &["commit"], "there is no plan");
    let fewer = done(&cluster, 1, &["plan", "--replicas", "DC1=2", "--commit", "--wait"]);
    assert!(fewer.contains("the change is complete"), "{fewer}");
    writers.wait_for(1_000);
    for told in writers.finish() {
        assert!(told.longest_pause < Duration::from_secs(5), "{:?}", told.longest_pause);
        (0..3).for_each(|server| told.check(&mut cluster.pipe(server)).unwrap());
    }
    let members = cluster.operate(0, "status --json").json();
    assert_eq!(members["status"]["members"].as_array().unwrap().len(), 3);
    assert_eq!(
        (&members["status"]["replicas"], &members["status"]["replicas_by_dc"]),
        (&json!(2), &json!({ "dc1": 2 }))
    );
}

/// Starts a server that belongs to no cluster. Returns its address.
pub fn start_new(cluster: &mut TestCluster, more: &[&str]) -> String {
    let server = cluster.servers.len();
    cluster.servers.push(None);
    cluster.start(server, more);
    cluster.wait_until_it_answers(server);
    cluster.cluster(server).to_string()
}

#[test]
fn a_server_with_a_member_as_seed_waits_until_it_is_added_and_joins_no_other_cluster() {
    let mut cluster = TestCluster::ready(2, &[FLAGS, PATIENT].concat());
    let seed = cluster.peer(0).to_string();
    let new = start_new(&mut cluster, &["--seeds", &seed]);
    wait_until("the new server is known", || told(&cluster, 1, &["status"])["new_servers"] == json!([new]));
    assert!(done(&cluster, 1, &["status"]).contains(&format!("cluster plan --add {new}")));
    let address = cluster.cluster(2).to_string();
    let init = clockwise().args(["init", "--replicas", "1", "--server", &address]).output().unwrap();
    let why = String::from_utf8_lossy(&init.stderr).into_owned();
    assert!(!init.status.success() && why.contains("waits to be added"), "{why}");
    let secret = cluster.folder.path().join("another-secret");
    std::fs::write(&secret, "another secret, long enough").unwrap();
    let stranger =
        start_new(&mut cluster, &["--seeds", &seed, "--cluster-secret-file", secret.to_str().unwrap()]);
    wait_until("the other secret is refused", || cluster.log(3).contains("the cluster secrets differ"));
    let grown = told(&cluster, 0, &["plan", "--add", "waiting", "--commit", "--wait"]);
    assert_eq!(
        (&grown["complete"], grown["members"].as_array().map(Vec::len)),
        (&json!(true), Some(3)),
        "{grown}"
    );
    assert_eq!(told(&cluster, 1, &["status"])["new_servers"], json!([]), "{stranger} was never one");
    fails(&cluster, 0, &["plan", "--add", "waiting"], "no new server waits");
}

#[test]
#[ignore = "long: most of a minute of processor time"]
fn timed_servers_join_replace_a_dead_one_and_leave_while_clients_write() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    fill(&cluster);
    let writers = Writers::start("grow", 1, &[cluster.cluster(0), cluster.cluster(2)]);
    writers.wait_for(1_000);
    let joins = start_new(&mut cluster, &[]);
    let grown = told(&cluster, 0, &["plan", "--add", &joins, "--commit", "--wait"]);
    assert_eq!((grown["complete"].as_bool(), grown["epoch"].as_u64()), (Some(true), Some(4)), "{grown}");
    // It is the same machine.
    assert_eq!(grown["members"][3]["weight"]["after"], 1, "{grown}");
    cluster.kill(1);
    let replaces = start_new(&mut cluster, &[]);
    eventually("s2 is missed", Duration::from_secs(10), || {
        told(&cluster, 0, &["plan", "--replace", &format!("s2={replaces}")])["members"][1]["part"] == "dead"
    });
    assert!(done(&cluster, 0, &["commit", "--wait"]).contains("complete; epoch 7"));
    // The server that leaves is asked itself.
    assert!(
        done(&cluster, 3, &["plan", "--remove", "s4", "--commit", "--wait"]).contains("complete; epoch 10")
    );
    assert!(cluster.wait(3, Duration::from_secs(20)).success(), "{}", cluster.log(3));
    writers.wait_for(1_000);
    for told in writers.finish() {
        assert!(told.longest_pause < Duration::from_secs(5), "{:?}", told.longest_pause);
        [0, 2, 4].iter().for_each(|server| told.check(&mut cluster.pipe(*server)).unwrap());
    }
    // What has left once does not come back with its old data.
    cluster.start(3, &[]);
    assert!(!cluster.wait(3, Duration::from_secs(20)).success());
    assert!(cluster.log(3).contains("has left its cluster"), "{}", cluster.log(3));
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_join_can_be_given_up_and_begun_again() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    fill(&cluster);
    let joins = start_new(&mut cluster, &[]);
    // The pause holds for the new server, too.
    done(&cluster, 2, &["pause"]);
    done(&cluster, 0, &["plan", "--add", &joins, "--commit"]);
    eventually("the new server has the record", Duration::from_secs(10), || {
        told(&cluster, 0, &["status"])["pace"] == 0
    });
    let paused = told(&cluster, 1, &["status"]);
    assert_eq!((paused["stage"].as_str(), &paused["waits_for"]), (Some("copy"), &json!(["s4"])), "{paused}");
    done(&cluster, 2, &["abort"]);
    done(&cluster, 2, &["resume"]);
    let again = start_new(&mut cluster, &["--weight", "2"]);
    let grown = told(&cluster, 0, &["plan", "--add", &again, "--commit", "--wait"]);
    assert_eq!(grown["members"][3]["member"], "s5", "numbers are not used again: {grown}");
    assert_eq!(grown["members"][3]["weight"]["after"], 2, "{grown}");
    assert_eq!(cluster.call_when_able(4, &["STRLEN", "fill-1"]), Reply::Integer(1_000));
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_join_goes_on_after_the_new_server_was_killed() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    fill(&cluster);
    let joins = start_new(&mut cluster, &[]);
    done(&cluster, 0, &["pace", "1MiB"]);
    done(&cluster, 0, &["plan", "--add", &joins, "--commit"]);
    eventually("a part is copied", Duration::from_secs(20), || {
        let status = told(&cluster, 0, &["status"]);
        status["slots_copied"].as_u64() > Some(0) && status["stage"] == "copy"
    });
    cluster.kill(3);
    let status = done(&cluster, 0, &["status"]);
    assert!(status.contains("waits for s4 (does not answer)"), "{status}");
    cluster.serves();
    cluster.start(3, &[]);
    cluster.wait_until_it_answers(3);
    let kept = format!("{:?}", cluster.call(3, &["CW.CHANGE", "STATUS"]));
    assert!(kept.contains("1048576"), "the limit outlives the process: {kept}");
    done(&cluster, 0, &["pace", "none"]);
    eventually("the change is complete", Duration::from_secs(60), || {
        let status = told(&cluster, 0, &["status"]);
        status["stage"] == "stable" && status["epoch"] == 4
    });
    cluster.serves();
}

#[test]
#[ignore = "long: several changes, one of them slowed down"]
fn timed_a_change_can_be_paused_and_given_up() {
    let cluster = TestCluster::ready(4, &FLAGS);
    fill(&cluster);
    done(&cluster, 0, &["pace", "100MiB"]);
    let paused = told(&cluster, 1, &["pause"]);
    assert_eq!((paused["pace"].as_u64(), paused["servers"].as_u64()), (Some(0), Some(4)), "{paused}");
    done(&cluster, 0, &["plan", "--remove", "s2", "--commit"]);
    fails(&cluster, 0, &["plan", "--remove", "s3"], "under way already");
    sleep(Duration::from_millis(1_500));
    let status = told(&cluster, 3, &["status"]);
    assert_eq!((status["stage"].as_str(), status["pace"].as_u64()), (Some("copy"), Some(0)), "{status}");
    assert!(status["slots_copied"].as_u64() < status["slots"].as_u64(), "{status}");
    assert!(!status["waits_for"].as_array().unwrap().is_empty(), "{status}");
    assert!(done(&cluster, 0, &["status"]).contains("PAUSED"));
    let began = Instant::now();
    // The member that would leave takes the order as well.
    let aborted = told(&cluster, 1, &["abort"]);
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    assert_eq!(aborted["epoch"], 3, "{aborted}");
    fails(&cluster, 0, &["abort"], "no change is under way");
    let resumed = told(&cluster, 0, &["resume"]);
    assert_eq!(resumed["pace"].as_u64(), Some(100 << 20), "the limit from before the pause: {resumed}");
    assert!(done(&cluster, 0, &["pace", "none"]).contains("without a limit"));
    cluster.serves();
    // The same change can be made after all.
    assert!(
        done(&cluster, 0, &["plan", "--remove", "s2", "--commit", "--wait"]).contains("complete; epoch 6")
    );
}

/// The members have met the new server by then, so they take a folder without a layout for a lost one, and do not invite it again.
#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_new_server_that_dies_before_it_has_entered_its_first_layout_still_joins() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    fill(&cluster);
    let new = start_new(&mut cluster, &[]);
    let [identity, layout] = ["identity", "layout"].map(|record| cluster.data(3).join(record));
    let before_the_invitation = std::fs::read(&identity).unwrap();
    done(&cluster, 0, &["pause"]);
    done(&cluster, 0, &["plan", "--add", &new, "--commit"]);
    wait_until("the new server has entered the layout", || cluster.log(3).contains("layout installed"));
    cluster.wait_until_all_meet();
    cluster.kill(3);
    // Entering a layout writes these two records.
    std::fs::write(&identity, before_the_invitation).unwrap();
    std::fs::remove_file(layout).unwrap();
    cluster.start(3, &[]);
    cluster.wait_until_it_answers(3);
    wait_until("the new server is a member again", || {
        let status = told(&cluster, 0, &["status"]);
        !status["reasons"].to_string().contains("has not heard")
    });
    done(&cluster, 0, &["resume"]);
    eventually("the join is complete", Duration::from_secs(120), || epoch(&cluster, 0) == 4);
    assert_eq!(cluster.operate(3, "verify").code, Some(0));
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn of_two_operators_one_is_told_to_plan_again() {
    let cluster = TestCluster::ready(3, &FLAGS);
    races(&cluster, 3);
}

/// Two operators commit different plans at the same moment, so many times.
pub fn races(cluster: &TestCluster, rounds: usize) {
    for round in 2..2 + rounds {
        let weights = [format!("s1={round}"), format!("s2={round}")];
        (0..2).for_each(|operator| drop(done(cluster, operator, &["plan", "--weight", &weights[operator]])));
        let commit = |operator: usize| move || run(cluster, operator, &["commit", "--wait"]);
        let ended = thread::scope(|scope| {
            [0, 1].map(|operator| scope.spawn(commit(operator))).map(|one| one.join().unwrap())
        });
        let won = ended.iter().filter(|ended| ended.code == Some(0)).count();
        let lost = ended.iter().filter(|it| it.code == Some(1) && it.err.contains("plan again")).count();
        assert_eq!((won, lost), (1, 1), "{ended:?}");
        eventually("the change ends", Duration::from_secs(10), || {
            told(cluster, 2, &["status"])["stage"] == "stable"
        });
    }
}

#[test]
fn mistakes_are_refused_with_their_cause() {
    let mut cluster = TestCluster::ready(3, &[FLAGS, PATIENT].concat());
    let member = cluster.cluster(1).to_string();
    let nobody = cluster.cluster(3).to_string();
    for (arguments, why) in [
        (&["plan"][..], "say what to change"),
        (&["plan", "--remove", "s9"], "there is no member s9. The members are s1, s2, s3"),
        (&["plan", "--add", &member], "is s2 already"),
        (&["plan", "--add", &nobody], &format!("{nobody} does not answer")),
        (&["plan", "--add", "db1"], "db1:7001"),
        (&["plan", "--weight", "s1"], "s1"),
        (&["plan", "--weight", "s1=1"], "changes nothing"),
        (&["plan", "--replicas", "17"], "17"),
        (&["plan", "--replicas", "west=2"], "no server is in a data centre west: there are dc1"),
        (&["plan", "--remove", "s1", "--wait"], "--commit"),
        (&["commit"], "there is no plan"),
        (&["pace", "fast"], "64MiB"),
        (&["abort"], "no change is under way"),
    ] {
        fails(&cluster, 0, arguments, why);
    }
    for (command, why) in [
        (&["CW.CHANGE", "BEGIN", "1", "00"][..], "ERR the layout is malformed"),
        (&["CW.CHANGE", "ABORT", "1"], "ERR this step cannot follow the newest one"),
        (&["CW.CHANGE", "ABORT", "9"], "ERR another change was decided in the meantime: plan again"),
    ] {
        let reply = format!("{:?}", cluster.call(0, command));
        assert!(reply.contains(why), "{command:?}: {reply}");
    }
    // A member that is down cannot take over data, and a majority must agree.
    cluster.kill(2);
    wait_until("s3 is missed", || {
        run(&cluster, 0, &["plan", "--replicas", "2"]).err.contains("s3 would have to copy data")
    });
    cluster.kill(1);
    wait_until("s2 is missed", || {
        run(&cluster, 0, &["plan", "--remove", "s3"]).err.contains("only 1 of the 3 members are up")
    });
}

#[test]
#[ignore = "long: waits until a server is declared down"]
fn a_dead_server_is_removed_without_waiting_for_it() {
    let mut cluster = TestCluster::ready(4, &FLAGS);
    fill(&cluster);
    cluster.kill(3);
    eventually("s4 is missed", Duration::from_secs(10), || {
        told(&cluster, 0, &["plan", "--remove", "s4"])["members"][3]["part"] == "dead"
    });
    let plan = done(&cluster, 0, &["plan", "--remove", "s4"]);
    assert!(plan.contains("WARNING: s4 is down and leaves as dead"), "{plan}");
    assert!(done(&cluster, 0, &["commit", "--wait"]).contains("the change is complete"));
    cluster.serves();
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn one_server_goes_on_when_the_others_are_gone_for_good() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    assert_eq!(cluster.call(0, &["SET", "before", "1"]), Reply::Simple("OK".into()));
    fails(&cluster, 0, &["recover", "--accept-loss"], "3 of the 3 members answer");
    (1..3).for_each(|server| cluster.kill(server));
    fails(&cluster, 0, &["recover"], "s2, s3 do not answer");
    eventually("the server misses the others", Duration::from_secs(10), || {
        run(&cluster, 0, &["recover", "--accept-loss"]).code == Some(0)
    });
    assert_eq!(epoch(&cluster, 0), 2);
    assert_eq!(cluster.call_when_able(0, &["GET", "before"]), Reply::Bulk("1".into()));
    assert_eq!(cluster.call_when_able(0, &["SET", "after", "1"]), Reply::Simple("OK".into()));
    cluster.start(1, &[]);
    assert!(!cluster.wait(1, Duration::from_secs(20)).success(), "a lost server does not serve again");
    assert!(cluster.log(1).contains("has left"), "{}", cluster.log(1));
    let new = start_new(&mut cluster, &[]);
    done(&cluster, 0, &["plan", "--add", &new, "--commit", "--wait"]);
    assert_eq!(cluster.call_when_able(3, &["GET", "before"]), Reply::Bulk("1".into()));
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn slots_that_no_server_has_any_more_begin_empty_after_a_recovery() {
    let mut cluster = TestCluster::ready(5, &FLAGS);
    let keys: Vec<String> = (0..50).map(|key| format!("key-{key}")).collect();
    for key in &keys {
        assert_eq!(cluster.call(0, &["SET", key, "before"]), Reply::Simple("OK".into()));
    }
    [1, 3, 4].into_iter().for_each(|server| cluster.kill(server));
    let mut recovered = Value::Null;
    eventually("the others are missed", Duration::from_secs(10), || {
        let done = run(&cluster, 0, &["recover", "--accept-loss", "--json"]);
        recovered = serde_json::from_str(&done.out).unwrap_or_default();
        done.code == Some(0)
    });
    assert_eq!(recovered["lost_members"], serde_json::json!(["s2", "s4", "s5"]));
    // A fifth of the slots had all of its owners among the three.
    assert!(recovered["slots_gone"].as_array().unwrap().len() > 5, "{recovered}");
    let mut kept = 0;
    for key in &keys {
        let mut value = Reply::Null;
        eventually("the slot is there", Duration::from_secs(60), || {
            value = cluster.call(2, &["GET", key]);
            !matches!(value, Reply::Error(_))
        });
        kept += usize::from(value == Reply::Bulk("before".into()));
        assert_eq!(cluster.call_when_able(2, &["SET", key, "after"]), Reply::Simple("OK".into()));
    }
    assert!(kept >= 30, "{kept} of 50 keys are kept");
}
