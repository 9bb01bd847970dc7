//! Starts on a data folder after clean and unclean stops and after damage, and on folders that are not the server's.

use super::{BootError, Folder, FormatVersion, Problem};
use crate::{
    settings::Settings,
    state::cluster::book::tests::{layout_spec, member},
};
use clockwise_core::{
    base::ids::{Epoch, NodeId},
    membership::{identity::Identity, layout_log::LayoutRecord},
    placement::layout::{Addresses, Layout, LayoutSpec, Member},
    records::version::DigestKey,
    time::hlc::Hlc,
};
use std::{fs, path::Path, sync::Arc, thread::sleep, time::Duration};

fn settings(path: &Path) -> Settings {
    Settings { data_dir: path.to_path_buf(), ..Settings::default() }
}

/// Other tests start programs. Until such a child has called `exec`, it shares the lock of a folder that was just closed.
fn open(path: &Path) -> Result<Folder, BootError> {
    for _ in 0..100 {
        match Folder::open(&settings(path)) {
            Err(BootError { problem: Problem::InUse, .. }) => sleep(Duration::from_millis(10)),
            result => return result,
        }
    }
    Folder::open(&settings(path))
}

fn layout(node: NodeId, epoch: u64) -> Arc<Layout> {
    let addresses = Addresses {
        peer: "127.0.0.1:1".to_owned(),
        cluster: "127.0.0.1:2".to_owned(),
        plain: "127.0.0.1:3".to_owned(),
        http: "127.0.0.1:4".to_owned(),
    };
    let member = Member { node, token_seed: 7, addresses, ..member(1, "dc1", "rack1") };
    let spec = LayoutSpec {
        cluster: [9; 16],
        epoch: Epoch(epoch),
        digest_key: DigestKey([2; 16]),
        ..layout_spec(vec![member], 1)
    };
    Arc::new(Layout::new(spec).unwrap())
}

#[test]
fn a_clean_stop_keeps_the_incarnation_and_any_other_stop_needs_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = open(dir.path()).unwrap();
    assert_eq!((first.identity.incarnation, first.clean_start, first.clock_floor), (1, true, Hlc::ZERO));
    let node = first.identity.node;
    let reserved = first.identity.reserved;
    first.stop_cleanly().unwrap();
    drop(first);
    let second = open(dir.path()).unwrap();
    assert_eq!((second.identity.node, second.identity.incarnation, second.clean_start), (node, 1, true));
    assert_eq!(second.clock_floor, reserved);
    drop(second);
    let third = open(dir.path()).unwrap();
    assert_eq!((third.identity.node, third.identity.incarnation, third.clean_start), (node, 2, false));
    assert_eq!(third.identity.starts, 3, "clean starts count too");
}

/// As drawn in `docs/internals/formats/folder.md`.
#[test]
fn the_stored_identity_is_as_drawn() {
    let identity = Identity {
        node: NodeId([0xab; 20]),
        incarnation: 2,
        starts: 300,
        reserved: Hlc(1),
        clean: true,
        epoch: Epoch(7),
    };
    let golden = [&[1][..], &[0xab; 20], &[2, 0xac, 2, 1, 1, 7]].concat();
    assert_eq!(identity.encode(), golden);
    assert_eq!(Identity::decode(golden.into()), Ok(identity));
}

#[test]
fn incarnation_clock_and_layout_are_kept_for_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut folder = open(dir.path()).unwrap();
    folder.take_incarnation(7).unwrap();
    folder.take_incarnation(3).unwrap();
    let far = Hlc(folder.identity.reserved.0 + (1 << 40));
    let reserved = folder.reserve_clock(far).unwrap();
    assert!(reserved >= far);
    let record = |epoch| LayoutRecord::first(layout(folder.identity.node, epoch));
    let (newer, older) = (record(4), record(3));
    folder.save_first(&newer).unwrap();
    assert!(folder.save_first(&older).is_err(), "a layout never goes back");
    drop(folder);
    let next = open(dir.path()).unwrap();
    assert_eq!(next.identity.incarnation, 8);
    assert_eq!(next.clock_floor, reserved);
    assert_eq!(next.record.unwrap().epoch(), Epoch(4));
}

#[test]
fn a_folder_serves_one_server_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let folder = open(dir.path()).unwrap();
    let refused = open(dir.path()).unwrap_err();
    assert!(matches!(refused.problem, Problem::InUse), "{refused}");
    drop(folder);
    // A lock file that came with a copy locks nothing.
    let copy = tempfile::tempdir().unwrap();
    for name in ["LOCK", "format", "identity"] {
        fs::copy(dir.path().join(name), copy.path().join(name)).unwrap();
    }
    open(copy.path()).unwrap();
}

#[test]
fn folders_with_foreign_files_are_refused_and_not_changed() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("thesis.txt"), "years of work").unwrap();
    let refused = open(dir.path()).unwrap_err().to_string();
    assert!(refused.contains("thesis.txt"), "{refused}");
    assert!(!dir.path().join("identity").exists());

    let own = tempfile::tempdir().unwrap();
    let node = open(own.path()).unwrap().identity.node;
    let expecting = |node| Settings { node_id: Some(node), ..settings(own.path()) };
    let refused = Folder::open(&expecting(NodeId([5; 20]))).unwrap_err().to_string();
    assert!(refused.contains(&node.to_string()) && refused.contains("0505"), "{refused}");
    Folder::open(&expecting(node)).unwrap();
    let empty = tempfile::tempdir().unwrap();
    let on_empty = Settings { node_id: Some(node), ..settings(empty.path()) };
    assert!(matches!(
        Folder::open(&on_empty),
        Err(BootError { problem: Problem::OtherNode { found: None, .. }, .. })
    ));
}

#[test]
fn a_layout_without_this_node_is_refused() {
    let mine = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    open(mine.path()).unwrap();
    let mut folder = open(other.path()).unwrap();
    folder.save_first(&LayoutRecord::first(layout(folder.identity.node, 1))).unwrap();
    drop(folder);
    fs::copy(other.path().join("layout"), mine.path().join("layout")).unwrap();
    let refused = open(mine.path()).unwrap_err();
    assert!(matches!(refused.problem, Problem::LayoutOfOthers(_)), "{refused}");
    // If an installed layout is missing, the folder is refused.
    fs::remove_file(other.path().join("layout")).unwrap();
    let refused = open(other.path()).unwrap_err();
    assert!(matches!(refused.problem, Problem::LayoutLost { epoch: 1, found: 0 }), "{refused}");
}

#[test]
fn a_spare_server_keeps_its_older_format_until_a_cluster_takes_it_in() {
    let dir = tempfile::tempdir().unwrap();
    clockwise_store::meta::save(&*open(dir.path()).unwrap().disk, "format", b"clockwise 6").unwrap();
    let mut spare = open(dir.path()).unwrap();
    assert!(!spare.is_of_older_release(), "no members have to be awaited");
    assert_eq!(spare.format, FormatVersion(6));
    spare.save_first(&LayoutRecord::first(layout(spare.identity.node, 1))).unwrap();
    drop(spare);
    assert_eq!(open(dir.path()).unwrap().format, FormatVersion::CURRENT);
}

#[test]
fn other_formats_and_damage_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let folder = open(dir.path()).unwrap();
    clockwise_store::meta::save(&*folder.disk, "format", b"clockwise 99").unwrap();
    drop(folder);
    let refused = open(dir.path()).unwrap_err().to_string();
    assert!(refused.contains("clockwise 99"), "{refused}");

    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).unwrap();
    let path = dir.path().join("identity");
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, &bytes).unwrap();
    let refused = open(dir.path()).unwrap_err();
    assert!(matches!(refused.problem, Problem::Damaged("identity")), "{refused}");
    // A folder that lost its identity but not its data must not get a new one.
    fs::remove_file(&path).unwrap();
    fs::create_dir(dir.path().join("log")).unwrap();
    let refused = open(dir.path()).unwrap_err();
    assert!(matches!(refused.problem, Problem::Damaged("identity")), "{refused}");
}

#[test]
fn an_interrupted_first_start_is_finished_by_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).unwrap();
    // As if the power had failed after the format was written.
    fs::rename(dir.path().join("identity"), dir.path().join("identity.tmp")).unwrap();
    assert_eq!(open(dir.path()).unwrap().identity.incarnation, 1);
}

#[test]
fn a_new_volume_is_accepted_and_one_with_files_is_refused() {
    let new = tempfile::tempdir().unwrap();
    for name in ["lost+found", ".snapshot", "..data"] {
        fs::create_dir(new.path().join(name)).unwrap();
    }
    fs::write(new.path().join(".snapshot/daily"), "kept by the filer").unwrap();
    fs::write(new.path().join(".DS_Store"), "looked at").unwrap();
    open(new.path()).unwrap();
    open(new.path()).unwrap();

    let repaired = tempfile::tempdir().unwrap();
    fs::create_dir(repaired.path().join("lost+found")).unwrap();
    fs::write(repaired.path().join("lost+found/#131"), "what was left of a data folder").unwrap();
    let refused = open(repaired.path()).unwrap_err().to_string();
    assert!(refused.contains("lost+found/#131"), "{refused}");
}

#[test]
fn a_data_folder_is_for_its_own_user_only() {
    use std::os::unix::fs::PermissionsExt;
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new/data");
    let folder = open(&path).unwrap();
    folder.disk.create_dir("log").unwrap();
    drop(folder.disk.create("log/1.log").unwrap());
    let expected = [("", 0o700), ("LOCK", 0o600), ("identity", 0o600), ("log", 0o700), ("log/1.log", 0o600)];
    for (name, expected) in expected {
        assert_eq!(mode(&path.join(name)), expected, "{name}");
    }
    drop(folder);
    // As earlier versions left them.
    for (name, open) in [("", 0o755), ("log", 0o755), ("log/1.log", 0o644), ("identity", 0o644)] {
        fs::set_permissions(path.join(name), fs::Permissions::from_mode(open)).unwrap();
    }
    open(&path).unwrap();
    for (name, expected) in expected {
        assert_eq!(mode(&path.join(name)), expected, "{name}");
    }
}
