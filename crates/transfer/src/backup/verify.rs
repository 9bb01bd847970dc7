//! Reads every object of backups, and checks checksum, encryption and records.

use super::{
    catalog::{BackupState, Catalog, Choice},
    error::{BackupError, Result},
    manifest::{Manifest, POLICY},
    object::Location,
    record::Content,
    stream::{ObjectRecords, Part},
};
use crate::Progress;
use std::collections::BTreeSet;

/// The result for one backup.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Verdict {
    /// The id of the backup.
    pub id: String,
    /// Whether it is encrypted, and so also authenticated.
    pub encrypted: bool,
    /// Why it cannot be restored. Empty if it can.
    pub problems: Vec<String>,
}

/// Checks all finished backups, or the one with this id and those that it builds on.
pub fn verify(location: &Location, id: Option<&str>, progress: &Progress) -> Result<Vec<Verdict>> {
    let catalog = Catalog::read(&*location.storage)?;
    let mut backups: Vec<_> =
        catalog.backups.iter().filter(|it| it.state != BackupState::Unfinished).collect();
    if id.is_some() || backups.is_empty() {
        let id = catalog.choose(&Choice { id: id.map(str::to_owned), ..Choice::default() })?;
        let summary = catalog.backups.iter().find(|it| it.id == id).and_then(|it| it.summary.as_ref());
        backups.retain(|it| it.id == id || summary.is_some_and(|summary| summary.builds_on.contains(&it.id)));
    }
    progress.begin("verifying");
    let (whole, mut done) = (backups.iter().map(|it| it.stored_bytes).sum(), 0);
    let mut advance = |keys, bytes| {
        done += bytes;
        progress.add(keys, bytes);
        progress.set_share(done, whole);
    };
    let mut verdicts = Vec::new();
    for listing in &backups {
        let mut problems = match Manifest::open(location, &listing.id) {
            Ok(manifest) => check_objects(location, &manifest, &Part::ALL, &mut advance)?,
            Err(error @ BackupError::Failed(_)) => return Err(error),
            Err(error) => vec![error],
        };
        if let Some(run) = &listing.summary
            && let Some(base) = run.base()
        {
            problems.extend(catalog.way_to(base, run.started_ms).err());
            // A continuous backup may have merged it meanwhile.
            if !problems.is_empty()
                && Catalog::read(&*location.storage)?.runs_of(base).all(|it| it.id != run.id)
            {
                problems.clear();
            }
        }
        let encrypted = listing.summary.as_ref().is_some_and(|summary| summary.key_id.is_some());
        verdicts.push(Verdict {
            id: listing.id.clone(),
            encrypted,
            problems: problems.iter().map(ToString::to_string).collect(),
        });
    }
    let good: BTreeSet<String> =
        verdicts.iter().filter(|it| it.problems.is_empty()).map(|it| it.id.clone()).collect();
    for (listing, verdict) in
        backups.iter().zip(&mut verdicts).filter(|(_, verdict)| verdict.problems.is_empty())
    {
        let bad =
            listing.summary.iter().flat_map(|summary| &summary.builds_on).filter(|id| !good.contains(*id));
        verdict.problems.extend(bad.map(|id| format!("it builds on {id}, which is missing or damaged")));
    }
    Ok(verdicts)
}

/// Checks the policy and these streams of one backup, and returns all damage. `advance` gets the keys and bytes of each object.
pub(super) fn check_objects(
    location: &Location,
    manifest: &Manifest,
    parts: &[Part],
    advance: &mut dyn FnMut(u64, u64),
) -> Result<Vec<BackupError>> {
    let (objects, mut problems) = (manifest.objects(location), Vec::new());
    let mut note = |result: Result<()>| match result {
        Err(error @ BackupError::Failed(_)) => Err(error),
        result => {
            problems.extend(result.err());
            Ok(())
        }
    };
    note(objects.read(POLICY, &manifest.policy).map(drop))?;
    note(manifest.read_mark(location).map(drop))?;
    for part in parts {
        for (number, facts) in part.of(manifest).iter().enumerate() {
            let read = ObjectRecords::read(objects, *part, number, facts).and_then(|mut records| {
                let mut keys = 0;
                while let Some((_, content)) = records.next_record()? {
                    keys += u64::from(
                        *part == Part::Data && matches!(content, Content::Siblings(_) | Content::Deleted),
                    );
                }
                advance(keys, facts.bytes);
                Ok(())
            });
            note(read)?;
        }
    }
    Ok(problems)
}
