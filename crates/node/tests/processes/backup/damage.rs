//! Backups that are damaged, incomplete, or put together from several.

use super::{FLAGS, back_up, names, restore, text};
use crate::harness::{PATIENT, TestCluster, finish, ok};
use clockwise_wire::resp::Reply;
use std::{fs, path::Path};

fn assert_refused(copies: &Path, what: &str) {
    let checked = finish(["check", text(&copies.join("s1"))]);
    assert!(matches!(checked.code, Some(1 | 2)), "{what}: {checked:?}");
    let refused = restore(copies, &[]).expect_err(what);
    assert!(refused.code == Some(1) && refused.err.contains("s1"), "{what}: {refused:?}");
}

#[test]
fn a_changed_missing_or_foreign_file_is_found_by_check_and_refused_by_restore() {
    let cluster = TestCluster::ready(1, &[&FLAGS[..], &PATIENT].concat());
    let [earlier, copies] = ["earlier", "copies"].map(|name| cluster.folder.path().join(name));
    for (to, value) in [(&earlier, "old"), (&copies, "new")] {
        assert_eq!(cluster.call(0, &["SET", "key", value]), ok());
        let done = back_up(&cluster, 0, to, &[]);
        assert!(done.code == Some(0) && done.err.is_empty(), "{done:?}");
    }
    let copy = copies.join("s1");
    let good = finish(["check", "--json", text(&copies)]);
    let json = good.json();
    assert!(good.code == Some(0) && json["good"] == true && json["copies"][0]["backup"] == true, "{good:?}");

    let ending = |dir: &str, end: &str| {
        let name = names(&copy.join(dir)).into_iter().rfind(|name| name.ends_with(end)).unwrap();
        format!("{dir}/{name}")
    };
    let (table, manifest, log) =
        (ending("cells", ".sst"), ending("cells", ".manifest"), ending("log", ".log"));
    for file in [&table, &manifest, &log, "identity", "layout", "layout-1", "format", "contents"] {
        let bytes = fs::read(copy.join(file)).unwrap();
        let mut changed = bytes.clone();
        changed[bytes.len() / 2] ^= 1;
        fs::write(copy.join(file), changed).unwrap();
        assert_refused(&copies, &format!("a bit of {file}"));
        fs::remove_file(copy.join(file)).unwrap();
        // Without `contents` it is a backup as older versions made them.
        match file {
            "contents" => assert_eq!(finish(["check", text(&copy)]).code, Some(0)),
            _ => assert_refused(&copies, &format!("no {file}")),
        }
        fs::write(copy.join(file), bytes).unwrap();
    }

    // Each file is good by itself, but the manifest hides the later write.
    let bytes = fs::read(copy.join(&manifest)).unwrap();
    fs::copy(earlier.join("s1").join(&manifest), copy.join(&manifest)).unwrap();
    assert_refused(&copies, "the manifest of an earlier backup");
    fs::write(copy.join(&manifest), bytes).unwrap();

    let (mut restored, _) = restore(&copies, &[]).unwrap();
    restored.start(0, &PATIENT);
    restored.wait_until_ready();
    assert_eq!(restored.call(0, &["GET", "key"]), Reply::Bulk("new".into()));

    fs::remove_file(copy.join("contents")).unwrap();
    fs::remove_file(copy.join(&table)).unwrap();
    assert_refused(&copies, "a table of an older version's backup");
    restore(&copies, &["--accept-loss"]).unwrap();
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn damage_in_a_running_server_makes_its_backup_fail() {
    let cluster = TestCluster::ready(1, &FLAGS);
    assert_eq!(cluster.call(0, &["SET", "key", "value"]), ok());
    assert_eq!(back_up(&cluster, 0, &cluster.folder.path().join("first"), &[]).code, Some(0));
    let cells = cluster.data(0).join("cells");
    for table in names(&cells).iter().filter(|name| name.ends_with(".sst")) {
        let mut bytes = fs::read(cells.join(table)).unwrap();
        bytes[20] ^= 1;
        fs::write(cells.join(table), bytes).unwrap();
    }
    back_up(&cluster, 0, &cluster.folder.path().join("second"), &[]).assert_err(1, "its data is damaged");
}

#[test]
fn the_data_folder_of_a_killed_server_is_restored_with_its_commit_log() {
    let mut cluster = TestCluster::ready(1, &[&FLAGS[..], &PATIENT].concat());
    assert_eq!(cluster.call(0, &["SET", "key", "value"]), ok());
    cluster.kill(0);
    let copies = cluster.folder.path().join("copies");
    fs::create_dir(&copies).unwrap();
    fs::rename(cluster.data(0), copies.join("s1")).unwrap();
    let (mut restored, _) = restore(&copies, &[]).unwrap();
    restored.start(0, &PATIENT);
    restored.wait_until_ready();
    assert_eq!(restored.call(0, &["GET", "key"]), Reply::Bulk("value".into()));
}
