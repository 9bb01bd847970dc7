//! Reads a copy of a server's data: a backup, or the data folder of a server that is not running. Changes nothing.

use super::{BootError, IDENTITY, LAYOUT, Problem, check, format, layout_record, policy};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Epoch,
    limits::CELLS,
    membership::{identity::Identity, layout_log::LayoutRecord},
    placement::layout::{Layout, Member},
    records::slot::Slot,
    records::version::{SlotMeta, SlotState},
};
use clockwise_policy::PolicyRecord;
use clockwise_store::{RealDisk, check::CheckReport, manifest, meta};
use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// An open copy. No server starts on it or removes it while this exists.
pub struct Copied {
    path: PathBuf,
    pub(super) disk: RealDisk,
    pub(super) format: format::FormatVersion,
    pub(super) identity: Identity,
    /// The record of the newest layout that the server had installed.
    pub record: LayoutRecord,
    /// The layout of the next record, if the server stopped while it entered that record.
    pub entering: Option<Arc<Layout>>,
    /// The slots that the server was rebuilding or repairing. Empty for a data folder, where only a replay of the
    /// commit log shows them: see [`NewFolder::incomplete`](super::NewFolder::incomplete).
    pub incomplete: BTreeSet<Slot>,
    /// The server's copy of the users and settings.
    pub(super) policy: PolicyRecord,
    /// Whether it is a backup and not a data folder.
    pub is_backup: bool,
}

impl Copied {
    /// Opens a copy and reads its identity and layout.
    pub fn open(path: &Path) -> Result<Copied, BootError> {
        let not_a_copy = |why| Problem::NotACopy(why).at(path);
        let disk = RealDisk::open_to_read(path).map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => {
                not_a_copy("a server runs on it: `clockwise backup` copies it".to_owned())
            }
            _ => Problem::Io("open it", error).at(path),
        })?;
        let format::Format { version: format, is_backup } = format::read(&disk).map_err(not_a_copy)?;
        let stored = |name| match meta::read(&disk, name) {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) if name == LAYOUT && !is_backup => {
                Err(not_a_copy("its server belonged to no cluster".to_owned()))
            }
            _ => Err(not_a_copy(format!("its record `{name}` is damaged or missing"))),
        };
        let damaged = |name| not_a_copy(format!("its record `{name}` is damaged"));
        let identity = Identity::decode(stored(IDENTITY)?).map_err(|_| damaged(IDENTITY))?;
        let layout = Layout::decode(stored(LAYOUT)?).map_err(|_| damaged(LAYOUT))?;
        if layout.by_node(identity.node).is_none() {
            return Err(not_a_copy("its server is still joining its cluster, or has left it".to_owned()));
        }
        // Falls back to the layout alone: older releases stored no layout record, and `check` reports a damaged one.
        let first = LayoutRecord::first(Arc::new(layout));
        let read = |epoch| {
            let bytes = meta::read(&disk, &layout_record(epoch)).ok().flatten()?;
            LayoutRecord::decode_after(bytes, Some(&first)).ok()
        };
        let entering = read(Epoch(first.epoch().0 + 1)).map(|next| Arc::clone(next.layout()));
        let record = read(first.epoch()).filter(|record| record.layout().spec() == first.layout().spec());
        let record = record.unwrap_or(first);
        let incomplete = if is_backup { incomplete_in_manifests(&disk) } else { BTreeSet::new() };
        Ok(Copied {
            path: path.to_path_buf(),
            policy: policy::read(&disk),
            disk,
            format,
            identity,
            record,
            entering,
            incomplete,
            is_backup,
        })
    }

    /// Gives each copy the newest policy among them. A server that was copied before an edit would otherwise be restored
    /// with older users, or with none, and would serve by those if it started alone.
    pub fn share_newest_policy(copies: &mut [Copied]) {
        let policies = copies.iter().map(|copy| &copy.policy);
        let newest =
            policies.filter(|policy| policy.document().is_some()).max_by_key(|policy| policy.version());
        if let Some(newest) = newest.cloned() {
            copies.iter_mut().for_each(|copy| copy.policy = newest.clone());
        }
    }

    /// The newest layout that the server had installed.
    pub fn layout(&self) -> &Layout {
        self.record.layout()
    }

    /// The member that was copied, as its layout describes it.
    pub fn member(&self) -> &Member {
        self.layout().by_node(self.identity.node).expect("looked at when it was opened")
    }

    /// The path of the copy.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the whole copy, and reports what is damaged.
    pub fn check(&self) -> Result<CheckReport, String> {
        check(&self.disk).map(|checked| checked.report)
    }
}

/// The slots of a backup that are not complete. A backup's commit log is empty, so the manifests are up to date.
fn incomplete_in_manifests(disk: &RealDisk) -> BTreeSet<Slot> {
    let mut incomplete = BTreeSet::new();
    for cell in 0..CELLS {
        match manifest::load(disk, cell) {
            Ok(manifest) => {
                let slots = manifest.slots.into_iter().filter(|info| !is_complete(info.slot_meta.clone()));
                incomplete.extend(slots.map(|info| info.slot).filter(|slot| !slot.keeps_hints()));
            }
            Err(_) => incomplete.extend(Slot::of_cell(cell)),
        }
    }
    incomplete
}

/// Whether a slot with this stored metadata is complete.
pub(super) fn is_complete(lines: Option<Bytes>) -> bool {
    lines.is_none_or(|lines| SlotMeta::decode(lines).is_ok_and(|lines| lines.state == SlotState::Complete))
}
