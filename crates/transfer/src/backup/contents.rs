//! Which namespaces a backup has.

use super::{
    catalog::Catalog,
    manifest::{Manifest, POLICY, Summary},
    object::Location,
    users::namespaces_in,
};

/// The names of a backup's namespaces. `None`: they cannot be read, as without the key.
pub fn namespace_names(location: &Location, backup: &Summary) -> Option<Vec<String>> {
    let listed = Vec::from_iter(backup.namespace_keys.iter().filter_map(|it| it.name.clone()));
    if listed.len() == backup.namespaces.map_or(0, usize::from) {
        return Some(listed);
    }
    backup.key(location.key.as_ref()).ok()?;
    let manifest = Manifest::open(location, &backup.id).ok()?;
    let policy = manifest.objects(location).read(POLICY, &manifest.policy).ok()?;
    Some(namespaces_in(&policy).ok()?.into_iter().map(|it| it.name).collect())
}

/// The error for a namespace that the `chosen` backup lacks.
pub(super) fn lacks_namespace(
    location: &Location,
    catalog: &Catalog,
    chosen: &Summary,
    name: &str,
) -> String {
    let names = |backup| namespace_names(location, backup).unwrap_or_default();
    let present = names(chosen).join(", ");
    let present = if present.is_empty() { "none" } else { &present };
    let mut backups = catalog.of_cluster(&chosen.cluster).into_iter();
    let last = backups.find(|(it, is_complete)| *is_complete && names(it).iter().any(|it| it == name));
    let advice =
        last.map(|(it, _)| format!(". For the last backup that has it, restore with --id {}", it.id));
    format!(
        "the backup has no namespace {name}; it has {}{}",
        present.escape_debug(),
        advice.unwrap_or_default()
    )
}
