//! Small disks for some of the servers, which can be filled: file systems in memory, if this process may mount them.

use clockwise_store::{Disk, RealDisk};
use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Free space below which the servers refuse writes.
pub const RESERVE: &str = "32MiB";
/// Bytes that are left free on a full disk: less than the reserve, but enough to flush.
const LEFT_BYTES: u64 = 24 << 20;
/// Size of a small disk, in bytes.
const SIZE_BYTES: u64 = 384 << 20;

/// A mounted file system. Dropping it unmounts it.
#[derive(Debug)]
pub struct SmallDisk {
    at: PathBuf,
}

impl SmallDisk {
    /// Creates a folder and mounts a file system there. The error says why that is not possible.
    pub fn mount(at: &Path) -> Result<SmallDisk, String> {
        SmallDisk::mount_sized(at, SIZE_BYTES)
    }

    /// Like [`SmallDisk::mount`], with another size.
    pub fn mount_sized(at: &Path, bytes: u64) -> Result<SmallDisk, String> {
        fs::create_dir_all(at).map_err(|error| error.to_string())?;
        let output = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "clockwise-chaos"])
            .arg(at)
            .stdin(Stdio::null())
            .output()
            .map_err(|error| error.to_string())?;
        match output.status.success() {
            true => Ok(SmallDisk { at: at.to_path_buf() }),
            false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        }
    }

    /// A separate folder beside the server's files, because the server has locked its own.
    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }

    /// Fills the disk until only [`LEFT_BYTES`] are free.
    pub fn fill(&self) {
        self.fill_until(LEFT_BYTES);
    }

    /// Fills the disk until at most this many bytes are free.
    pub fn fill_until(&self, left_bytes: u64) {
        fs::create_dir_all(self.ballast()).expect("it is mounted");
        let space = RealDisk::open(&self.ballast()).expect("it is mounted");
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(self.ballast().join("zeros"))
            .expect("it is mounted");
        let chunk = vec![7; 1 << 20];
        while space.space().is_ok_and(|space| space.available_bytes > left_bytes) {
            if file.write_all(&chunk).is_err() {
                break;
            }
        }
    }

    /// The free space.
    pub fn free_bytes(&self) -> u64 {
        fs::create_dir_all(self.ballast()).expect("it is mounted");
        RealDisk::open(&self.ballast()).and_then(|disk| disk.space()).expect("it is mounted").available_bytes
    }

    /// Frees the space again.
    pub fn empty(&self) {
        let _ = fs::remove_dir_all(self.ballast());
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.at).stdin(Stdio::null()).status();
    }
}
