//! Where backups are kept: a folder, or a bucket of S3-compatible storage.
//!
//! An object's name is `group/file`. A write is atomic and durable, and a later listing shows the object.

mod folder;
mod s3;

pub use s3::S3Options;

use std::{fmt, path::Path};

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The first part of its name.
    pub group: String,
    /// The second part of its name.
    pub file: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, by the clock of the storage.
    pub modified_ms: u64,
}

/// A place for objects. It is displayed as its location. Errors name the object and the cause.
pub trait Storage: fmt::Display {
    /// Writes or replaces an object.
    fn put(&self, group: &str, file: &str, bytes: &[u8]) -> Result<(), String>;

    /// Reads an object; `None` if there is none. Of an object longer than `most_bytes`, one more byte is returned.
    fn get(&self, group: &str, file: &str, most_bytes: u64) -> Result<Option<Vec<u8>>, String>;

    /// Visits the objects of one group or of all groups, in any order.
    fn list(&self, group: Option<&str>, visit: &mut dyn FnMut(Listed)) -> Result<(), String>;

    /// Removes an object, if it is there.
    fn delete(&self, group: &str, file: &str) -> Result<(), String>;

    /// Writes an object that does not exist yet.
    fn put_new(&self, group: &str, file: &str, bytes: &[u8]) -> Result<(), String> {
        self.put(group, file, bytes)
    }

    /// Whether an object has exactly this content.
    fn has(&self, group: &str, file: &str, bytes: &[u8]) -> Result<bool, String> {
        Ok(self.get(group, file, bytes.len() as u64)?.as_deref() == Some(bytes))
    }
}

/// Opens a folder, or `s3://bucket/prefix`. Nothing is read or written yet, except files with credentials and certificates.
pub fn open(location: &str, s3: &S3Options) -> Result<Box<dyn Storage>, String> {
    const EXPECTED: &str = "name a folder on this machine, or s3://BUCKET/PREFIX";
    let first = location.split('/').next().unwrap_or_default();
    match location.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => {
            Ok(Box::new(s3::Bucket::open(rest, s3, &|name| std::env::var(name).ok())?))
        }
        // The rest is not shown: it may hold a password.
        _ if first.ends_with(':') => {
            Err(format!("`{first}//…` is no storage that Clockwise knows: {EXPECTED}"))
        }
        _ if location.is_empty() => Err(format!("the location is empty: {EXPECTED}")),
        _ => Ok(Box::new(folder::Folder::new(Path::new(location)))),
    }
}
