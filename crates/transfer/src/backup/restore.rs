//! Writes a backup into a running cluster. The chain is read twice: first to check it, then to write it.

use super::{
    catalog::{Catalog, Choice},
    error::{BackupError, Result},
    manifest::{MANIFEST, Manifest, POLICY, Summary},
    object::Location,
    record::Content,
    stream::{Merge, Part},
    users::Policy,
    verify::check_objects,
};
use crate::{
    Cluster, Digest, Entry, Pace, Progress, Reader, Writer,
    reader::{self, ReadOptions, Stream},
    writer::{WriteOptions, Written},
};
use bytes::Bytes;
use clockwise_wire::glob::Pattern;

/// What to restore, and how.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The backup.
    pub choice: Choice,
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// Also writes into a cluster that has other keys or values.
    pub merge: bool,
    /// Also restores the users and the settings.
    pub with_users: bool,
    /// Limits the writing.
    pub pace: Pace,
    /// Gets the keys that were checked, and then those that were written.
    pub progress: Progress,
}

/// What was restored.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The backup.
    pub summary: Summary,
    /// The keys.
    pub written: Written,
    /// The number of users.
    pub users: usize,
    /// The number of settings.
    pub settings: usize,
}

/// Restores a backup. Nothing is written unless all its objects are good. `announce` gets the backup as soon as it is chosen.
pub fn restore(
    location: &Location,
    cluster: &Cluster,
    options: &RestoreOptions,
    announce: impl FnOnce(&Summary),
) -> Result<Restored> {
    let RestoreOptions { progress, pace, .. } = options;
    let backup = Restorable::open(location, &options.choice)?;
    let summary = &backup.last().summary;
    announce(summary);
    let policy = options.with_users.then(|| backup.policy()).transpose()?;
    let present: Stream<_> = match options.merge {
        true => Box::new(std::iter::empty()),
        false => Reader::new(cluster, ReadOptions::default()).entries(reader::ALL),
    };
    backup.check(present, progress)?;

    progress.begin("writing");
    let mut writer = Writer::new(cluster, WriteOptions { pace: pace.clone(), progress: progress.clone() })?;
    let pattern = options.pattern.clone().map(Pattern::new);
    // Without the id, a repeat could choose a newer backup, even one of the half-filled cluster.
    let repeat = |error| format!("{error}. The restore is incomplete: run it again with --id {}", summary.id);
    let is_wanted = |entry: &Entry| pattern.as_ref().is_none_or(|pattern| pattern.matches(entry.key.name()));
    backup
        .each(progress, |entry| if is_wanted(&entry) { Ok(writer.write(entry)?) } else { Ok(()) })
        .map_err(repeat)?;
    let written = writer.finish().map_err(|error| repeat(error.into()))?;
    let applied = policy.map(|policy| policy.apply(cluster)).transpose();
    let (users, settings) =
        applied.map_err(|why| format!("the keys are restored, but {why}"))?.unwrap_or_default();
    Ok(Restored { summary: summary.clone(), written, users, settings })
}

/// A backup with the manifests of its chain.
pub(super) struct Restorable<'a> {
    location: &'a Location,
    chain: Vec<Manifest>,
}

impl<'a> Restorable<'a> {
    pub(super) fn open(location: &'a Location, choice: &Choice) -> Result<Restorable<'a>> {
        let catalog = Catalog::read(&*location.storage)?;
        let id = catalog.choose(choice)?;
        let backup = Restorable { location, chain: Manifest::open_chain(location, id)? };
        // Whoever can write to the storage could have put this backup there.
        if location.key.is_some() && backup.last().summary.key_id.is_none() {
            return Err(BackupError::Key(format!(
                "backup {id} is not encrypted: if that is right, leave out --key-file"
            )));
        }
        Ok(backup)
    }

    fn last(&self) -> &Manifest {
        self.chain.last().expect("a chain ends with the chosen backup")
    }

    fn policy(&self) -> Result<Policy> {
        Policy::decode(&self.last().objects(self.location).read(POLICY, &self.last().policy)?)
    }

    /// Visits the entries in the order of their keys.
    pub(super) fn each(&self, progress: &Progress, mut visit: impl FnMut(Entry) -> Result<()>) -> Result<()> {
        let (mut data, mut keys) = (Merge::new(self.location, &self.chain, Part::Data)?, 0);
        while let Some((key, Content::Siblings(siblings))) = data.next_record()? {
            visit(Entry { key, siblings })?;
            keys += 1;
            progress.set_share(keys, self.last().summary.keys);
        }
        match keys == self.last().summary.keys {
            true => Ok(()),
            false => Err(self
                .last()
                .objects(self.location)
                .damaged(MANIFEST, "names another number of keys than its chain has")),
        }
    }

    /// Checks all objects, and that the cluster holds nothing that the backup lacks. So an interrupted restore passes, and
    /// needs no state. `present` are the cluster's entries.
    pub(super) fn check(&self, mut present: Stream<(Entry, Digest)>, progress: &Progress) -> Result<()> {
        let occupied = || {
            let why = "the cluster has keys or values that are not from this backup. To continue an interrupted restore, \
                       name its backup with --id. With --merge, the keys of the backup replace those of the same name, and the others stay";
            Err(why.to_owned().into())
        };
        progress.begin("checking");
        let mut next = present.next().transpose()?;
        self.each(progress, |entry| {
            progress.add(1, entry.bytes() as u64);
            let Some((found, _)) = next.take_if(|(found, _)| found.key <= entry.key) else { return Ok(()) };
            for sibling in &found.siblings {
                let alike = entry
                    .siblings
                    .iter()
                    .filter(|it| found.key == entry.key && it.expires_ms == sibling.expires_ms);
                if !alike
                    .map(|it| it.value.equals(&sibling.value))
                    .collect::<crate::Result<Vec<_>>>()?
                    .contains(&true)
                {
                    return occupied();
                }
            }
            next = present.next().transpose()?;
            Ok(())
        })?;
        if next.is_some() {
            return occupied();
        }
        for manifest in &self.chain {
            if let Some(damage) =
                check_objects(self.location, manifest, &[Part::Index], &mut |_, _| ())?.pop()
            {
                return Err(damage);
            }
        }
        Ok(())
    }
}
