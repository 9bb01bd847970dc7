//! The interface between the engine and files. Paths are relative to the data folder, with `/` between names; the
//! folder itself is `""`. A new name is durable only after [`Disk::sync_dir`] of its folder, the bytes and the length
//! of a file only after [`DiskFile::sync`].

use std::{io, os::fd::BorrowedFd};

mod real;
mod sim;
mod sub;

pub use real::RealDisk;
pub use sim::{DiskTraffic, Loss, SimDisk};
pub use sub::SubDisk;

/// The size and the free space of a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// Size of the file system, in bytes.
    pub total_bytes: u64,
    /// What the server may still use, in bytes.
    pub available_bytes: u64,
}

/// A folder of files.
pub trait Disk: Send + Sync {
    /// Creates a file; fails with `AlreadyExists` if the name is taken.
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Opens a file for reading and writing; fails with `NotFound` if there is none.
    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// The names in a folder, files and folders, in order.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Creates a folder; does nothing if it exists.
    fn create_dir(&self, path: &str) -> io::Result<()>;
    /// Renames a file in one step, replacing a file that had the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Creates a hard link; fails with `AlreadyExists` if the new name is taken. Both names lead to the same bytes.
    fn link(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file's name.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Removes an empty folder. The default does nothing, for disks that do not keep folders.
    fn remove_dir(&self, _path: &str) -> io::Result<()> {
        Ok(())
    }
    /// Makes the names in a folder durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// The size and the free space of the disk.
    fn space(&self) -> io::Result<Space>;
}

/// An open file. Offsets and lengths are in bytes.
#[allow(clippy::len_without_is_empty, reason = "a file's length is a question to the disk that can fail")]
pub trait DiskFile: Send + Sync {
    /// Reads at an offset; fewer bytes than asked for only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills the buffer from the system's page cache, without waiting for the disk. False if that fails for any reason. Then
    /// [`DiskFile::read_at`] has the bytes, or the error.
    fn read_cached(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }
    /// Whether [`DiskFile::read_cached`] would leave the disk alone. If the page cache lacks the bytes, that call may ask the disk
    /// for them. `None` if the system cannot tell.
    fn is_cached(&self, _length: usize, _offset: u64) -> Option<bool> {
        None
    }
    /// The descriptor of a real file, for asynchronous reads.
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
    /// Asks the disk to prefetch these bytes. Never fails. The file system may first have to read where they are.
    fn will_read(&self, _length: usize, _offset: u64) {}
    /// Asks the system to drop the synced parts of the file from its page cache. Never fails.
    fn drop_cached(&self) {}
    /// Writes all bytes at an offset, growing the file if need be.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// The file's length.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is known to have no name any more.
    fn is_unlinked(&self) -> bool {
        false
    }
    /// Truncates the file, or grows it with zeros.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Grows the file to this length with zeros and reserves space for all of it, without writing it. Fails with `Unsupported`
    /// if the disk cannot do that.
    fn reserve(&self, _length: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Makes bytes and length durable (`fdatasync`).
    fn sync(&self) -> io::Result<()>;
}

/// Fills the whole buffer, or fails with `UnexpectedEof`.
pub(crate) fn read_exact_at(file: &dyn DiskFile, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    if file.read_at(buffer, offset)? == buffer.len() {
        Ok(())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Reads a whole file of at most `cap` bytes; a longer one is `FileTooLarge`.
pub(crate) fn read_all(file: &dyn DiskFile, cap: usize) -> io::Result<Vec<u8>> {
    let length = usize::try_from(file.len()?).unwrap_or(usize::MAX);
    if length > cap {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut bytes = vec![0; length];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Removes a file; does nothing if there is none.
pub(crate) fn remove_if_there(disk: &dyn Disk, path: &str) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
