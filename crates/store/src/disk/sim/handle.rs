//! An open simulated file: its number, and a reference to the disk. It fails once the simulated process has died.

use super::{DiskFile, DiskState, Op, SimDisk};
use std::{io, sync::MutexGuard};

pub(super) fn boxed(disk: &SimDisk, id: u64, process: u64) -> Box<dyn DiskFile> {
    Box::new(Handle { disk: disk.clone(), id, process })
}

struct Handle {
    disk: SimDisk,
    id: u64,
    process: u64,
}

impl Handle {
    /// Counts the operation and returns the state. Fails if the file was opened before the last power loss or kill.
    fn step(&self, op: Op) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut state = self.disk.state();
        if state.process != self.process {
            return Err(io::Error::other("the file was opened before the simulated process died"));
        }
        state.step(op)?;
        Ok(state)
    }
}

fn gone() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl DiskFile for Handle {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.step(Op::Read)?;
        state.traffic.reads += 1;
        state.traffic.read_bytes += buffer.len() as u64;
        Ok(state.files.get(&self.id).ok_or_else(gone)?.read(buffer, offset))
    }

    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> bool {
        let is_cached = self.disk.state().is_cached();
        self.disk.state().reads_started += u64::from(!is_cached);
        is_cached && self.read_at(buffer, offset).is_ok_and(|read| read == buffer.len())
    }

    fn is_cached(&self, _length: usize, _offset: u64) -> Option<bool> {
        Some(self.disk.state().is_cached())
    }

    fn will_read(&self, _length: usize, _offset: u64) {
        self.disk.state().reads_started += 1;
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.step(Op::Change)?;
        let growth = state.files.get(&self.id).ok_or_else(gone)?.growth(offset + bytes.len() as u64);
        state.room_for(growth)?;
        state.files.get_mut(&self.id).ok_or_else(gone)?.write(bytes, offset);
        state.traffic.written_bytes += bytes.len() as u64;
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.step(Op::Read)?;
        Ok(state.files.get(&self.id).ok_or_else(gone)?.bytes().len() as u64)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.step(Op::Change)?;
        let growth = state.files.get(&self.id).ok_or_else(gone)?.growth(length);
        state.room_for(growth)?;
        state.files.get_mut(&self.id).ok_or_else(gone)?.set_length(length);
        Ok(())
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        // Some real disks can reserve space and some cannot. Here it depends on the file.
        if self.id.is_multiple_of(3) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let long = self.len()?;
        if long < length { self.set_len(length) } else { Ok(()) }
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.step(Op::Sync)?;
        let fails = state.sync_fails();
        let file = state.files.get_mut(&self.id).ok_or_else(gone)?;
        if fails {
            file.fail_sync();
            return Err(io::Error::other("a simulated failing sync"));
        }
        file.sync();
        Ok(())
    }
}
