//! `restore COPY…`: makes the data folders of a new cluster from copies of another cluster's servers.
//!
//! The new cluster has the same members, ring positions and token keys, but its own cluster id and node ids, so that
//! servers of one cluster never take part in the other. The copies may be from different moments: once the servers run,
//! owners compare their slots and fetch what they are missing (`core::repair::rebuild::set_back`). Copies that are damaged, or that
//! may lack acknowledged writes because the layout changed between them, are refused.

use super::backups::RestoreFrom;
use crate::out::{self, CommandResult};
use clap::Args;
use clockwise::folder::{Copied, NewFolder, damage, is_unfinished};
use clockwise_admin::{
    hex::hex,
    restore::{CopyFacts, NewAddress, RestorePlan, RestoreRequest, plan},
};
use std::{
    fs, io,
    path::{Component, Path, PathBuf},
    process::ExitCode,
};

/// Flags of `restore`.
#[derive(Args)]
#[command(
    override_usage = "clockwise restore [OPTIONS] --from <LOCATION>\n       clockwise restore [OPTIONS] --data <DIR> <COPY>...",
    after_help = "--from writes a backup of `clockwise backup --to` into a running cluster of any size. It checks all objects \
                  first, and prints the id of the backup. After an interruption, run it again with --id and that id. \
                  Without --merge or --replace, it writes only keys that are absent. Exit codes: 0 done, 1 failed, 3 done, except for what is named.\n\n\
                  COPY makes the data folders of a new cluster. A copy is a folder that `clockwise backup DIR` made, or the data folder of a server that is stopped. Every copy is \
                  verified. The new cluster has every write that a majority had acknowledged before the first copy was taken; \
                  if the copies cannot show that, they are refused. If the copy of a member is lost, restore the others with \
                  --as, start them, and make its folder with `clockwise rejoin`."
)]
pub struct Restore {
    /// Backups of the servers of one cluster, or folders with such backups in them
    #[arg(value_name = "COPY", required_unless_present = "from", conflicts_with_all = RestoreFrom::FLAGS)]
    copies: Vec<PathBuf>,
    /// Where the data folders go: each into a new folder in it that has the member's name, such as `s1`
    #[arg(long, value_name = "DIR", required_unless_present = "from", conflicts_with = "from")]
    data: Option<PathBuf>,
    /// Restore only some members. The id of the new cluster is computed from NAME, so folders that are restored with the
    /// same NAME on several machines form one cluster
    #[arg(long = "as", value_name = "NAME", conflicts_with = "from")]
    name: Option<String>,
    /// The cluster port that a member will have, if not the old one; its other ports move along
    #[arg(long = "address", value_name = "MEMBER=HOST:PORT", conflicts_with = "from")]
    addresses: Vec<NewAddress>,
    /// Also restore copies that are damaged or do not fit together. Acknowledged writes may be missing then, and deleted
    /// values may come back
    #[arg(long, conflicts_with = "from")]
    accept_loss: bool,
    #[command(flatten)]
    whole: RestoreFrom,
}

impl Restore {
    /// Writes a backup into a cluster, or makes data folders.
    pub fn run(self) -> CommandResult {
        match &self.data {
            Some(data) => self.make_folders(data),
            None => self.whole.run(),
        }
    }

    fn make_folders(&self, data: &Path) -> CommandResult {
        local_folder(data)?;
        let request = RestoreRequest {
            name: self.name.as_deref(),
            addresses: &self.addresses,
            accept_loss: self.accept_loss,
        };
        let mut copies = open_all(&self.copies)?;
        // Plan first, so that unusable copies are refused before anything is copied.
        let mut planned = plan(&facts(&copies), &request)?;
        for copy in copies.extract_if(.., |copy| planned.record.member(copy.member().number).is_none()) {
            let (path, member) = (copy.path().display(), copy.member().number);
            out::complain(&format!(
                "{path} is left out: {member} is no member of the layout that is restored"
            ));
        }
        let good = copies.iter().map(|copy| self.verify(copy)).collect::<Result<Vec<_>, _>>()?;
        Copied::share_newest_policy(&mut copies);
        let create = |copy: &Copied| NewFolder::create(&data.join(copy.member().number.to_string()));
        let mut folders = copies.iter().map(create).collect::<Result<Vec<_>, _>>()?;
        let mut sizes = Vec::new();
        for ((copy, folder), good) in copies.iter_mut().zip(&mut folders).zip(good) {
            sizes.push(folder.fill(copy)?);
            // Damage is left for the server to find when it starts.
            if !copy.is_backup && good {
                copy.incomplete = folder.incomplete()?;
            }
        }
        planned.judge_again(&facts(&copies), &request)?;
        for ((copy, folder), bytes) in copies.iter().zip(folders).zip(sizes) {
            finish(copy, folder, bytes, &planned)?;
        }
        self.print_next_steps(data, &copies, &planned)?;
        Ok(ExitCode::SUCCESS)
    }

    /// Whether the copy is undamaged. A damaged copy is an error without `--accept-loss`.
    fn verify(&self, copy: &Copied) -> Result<bool, String> {
        let path = copy.path().display();
        let report = copy.check().map_err(|why| format!("{path} cannot be checked: {why}"))?;
        let Some(damage) = damage(&report) else { return Ok(true) };
        if !self.accept_loss {
            return Err(format!(
                "{path} is damaged: {damage}. Use another backup; or restore the other copies with --as NAME and fill {} with \
                 `clockwise rejoin`; or say --accept-loss",
                copy.member().number
            ));
        }
        out::complain(&format!("{path} is damaged, and is restored as it is: {damage}"));
        Ok(false)
    }

    fn print_next_steps(&self, data: &Path, copies: &[Copied], planned: &RestorePlan) -> io::Result<()> {
        if let Some(loss) = &planned.loss {
            out::complain(loss);
        }
        let spec = planned.record.layout().spec();
        let id = hex(&spec.cluster);
        match &self.name {
            Some(name) => out::line(format!("The new cluster `{name}` has the id {id}"))?,
            None => out::line(format!("The new cluster has the id {id}"))?,
        }
        let is_given = |number| copies.iter().any(|copy| copy.member().number == number);
        let missing = spec.members.iter().map(|member| member.number).filter(|number| !is_given(*number));
        let missing: Vec<String> = missing.map(|number| number.to_string()).collect();
        if !missing.is_empty() {
            out::line(format!(
                "Not restored here: {}. Where they are restored, the same id must be printed. Another id means that the \
                 layout changed between the copies: then restore all copies with one command",
                missing.join(", ")
            ))?;
        }
        let first = copies.first().map(|copy| copy.member().number.to_string()).unwrap_or_default();
        out::line(format!(
            "Start each server with --data and its folder, and with the address and the flags that it had: \
             `clockwise start --data {} …`. They are a cluster already; `clockwise status` shows when it serves",
            data.join(first).display()
        ))
    }
}

fn finish(copy: &Copied, folder: NewFolder, bytes: u64, planned: &RestorePlan) -> CommandResult<()> {
    let member = planned.record.member(copy.member().number).expect("other copies were left out");
    let (number, fetches) = (member.number, planned.fetches(member.number));
    let path = folder.path().display().to_string();
    folder.into_restored(copy, &planned.record, fetches)?;
    out::line(format!("{number}: {bytes} bytes in {path}, to serve at {}", member.addresses.cluster))?;
    if !fetches.is_empty() {
        let slots = fetches.len();
        out::line(format!(
            "{number} was copied under another layout: it fetches {slots} slots once the others run"
        ))?;
    }
    Ok(())
}

/// Whether `restore` accepts the copies in a folder without further flags, assuming no damage. The error says why not.
pub(super) fn restorable(folder: &Path) -> Result<(), String> {
    plan(&facts(&open_all(&[folder.to_path_buf()])?), &RestoreRequest::default())
        .map(drop)
        .map_err(|error| error.message)
}

/// Refuses `s3://bucket` and `host:/folder`, which the OS would treat as a local folder with a colon in its name.
pub(super) fn local_folder(path: &Path) -> Result<(), String> {
    match path.components().next() {
        Some(Component::Normal(first)) if first.as_encoded_bytes().ends_with(b":") => Err(format!(
            "`{}//…` is no folder on this machine. For S3, use `clockwise backup --to s3://…` and \
             `clockwise restore --from s3://…`",
            first.display()
        )),
        _ => Ok(()),
    }
}

/// Whether the folder is a backup or a data folder, finished or not.
pub(super) fn is_copy(path: &Path) -> bool {
    path.join("format").exists() || is_unfinished(path)
}

/// The folder itself if it is a copy, otherwise the copies in it.
pub(super) fn copies_in(path: &Path) -> Result<Vec<PathBuf>, String> {
    if is_copy(path) {
        return Ok(vec![path.to_path_buf()]);
    }
    let entries = fs::read_dir(path).map_err(|error| {
        local_folder(path).err().unwrap_or_else(|| format!("{} cannot be read: {error}", path.display()))
    })?;
    let mut found: Vec<PathBuf> =
        entries.flatten().map(|entry| entry.path()).filter(|path| is_copy(path)).collect();
    found.sort();
    if found.is_empty() {
        return Err(format!("{} is no copy of a server's data, and has none in it", path.display()));
    }
    Ok(found)
}

/// Opens all copies. Each path is a copy, or a folder of copies.
fn open_all(paths: &[PathBuf]) -> Result<Vec<Copied>, String> {
    let mut copies = Vec::new();
    for path in paths {
        for path in copies_in(path)? {
            copies.push(Copied::open(&path).map_err(|error| error.to_string())?);
        }
    }
    Ok(copies)
}

/// What a plan needs to know of the copies.
fn facts(copies: &[Copied]) -> Vec<CopyFacts<'_>> {
    let facts = copies.iter().map(|copy| CopyFacts {
        path: copy.path(),
        member: copy.member().number,
        layout: copy.layout(),
        entering: copy.entering.as_deref(),
        highest_number: copy.record.highest_number(),
        incomplete: &copy.incomplete,
    });
    facts.collect()
}
