//! `backup DIR`: copies a point-in-time snapshot of each running server into a folder, and verifies the copies. `backup --to`
//! is in `backups`.

use super::{
    backups::BackupTo,
    restore::{local_folder, restorable},
};
use crate::{
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise::{
    BACKUP_MS,
    folder::{Copied, NewFolder, Problem, damage, kept, last_backup},
};
use clockwise_admin::{
    Credentials,
    backup::{BackupSource, Checkpoint, RETRY, Release, checkpoint},
    client::connect,
    hex::hex,
    view::Identified,
};
use clockwise_core::placement::layout::Layout;
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The maximum number of attempts at a snapshot while the layout keeps changing.
const BACKUP_ATTEMPTS: u32 = 10;

/// Flags of `backup`.
#[derive(Args)]
#[command(
    override_usage = "clockwise backup [OPTIONS] --to <LOCATION>\n       clockwise backup [OPTIONS] <DIR>",
    mut_arg("server", |arg| arg.help("Cluster or plain port of any member; with DIR and without --all, of the server to copy")),
    mut_arg("pace", |arg| arg.env("CLOCKWISE_BACKUP_PACE")),
    after_help = "--to backs up the whole cluster from any machine: each key once, and after the first time only what has changed. \
                  `clockwise restore --from` writes it into a running cluster of any size. Credentials for S3 come from the \
                  AWS_* variables. Exit codes: 0 done, 1 no backup was made or pruning has failed, 3 the backup may lack writes.\n\n\
                  DIR makes a local copy of data folders. Run it on the server's machine: it reads the server's data folder. The copy has every write that the server \
                  had when the command began, and is read again to verify it. A cluster needs the copies of all its servers \
                  in one DIR: `clockwise check DIR` says whether they can be restored, and `clockwise restore DIR` makes a \
                  cluster of them. Exit codes: 0 done, 1 a copy is missing or damaged, or with --all the copies cannot be restored or may lack writes."
)]
pub struct Backup {
    /// A folder on this machine. Each server's copy goes into a new folder in it with the member's name, such as `s1`
    #[arg(value_name = "DIR", required_unless_present = "to", conflicts_with_all = BackupTo::FLAGS)]
    dir: Option<PathBuf>,
    /// With DIR: copy all members of the cluster. They must all run on this machine
    #[arg(long, conflicts_with = "to")]
    all: bool,
    #[command(flatten)]
    whole: BackupTo,
    #[command(flatten)]
    server: ServerFlags,
}

/// A server, and its snapshot or why there is none.
type Taken = (BackupSource, CommandResult<Snapshot>);

impl Backup {
    /// Backs up the cluster, or copies data folders.
    pub fn run(self) -> CommandResult {
        match &self.dir {
            Some(to) => self.copy_folders(to),
            None => super::backups::back_up(self.whole, &self.server),
        }
    }

    /// Copies one server, or all.
    fn copy_folders(&self, to: &Path) -> CommandResult {
        if std::env::var_os("CLOCKWISE_BACKUP_KEY_FILE").is_some() {
            out::complain(
                "warning: a local copy is not encrypted: CLOCKWISE_BACKUP_KEY_FILE is only for --to",
            );
        }
        local_folder(to)?;
        let credentials = self.server.credentials()?;
        // A hint that is delivered between two copies may be in neither.
        let are_hints_delivered = self.whole.await_hints(&self.server);
        let taken = match self.all {
            true => self.take_all(&credentials)?,
            false => vec![take(
                BackupSource { address: self.server.one()?.to_owned(), expected: None },
                &credentials,
            )],
        };
        let (mut failed, mut newest) = (self.all && !are_hints_delivered, None::<Layout>);
        let mut copied = Vec::new();
        for (BackupSource { address, .. }, snapshot) in taken {
            match snapshot.and_then(|snapshot| Self::write(to, &address, &snapshot.copy)) {
                Ok((layout, data)) => {
                    newest = newest.into_iter().chain([layout]).max_by_key(Layout::epoch);
                    copied.push((address, data));
                }
                Err(why) => {
                    failed = true;
                    out::complain(&format!("{address} is not backed up: {why}"));
                }
            }
        }
        if let Some(layout) = newest {
            if let Some(why) = lacks(to, &layout) {
                out::complain(&why);
                failed |= self.all;
            } else if !failed && are_hints_delivered {
                copied.iter().for_each(|(address, data)| note_backup(to, &layout, address, data));
            }
        }
        Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }

    /// Takes the snapshots of all members before any is copied, so that they are close in time. Retries if the layout
    /// changes in between. Members are taken in the order of their numbers, so two concurrent backups cannot deadlock.
    fn take_all(&self, credentials: &Credentials) -> CommandResult<Vec<Taken>> {
        let mut client = self.server.connect()?;
        let mut sources = BackupSource::members(client.status()?)?;
        let mut attempts = 1;
        loop {
            let taken: Vec<Taken> = sources.into_iter().map(|source| take(source, credentials)).collect();
            if are_of_one_layout(&taken) || attempts == BACKUP_ATTEMPTS {
                return Ok(taken);
            }
            let newest = copies(&taken).max_by_key(|copy| copy.record.epoch());
            let members = &newest.expect("snapshots differ, so there is one").layout().spec().members;
            // The server that was asked first may be the one that has left.
            let mut sources_up =
                taken.iter().filter(|(_, snapshot)| snapshot.is_ok()).map(|(source, _)| source);
            let stays = |source: &&BackupSource| {
                members.iter().any(|member| source.is_node(&member.node.to_string()))
            };
            if let Some(source) = sources_up.find(stays) {
                client = connect(&source.address, credentials)?;
            }
            drop(taken);
            attempts += 1;
            sleep(RETRY);
            sources = BackupSource::members(client.status()?)?;
        }
    }

    /// Writes and verifies the backup of one server. Returns its layout and its data folder.
    fn write(to: &Path, address: &str, from: &Copied) -> CommandResult<(Layout, PathBuf)> {
        let is_kept =
            |folder: &Path| folder.canonicalize().is_ok_and(|folder| folder.starts_with(from.path()));
        if to.ancestors().any(is_kept) {
            return Err(
                format!("the server itself uses {}: name another folder", from.path().display()).into()
            );
        }
        let path = to.join(from.member().number.to_string());
        let mut folder = NewFolder::create(&path)?;
        let bytes = folder.fill(from)?;
        if let Some(damage) = damage(&folder.into_backup(from)?) {
            let path = path.display();
            return Err(format!("its data is damaged, and so is the copy in {path}: {damage}").into());
        }
        out::line(format!("{address}: {bytes} bytes in {}", path.display()))?;
        Ok((from.layout().clone(), from.path().parent().unwrap_or(from.path()).to_owned()))
    }
}

fn take(source: BackupSource, credentials: &Credentials) -> Taken {
    let snapshot = Snapshot::take(&source, credentials);
    (source, snapshot)
}

fn copies(taken: &[Taken]) -> impl Iterator<Item = &Copied> {
    taken.iter().filter_map(|(_, snapshot)| Some(&snapshot.as_ref().ok()?.copy))
}

/// Whether all snapshots have the same layout, and its members are the servers that were asked.
fn are_of_one_layout(taken: &[Taken]) -> bool {
    let Some(first) = copies(taken).next().map(|copy| copy.layout().spec()) else { return true };
    let asked = |node: String| taken.iter().any(|(source, _)| source.is_node(&node));
    first.members.len() == taken.len()
        && first.members.iter().all(|member| asked(member.node.to_string()))
        && copies(taken).all(|copy| copy.layout().has_contents_of(first))
}

/// Why the copies in a folder are not a backup of the whole cluster.
fn lacks(folder: &Path, layout: &Layout) -> Option<String> {
    let names = layout.spec().members.iter().map(|member| member.number.to_string());
    let missing: Vec<String> = names.filter(|name| !folder.join(name).join("format").exists()).collect();
    if !missing.is_empty() {
        return Some(format!(
            "{} has no copy of {}. A backup of the cluster needs all members: run `clockwise backup` for each on its \
             machine, and bring the copies together",
            folder.display(),
            missing.join(", ")
        ));
    }
    restorable(folder).err().map(|why| format!("{} cannot be restored: {why}", folder.display()))
}

/// Tells a server that `folder` can be restored. The backup is as old as its oldest copy, so the server may know a newer one.
fn note_backup(folder: &Path, layout: &Layout, address: &str, data: &Path) {
    let copies = layout.spec().members.iter().map(|member| folder.join(member.number.to_string()));
    let made = copies.filter_map(|copy| copy.metadata().ok()?.modified().ok()).min();
    let made = made.unwrap_or_else(SystemTime::now);
    let has_newer =
        last_backup::time(data).is_some_and(|time| (made..SystemTime::now()).contains(&(UNIX_EPOCH + time)));
    if !has_newer && let Err(error) = last_backup::note(data, made) {
        out::complain(&format!("warning: the metrics of {address} will not show this backup: {error}"));
    }
}

/// A checkpoint, which the server keeps unchanged until this value is dropped.
struct Snapshot {
    copy: Copied,
    /// Must be dropped after `copy`: while `copy` holds its lock, the server refuses the release.
    _release: Release,
}

impl Snapshot {
    /// Waits for other backups of the server, and takes a snapshot during which the epoch does not change. Otherwise the
    /// snapshot's layout could name slots that its data lacks.
    fn take(source: &BackupSource, credentials: &Credentials) -> CommandResult<Snapshot> {
        // The server answers only when all shards have written their in-memory data to disk.
        let mut client = source.connect(credentials, Duration::from_millis(2 * BACKUP_MS))?;
        let on_wait = || out::complain(&format!("{}: waiting for another backup to end", source.address));
        let mut answer = checkpoint(&mut client, on_wait)?;
        let mut release = Release(client);
        let mut attempts = 1;
        loop {
            let (before, kept) = answer;
            // A rejected copy must be closed before the next request, or its lock blocks the server.
            let why = match (open_checkpoint(&kept, &before), release.0.identify()?) {
                (Ok(copy), after) if before.epoch == after.epoch && copy.record.epoch().0 == after.epoch => {
                    // If this user may not write there, only `release` or the next backup frees the space.
                    let _ = kept::claim(&kept.path);
                    return Ok(Snapshot { copy, _release: release });
                }
                (Ok(_), _) => {
                    "its layout changes all the time: try again when the change is complete".to_owned()
                }
                // Retry: another backup may have replaced the folder before it was locked. If the data folder is
                // unreadable, as on another machine, a retry cannot help.
                (Err(why), _) if kept.path.parent().is_some_and(|data| data.read_dir().is_ok()) => why,
                (Err(why), _) => return Err(why.into()),
            };
            if attempts == BACKUP_ATTEMPTS {
                return Err(why.into());
            }
            attempts += 1;
            sleep(RETRY);
            answer = checkpoint(&mut release.0, on_wait)?;
        }
    }
}

/// Opens and locks the checkpoint folder, and checks its ids: on another machine the same path may hold another server's data.
fn open_checkpoint(kept: &Checkpoint, server: &Identified) -> Result<Copied, String> {
    let elsewhere = format!(
        "its data folder {} cannot be read here: run `clockwise backup` on the server's machine, as its user",
        kept.path.parent().unwrap_or(&kept.path).display()
    );
    let copy = Copied::open(&kept.path).map_err(|error| match error.problem {
        Problem::NotACopy(why) => why,
        _ => format!("{elsewhere} ({error})"),
    })?;
    let same_cluster = server.cluster == Some(hex(&copy.layout().spec().cluster));
    if same_cluster && copy.member().node.to_string() == kept.node { Ok(copy) } else { Err(elsewhere) }
}
