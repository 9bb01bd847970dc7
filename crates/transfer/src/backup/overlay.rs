//! How a point differs from the backup that it builds on. A restore copies this first, because a running backup merges and removes runs.

use super::{
    catalog::Catalog,
    error::{BackupError, Result},
    manifest::{Manifest, POLICY, Summary},
    object::Location,
    record::Content,
    record_spool::RecordSpool,
    stream::{Merge, Part, join_parts},
};
use crate::{Key, pages::PageShelf, utc};
use std::collections::BTreeMap;

/// The state of the changed keys at one point.
pub(super) struct Overlay {
    /// As if the point were a backup.
    pub(super) summary: Summary,
    pub(super) policy: Vec<u8>,
    /// The slots that a point has stored whole, each with the time of the last such point. Their earlier records are void.
    pub(super) replaced: BTreeMap<u16, u64>,
    pub(super) records: RecordSpool,
}

/// The versions of one key so far.
struct KeyVersions {
    key: Key,
    pages: PageShelf,
    /// With its time, and whether its value is a list of pages.
    last: Option<(u64, bool, Content)>,
}

impl Overlay {
    pub(super) fn read(
        location: &Location,
        catalog: &Catalog,
        backup: &Summary,
        point_ms: u64,
    ) -> Result<Overlay> {
        let way = catalog.way_to(&backup.id, point_ms)?;
        let runs =
            way.iter().map(|(run, _)| Manifest::open(location, &run.id)).collect::<Result<Vec<_>>>()?;
        // The catalog is not authenticated.
        let fits = |(run, (listed, _)): (&Manifest, &(&Summary, u64))| {
            run.summary == **listed && run.summary.key_id == backup.key_id
        };
        let Some(last) = runs.last().filter(|_| runs.iter().zip(&way).all(fits)) else {
            return Err(BackupError::Damaged(format!(
                "the points of backup {} are of another chain",
                backup.id
            )));
        };
        let points =
            way.iter().flat_map(|(run, end_ms)| run.points.iter().filter(|it| it.time_ms <= *end_ms));
        let warnings = points.clone().last().map_or_default(|it| it.warnings.clone());
        let id = format!("{}+{}", backup.id, point_ms.saturating_sub(backup.started_ms));
        let mut overlay = Overlay {
            summary: Summary {
                id,
                started_ms: point_ms,
                finished_ms: point_ms,
                warnings,
                ..last.summary.clone()
            },
            policy: last.objects(location).read(POLICY, &last.policy)?,
            replaced: points
                .flat_map(|point| point.whole_slots.iter().map(|slot| (*slot, point.time_ms)))
                .collect(),
            records: RecordSpool::default(),
        };
        let (mut all, mut current) = (Merge::new(location, &runs, Part::Data)?, None::<KeyVersions>);
        while let Some((run, key, content)) = all.next_of_all()? {
            let version = join_parts(|| Ok(all.next_of_all()?.map(|(_, key, content)| (key, content))))?;
            let (Content::Version { time_ms, is_pages }, Some((_, content))) =
                (content, version.filter(|it| it.0 == key))
            else {
                return Err(overlay.damaged(&key));
            };
            if let Some(done) = current.take_if(|it| it.key != key) {
                overlay.add(done)?;
            }
            let versions =
                current.get_or_insert_with(|| KeyVersions { key, pages: PageShelf::default(), last: None });
            if time_ms <= way[run].1 {
                if let (true, Content::Siblings(siblings)) = (is_pages, &content) {
                    versions.pages.add(&siblings[0].value)?;
                }
                versions.last = Some((time_ms, is_pages, content));
            }
        }
        current.map_or(Ok(()), |done| overlay.add(done)).map(|()| overlay)
    }

    fn add(&mut self, KeyVersions { key, pages, last }: KeyVersions) -> Result<()> {
        let replaced_ms = self.replaced.get(&key.slot()).copied().unwrap_or(0);
        let Some((_, is_pages, mut content)) = last.filter(|(time_ms, ..)| *time_ms >= replaced_ms) else {
            return Ok(());
        };
        if let (true, Content::Siblings(siblings)) = (is_pages, &mut content) {
            siblings[0].value = pages.value()?.ok_or_else(|| self.damaged(&key))?;
        }
        self.records.push(&key, content)
    }

    fn damaged(&self, key: &Key) -> BackupError {
        BackupError::Damaged(format!(
            "key {key} is incomplete in the point of {}",
            utc::format(self.summary.started_ms)
        ))
    }
}
