//! `clockwise check` on the folder of a real server: good, in use, damaged.

use super::{
    cluster::{done, start_new},
    harness::{Finished, PATIENT, TestCluster, eventually, finish, ok},
};
use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

fn check(folder: &Path, more: &[&str]) -> Finished {
    finish(["check"].into_iter().chain(more.iter().copied()).chain([folder.to_str().unwrap()]))
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 4;
    fs::write(path, bytes).unwrap();
}

/// All files of a folder with their bytes.
fn image(folder: &Path) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            files.extend(image(&entry.path()));
        } else {
            files.push((entry.path(), fs::read(entry.path()).unwrap()));
        }
    }
    files.sort();
    files
}

#[test]
fn check_reads_a_folder_without_changing_it_and_names_damage() {
    let now_ms = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let began_ms = now_ms();
    let mut cluster = TestCluster::ready(1, &[&PATIENT[..], &["--memory", "10MiB"]].concat());
    let data = cluster.data(0);
    for number in 0..150 {
        let value = format!("{number} {}", "v".repeat(100_000));
        assert_eq!(cluster.call(0, &["SET", &format!("key-{number}"), &value]), ok());
    }
    check(&data, &[]).assert_err(2, "a server runs on it");
    cluster.kill(0);

    let before = image(&data);
    let good = check(&data, &[]);
    good.assert_out(0, "is good");
    let json = check(&data, &["--json"]).json();
    assert_eq!((&json["good"], &json["checked"]), (&true.into(), &true.into()), "{json}");
    assert!(json["tables"].as_u64().unwrap() > 0 && json["batches"].as_u64().unwrap() > 0, "{json}");
    let [earliest, latest] =
        ["earliest_record_ms", "latest_record_ms"].map(|name| json[name].as_u64().unwrap());
    assert!(began_ms <= earliest && earliest < latest && latest <= now_ms(), "{json}");
    assert!(image(&data) == before, "nothing was changed");

    let mut tables = fs::read_dir(data.join("cells")).unwrap().map(|entry| entry.unwrap().path());
    let table = tables.find(|path| path.extension().is_some_and(|kind| kind == "sst")).unwrap();
    flip(&table, 60);
    let name = format!("cells/{}", table.file_name().unwrap().to_str().unwrap());
    let damaged = check(&data, &[]);
    assert_eq!(damaged.code, Some(1), "{damaged:?}");
    for words in [&*name, "byte 16: a block is damaged; it touches ", "DAMAGED in one place"] {
        assert!(damaged.out.contains(words), "{words}: {}", damaged.out);
    }
    let json = check(&data, &["--json"]).json();
    let finding = &json["damage"][0];
    assert_eq!((&finding["path"], &finding["offset"]), (&name.into(), &16.into()), "{json}");
    assert!(finding["slots"][0]["count"].as_u64().unwrap() >= 1, "{json}");
    // The server still starts, and serves the undamaged data.
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    cluster.stop(0);

    flip(&data.join("identity"), 20);
    let identity = check(&data, &[]);
    identity.assert_out(1, "identity: the record is damaged");
    fs::remove_file(data.join("layout")).unwrap();
    fs::remove_file(data.join("identity")).unwrap();
    assert!(check(&data, &[]).out.contains("identity: the record is missing; it touches all slots"));
}

#[test]
#[ignore = "long: waits for a fixed time"]
fn damage_to_the_last_synced_write_is_not_taken_for_a_torn_tail() {
    let mut cluster = TestCluster::ready(1, &[]);
    assert_eq!(cluster.call(0, &["SET", "key", "the last value"]), ok());
    thread::sleep(Duration::from_secs(1));
    cluster.kill(0);
    let data = cluster.data(0);
    let log = data.join("log/0000000000000001.log");
    let at = fs::read(&log).unwrap().windows(14).rposition(|bytes| bytes == b"the last value").unwrap();
    flip(&log, at);
    check(&data, &[]).assert_out(1, "a batch that had been synced is damaged");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn the_folder_of_a_server_that_joins_or_has_left_is_good() {
    let mut cluster = TestCluster::ready(2, &["--disk-reserve", "16MiB"]);
    cluster.serves();
    let joins = start_new(&mut cluster, &[]);
    let data = cluster.data(2);
    done(&cluster, 0, &["pause"]);
    done(&cluster, 0, &["plan", "--add", &joins, "--commit"]);
    eventually("the new server has a layout", Duration::from_secs(20), || data.join("layout").exists());
    cluster.stop(2);
    assert!(!data.join("layout-3").exists(), "the pause holds the change in its first stage");
    check(&data, &[]).assert_out(0, "is good");

    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    done(&cluster, 0, &["resume"]);
    eventually("the change is complete", Duration::from_secs(30), || data.join("layout-4").exists());
    done(&cluster, 2, &["plan", "--remove", "s3", "--commit", "--wait"]);
    assert!(cluster.wait(2, Duration::from_secs(20)).success(), "{}", cluster.log(2));
    check(&data, &[]).assert_out(0, "is good");

    // No server starts without the record of its layout.
    cluster.stop(0);
    fs::remove_file(cluster.data(0).join("layout-7")).unwrap();
    check(&cluster.data(0), &[]).assert_out(1, "layout-7: the record is missing");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn the_layout_of_another_cluster_is_damage() {
    let [one, other] = [(); 2].map(|()| {
        let mut cluster = TestCluster::ready(1, &[]);
        cluster.stop(0);
        cluster
    });
    fs::copy(other.data(0).join("layout"), one.data(0).join("layout")).unwrap();
    check(&one.data(0), &[]).assert_out(1, "does not contain the folder's node");
}

#[test]
fn other_folders_are_refused_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let missing = check(&folder.path().join("missing"), &[]);
    missing.assert_err(2, "no such folder");
    assert!(!folder.path().join("missing").exists());
    let other = check(folder.path(), &["--json"]);
    let json = other.json();
    assert!(other.code == Some(2) && json["checked"] == false, "{other:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "not even a lock");
    assert_eq!(finish(["check"]).code, Some(2), "wrong usage");
}
