//! What guards against mistakes: retention, write-once storage, and the advice after a flush.

use super::*;
use crate::storage::{Listed, Storage};
use std::{cell::RefCell, collections::BTreeSet, fmt, result::Result};

/// Lets no object that it has written be replaced or deleted.
struct WriteOnce {
    inner: Box<dyn Storage>,
    locked: RefCell<BTreeSet<String>>,
    /// Objects of this name are acknowledged, but not stored.
    dropped: &'static str,
}

fn write_once(folder: &Path, dropped: &'static str) -> Location {
    let storage = WriteOnce { inner: at(folder, None).storage, locked: RefCell::default(), dropped };
    Location { storage: Box::new(storage), key: None }
}

impl fmt::Display for WriteOnce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl Storage for WriteOnce {
    fn put(&self, group: &str, file: &str, bytes: &[u8]) -> Result<(), String> {
        self.locked.borrow_mut().insert(format!("{group}/{file}")).then_some(()).ok_or("locked")?;
        if file == self.dropped { Ok(()) } else { self.inner.put(group, file, bytes) }
    }

    fn get(&self, group: &str, file: &str, most_bytes: u64) -> Result<Option<Vec<u8>>, String> {
        self.inner.get(group, file, most_bytes)
    }

    fn list(&self, group: Option<&str>, visit: &mut dyn FnMut(Listed)) -> Result<(), String> {
        self.inner.list(group, visit)
    }

    fn delete(&self, group: &str, file: &str) -> Result<(), String> {
        let is_locked = self.locked.borrow().contains(&format!("{group}/{file}"));
        if is_locked { Err("locked".into()) } else { self.inner.delete(group, file) }
    }
}

#[test]
fn write_once_storage_takes_chains_and_is_pruned_when_its_locks_have_ended() {
    let (folder, model) = (tempdir().unwrap(), Model::new("a", 5));
    let opened = || write_once(folder.path(), "");
    let ids = [1, 2, 3].map(|at| model.back_up(&opened(), at == 3, at).unwrap().summary.id);
    assert_eq!(problems(&opened()), "");
    // The second pruning removes the markers of the first.
    (0..2).for_each(|_| assert_eq!(pruned(&opened(), 0, 0), ids[..2]));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    assert_eq!(newest(&opened()).unwrap(), model.state());
}

#[test]
fn a_manifest_that_is_only_acknowledged_fails_the_backup() {
    let folder = tempdir().unwrap();
    let error = Model::new("a", 5).back_up(&write_once(folder.path(), MANIFEST), false, 1).unwrap_err();
    assert!(error.to_string().contains("has not stored it"), "{error}");
}

#[test]
fn pruning_counts_backups_and_hours() {
    let folder = tempdir().unwrap();
    let (location, model) = (at(folder.path(), None), Model::new("a", 5));
    let ids = [10, 20, 70, 80, 9_000]
        .map(|minute| model.back_up(&location, true, minute * 60_000).unwrap().summary.id);
    for (last, hourly, removed) in [(3, 0, [0, 1]), (0, 3, [0, 2])] {
        let retention = Some(Retention { last, hourly, ..Retention::default() });
        let options = PruneOptions { retention, dry_run: true, ..PruneOptions::default() };
        assert_eq!(prune(&*location.storage, &options).unwrap().removed, removed.map(|at| ids[at].clone()));
    }
}

#[test]
fn a_key_in_utf16_reads_as_its_text_and_writes_as_its_bytes() {
    let (folder, model) = (tempdir().unwrap(), Model::new("a", 5));
    let with =
        |key: Result<BackupKey, String>| Location { key: Some(key.unwrap()), ..at(folder.path(), None) };
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let file = Vec::from_iter(format!("\u{feff}{SECRET}\r\n").encode_utf16().flat_map(unit));
        let (utf8, utf16) = (at(folder.path(), Some(SECRET)), with(BackupKey::new(&file)));
        for (writer, reader) in
            [(&utf16, &with(BackupKey::of_bytes(&file))), (&utf16, &utf16), (&utf8, &utf16)]
        {
            model.back_up(writer, true, 1).unwrap();
            assert_eq!(newest(reader).unwrap(), model.state());
        }
        assert!(model.back_up(&utf16, false, 1).unwrap_err().to_string().contains("save it as UTF-8"));
    }
}

#[test]
fn without_a_noted_flush_the_number_of_keys_shows_the_loss() {
    let folder = tempdir().unwrap();
    let location = at(folder.path(), None);
    let all = [9, 8, 0, 2].map(|keys| Model::new("a", keys).back_up(&location, false, 1).unwrap().summary);
    let catalog = Catalog::read(&*location.storage).unwrap();
    let named =
        |chosen| flushes::last_before_losses(&catalog, chosen, Vec::new(), &[], None).pop().map(|it| it.keys);
    assert_eq!(all.each_ref().map(named), [None, None, Some(8), Some(8)]);
}

#[test]
fn a_locked_chain_does_not_keep_older_ones() {
    let (folder, model) = (tempdir().unwrap(), Model::new("a", 5));
    let (free, locking) = (at(folder.path(), None), write_once(folder.path(), ""));
    let made = [(&free, true), (&free, true), (&locking, false), (&locking, true)];
    let ids = made.map(|(location, full)| model.back_up(location, full, 1).unwrap().summary.id);
    let options = PruneOptions { retention: Some(Retention::default()), ..PruneOptions::default() };
    assert!(prune(&*locking.storage, &options).unwrap_err().to_string().starts_with("1 of the old chains"));
    assert_eq!(ids.map(|id| folder.path().join(id).join(MANIFEST).exists()), [false, true, true, true]);
}

#[test]
fn a_second_flush_does_not_hide_the_backup_before_the_first() {
    for (between, expected) in [(0, &[9][..]), (2, &[2, 9])] {
        let folder = tempdir().unwrap();
        let location = at(folder.path(), None);
        for (at, keys) in [(1, 9), (2, between), (3, 0)] {
            Model::new("a", keys).back_up(&location, false, at).unwrap();
        }
        let mut catalog = Catalog::read(&*location.storage).unwrap();
        for summary in catalog.backups.iter_mut().flat_map(|it| &mut it.summary) {
            summary.finished_ms = summary.started_ms * 10;
            summary.flushes =
                vec![NotedFlush { time_ms: summary.finished_ms - 5, slot: None, database: None }];
        }
        let chosen = catalog.backups[2].summary.as_ref().unwrap();
        let named = flushes::last_before_losses(&catalog, chosen, Vec::new(), &[], None);
        assert_eq!(Vec::from_iter(named.iter().map(|it| it.keys)), expected);
    }
}
