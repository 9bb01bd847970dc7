//! Objects as files: one folder for each group. Only the user who writes them can read them.

use super::{Listed, Storage};
use crate::utc;
use std::{
    fmt,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// A folder of this machine.
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn new(path: &Path) -> Folder {
        Folder(path.to_path_buf())
    }

    /// A folder of root in the location of another user would make all later backups of that user fail.
    fn create_group(&self, folder: &Path) -> io::Result<()> {
        if folder.is_dir() {
            return Ok(());
        }
        create_folder(folder)?;
        // The new folder shows who writes: a network file system may map root to another user.
        let owner = fs::metadata(&self.0)?.uid();
        if owner == 0 || fs::metadata(folder)?.uid() != 0 {
            return Ok(());
        }
        fs::remove_dir(folder)?;
        Err(io::Error::other(format!(
            "{self} belongs to user {owner}, who could not read a backup of root. Run the command as that user: sudo -u '#{owner}'"
        )))
    }

    fn list_group(&self, group: &str, visit: &mut dyn FnMut(Listed)) -> io::Result<()> {
        for entry in fs::read_dir(self.0.join(group))? {
            let entry = entry?;
            // A file may be renamed or pruned during the listing.
            let Some(facts) = unless_missing(fs::metadata(entry.path()))? else { continue };
            if let (true, Ok(file)) = (facts.is_file(), entry.file_name().into_string()) {
                let modified_ms = utc::to_ms(facts.modified()?);
                visit(Listed { group: group.to_owned(), file, bytes: facts.len(), modified_ms });
            }
        }
        Ok(())
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

impl Storage for Folder {
    fn put(&self, group: &str, file: &str, bytes: &[u8]) -> Result<(), String> {
        let folder = self.0.join(group);
        let (path, part) = (folder.join(file), folder.join(format!("{file}.part")));
        let written = self
            .create_group(&folder)
            .and_then(|()| write_synced(&part, bytes))
            .and_then(|()| fs::rename(&part, &path))
            .and_then(|()| sync_folder(&folder));
        written.map_err(|error| {
            let _ = fs::remove_file(&part);
            failure(&path, "written", &error)
        })
    }

    fn get(&self, group: &str, file: &str, most_bytes: u64) -> Result<Option<Vec<u8>>, String> {
        let (path, mut bytes) = (self.0.join(group).join(file), Vec::new());
        let read = File::open(&path).and_then(|file| file.take(most_bytes + 1).read_to_end(&mut bytes));
        Ok(unless_missing(read).map_err(|error| failure(&path, "read", &error))?.map(|_| bytes))
    }

    fn list(&self, group: Option<&str>, visit: &mut dyn FnMut(Listed)) -> Result<(), String> {
        if let Some(group) = group {
            let listed = unless_missing(self.list_group(group, visit));
            return listed.map(drop).map_err(|error| failure(&self.0.join(group), "read", &error));
        }
        let unreadable = |error| failure(&self.0, "read", &error);
        for entry in fs::read_dir(&self.0).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            // The root of a volume has `lost+found`, which only root may read.
            let name = entry
                .file_name()
                .into_string()
                .ok()
                .filter(|name| name.starts_with(|c: char| c.is_ascii_digit()));
            let Some(name) = name else { continue };
            // A backup that cannot be examined must not look absent.
            if unless_missing(fs::metadata(entry.path())).map_err(unreadable)?.is_some_and(|it| it.is_dir()) {
                self.list(Some(&name), visit)?;
            }
        }
        Ok(())
    }

    fn delete(&self, group: &str, file: &str) -> Result<(), String> {
        let folder = self.0.join(group);
        let path = folder.join(file);
        let removed = fs::remove_file(&path).and_then(|()| sync_folder(&folder));
        unless_missing(removed).map_err(|error| failure(&path, "removed", &error))?;
        // This succeeds with the last file.
        let _ = fs::remove_dir(&folder);
        Ok(())
    }
}

fn failure(path: &Path, verb: &str, error: &io::Error) -> String {
    let advice = match error.kind() {
        ErrorKind::PermissionDenied => {
            ". One user must own the whole location: run the command as that user, or use chown -R"
        }
        _ => "",
    };
    format!("{} cannot be {verb}: {error}{advice}", path.display())
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a folder and its parents, so that they outlast a power failure.
fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
    if !parent.exists() && parent != path {
        create_folder(parent)?;
    }
    DirBuilder::new().mode(0o700).recursive(true).create(path)?;
    sync_folder(parent)
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().mode(0o600).write(true).create(true).truncate(true).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path).and_then(|folder| folder.sync_all()) {
        // Some network file systems cannot sync a folder.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}
