//! Blocks of bytes in a temporary file. The file has no name, so it goes with the process. It is encrypted with a key that only the
//! process has, so an encrypted backup leaves no value on a disk.

use crate::{Result, err};
use bytes::Bytes;
use clockwise_admin::{hex::hex, random::os_random};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    sync::OnceLock,
};

static LACK_OF_SPACE: OnceLock<String> = OnceLock::new();

/// A warning, if this process had to keep blocks in memory.
pub(crate) fn lack_of_space() -> Option<String> {
    let why = LACK_OF_SPACE.get()?;
    Some(format!(
        "a large collection or a piped file was held in memory, because a temporary file failed: {why}. Set TMPDIR"
    ))
}

/// Blocks that are appended, and read by their numbers.
#[derive(Debug, Default)]
pub(crate) struct Spool {
    file: Option<Box<(File, LessSafeKey)>>,
    /// Where each block ends in the file.
    ends: Vec<u64>,
    /// The blocks since the file has failed. A backup in a read-only container must still succeed.
    in_memory: Vec<Bytes>,
}

impl Spool {
    pub(crate) fn len(&self) -> usize {
        self.ends.len() + self.in_memory.len()
    }

    pub(super) fn len_in_memory(&self) -> usize {
        self.in_memory.len()
    }

    pub(crate) fn push(&mut self, block: &[u8]) {
        let note = |error: io::Error| LACK_OF_SPACE.set(error.to_string());
        if !self.in_memory.is_empty() || self.write(block).map_err(note).is_err() {
            self.in_memory.push(Bytes::copy_from_slice(block));
        }
    }

    fn write(&mut self, block: &[u8]) -> io::Result<()> {
        let opened = self.file.take().map_or_else(|| create().map(Box::new), Ok)?;
        let ((file, key), start) = (&**self.file.insert(opened), self.ends.last().copied().unwrap_or(0));
        let mut sealed = Vec::with_capacity(block.len() + AES_256_GCM.tag_len());
        sealed.extend_from_slice(block);
        key.seal_in_place_append_tag(nonce(start), Aad::empty(), &mut sealed)
            .expect("a block is far below the limit of GCM");
        file.write_all_at(&sealed, start)?;
        self.ends.push(start + sealed.len() as u64);
        Ok(())
    }

    pub(crate) fn get(&self, number: usize) -> Result<Bytes> {
        let Some(((file, key), end)) = self.file.as_deref().zip(self.ends.get(number)) else {
            return Ok(self.in_memory[number - self.ends.len()].clone());
        };
        let start = self.ends[..number].last().copied().unwrap_or(0);
        let mut block = vec![0; (end - start) as usize];
        let failed = |why: &str| err!(Local, "a temporary file {why}");
        file.read_exact_at(&mut block, start).map_err(|error| failed(&format!("cannot be read: {error}")))?;
        let length = key
            .open_in_place(nonce(start), Aad::empty(), &mut block)
            .map_err(|_| failed("is damaged"))?
            .len();
        Ok(Bytes::from(block).slice(..length))
    }
}

fn create() -> io::Result<(File, LessSafeKey)> {
    let mut random = [0; 40];
    os_random(&mut random).map_err(io::Error::other)?;
    let (key, name) = random.split_at(AES_256_GCM.key_len());
    let open = |folder: &Path| {
        let path = folder.join(format!("clockwise-{}", hex(name)));
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        fs::remove_file(path).map(|()| file)
    };
    let file = match std::env::var_os("TMPDIR") {
        Some(folder) => open(folder.as_ref()),
        // `/tmp` is often in memory.
        None => open("/var/tmp".as_ref()).or_else(|_| open("/tmp".as_ref())),
    };
    Ok((file?, LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has the right length"))))
}

fn nonce(offset: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&offset.to_le_bytes());
    Nonce::assume_unique_for_key(bytes)
}
