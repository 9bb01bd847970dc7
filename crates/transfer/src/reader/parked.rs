//! Finds the values that a `RENAME` across slots had parked at the moment of the snapshots, and gives each a name (rule R84).

use super::{
    baseline::{Baseline, ReadEntry},
    window::WindowReader,
};
use crate::{Key, Result, Value, bail};
use bytes::Bytes;
use clockwise_core::{
    changes::change,
    changes::rename::{RenameIntent, STORED},
    records::key::{RenameKey, StoredKey},
    records::slot::Slot,
};
use std::collections::BTreeMap;

/// Most memory of the parked values. Large collections are in temporary files.
const PARKED_BYTES: usize = 256 << 20;

/// The snapshot of each cell, with the server that took it.
pub(super) type CellSnapshots = BTreeMap<u16, (WindowReader, String)>;

/// `snapshots` must have all cells. Each entry replaces what they have under its key.
pub(super) fn parked_entries(
    snapshots: &mut CellSnapshots,
    baseline: &mut dyn Baseline,
) -> Result<BTreeMap<Key, ReadEntry>> {
    let mut intents = Vec::new();
    for (snapshot, _) in snapshots.values_mut() {
        intents.extend(snapshot.intents()?);
    }
    let (mut entries, mut bytes) = (BTreeMap::new(), 0);
    for intent in intents {
        if value(snapshots, &intent.key(RenameKey::Receipt))?.is_some_and(|it| it.bytes == STORED) {
            continue;
        }
        let Some(key) = free_name(&intent, snapshots, &entries)? else { continue };
        let parked = intent.key(RenameKey::Value);
        let Some(read) = snapshot_of(snapshots, &parked).entry_as(&parked, key.clone(), baseline)? else {
            continue;
        };
        let is_spooled = matches!(read.0.siblings[0].value, Value::Spooled(_));
        bytes += if is_spooled { 0 } else { read.0.bytes() };
        if bytes > PARKED_BYTES {
            bail!(Unavailable, "unfinished renames have more than {PARKED_BYTES} bytes");
        }
        entries.insert(key, read);
    }
    Ok(entries)
}

/// The source, as if the command had not begun. If that has a new value, the key that a recovery would choose.
fn free_name(
    intent: &RenameIntent,
    snapshots: &mut CellSnapshots,
    taken: &BTreeMap<Key, ReadEntry>,
) -> Result<Option<Key>> {
    for (stored, replaceable) in [(&intent.from, None), (&intent.to, intent.replaced)] {
        let found = value(snapshots, stored)?.map(|it| it.digest());
        if let Some(key) = client_key(stored)
            && !taken.contains_key(&key)
            && (found.is_none() || found == replaceable)
        {
            return Ok(Some(key));
        }
    }
    Ok(client_key(&intent.conflict_key()))
}

fn client_key(stored: &Bytes) -> Option<Key> {
    let StoredKey::Client(database, name) = StoredKey::parse(stored) else { return None };
    Some(Key::new(database, Bytes::copy_from_slice(name)))
}

fn snapshot_of<'a>(snapshots: &'a mut CellSnapshots, stored: &Bytes) -> &'a mut WindowReader {
    &mut snapshots.get_mut(&Slot::of(stored).cell()).expect("each cell has a snapshot").0
}

fn value(snapshots: &mut CellSnapshots, stored: &Bytes) -> Result<Option<change::Entry>> {
    snapshot_of(snapshots, stored).value(stored)
}
