//! `export --from`: the keys of a backup.

use super::{Export, ExportedEntries, warn_of_namespaces};
use crate::{
    cli::backups::pages,
    out::{self, CommandResult},
};
use clockwise_transfer::{Entry, Progress, backup::SavedCluster};
use clockwise_wire::glob::Pattern;

/// The selected keys, with the values that had not expired at the time of the backup.
pub(super) fn entries<'a>(
    flags: &Export,
    backup: &'a SavedCluster<'_>,
    progress: &'a Progress,
) -> CommandResult<ExportedEntries<'a>> {
    let (summary, database) = (backup.summary(), flags.database());
    out::complain(&format!("reading {}", pages::title(summary)));
    pages::warnings(summary).for_each(|warning| progress.warn(warning));
    let namespace = flags.keyspace.namespace().map(|name| backup.namespace(name)).transpose()?;
    if namespace.is_none() {
        warn_of_namespaces(&backup.namespace_names()?, progress);
    }
    let pattern = flags.pattern.clone().map(|it| Pattern::new(it.into_encoded_bytes().into()));
    let selected = move |mut entry: Entry| {
        entry.siblings.retain(|it| it.expires_ms.is_none_or(|at_ms| at_ms > summary.started_ms));
        let is_wanted = entry.key.namespace() == namespace
            && database.is_none_or(|it| it.number() == entry.key.database().number())
            && pattern.as_ref().is_none_or(|it| it.matches(entry.key.name()));
        (is_wanted && !entry.siblings.is_empty())
            .then(|| progress.add(1, entry.bytes() as u64))
            .map(|()| entry)
    };
    progress.begin("exporting");
    Ok(Box::new(
        backup.entries(progress)?.filter_map(move |read| read.map(&selected).map_err(Into::into).transpose()),
    ))
}
