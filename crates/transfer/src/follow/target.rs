//! The part of a cluster that corresponds to the selected keys of a source.

use crate::{
    Cluster, Key, Progress, Reader, Result,
    reader::{ListedDigest, ReadOptions, Stream},
    redis::{RedisSource, SourceKey},
};

/// A key of the cluster, named as in the source.
pub(super) type ListedCopy = (SourceKey, ListedDigest);

/// The key of the source that a key of the cluster stands for. `None`: its database is not selected.
pub(super) fn source_of(source: &RedisSource, key: &Key) -> Option<SourceKey> {
    let key = SourceKey::of(key);
    let Some(database) = source.options.database else { return Some(key) };
    (key.database == source.options.moved_to.map_or(database, |it| it.number().into()))
        .then_some(SourceKey { database, ..key })
}

/// The selected keys of the cluster, named as in the source.
pub(super) fn listed_keys(
    source: &RedisSource,
    cluster: &Cluster,
    progress: &Progress,
) -> Stream<Vec<ListedCopy>> {
    let options = ReadOptions {
        pattern: source.options.pattern.clone(),
        progress: progress.clone(),
        ..ReadOptions::default()
    };
    let (source, pages) = (source.clone(), Reader::new(cluster, options).key_pages());
    Box::new(pages.map(move |page| {
        Ok(page?.iter().filter_map(|(key, digest)| Some((source_of(&source, key)?, *digest))).collect())
    }))
}

/// Whether the cluster has one of the selected keys.
pub fn has_keys(source: &RedisSource, cluster: &Cluster) -> Result<bool> {
    let mut pages =
        listed_keys(source, &cluster.clone().with_patience(std::time::Duration::ZERO), &Progress::default());
    Ok(pages.find(|page| !page.as_ref().is_ok_and(Vec::is_empty)).transpose()?.is_some())
}
