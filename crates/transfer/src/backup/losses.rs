//! Finds the backups from before a loss of keys. After an accidental flush or removal only they have the data, however many backups follow.

use super::manifest::Summary;
use std::collections::BTreeMap;

/// A loss, and the backups that must stay for it.
pub(super) struct KeyLoss<'a> {
    /// What has lost keys, such as `namespace shop`.
    subject: String,
    pub(super) description: String,
    pub(super) backups: Vec<&'a Summary>,
}

impl KeyLoss<'_> {
    /// Whether the namespace with this name has lost the keys. Encrypted backups tell only its id.
    pub(super) fn is_of(&self, name: &str) -> bool {
        ["namespace ", "the namespace with the id "]
            .into_iter()
            .any(|it| self.subject.strip_prefix(it) == Some(name))
    }
}

/// `backups` are those of one cluster, newest first, and whether each is complete.
pub(super) fn key_losses<'a>(backups: &[(&'a Summary, bool)]) -> Vec<KeyLoss<'a>> {
    let first = backups.iter().position(|(_, is_complete)| *is_complete).unwrap_or(backups.len());
    let Some(((newest, _), older)) = backups[first..].split_first() else { return Vec::new() };
    let counts = backups.iter().flat_map(|(it, _)| &it.namespace_keys);
    let names = BTreeMap::from_iter(counts.filter_map(|it| Some((it.id, it.name.as_deref()?))));
    let (mut losses, mut later_keys) = (BTreeMap::new(), by_keyspace(newest, &names));
    for &(backup, is_complete) in older {
        let mut keep = |what: &str, how: String| {
            let loss = || KeyLoss {
                subject: what.to_owned(),
                description: format!("{what} {how}"),
                backups: Vec::new(),
            };
            losses.entry(what.to_owned()).or_insert_with(loss).backups.push(backup);
        };
        let halved =
            |keys| format!("has lost half of its keys or more since backup {}, which has {keys}", backup.id);
        let is_larger = is_twice(backup.keys, newest.keys);
        if is_larger {
            keep("the cluster", halved(backup.keys));
        }
        let Some((own, later_keys)) = by_keyspace(backup, &names).zip(later_keys.as_mut()) else {
            let mut flushes = backups.iter().flat_map(|(it, _)| &it.flushes);
            if !is_larger
                && (backup.namespaces > newest.namespaces || flushes.any(|it| it.time_ms > backup.started_ms))
            {
                keep("a keyspace", format!("was flushed or removed since backup {}", backup.id));
            }
            continue;
        };
        for (title, keys) in own {
            let later = later_keys.entry(title.clone()).or_default();
            if !is_twice(keys, *later) {
                continue;
            }
            if !is_larger {
                keep(&title, halved(keys));
            }
            // Only a still larger backup stays besides. Otherwise one queue that is often empty would keep all backups.
            if is_complete && backup.warnings.is_empty() {
                *later = keys;
            }
        }
    }
    losses.into_values().collect()
}

fn is_twice(keys: u64, later: u64) -> bool {
    keys > 0 && keys / 2 >= later
}

/// The keys by the title of their keyspace, so a namespace that was removed and restored counts as the same. `None`: they were not counted.
fn by_keyspace(backup: &Summary, names: &BTreeMap<u32, &str>) -> Option<BTreeMap<String, u64>> {
    let title = |id| {
        names.get(&id).map_or_else(
            || format!("the namespace with the id {id}"),
            |name| format!("namespace {}", name.escape_debug()),
        )
    };
    let mut keys = BTreeMap::from_iter(backup.namespace_keys.iter().map(|it| (title(it.id), it.keys)));
    let sharded = keys.values().fold(backup.keys, |rest, keys| rest.saturating_sub(*keys));
    keys.insert("the sharded keyspace".to_owned(), sharded);
    (backup.namespaces.is_none() || !backup.namespace_keys.is_empty()).then_some(keys)
}

#[cfg(test)]
mod tests {
    use super::{
        super::manifest::{NamespaceKeys, NotedFlush},
        *,
    };

    /// A backup with a large namespace, and perhaps a small one.
    fn backup(sharded: u64, small: Option<u64>) -> Summary {
        let counts = (1..).zip([10_000].into_iter().chain(small));
        let namespace_keys = Vec::from_iter(counts.map(|(id, keys)| NamespaceKeys { id, name: None, keys }));
        let (keys, namespaces) =
            (10_000 + sharded + small.unwrap_or(0), namespace_keys.len().try_into().ok());
        Summary { keys, namespaces, namespace_keys, ..Summary::default() }
    }

    fn kept(backups: &[Summary]) -> Vec<u64> {
        let losses = key_losses(&Vec::from_iter(backups.iter().map(|it| (it, true))));
        losses.iter().flat_map(|it| &it.backups).map(|it| it.keys - 10_000).collect()
    }

    #[test]
    fn a_loss_belongs_to_one_namespace() {
        let (new, mut old) = (backup(0, None), backup(0, Some(5)));
        let owners = |old: &Summary| {
            ["1", "2", "shop"].map(|it| key_losses(&[(&new, true), (old, true)])[0].is_of(it))
        };
        assert_eq!(owners(&old), [false, true, false]);
        old.namespace_keys[1].name = Some("shop".into());
        assert_eq!(owners(&old), [false, false, true]);
    }

    #[test]
    fn each_keyspace_keeps_few_backups_from_before_its_losses() {
        assert_eq!(kept(&[4, 10, 12, 0, 900, 901].map(|keys| backup(0, Some(keys)))), [10, 900]);
        assert_eq!(kept(&[None, Some(5), Some(6)].map(|keys| backup(0, keys))), [5]);
        assert_eq!(kept(&[3, 5, 6].map(|keys| backup(keys, None))), [6]);
    }

    #[test]
    fn a_backup_without_counts_stays_after_a_flush_or_a_removal() {
        let old = || Summary { namespace_keys: Vec::new(), ..backup(0, Some(5)) };
        let flushes = vec![NotedFlush { time_ms: 1, slot: Some(1), database: None }];
        assert!(kept(&[backup(0, Some(5)), old()]).is_empty());
        assert_eq!(kept(&[backup(0, None), old()]), [5]);
        assert_eq!(kept(&[Summary { flushes, ..backup(0, Some(0)) }, old()]), [5]);
    }
}
