//! The data folder of one server: its lock, its format, the server's identity, the records of layouts, and its vote.
//!
//! Everything that this module returns is already durable: a new incarnation, a reservation of the clock, a layout. The
//! engine's files beside these records belong to `store`. A folder may be moved while no server runs on it. A copy must
//! not run beside the original. This module cannot detect that, but the other servers do (`core::membership::witness`).

mod addresses;
mod backup;
mod check;
mod contents;
mod error;
mod format;
pub mod kept;
pub mod last_backup;
mod new_folder;
mod policy;
mod rejoin;

#[cfg(test)]
mod tests;

pub use addresses::KnownAddresses;
pub use backup::Copied;
pub use check::{Checked, check, damage};
pub use error::{BootError, Problem};
pub use format::{FormatVersion, is_unfinished};
pub use new_folder::NewFolder;
pub use rejoin::{may_rejoin, rejoin};

use crate::settings::{PeerEncryption, Settings};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, NodeId},
    bug::Bug,
    membership::{identity::Identity, layout_log::LayoutRecord, witness::Witness},
    placement::layout::Layout,
    time::hlc::{Hlc, Now},
};
use clockwise_policy::PolicyRecord;
use clockwise_store::{Disk, MetaError, RealDisk, is_full_or_read_only, meta, spare};
use std::{fmt, io, path::Path, sync::Arc};

/// The record with the server's identity.
const IDENTITY: &str = "identity";
/// The record of the newest layout.
const LAYOUT: &str = "layout";
/// The name of a layout record is this prefix and its epoch.
const LAYOUT_RECORDS: &str = "layout-";
/// What this server has voted on the next layout.
pub(crate) const VOTE: &str = "vote";
/// The record of the processes of other servers that this one has met.
pub(crate) const WITNESS: &str = "witness";
/// The record with the addresses of the other servers.
const ADDRESSES: &str = "addresses";
/// The record with the rate limit for copying slots.
pub(crate) const COPY_LIMIT: &str = "copy-limit";
const FLUSHES: &str = "flushes";
pub(crate) const SCALE_PAUSED: &str = "scale-paused";
/// The record that marks an outdated folder, on which no server may start again.
const OUTLIVED: &str = "outlived";
/// Present if the server refuses links in plain text.
const ENCRYPTED: &str = "encrypted";
/// Present if the server has left the cluster.
const LEFT: &str = "left";

/// A data folder that this process has locked.
pub struct Folder {
    /// Where the engine's files are.
    pub disk: Arc<dyn Disk>,
    /// The version of its format.
    pub format: FormatVersion,
    /// The identity as it is on the disk.
    pub identity: Identity,
    /// This process gives no write a time at or below this.
    pub clock_floor: Hlc,
    /// The record that the server works under, with this node as a member.
    pub(crate) record: Option<Arc<LayoutRecord>>,
    /// The processes of other servers that this one has met.
    pub witness: Witness,
    /// The last known addresses of the other servers.
    pub(crate) addresses: KnownAddresses,
    /// The previous process stopped cleanly, or there was none.
    pub clean_start: bool,
}

/// Whether the folder is marked as outdated because other servers have met a later process of its server. No server
/// starts on it again.
pub fn is_outlived(path: &Path) -> bool {
    is_marked(path, OUTLIVED)
}

/// Whether the server of this folder has left its cluster. No server starts on it again.
pub fn has_left(path: &Path) -> bool {
    is_marked(path, LEFT)
}

fn is_marked(path: &Path, record: &str) -> bool {
    let marked = |disk: RealDisk| meta::load(&disk, record).is_ok_and(|found| found.is_some());
    RealDisk::open_to_read(path).is_ok_and(marked)
}

impl Folder {
    /// Locks the folder, or creates it, and prepares it for this process. When this returns, the new identity and the
    /// reservation of the clock are durable.
    pub fn open(settings: &Settings) -> Result<Folder, BootError> {
        let path = &settings.data_dir;
        let disk = lock(path)?;
        let folder = Folder::begin(Arc::clone(&disk) as Arc<dyn Disk>, settings)?;
        // Only now is it certain that this is a data folder.
        match disk.make_private() {
            Ok(false) => {}
            Ok(true) => tracing::info!("other users had rights to the data folder: they are taken away"),
            Err(error) => tracing::warn!(
                %error,
                "other users may be able to read the data folder {}: chmod -R go= takes the rights away",
                path.display()
            ),
        }
        Ok(folder)
    }

    fn begin(disk: Arc<dyn Disk>, settings: &Settings) -> Result<Folder, BootError> {
        let path = &settings.data_dir;
        let io = |doing| move |error| Problem::Io(doing, error).at(path);
        let marked = format::check(&*disk, path)?;
        let found = load(&*disk, path, IDENTITY)?;
        let layout = load(&*disk, path, LAYOUT)?;
        // Without the witness record, this server may fail to notice that another server's folder is outdated.
        let witness = load_or_default(&*disk, WITNESS, "whom this server has met", Witness::decode);
        // Without stored addresses, this server looks for the others where the layout lists them.
        let addresses =
            load_or_default(&*disk, ADDRESSES, "the other servers' addresses", KnownAddresses::decode);
        if meta::load(&*disk, OUTLIVED).is_ok_and(|found| found.is_some()) {
            return Err(Problem::Outlived.at(path));
        }
        if meta::load(&*disk, LEFT).is_ok_and(|found| found.is_some()) {
            return Err(Problem::Left.at(path));
        }
        let (before, clean_start) = match found {
            Some(bytes) => {
                let identity = Identity::decode(bytes).map_err(|_| Problem::Damaged(IDENTITY).at(path))?;
                (Some(identity), identity.clean)
            }
            // The identity is the first record after the format, so an empty folder has lost nothing.
            None if layout.is_none() && format::is_empty(&*disk).map_err(io("list it"))? => (None, true),
            None => return Err(Problem::Damaged(IDENTITY).at(path)),
        };
        expect_node(settings, before.map(|identity| identity.node))?;
        let layout = layout.map(|bytes| Layout::decode(bytes).map_err(|_| Problem::Damaged(LAYOUT).at(path)));
        let layout = layout.transpose()?.map(Arc::new);
        let record = layout.map(|layout| load_record(&*disk, path, layout)).transpose()?;
        let format = marked.unwrap_or(FormatVersion::CURRENT);
        if marked.is_none() {
            format::mark(&*disk, format).map_err(io("mark it"))?;
        }
        let (mut identity, clock_floor) = match before {
            Some(identity) => identity.start(Bug::None),
            None => (Identity::mint(random_node().map_err(io("mint an identity for it"))?), Hlc::ZERO),
        };
        if let Some(record) = &record {
            if record.by_node(identity.node).is_none() {
                return Err(Problem::LayoutOfOthers(identity.node).at(path));
            }
            // The layout is written before the identity, so its epoch may be above the identity's, but not below.
            identity.epoch = identity.epoch.max(record.epoch());
        }
        let installed = record.as_ref().map_or(0, |record| record.epoch().0);
        if identity.epoch.0 > installed {
            return Err(Problem::LayoutLost { epoch: identity.epoch.0, found: installed }.at(path));
        }
        let mut folder =
            Folder { disk, format, identity, clock_floor, record, witness, addresses, clean_start };
        folder.save(identity).map_err(io("write its identity"))?;
        folder.keep_spare();
        Ok(folder)
    }

    /// Whether the folder is a member of a cluster that may still run an older program.
    pub(crate) fn is_of_older_release(&self) -> bool {
        self.format < FormatVersion::CURRENT && self.record.is_some()
    }

    /// Makes the current format durable, so that older programs refuse the folder.
    pub(crate) fn raise_format(&mut self) -> io::Result<()> {
        spare::with_room(&*self.disk, || format::mark(&*self.disk, FormatVersion::CURRENT))?;
        self.format = FormatVersion::CURRENT;
        Ok(())
    }

    /// Makes the first layout durable, and the server a member of its cluster.
    pub(crate) fn save_first(&mut self, record: &LayoutRecord) -> io::Result<()> {
        self.save_layout_record(record)?;
        self.enter(Arc::new(record.clone()))
    }

    /// Makes a record of a layout durable. The server does not work under it until [`Folder::enter`].
    pub(crate) fn save_layout_record(&mut self, record: &LayoutRecord) -> io::Result<()> {
        // Only a cluster of this program can take a server in. Until then, a spare server can go back.
        if self.format < FormatVersion::CURRENT && self.record.is_none() {
            self.raise_format()?;
        }
        self.save_record(&layout_record(record.epoch()), &record.encode())
    }

    /// Notes that all shards work under this record, which is on the disk already.
    pub(crate) fn enter(&mut self, record: Arc<LayoutRecord>) -> io::Result<()> {
        let epoch = record.epoch();
        if epoch < self.identity.epoch {
            return Err(io::Error::other("a newer layout is installed"));
        }
        self.save_record(LAYOUT, &record.layout().encode())?;
        self.save(Identity { epoch, ..self.identity })?;
        self.record = Some(record);
        Ok(())
    }

    /// The record of a layout, as it is stored.
    pub(crate) fn layout_record(&self, epoch: Epoch) -> Option<Bytes> {
        meta::load(&*self.disk, &layout_record(epoch)).ok().flatten()
    }

    /// For a folder without a layout: the record with which a cluster has invited an earlier process.
    pub(crate) fn invitation(&self) -> io::Result<Option<Bytes>> {
        let names = self.disk.list("")?;
        let epochs = names.iter().filter_map(|name| name.strip_prefix(LAYOUT_RECORDS)?.parse().ok());
        // The first layout is installed, and `init` repeats that.
        Ok(epochs.max().filter(|epoch| *epoch > 1).and_then(|epoch| self.layout_record(Epoch(epoch))))
    }

    /// The record that the server works under, and a later one that an earlier process may have begun to work under.
    pub(crate) fn records(&self) -> Vec<Arc<LayoutRecord>> {
        let Some(record) = &self.record else { return Vec::new() };
        let next = self.layout_record(Epoch(record.epoch().0 + 1));
        let next = next.and_then(|bytes| LayoutRecord::decode(bytes).ok()).map(Arc::new);
        [Arc::clone(record)].into_iter().chain(next).collect()
    }

    /// What this server has voted on the next layout, as it is stored.
    pub(crate) fn vote(&self) -> Result<Option<Bytes>, MetaError> {
        meta::load(&*self.disk, VOTE)
    }

    /// Notes that the server has left the cluster, so that no server starts on the folder again.
    pub(crate) fn mark_left(&mut self) -> io::Result<()> {
        self.save_record(LEFT, &[1])
    }

    /// Marks the folder as outdated, so that no server starts on it again.
    pub fn mark_outlived(&mut self) -> io::Result<()> {
        self.save_record(OUTLIVED, &[1])
    }

    /// Stores the addresses of the other servers.
    pub(crate) fn save_addresses(&mut self, known: &KnownAddresses) -> io::Result<()> {
        meta::save(&*self.disk, ADDRESSES, &known.encode())
    }

    /// The stored rate limit for copying slots. A damaged record counts as no limit, because only performance depends on it.
    pub(crate) fn copy_limit(&self) -> Bytes {
        meta::load(&*self.disk, COPY_LIMIT).ok().flatten().unwrap_or_default()
    }

    /// Whether the server refuses links in plain text. Once the settings have wanted that, it holds for good. A damaged record counts too.
    pub(crate) fn requires_encryption(&self, settings: &Settings) -> io::Result<bool> {
        let is_recorded = !matches!(meta::load(&*self.disk, ENCRYPTED), Ok(None));
        let is_wanted =
            settings.peer_encryption == PeerEncryption::Always || !settings.listen.peer.ip().is_loopback();
        if is_wanted && !is_recorded {
            self.save_record(ENCRYPTED, &[1])?;
            tracing::info!("links between servers must be encrypted from now on");
        }
        Ok(is_wanted || is_recorded)
    }

    /// Stores the latest flushes. They get none of the spare room, which a full disk needs for restarts.
    pub(crate) fn save_flushes(&self, record: &[u8]) -> io::Result<()> {
        meta::save(&*self.disk, FLUSHES, record)
    }

    /// The record of the latest flushes. Empty if it is missing or damaged.
    pub(crate) fn flushes(&self) -> bytes::Bytes {
        meta::load(&*self.disk, FLUSHES).ok().flatten().unwrap_or_default()
    }

    /// Whether automatic scaling is paused. A damaged record counts as paused, because an operator may have paused scaling.
    pub(crate) fn scaling_is_paused(&self) -> bool {
        meta::load(&*self.disk, SCALE_PAUSED).map_or(true, |record| record.is_some_and(|it| it[..] != [0]))
    }

    /// The stored copy of the policy.
    pub(crate) fn policy(&self) -> PolicyRecord {
        policy::read(&*self.disk)
    }

    /// Stores the copy of the policy.
    pub(crate) fn save_policy(&self, record: &PolicyRecord) -> io::Result<()> {
        spare::with_room(&*self.disk, || policy::save(&*self.disk, record))
    }

    /// Makes a new incarnation durable. An incarnation that is not above the current one changes nothing.
    pub fn take_incarnation(&mut self, incarnation: u32) -> io::Result<()> {
        if incarnation <= self.identity.incarnation {
            return Ok(());
        }
        self.save(Identity { incarnation, ..self.identity })
    }

    /// Reserves the clock: no later process gives a write a time at or below `up_to`. Returns the reservation that is
    /// in force now.
    pub fn reserve_clock(&mut self, up_to: Hlc) -> io::Result<Hlc> {
        let reserved = self.identity.reserved.max(up_to);
        self.save(Identity { reserved, ..self.identity })?;
        Ok(reserved)
    }

    /// Records a clean stop, so that the next process can keep this incarnation. Must be called when no more writes are
    /// created and the log is synced: all writes of this process must be in the data.
    pub fn stop_cleanly(&mut self) -> io::Result<()> {
        self.save(Identity { clean: true, ..self.identity })
    }

    /// Reserves a little free space, if there is any, so that records can still be written when the disk is full.
    pub fn keep_spare(&self) {
        if let Err(error) = spare::keep(&*self.disk)
            && !is_full_or_read_only(error.kind())
        {
            tracing::warn!(%error, "cannot keep a little room for when the disk is full");
        }
    }

    fn save(&mut self, identity: Identity) -> io::Result<()> {
        self.save_record(IDENTITY, &identity.encode())?;
        self.identity = identity;
        Ok(())
    }

    pub(crate) fn save_record(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        spare::with_room(&*self.disk, || meta::save(&*self.disk, name, bytes))
    }
}

/// Opens or creates a folder, and takes its lock.
fn lock(path: &Path) -> Result<Arc<RealDisk>, BootError> {
    RealDisk::open(path).map(Arc::new).map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => Problem::InUse.at(path),
        _ => Problem::Io("open it", error).at(path),
    })
}

/// Writes a layout and its record, and then the identity, without which no server starts on the folder.
fn save_membership(disk: &dyn Disk, record: &LayoutRecord, identity: &Identity) -> io::Result<()> {
    meta::save(disk, &layout_record(record.epoch()), &record.encode())?;
    meta::save(disk, LAYOUT, &record.layout().encode())?;
    meta::save(disk, IDENTITY, &identity.encode())
}

/// Loads the record of the layout that the server works under.
fn load_record(disk: &dyn Disk, path: &Path, layout: Arc<Layout>) -> Result<Arc<LayoutRecord>, BootError> {
    let name = layout_record(layout.epoch());
    let record = match meta::load(disk, &name) {
        Ok(Some(bytes)) => LayoutRecord::decode(bytes).ok(),
        // Folders of the first release have no record of their only layout.
        Ok(None) if layout.epoch() == Epoch(1) => Some(LayoutRecord::first(layout)),
        _ => None,
    };
    record.map(Arc::new).ok_or_else(|| Problem::Damaged(LAYOUT_RECORDS).at(path))
}

/// The name of the record of a layout.
fn layout_record(epoch: Epoch) -> String {
    format!("{LAYOUT_RECORDS}{}", epoch.0)
}

/// Loads a record that a server can do without. A missing or damaged record yields the default.
fn load_or_default<T: Default, E>(
    disk: &dyn Disk,
    name: &str,
    of: &str,
    decode: fn(Bytes) -> Result<T, E>,
) -> T {
    let found = meta::load(disk, name).ok().and_then(|found| found.map_or(Ok(T::default()), decode).ok());
    found.unwrap_or_else(|| {
        tracing::warn!("the record of {of} is damaged: it begins a new one");
        T::default()
    })
}

fn load(disk: &dyn Disk, path: &Path, name: &'static str) -> Result<Option<Bytes>, BootError> {
    meta::load(disk, name).map_err(|error| match error {
        MetaError::Damaged => Problem::Damaged(name).at(path),
        MetaError::Io(error) => Problem::Io("read its records", error).at(path),
    })
}

fn expect_node(settings: &Settings, found: Option<NodeId>) -> Result<(), BootError> {
    match (settings.node_id, found) {
        (Some(expected), found) if !found.is_some_and(|found| found.is_of_server(expected)) => {
            Err(Problem::OtherNode { expected, found }.at(&settings.data_dir))
        }
        _ => Ok(()),
    }
}

fn random_node() -> io::Result<NodeId> {
    let mut id = [0; 20];
    getrandom::fill(&mut id).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(NodeId(id))
}

/// The wall clock. Nothing that a folder stores uses monotonic time.
fn now() -> Now {
    let wall_ms = crate::system::clock::wall_ms();
    Now { mono_ms: 0, wall_ms, machine_ms: wall_ms }
}

impl fmt::Debug for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Folder")
            .field("identity", &self.identity)
            .field("clock_floor", &self.clock_floor)
            .field("epoch", &self.record.as_ref().map(|record| record.epoch()))
            .field("clean_start", &self.clean_start)
            .finish_non_exhaustive()
    }
}
