//! Chains in a folder, made from a model of a cluster. Objects are small here, so that each stream has several.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod mistakes;
mod points;

use super::{
    claim::Lease,
    create::{Origin, create},
    error::Result,
    manifest::{MANIFEST, Manifest},
    record::{self, BadRecord, Content},
    restore::Restorable,
    *,
};
use crate::{
    Digest, Entry, Key, Kind, Progress, Sibling, Value,
    entry::{Database, now_ms},
    reader::{Baseline, EntrySource, Stream},
    storage,
    utc::{self, DAY_MS},
};
use clockwise_admin::hex::{hex, unhex};
use clockwise_commands::collection::{Collection, Item, ValueType};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};
use tempfile::tempdir;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

#[derive(Default)]
struct Model {
    id: &'static str,
    entries: BTreeMap<Key, (Entry, Digest)>,
    /// Listed, but deleted before they are fetched.
    vanishing: Vec<Key>,
    writes: u64,
    /// Runs when a backup begins to read.
    meanwhile: Option<Box<dyn Fn()>>,
}

fn key(number: u64) -> Key {
    Key::new(Database::new(number % 2).unwrap(), format!("cart:{}", number / 2).into())
}

impl Model {
    fn new(id: &'static str, keys: u64) -> Model {
        let mut model = Model { id, ..Model::default() };
        (0..keys).for_each(|number| model.set(number));
        model
    }

    fn set(&mut self, number: u64) {
        self.writes += 1;
        let digest =
            Digest(unhex(&object::sha256(&self.writes.to_le_bytes())).unwrap()[..16].try_into().unwrap());
        let entry = Entry::plain(key(number), self.writes.to_string().into(), None);
        self.entries.insert(key(number), (entry, digest));
    }

    fn state(&self) -> Vec<Entry> {
        self.entries.values().map(|(entry, _)| entry.clone()).collect()
    }

    fn back_up(&self, location: &Location, full: bool, time_ms: u64) -> Result<Created> {
        create(self, location, &BackupOptions { full, ..BackupOptions::default() }, (time_ms, 0))
    }
}

fn stream<T: Send + 'static>(items: impl Iterator<Item = T>) -> Stream<T> {
    Box::new(Vec::from_iter(items).into_iter().map(Ok))
}

impl Origin for Model {
    fn id(&self) -> &str {
        self.id
    }

    fn policy(&self) -> Result<Vec<u8>> {
        Ok(br#"{"users":{"default":"on nopass ~* +@all"},"settings":{}}"#.to_vec())
    }

    fn flushes(&self, _: &[crate::namespaces::NamespaceDefinition]) -> Vec<NotedFlush> {
        Vec::new()
    }

    fn entries(
        &self,
        _: &[crate::namespaces::NamespaceDefinition],
        _: crate::reader::ReadMark,
        _: bool,
    ) -> Box<dyn EntrySource> {
        self.meanwhile.iter().for_each(|act| act());
        Box::new(ModelSource(self.entries.clone(), self.vanishing.clone()))
    }
}

/// The entries to come, and the vanishing keys.
struct ModelSource(BTreeMap<Key, (Entry, Digest)>, Vec<Key>);

impl EntrySource for ModelSource {
    fn next_entry(&mut self, baseline: &mut dyn Baseline) -> crate::Result<Option<(Entry, Digest)>> {
        assert!(!self.1.drain(..).any(|key| baseline.has(&key, Digest([0; 16]))));
        Ok(self.0.pop_first().map(|(key, (entry, digest))| match baseline.has(&key, digest) {
            true => (Entry { key, siblings: Vec::new() }, digest),
            false => (entry, digest),
        }))
    }
}

fn at(folder: &Path, secret: Option<&str>) -> Location {
    let storage = storage::open(folder.to_str().unwrap(), &Default::default()).unwrap();
    Location { storage, key: secret.map(|secret| BackupKey::new(secret.as_bytes()).unwrap()) }
}

fn restored(location: &Location, choice: &Choice) -> Result<Vec<Entry>> {
    let backup = Restorable {
        saved: SavedCluster::open(location, choice)?,
        pace: Default::default(),
        began: std::time::Instant::now(),
    };
    backup.check([].into(), |_| unreachable!("nothing is compared"), &Progress::default())?;
    backup.saved.entries(&Progress::default())?.collect()
}

fn newest(location: &Location) -> Result<Vec<Entry>> {
    restored(location, &Choice::default())
}

fn problems(location: &Location) -> String {
    let verdicts = verify(location, None, &Progress::default()).unwrap();
    Vec::from_iter(verdicts.into_iter().flat_map(|verdict| verdict.problems)).join("\n")
}

fn pruned(location: &Location, daily: u32, weekly: u32) -> Vec<String> {
    let options = PruneOptions {
        retention: Some(Retention { daily, weekly, ..Retention::default() }),
        ..PruneOptions::default()
    };
    prune(&*location.storage, &options).unwrap().removed
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = |folder: &Path| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries(folder).flat_map(|backup| entries(&backup)).collect()
}

#[test]
fn each_backup_of_a_chain_restores_the_state_of_its_time() {
    let folder = tempdir().unwrap();
    let (location, mut model, mut states) = (at(folder.path(), None), Model::new("a", 1_500), Vec::new());
    for round in 0..9 {
        let Created { summary, .. } = model.back_up(&location, false, 1_000 + round).unwrap();
        assert_eq!((summary.builds_on.len() as u64, summary.keys), (round % 7, model.entries.len() as u64));
        states.push(model.state());
        // Keys are deleted, come back, and appear at both ends of the order.
        (0..60).for_each(|step| drop(model.entries.remove(&key(step * 7 + round))));
        (0..60).for_each(|step| model.set(step * 31 + round));
        let edge = if round % 2 == 0 { model.entries.pop_last() } else { model.entries.pop_first() };
        model.vanishing = vec![edge.unwrap().0, key(9_000 + round)];
    }
    for (at_ms, state) in (1_000..).zip(states) {
        assert!(
            restored(&location, &Choice { at_ms: Some(at_ms), ..Choice::default() }).unwrap() == state,
            "{at_ms}"
        );
    }
    let too_early = restored(&location, &Choice { at_ms: Some(999), ..Choice::default() });
    assert!(too_early.unwrap_err().to_string().contains("no backup from that time"));
    // A clock that is set back does not hide the newest backup.
    model.back_up(&location, false, 5).unwrap();
    assert!(newest(&location).unwrap() == model.state());
    assert_eq!(problems(&location), "");
}

#[test]
fn a_change_of_one_percent_of_tiny_values_stores_under_five_percent() {
    let folder = tempdir().unwrap();
    let (location, mut model) = (at(folder.path(), Some(SECRET)), Model::new("a", 5_000));
    let full = model.back_up(&location, false, 1).unwrap();
    (0..50).for_each(|step| model.set(step * 100));
    let next = model.back_up(&location, false, 2).unwrap();
    assert!(
        next.summary.changed_keys == 50 && next.stored_bytes * 20 < full.stored_bytes,
        "{next:?} {full:?}"
    );
    let on_disk: u64 = files(folder.path()).iter().map(|file| file.metadata().unwrap().len()).sum();
    assert_eq!(on_disk, full.stored_bytes + next.stored_bytes);
}

#[test]
fn every_missing_or_changed_object_is_found_and_refused() {
    let folder = tempdir().unwrap();
    let (location, mut model) = (at(folder.path(), None), Model::new("a", 700));
    model.back_up(&location, false, 1).unwrap();
    model.set(1);
    model.back_up(&location, false, 2).unwrap();
    assert_eq!(files(folder.path()).len(), 10);
    for file in files(folder.path()) {
        let good = fs::read(&file).unwrap();
        let mut flipped = good.clone();
        flipped[good.len() / 2] ^= 1;
        for bad in
            [None, Some(flipped), Some(good[..good.len() - 1].to_vec()), Some([&good[..], b"\n"].concat())]
        {
            bad.map_or_else(|| fs::remove_file(&file), |bad| fs::write(&file, bad)).unwrap();
            let name = file.to_str().unwrap();
            assert!(problems(&location).contains(name), "{name}");
            assert!(
                matches!(newest(&location), Err(BackupError::Damaged(why)) if why.contains(name)),
                "{name}"
            );
        }
        fs::write(&file, good).unwrap();
    }
    assert!(newest(&location).unwrap() == model.state());
}

#[test]
fn a_damaged_chain_is_not_continued() {
    let folder = tempdir().unwrap();
    let (location, model) = (at(folder.path(), None), Model::new("a", 10));
    let mut last = folder.path().join(model.back_up(&location, false, 0).unwrap().summary.id);
    for (time_ms, file) in [(1, "data-000000"), (2, "index-000000")] {
        let size = last.join(file).metadata().unwrap().len() as usize;
        fs::write(last.join(file), vec![0; if time_ms == 1 { 3 } else { size }]).unwrap();
        let next = model.back_up(&location, false, time_ms).unwrap();
        assert!(next.summary.builds_on.is_empty() && next.damage.is_some(), "{next:?}");
        assert_eq!(newest(&location).unwrap(), model.state());
        last = folder.path().join(next.summary.id);
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3, "the attempts that failed are removed");
}

#[test]
fn an_encrypted_backup_needs_its_key_and_cannot_be_rearranged() {
    let folder = tempdir().unwrap();
    let (plain, location, model) =
        (at(folder.path(), None), at(folder.path(), Some(SECRET)), Model::new("a", 3));
    model.back_up(&plain, false, 1).unwrap();
    assert!(newest(&location).unwrap_err().to_string().contains("is not encrypted"));
    let id = model.back_up(&location, false, 2).unwrap().summary.id;
    for file in files(folder.path()).iter().filter(|file| file.starts_with(folder.path().join(&id))) {
        let text = fs::read(file).unwrap().escape_ascii().to_string();
        assert!(!text.contains("cart:") && !text.contains("nopass"), "{text}");
    }
    assert_eq!(newest(&at(folder.path(), Some(&format!("\u{feff}{SECRET}\r\n")))).unwrap(), model.state());
    assert!(BackupKey::new(b"a short password\n").is_err());
    for (other, why) in [(&plain, "missing key"), (&at(folder.path(), Some(&SECRET.repeat(2))), "wrong key")]
    {
        assert!(newest(other).unwrap_err().to_string().starts_with(why) && problems(other).starts_with(why));
        assert!(model.back_up(other, false, 3).unwrap_err().to_string().starts_with(why));
    }

    // An object of another backup with the same key and the same content, and a manifest that lists it.
    let other = model.back_up(&location, true, 4).unwrap().summary.id;
    let manifest = Manifest {
        data: Manifest::open(&location, &id).unwrap().data,
        ..Manifest::open(&location, &other).unwrap()
    };
    let data = |id: &str| folder.path().join(id).join("data-000000");
    fs::copy(data(&id), data(&other)).unwrap();
    for (secret, why) in
        [(SECRET.repeat(2), "by someone without the key"), (SECRET.into(), "is no object of this backup")]
    {
        let bytes = manifest.encode(Some(&BackupKey::new(secret.as_bytes()).unwrap()));
        location.storage.put(&other, MANIFEST, &bytes).unwrap();
        assert!(
            newest(&location).unwrap_err().to_string().contains(why) && problems(&location).contains(why)
        );
    }
}

#[test]
fn only_a_cluster_with_a_part_of_the_backup_is_not_refused() {
    let folder = tempdir().unwrap();
    let (location, model) = (at(folder.path(), None), Model::new("a", 40));
    model.back_up(&location, false, 1).unwrap();
    let backup = Restorable {
        saved: SavedCluster::open(&location, &Choice::default()).unwrap(),
        pace: Default::default(),
        began: std::time::Instant::now(),
    };
    let passes = |cluster: &Model| {
        let present = |_| {
            Ok(present::PresentEntries::new(
                stream(cluster.entries.values().cloned()),
                String::new(),
                RestoreMode::Fill,
            ))
        };
        backup.check([None].into(), present, &Progress::default()).is_ok()
    };
    assert!(passes(&Model::new("b", 17)) && passes(&model));
    for number in 0..200 {
        let mut cluster = Model::new("b", 17);
        cluster.writes = 1_000;
        cluster.set(number);
        assert!(!passes(&cluster), "{number}");
    }
}

#[test]
fn pruning_keeps_whole_chains_for_each_cluster() {
    let folder = tempdir().unwrap();
    let (location, mut model, other) = (at(folder.path(), None), Model::new("aa", 5), Model::new("bb", 9));
    let monday = utc::parse("2031-05-05").unwrap();
    let mut ids = Vec::new();
    for day in 0..16 {
        model.set(day);
        ids.push(model.back_up(&location, day % 2 == 0, monday + day * DAY_MS).unwrap().summary.id);
        if day < 2 {
            assert_eq!(
                other.back_up(&location, false, monday + day * DAY_MS).unwrap().summary.builds_on.len()
                    as u64,
                day
            );
        }
    }
    let foreign = [folder.path().join("2031/data-000000"), folder.path().join(&ids[0]).join("notes.txt")];
    fs::create_dir(folder.path().join("2031")).unwrap();
    foreign.iter().for_each(|file| fs::write(file, "x").unwrap());
    assert_eq!(prune(&*location.storage, &PruneOptions::default()).unwrap().kept, 18);
    // Days 13 to 15 stay, and the Sundays 6 and 13, each with the other day of its chain.
    assert_eq!(pruned(&location, 3, 3), [&ids[..6], &ids[8..12]].concat());
    assert_eq!(problems(&location), "");
    assert!(newest(&location).unwrap_err().to_string().contains("choose one of aa, bb with --cluster"));
    assert_eq!(
        restored(&location, &Choice { cluster: Some("b".into()), ..Choice::default() }).unwrap(),
        other.state()
    );
    // The newest chain is damaged, so the one before it stays too.
    fs::remove_file(folder.path().join(&ids[14]).join("data-000000")).unwrap();
    fs::remove_file(folder.path().join(&ids[6]).join(MANIFEST)).unwrap();
    // Without its manifest, a backup may be of the other cluster, whose backups are older.
    assert_eq!(pruned(&location, 0, 0), ids[7..8]);
    assert!(foreign.iter().all(|file| file.exists()));
    other.back_up(&location, true, monday + 16 * DAY_MS).unwrap();
    assert!(pruned(&location, 0, 0).contains(&ids[6]));
}

#[test]
fn pruning_keeps_the_backups_of_the_last_24_hours() {
    let folder = tempdir().unwrap();
    let (location, model) = (at(folder.path(), None), Model::new("a", 5));
    let at_hour = |hour: u64| model.back_up(&location, true, hour * DAY_MS / 24).unwrap().summary.id;
    let ids = [1, 2, 3].map(at_hour);
    assert!(pruned(&location, 1, 0).is_empty());
    at_hour(26);
    assert_eq!(pruned(&location, 1, 0), ids[..2]);
}

#[test]
fn pruning_keeps_the_backups_before_a_loss_of_keys_until_that_is_accepted() {
    for (keys_left, daily) in [(0, 0), (0, 2), (3, 2), (10, 2)] {
        let folder = tempdir().unwrap();
        let (location, whole) = (at(folder.path(), None), Model::new("a", 20));
        let good = whole.back_up(&location, true, DAY_MS).unwrap().summary.id;
        let options = PruneOptions {
            retention: Some(Retention { daily, ..Retention::default() }),
            ..PruneOptions::default()
        };
        for day in 2..8 {
            Model::new("a", keys_left).back_up(&location, true, day * DAY_MS).unwrap();
            let Pruned { kept, warnings, .. } = prune(&*location.storage, &options).unwrap();
            assert!(kept <= 3, "the later backups are pruned as usual");
            assert!(warnings.concat().contains(&good), "{keys_left} keys on day {day}: {warnings:?}");
        }
        let choice = Choice { id: Some(good.clone()), ..Choice::default() };
        assert_eq!(restored(&location, &choice).unwrap(), whole.state());
        let accepting = PruneOptions { accept_fewer_keys: true, ..options };
        assert_eq!(prune(&*location.storage, &accepting).unwrap().removed, [good]);
    }
}

#[test]
fn pruning_spares_a_running_backup_and_removes_a_killed_one() {
    let folder = tempdir().unwrap();
    let (location, mut model) = (at(folder.path(), None), Model::new("a", 5));
    let ids = [1, 2].map(|time_ms| model.back_up(&location, true, time_ms).unwrap().summary.id);
    let (path, oldest) = (folder.path().to_owned(), ids[0].clone());
    model.meanwhile = Some(Box::new(move || {
        Model::new("a", 5).back_up(&at(&path, None), true, 4).unwrap();
        assert_eq!(pruned(&at(&path, None), 0, 0), [oldest.as_str()]);
    }));
    model.set(7);
    let id = Some(model.back_up(&location, false, 3).unwrap().summary.id);
    assert_eq!(restored(&location, &Choice { id, ..Choice::default() }).unwrap(), model.state());

    // Killed before it has chosen a chain.
    model.meanwhile = None;
    let killed = manifest::new_id(now_ms()).unwrap();
    Lease::take(&*location.storage, &killed, "a").unwrap();
    fs::write(folder.path().join(&killed).join("policy.part"), "x").unwrap();
    model.back_up(&location, true, 5).unwrap();
    assert!(pruned(&location, 0, 0).is_empty() && problems(&location).is_empty());
    for file in files(folder.path()) {
        fs::File::open(file).unwrap().set_modified(SystemTime::now() - Duration::from_secs(3_700)).unwrap();
    }
    assert_eq!(pruned(&location, 0, 0).len(), 4);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn pruning_keeps_a_damaged_chain_for_the_time_of_the_retention() {
    for lost in ["policy", MANIFEST] {
        let folder = tempdir().unwrap();
        let (location, model) = (at(folder.path(), None), Model::new("a", 5));
        let on = |day: u64| model.back_up(&location, false, day * DAY_MS).unwrap().summary.id;
        let ids = [10, 11, 12].map(on);
        let (file, aside) = (folder.path().join(&ids[0]).join(lost), folder.path().join("aside"));
        fs::rename(&file, &aside).unwrap();
        assert!(pruned(&location, 0, 0).is_empty(), "the newest backup builds on the damaged one");
        for day in [13, 14] {
            on(day);
            assert!(pruned(&location, 3, 0).is_empty(), "{lost} {day}");
        }
        fs::rename(&aside, &file).unwrap();
        assert_eq!(problems(&location), "");
        fs::remove_file(&file).unwrap();
        on(15);
        assert_eq!(pruned(&location, 3, 0), ids);
    }
}

#[test]
fn the_manifest_keeps_a_warning_of_missing_writes_but_none_that_names_a_key() {
    let folder = tempdir().unwrap();
    let (location, options) = (at(folder.path(), None), BackupOptions::default());
    (0..2_000).for_each(|_| options.progress.warn("key secret may be missing".into()));
    options.progress.warn_of_gap("writes may be missing".into());
    let id = create(&Model::new("a", 1), &location, &options, (1, 0)).unwrap().summary.id;
    assert_eq!(Manifest::open(&location, &id).unwrap().summary.warnings, ["writes may be missing"]);
}

#[test]
fn root_leaves_nothing_in_the_location_of_another_user() {
    let folder = tempdir().unwrap();
    // Only root can give a folder away. Any other user makes a backup into a folder of its own.
    let is_root = std::os::unix::fs::chown(folder.path(), Some(54_321), None).is_ok();
    let made = Model::new("a", 1).back_up(&at(folder.path(), None), false, 1);
    assert_eq!(made.is_err_and(|why| why.to_string().contains("sudo -u '#54321'")), is_root);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), usize::from(!is_root));
}

#[test]
fn the_request_for_the_users_is_repeated_while_a_server_loads() {
    use std::io::{BufRead, BufReader, Write};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let answers = std::sync::Arc::new(std::sync::Mutex::new(vec!["$2\r\n{}\r\n", "-LOADING wait\r\n"]));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let answers = std::sync::Arc::clone(&answers);
            std::thread::spawn(move || {
                let mut lines = BufReader::new(&stream).lines().map_while(std::io::Result::ok);
                while let Some(count) = lines.next().and_then(|line| line[1..].parse::<usize>().ok()) {
                    let answer = match Vec::from_iter(lines.by_ref().take(count * 2))[1].as_str() {
                        "CW.BACKUP" => answers.lock().unwrap().pop().unwrap(),
                        "INFO" => "$12\r\ncluster_id:a\r\n",
                        _ => "+OK\r\n",
                    };
                    (&stream).write_all(answer.as_bytes()).unwrap();
                }
            });
        }
    });
    let cluster = crate::Cluster::connect(&address, &Default::default()).unwrap();
    assert_eq!(users::read(&cluster, &Progress::default()).unwrap(), b"{}");
}

fn golden_entry() -> Entry {
    let sibling = |text: &'static str, kind, expires_ms| Sibling {
        value: Value::String(text.into()),
        kind,
        expires_ms,
    };
    let siblings = vec![sibling("a", Kind::Register, None), sibling("bc", Kind::Causal, Some(0x0102))];
    Entry { key: Key::new(Database::new(3).unwrap(), "k".into()), siblings }
}

#[test]
fn records_have_their_golden_bytes() {
    let Entry { key, siblings } = golden_entry();
    let hash = Collection::pack(ValueType::Hash, [Item { key: b"f", value: b"vw" }]).unwrap();
    let of_hash = "03010000006b0201000000000111000000040101660276770a003b7fedadeecb9d24";
    for (content, golden) in [
        (Content::Deleted, "03010000006b00"),
        (Content::Digest(Digest(*b"0123456789abcdef")), "03010000006b0130313233343536373839616263646566"),
        (Content::Siblings(siblings), "03010000006b02020000000000010000006103020100000000000000020000006263"),
        (Content::Siblings(Entry::single(key.clone(), Value::Collection(hash), None).siblings), of_hash),
    ] {
        let mut bytes = Vec::new();
        record::encode(&mut bytes, &key, &content);
        assert_eq!(hex(&bytes), golden);
        for cut in 0..bytes.len() {
            assert_eq!(record::decode(&mut bytes[..cut].to_vec().into()), Err(BadRecord::Malformed));
        }
        assert_eq!(record::decode(&mut bytes.into()), Ok((key.clone(), content)));
    }
    let causal_hash = unhex(&of_hash.replace("000000000111", "000000010111")).unwrap();
    assert_eq!(record::decode(&mut causal_hash.into()), Err(BadRecord::Malformed));
    let of_another_type = unhex("03010000006b020100000000030100000061").unwrap();
    assert_eq!(record::decode(&mut of_another_type.into()), Err(BadRecord::Unknown));
}

/// Each line has an object's name and its bytes: the manifest as text, the others in hex.
const GOLDEN: &str = include_str!("golden.txt");

/// Returns the last id.
fn put_golden<'a>(location: &Location, lines: &'a str) -> &'a str {
    let mut last = "";
    for (name, text) in lines.lines().filter_map(|line| line.split_once(' ')) {
        let (id, file) = name.split_once('/').unwrap();
        location
            .storage
            .put(id, file, &unhex(text).unwrap_or_else(|| text.replace('|', "\n").into()))
            .unwrap();
        last = id;
    }
    last
}

#[test]
#[cfg(feature = "zstd")]
fn the_golden_chain_is_restored_and_a_later_version_is_named() {
    let folder = tempdir().unwrap();
    let location = at(folder.path(), Some(SECRET));
    let mut model = Model::new("a", 12);
    model.entries.insert(golden_entry().key, (golden_entry(), Digest([7; 16])));
    model.entries.remove(&key(4));
    model.set(5);
    let last = put_golden(&location, GOLDEN);
    assert_eq!(newest(&location).unwrap(), model.state());
    let written = Manifest::open(&location, last).unwrap().encode(location.key.as_ref());
    let stored = fs::read_to_string(folder.path().join(last).join(MANIFEST)).unwrap();
    assert_eq!(str::from_utf8(&written).unwrap().lines().nth(1), stored.lines().nth(1));

    let later = "clockwise-backup 4\nanything\n";
    location
        .storage
        .put(last, MANIFEST, format!("{later}{}\n", object::sha256(later.as_bytes())).as_bytes())
        .unwrap();
    assert!(newest(&location).unwrap_err().to_string().contains("upgrade this program"));
    assert!(matches!(prune(&*location.storage, &PruneOptions::default()), Err(BackupError::TooNew(_))));
}

#[test]
fn a_collection_in_several_objects_is_restored_from_the_newest_backup_that_has_it() {
    let folder = tempdir().unwrap();
    let (location, mut model) = (at(folder.path(), None), Model::new("a", 20));
    let rounds = [(3, 9_000), (4, 7_000), (3, 5_000), (4, 1), (4, 8_000), (3, 0)];
    for (round, (number, len)) in (0..).zip(rounds) {
        let names = Vec::from_iter((0..len).map(|it| format!("item {it} of round {round}")));
        let items = names.iter().map(|name| Item::member(name.as_bytes())).collect();
        let all = Collection::from_unordered(ValueType::ALL[1 + round as usize % 4], items).unwrap();
        model.set(number);
        let siblings = &mut model.entries.get_mut(&key(number)).unwrap().0.siblings;
        siblings
            .insert(0, Sibling { value: Value::Collection(all), kind: Kind::Register, expires_ms: Some(7) });
        model.entries.retain(|other, _| len > 0 || *other != key(number));
        let id = model.back_up(&location, false, 1_000 + round).unwrap().summary.id;
        assert!(Manifest::open(&location, &id).unwrap().data.len() > len / 1_000);
        assert!(newest(&location).unwrap() == model.state(), "round {round}");
    }
    assert_eq!(problems(&location), "");
}

#[test]
fn leading_items_keep_their_bytes() {
    let items = Collection::pack(ValueType::Hash, [Item { key: b"f", value: b"vw" }]).unwrap();
    let (record, mut out) =
        ((Key::new(Database::ZERO, "k".into()), Content::LeadingItems(items)), Vec::new());
    record::encode(&mut out, &record.0, &record.1);
    assert_eq!(hex(&out), "00010000006b0311000000040101660276770a003b7fedadeecb9d24");
    assert_eq!(record::decode(&mut out.into()), Ok(record));
}

#[test]
fn a_key_of_a_namespace_keeps_its_bytes_and_needs_its_definition() {
    let (key, mut bytes) = (key(1).within(crate::entry::Namespace::new(7, 0x0102)), Vec::new());
    record::encode(&mut bytes, &key, &Content::Deleted);
    assert_eq!(bytes, b"\x81\x07\0\0\0\x02\x01\x06\0\0\0cart:0\0");
    assert_eq!(record::decode(&mut bytes.into()), Ok((key.clone(), Content::Deleted)));

    let (folder, mut cluster) = (tempdir().unwrap(), Model::new("a", 0));
    cluster.entries.insert(key.clone(), (Entry::plain(key, "v".into(), None), Digest([0; 16])));
    let location = at(folder.path(), None);
    cluster.back_up(&location, true, now_ms()).unwrap();
    assert!(restored(&location, &Choice::default()).unwrap_err().to_string().contains("lacks the namespace"));
}

#[test]
fn a_stream_keeps_its_bytes() {
    let empty = clockwise_commands::stream_form::StreamBuilder::new(100).finish(&Default::default()).unwrap();
    let (key, items) = (Key::new(Database::ZERO, "k".into()), b"\x0b\0\0\0\x05\x01\x01\x01\x06\0\0\0\0\0\0");
    let whole =
        Content::Siblings(Entry::single(key.clone(), Value::Collection(empty.clone()), None).siblings);
    for (content, head) in [(whole, &b"\x02\x01\0\0\0\0\x02"[..]), (Content::LeadingItems(empty), b"\x04")] {
        let mut bytes = Vec::new();
        record::encode(&mut bytes, &key, &content);
        assert_eq!(bytes, [b"\0\x01\0\0\0k", head, items].concat());
        assert_eq!(record::decode(&mut bytes.clone().into()), Ok((key.clone(), content)));
        *bytes.iter_mut().nth_back(6).unwrap() += 1;
        assert_eq!(record::decode(&mut bytes.into()), Err(BadRecord::Malformed));
    }
}
