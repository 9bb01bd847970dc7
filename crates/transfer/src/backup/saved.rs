//! One backup or point, opened for reading.

use super::{
    catalog::{Catalog, Choice},
    contents::lacks_namespace,
    error::{BackupError, Result},
    manifest::{MANIFEST, Manifest, POLICY, Summary},
    object::Location,
    overlay::Overlay,
    record::Content,
    stream::{Merge, Part},
    users::namespaces_in,
};
use crate::{Entry, Key, Progress, entry::Namespace};

/// How often a point is read while merges remove its runs.
const ATTEMPTS: usize = 4;

/// The keys of a cluster at one time.
pub struct SavedCluster<'a> {
    pub(super) location: &'a Location,
    pub(super) chain: Vec<Manifest>,
    pub(super) catalog: Catalog,
    overlay: Option<Overlay>,
}

impl<'a> SavedCluster<'a> {
    /// Chooses a backup or a point.
    pub fn open(location: &'a Location, choice: &Choice) -> Result<SavedCluster<'a>> {
        let mut catalog = Catalog::read(&*location.storage)?;
        let (id, point_ms) = catalog.choose_point(choice)?;
        let chain = Manifest::open_chain(location, &id)?;
        let base = &chain.last().expect("a chain ends with the chosen backup").summary;
        // Whoever can write to the storage could have put this backup there.
        if location.key.is_some() && base.key_id.is_none() {
            return Err(BackupError::Key(format!(
                "backup {id} is not encrypted: if that is right, leave out --key-file"
            )));
        }
        let mut attempts = 1;
        let overlay = loop {
            match point_ms.map(|it| Overlay::read(location, &catalog, base, it)).transpose() {
                Err(BackupError::Damaged(_)) if attempts < ATTEMPTS => {
                    catalog = Catalog::read(&*location.storage)?
                }
                overlay => break overlay?,
            }
            attempts += 1;
        };
        Ok(SavedCluster { location, chain, catalog, overlay })
    }

    pub(super) fn last(&self) -> &Manifest {
        self.chain.last().expect("a chain ends with the chosen backup")
    }

    /// What was chosen. The id of a point is that of its backup, a plus sign, and the milliseconds since.
    pub fn summary(&self) -> &Summary {
        self.overlay.as_ref().map_or(&self.last().summary, |it| &it.summary)
    }

    pub(super) fn policy(&self) -> Result<Vec<u8>> {
        match &self.overlay {
            Some(overlay) => Ok(overlay.policy.clone()),
            None => self.last().objects(self.location).read(POLICY, &self.last().policy),
        }
    }

    /// The names of its namespaces.
    pub fn namespace_names(&self) -> Result<Vec<String>> {
        Ok(namespaces_in(&self.policy()?)?.into_iter().map(|it| it.name).collect())
    }

    /// The namespace of this name, as its keys have it.
    pub fn namespace(&self, name: &str) -> Result<Namespace> {
        let found = namespaces_in(&self.policy()?)?.into_iter().find(|it| it.name == name);
        found
            .map(|it| it.place)
            .ok_or_else(|| lacks_namespace(self.location, &self.catalog, &self.last().summary, name).into())
    }

    /// The entries of all keyspaces, in the order of their keys. The caller must stop at the first error.
    pub fn entries(&self, progress: &Progress) -> Result<impl Iterator<Item = Result<Entry>>> {
        let damaged = |why| self.last().objects(self.location).damaged(MANIFEST, why);
        let (mut data, mut keys, summary) =
            (Merge::new(self.location, &self.chain, Part::Data)?, 0, &self.last().summary);
        let is_replaced =
            |key: &Key| self.overlay.as_ref().is_some_and(|it| it.replaced.contains_key(&key.slot()));
        let mut counted = move || {
            let record = data.next_record()?;
            keys += u64::from(record.is_some());
            progress.set_share(keys.min(summary.keys), summary.keys);
            match record.is_none() && keys != summary.keys && !summary.is_estimated {
                true => Err(damaged("names another number of keys than its chain has")),
                false => Ok(record),
            }
        };
        let base = std::iter::from_fn(move || counted().transpose())
            .filter(move |it| !it.as_ref().is_ok_and(|it| is_replaced(&it.0)));
        let (mut base, mut changed) =
            (base.peekable(), self.overlay.iter().flat_map(|it| it.records.iter()).peekable());
        let merged = std::iter::from_fn(move || {
            let order = match (base.peek(), changed.peek()) {
                (Some(Ok(old)), Some(Ok(new))) => old.0.cmp(&new.0),
                (Some(Err(_)), _) | (_, None) => std::cmp::Ordering::Less,
                _ => std::cmp::Ordering::Greater,
            };
            let old = if order.is_le() { base.next() } else { None };
            if order.is_ge() { changed.next() } else { old }
        });
        Ok(merged.filter_map(move |record| match record {
            Ok((key, Content::Siblings(siblings))) => Some(Ok(Entry { key, siblings })),
            Ok((_, Content::Deleted)) => None,
            Ok(_) => Some(Err(damaged("names data with a record of another kind"))),
            Err(error) => Some(Err(error)),
        }))
    }
}
