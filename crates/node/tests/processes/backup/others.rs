//! Backups beside other backups, other clusters, and targets that are no folders.

use super::{FLAGS, back_up, names, text};
use crate::harness::{Process, TestCluster, clockwise, eventually, finish};
use clockwise_wire::resp::Reply;
use std::{
    fs::{self, File},
    time::Duration,
};

const PATIENCE: Duration = Duration::from_secs(60);

/// Does what `clockwise backup` does before it copies. Returns its lock.
fn begin_to_copy(cluster: &TestCluster) -> File {
    assert!(matches!(cluster.call(0, &["CW.BACKUP"]), Reply::Bulk(_)));
    let lock = File::open(cluster.data(0).join("backup/LOCK")).unwrap();
    lock.lock_shared().unwrap();
    fs::write(cluster.data(0).join("backup/claimed"), "").unwrap();
    lock
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn data_that_is_being_copied_stays_until_its_reader_is_gone() {
    let mut cluster = TestCluster::ready(1, &FLAGS);
    cluster.serves();
    let (kept, to) = (cluster.data(0).join("backup"), cluster.folder.path().join("second"));
    let reader = begin_to_copy(&cluster);
    let files = names(&kept.join("cells"));
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    for command in [&["CW.BACKUP"][..], &["CW.BACKUP", "RELEASE"]] {
        let refused = format!("{:?}", cluster.call(0, command));
        assert!(refused.contains("a backup is being made already"), "{refused}");
    }
    let mut command = clockwise();
    command.args(["backup", text(&to), "--server", &cluster.cluster(0).to_string()]);
    let mut second = Process::start(&mut command, &cluster.folder.path().join("second.log"));
    eventually("the second backup waits", PATIENCE, || second.err().contains("waiting for another backup"));
    assert_eq!(names(&kept.join("cells")), files);
    drop(reader);
    assert!(second.wait(PATIENCE).success(), "{}", second.err());
    assert_eq!(finish(["check", text(&to)]).code, Some(0));

    drop(begin_to_copy(&cluster));
    eventually("the data of a reader that died is removed", PATIENCE, || !kept.exists());
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_backup_names_the_members_that_it_lacks_and_copies_no_stranger() {
    let mut cluster = TestCluster::ready(2, &FLAGS);
    let [one, all, none] = ["one", "all", "none"].map(|name| cluster.folder.path().join(name));
    back_up(&cluster, 0, &one, &[]).assert_err(0, "has no copy of s2");
    finish(["check", text(&one)]).assert_out(1, "no copy of s2");
    back_up(&cluster, 0, &cluster.data(0).join("backup"), &[]).assert_err(1, "the server itself uses");

    // A new server takes the address of s2, and then becomes a cluster of its own.
    cluster.kill(1);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    cluster.start(1, &[]);
    cluster.wait_until_it_answers(1);
    back_up(&cluster, 1, &none, &["--all"]).assert_err(1, "belongs to no cluster");
    cluster.operate(1, "init --replicas 1").assert_ok();
    back_up(&cluster, 0, &all, &["--all"]).assert_err(1, "another cluster");
    assert_eq!(names(&all), ["s1"]);
}

#[test]
fn remote_storage_is_refused_and_no_folder_is_made_for_it() {
    let folder = tempfile::tempdir().unwrap();
    for remote in ["s3://bucket/monday", "host:/backups"] {
        for command in [
            &["backup", remote][..],
            &["restore", remote, "--data", "r"],
            &["restore", "b", "--data", remote],
        ] {
            // A backup that passed the guard must reach no server.
            let mut run = clockwise();
            run.args(command).current_dir(folder.path()).env("CLOCKWISE_PASSWORD_FILE", "missing");
            let done = run.output().unwrap();
            let err = String::from_utf8_lossy(&done.stderr);
            assert!(
                done.status.code() == Some(1) && err.contains("no folder on this machine"),
                "{command:?}: {err}"
            );
        }
    }
    assert!(names(folder.path()).is_empty());
}
