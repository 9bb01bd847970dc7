//! Backups of running servers, and clusters that are restored from them.

mod damage;
mod layouts;
mod others;
mod s3;
mod whole;

use super::harness::{Finished, HANG_GUARD, PATIENT, TestCluster, Writers, finish, http, ok, wait_until};
use clockwise_wire::resp::Reply;
use std::{fs, path::Path};

/// The reserve is low, because the disk of a test machine may be nearly full.
const FLAGS: [&str; 6] =
    ["--disk-reserve", "16MiB", "--read-level", "quorum:strict", "--write-level", "quorum:strict"];

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn back_up(cluster: &TestCluster, server: usize, to: &Path, more: &[&str]) -> Finished {
    finish([&["backup", text(to), "--server", &cluster.cluster(server).to_string()], more].concat())
}

/// The names in a folder, in order.
fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Restores the copies in a folder. Returns a cluster whose servers are not started, and which of them have a folder.
pub fn restore(copies: &Path, more: &[&str]) -> Result<(TestCluster, Vec<usize>), Finished> {
    let members = names(copies);
    let restored = TestCluster::planned(members.len(), 1, &FLAGS);
    let data = restored.folder.path().join("restored");
    let addresses =
        members.iter().enumerate().map(|(at, name)| format!("--address={name}={}", restored.cluster(at)));
    let command = [&["restore", text(copies), "--data", text(&data)], more].concat();
    let done = finish(command.into_iter().map(str::to_owned).chain(addresses));
    if done.code != Some(0) {
        assert!(!data.exists() || names(&data).is_empty(), "a refusal leaves no folder: {done:?}");
        return Err(done);
    }
    let made = |server: &usize| fs::rename(data.join(&members[*server]), restored.data(*server)).is_ok();
    let servers = (0..members.len()).filter(made).collect();
    Ok((restored, servers))
}

#[test]
fn a_restored_backup_has_every_write_from_before_the_backup() {
    let mut cluster = TestCluster::ready(3, &PATIENT);
    let addresses: Vec<_> = (0..3).map(|server| cluster.cluster(server)).collect();
    let before = Writers::start("before", 2, &addresses);
    before.wait_for(2_000);
    let before = before.finish();
    assert_eq!(cluster.call(0, &["SET", "gone", "1"]), ok());
    assert_eq!(cluster.call(1, &["DEL", "gone"]), Reply::Integer(1));
    let during = Writers::start("during", 2, &addresses);
    let backup = cluster.folder.path().join("backup");
    let backup = backup.to_str().unwrap();
    for server in 0..3 {
        during.wait_for(200);
        let address = cluster.cluster(server).to_string();
        finish(["backup", backup, "--server", &address]).assert_ok();
        assert!(!cluster.data(server).join("backup").exists(), "it is released");
    }
    during.finish();
    finish(["backup", backup, "--all", "--server", &addresses[0].to_string()]).assert_err(1, "is not empty");

    // The old cluster goes on meanwhile.
    let mut restored = TestCluster::planned(3, 1, &PATIENT);
    let data = restored.folder.path().to_str().unwrap().to_owned();
    let lacking = finish(["restore", &format!("{backup}/s1"), &format!("{backup}/s2"), "--data", &data]);
    lacking.assert_err(1, "no copy of s3");
    let mut command = vec!["restore".to_owned(), backup.to_owned(), "--data".to_owned(), data.clone()];
    for server in 0..3 {
        let address = format!("s{}={}", server + 1, restored.cluster(server));
        command.extend(["--address".to_owned(), address]);
    }
    finish(command).assert_ok();
    for server in 0..3 {
        fs::rename(format!("{data}/s{}", server + 1), restored.data(server)).unwrap();
        restored.start(server, &[]);
    }
    restored.wait_until_ready();
    restored.wait_until_all_meet();
    for told in &before {
        told.check(&mut restored.pipe(1)).unwrap();
    }
    assert_eq!(restored.call(2, &["GET", "gone"]), Reply::Null);
    restored.serves();
    cluster.serves();

    // No server starts on a backup itself.
    cluster.stop(2);
    fs::rename(cluster.data(2), cluster.folder.path().join("aside")).unwrap();
    fs::rename(format!("{backup}/s3"), cluster.data(2)).unwrap();
    cluster.start(2, &[]);
    assert!(!cluster.wait(2, HANG_GUARD).success());
    assert!(cluster.log(2).contains("is a backup, not a data folder"), "{}", cluster.log(2));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn servers_that_were_restored_into_different_clusters_are_not_ready_and_name_the_remedy() {
    let mut cluster = TestCluster::ready(2, &FLAGS);
    let data = cluster.folder.path().join("restored");
    (0..2).for_each(|server| cluster.stop(server));
    // Another name gives another cluster id, as another layout does.
    for (server, name) in ["s1", "s2"].into_iter().enumerate() {
        finish(["restore", text(&cluster.data(server)), "--as", name, "--data", text(&data)]).assert_ok();
        fs::remove_dir_all(cluster.data(server)).unwrap();
        fs::rename(data.join(name), cluster.data(server)).unwrap();
        cluster.start(server, &[]);
    }
    for server in 0..2 {
        cluster.wait_until_it_answers(server);
        wait_until("the server names the remedy", || {
            let answer = http::get(cluster.http(server), "/health/ready", &[]);
            answer.status == 503 && answer.body.contains("restore all with one")
        });
    }
}
