//! The record `contents` of a backup: the length and the digest of each of its files. The checksums inside the files
//! show damage, but not that a whole file was replaced by one of another backup.

use bytes::Bytes;
use clockwise_core::base::varint::{Malformed, Reader, put_bytes, put_u64};
use clockwise_store::{Disk, limits::COPY_BYTES};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, io};

/// The name of the record.
pub(super) const CONTENTS: &str = "contents";
/// The folders of the storage engine.
pub(super) const ENGINE_FOLDERS: [&str; 2] = ["cells", "log"];

const VERSION: u8 = 1;

/// Length and SHA-256 of files, by their paths.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DataSummary(BTreeMap<String, (u64, [u8; 32])>);

impl DataSummary {
    /// Reads the files of the storage engine.
    pub(super) fn of_engine(disk: &dyn Disk) -> io::Result<DataSummary> {
        let mut contents = DataSummary::default();
        for dir in ENGINE_FOLDERS {
            let names = match disk.list(dir) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                names => names?,
            };
            // Temporary files are not copied, and hidden ones belong to the system.
            for name in names.iter().filter(|name| !name.ends_with(".tmp") && !name.starts_with('.')) {
                contents.add(disk, &format!("{dir}/{name}"))?;
            }
        }
        Ok(contents)
    }

    /// Reads one more file, if it exists.
    pub(super) fn add(&mut self, disk: &dyn Disk, path: &str) -> io::Result<()> {
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{path}: {error}"));
        let file = match disk.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file.map_err(named)?,
        };
        let (mut buffer, mut hash, mut length) = (vec![0; COPY_BYTES], Sha256::new(), 0);
        loop {
            let read = file.read_at(&mut buffer, length).map_err(named)?;
            if read == 0 {
                break;
            }
            hash.update(&buffer[..read]);
            length += read as u64;
        }
        self.0.insert(path.to_owned(), (length, hash.finalize().into()));
        Ok(())
    }

    /// Reads a backup that should have these contents. Returns each file that differs, and how.
    pub(super) fn compare_backup(&self, disk: &dyn Disk) -> io::Result<Vec<(String, &'static str)>> {
        let mut found = DataSummary::of_engine(disk)?;
        for name in disk.list("")?.iter().filter(|name| self.0.contains_key(*name)) {
            found.add(disk, name)?;
        }
        Ok(self.differences(&found))
    }

    /// Each file that is missing, different or extra in `found`, with the kind of difference.
    pub(super) fn differences(&self, found: &DataSummary) -> Vec<(String, &'static str)> {
        let changed = self.0.iter().filter_map(|(path, file)| match found.0.get(path) {
            None => Some((path.clone(), "the file is missing")),
            Some(other) if other != file => Some((path.clone(), "the file differs from what was copied")),
            Some(_) => None,
        });
        let added = found.0.keys().filter(|path| !self.0.contains_key(*path));
        changed.chain(added.map(|path| (path.clone(), "the file does not belong to this copy"))).collect()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_u64(&mut out, self.0.len() as u64);
        for (path, (length, digest)) in &self.0 {
            put_bytes(&mut out, path.as_bytes());
            put_u64(&mut out, *length);
            out.extend_from_slice(digest);
        }
        out
    }

    pub(super) fn decode(bytes: Bytes) -> Result<DataSummary, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        let mut contents = DataSummary::default();
        for _ in 0..reader.u64()? {
            let path = String::from_utf8(reader.bytes()?.to_vec()).map_err(|_| Malformed)?;
            contents.0.insert(path, (reader.u64()?, reader.array()?));
        }
        reader.end()?;
        Ok(contents)
    }
}

#[cfg(test)]
mod tests {
    use super::DataSummary;
    use clockwise_admin::hex::hex;
    use clockwise_store::{Disk, SimDisk};

    #[test]
    fn golden_bytes() {
        let disk = SimDisk::new(1);
        disk.create_dir("log").unwrap();
        disk.create("log/a").unwrap().write_at(b"abc", 0).unwrap();
        let contents = DataSummary::of_engine(&disk).unwrap();
        let bytes = contents.encode();
        // The digest is the example of FIPS 180-2 for "abc".
        let golden = "0101056c6f672f6103ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(hex(&bytes), golden);
        assert_eq!(DataSummary::decode(bytes.clone().into()).unwrap(), contents);
        for length in 0..bytes.len() {
            assert!(DataSummary::decode(bytes[..length].to_vec().into()).is_err(), "{length}");
        }
    }
}
