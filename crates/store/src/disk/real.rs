//! A data folder on a real disk. It holds an exclusive lock on the folder for as long as it exists, so that two servers
//! never share one. Only the user of the process can read what it creates. It never retries a failed sync.

use super::{Disk, DiskFile, Space};
use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError},
    io,
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};
#[cfg(target_os = "linux")]
use std::{
    os::fd::AsFd,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// The file that is locked.
const LOCK: &str = "LOCK";

/// Only the user of the process has access to files and folders.
const FILE_MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;

/// A data folder on a real disk.
#[derive(Debug)]
pub struct RealDisk {
    folder: PathBuf,
    read_only: bool,
    _lock: Option<File>,
}

impl RealDisk {
    /// Opens the folder, creating it if necessary, and locks it. If another process or another value has the lock, the
    /// error has the kind `ResourceBusy` and says so.
    pub fn open(folder: &Path) -> io::Result<RealDisk> {
        make(folder)?;
        let mut lock = OpenOptions::new();
        let lock = lock.create(true).truncate(false).write(true).mode(FILE_MODE).open(folder.join(LOCK))?;
        match lock.try_lock() {
            Ok(()) => Ok(RealDisk { folder: folder.to_path_buf(), read_only: false, _lock: Some(lock) }),
            Err(TryLockError::WouldBlock) => Err(in_use(folder)),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Opens an existing folder for reading only. Nothing can be changed through this value, not even by locking: the
    /// lock is taken only if its file exists. Errors are those of [`RealDisk::open`].
    pub fn open_to_read(folder: &Path) -> io::Result<RealDisk> {
        if !fs::metadata(folder)?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let lock = match File::open(folder.join(LOCK)) {
            Ok(lock) => Some(lock),
            // The folder was never served, or is a copy without the file. Then no server can hold the lock.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        // A shared lock works on every file system for a file that is open for reading only.
        match lock.as_ref().map_or(Ok(()), File::try_lock_shared) {
            Ok(()) => Ok(RealDisk { folder: folder.to_path_buf(), read_only: true, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(in_use(folder)),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Removes the access that other users have to the folder and everything in it, where it belongs to this process's user.
    /// Folders of earlier versions allow such access. Returns whether there was any.
    pub fn make_private(&self) -> io::Result<bool> {
        // Files that the system or a storage server has put into the folder are left alone,
        // and the folder itself may be a volume that belongs to another user.
        let mut any = close(&self.folder).unwrap_or(false);
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name();
            if name != "lost+found" && !name.as_encoded_bytes().starts_with(b".") {
                any |= close_all(&entry.path())?;
            }
        }
        Ok(any)
    }

    fn unless_read_only(&self) -> io::Result<()> {
        if self.read_only { Err(io::ErrorKind::ReadOnlyFilesystem.into()) } else { Ok(()) }
    }

    fn at(&self, path: &str) -> PathBuf {
        if path.is_empty() { self.folder.clone() } else { self.folder.join(path) }
    }
}

/// Creates the folder for its own user only and makes its name durable, unless it exists. Folders above it get the default permissions.
fn make(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let above = folder.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    fs::create_dir_all(above)?;
    DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(folder)?;
    match File::open(above).and_then(|above| above.sync_all()) {
        // The folder above may allow passing through, but not opening. Then it cannot be synced.
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
        _ => Ok(()),
    }
}

fn close_all(path: &Path) -> io::Result<bool> {
    let mut any = close(path)?;
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            any |= close_all(&entry?.path())?;
        }
    }
    Ok(any)
}

/// Removes the access of other users to one file or folder.
fn close(path: &Path) -> io::Result<bool> {
    let found = fs::symlink_metadata(path)?;
    let is_open = !found.is_symlink() && found.permissions().mode() & 0o077 != 0;
    if is_open {
        let mode = if found.is_dir() { FOLDER_MODE } else { FILE_MODE };
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    Ok(is_open)
}

fn in_use(folder: &Path) -> io::Error {
    let what = format!("the data folder {} is in use by another server", folder.display());
    io::Error::new(io::ErrorKind::ResourceBusy, what)
}

impl Disk for RealDisk {
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.unless_read_only()?;
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create_new(true).mode(FILE_MODE).open(self.at(path))?;
        Ok(Box::new(RealFile::new(file)))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(!self.read_only).open(self.at(path))?;
        Ok(Box::new(RealFile::new(file)))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.at(dir))? {
            // A name that is not UTF-8 was not created here.
            if let Ok(name) = entry?.file_name().into_string()
                && !(dir.is_empty() && name == LOCK)
            {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.unless_read_only()?;
        DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(self.at(path))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.unless_read_only()?;
        fs::rename(self.at(from), self.at(to))
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        self.unless_read_only()?;
        fs::hard_link(self.at(from), self.at(to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.unless_read_only()?;
        fs::remove_file(self.at(path))
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.unless_read_only()?;
        fs::remove_dir(self.at(path))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        File::open(self.at(dir))?.sync_all()
    }

    fn space(&self) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(&self.folder)?;
        Ok(Space {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            available_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }
}

/// On other systems than Linux it gives no advice, reserves no space, and leaves every read to a thread that may wait.
struct RealFile {
    file: File,
    /// The kernel or the file system has refused a read that must not wait.
    #[cfg(target_os = "linux")]
    lacks_nowait: AtomicBool,
}

impl RealFile {
    #[cfg(not(target_os = "linux"))]
    fn new(file: File) -> RealFile {
        RealFile { file }
    }

    #[cfg(target_os = "linux")]
    fn new(file: File) -> RealFile {
        // The engine knows what it reads next: large pieces for merges and scans, single blocks anywhere for lookups.
        // If the system read ahead by guessing, each cold lookup would cost several blocks. Failure does no harm.
        let _only_advice = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::Random);
        // A read that updates the access time may wait for the file system's journal. Only the file's owner may turn that off.
        let _only_for_owners = rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::NOATIME);
        RealFile { file, lacks_nowait: AtomicBool::new(false) }
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match self.file.read_at(&mut buffer[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    #[cfg(target_os = "linux")]
    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> bool {
        use rustix::io::{Errno, ReadWriteFlags};
        if self.lacks_nowait.load(Relaxed) {
            return false;
        }
        let length = buffer.len();
        match rustix::io::preadv2(
            &self.file,
            &mut [io::IoSliceMut::new(buffer)],
            offset,
            ReadWriteFlags::NOWAIT,
        ) {
            Ok(read) => read == length,
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => {
                self.lacks_nowait.store(true, Relaxed);
                false
            }
            Err(_) => false,
        }
    }

    #[cfg(target_os = "linux")]
    fn is_cached(&self, length: usize, offset: u64) -> Option<bool> {
        if self.lacks_nowait.load(Relaxed) {
            return None;
        }
        clockwise_kernel::is_in_page_cache(self.file.as_fd(), offset, length).ok()
    }

    #[cfg(target_os = "linux")]
    fn descriptor(&self) -> Option<std::os::fd::BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }

    #[cfg(target_os = "linux")]
    fn will_read(&self, length: usize, offset: u64) {
        let length = std::num::NonZeroU64::new(length as u64);
        let _only_advice = rustix::fs::fadvise(&self.file, offset, length, rustix::fs::Advice::WillNeed);
    }

    #[cfg(target_os = "linux")]
    fn drop_cached(&self) {
        let _only_advice = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn is_unlinked(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    #[cfg(target_os = "linux")]
    fn reserve(&self, length: u64) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        loop {
            match fallocate(&self.file, FallocateFlags::empty(), 0, length).map_err(io::Error::from) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        // On macOS the standard library uses `F_FULLFSYNC` here and in `sync_all`: `fsync` would leave the data in the drive's cache.
        self.file.sync_data()
    }
}
