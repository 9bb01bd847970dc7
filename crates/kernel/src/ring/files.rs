//! Reads parts of files through io_uring, while the caller does other work.
//!
//! A read outlasts its system call, so the buffers belong to this module. One that the kernel may still write to is never freed.
#![expect(unsafe_code, reason = "the kernel gets the addresses of buffers")]

use io_uring::{IoUring, opcode, types::Fd};
use std::{
    io,
    mem::ManuallyDrop,
    os::fd::{AsRawFd, BorrowedFd, RawFd},
};

/// Reads in flight, each with a token of the caller. The file descriptor of this value is readable while a read has completed.
pub struct FileReads<T> {
    ring: IoUring,
    /// By the user data of the read.
    running: Vec<Option<(T, ManuallyDrop<Vec<u8>>)>>,
    /// The free places of `running`, each with a buffer of zeros.
    free: Vec<(usize, Vec<u8>)>,
    /// How many reads were pushed since the last submission.
    pushed: usize,
}

impl<T> FileReads<T> {
    /// A ring for `most` reads at a time. Fails before Linux 5.19, and where io_uring is forbidden.
    pub fn new(most: usize) -> io::Result<FileReads<T>> {
        let entries = u32::try_from(most).map_err(io::Error::other)?;
        let ring = IoUring::builder().setup_submit_all().setup_coop_taskrun().dontfork().build(entries)?;
        let (running, free) = (0..most).map(|at| (None, (at, Vec::new()))).unzip();
        Ok(FileReads { ring, running, free, pushed: 0 })
    }

    /// Queues a read. `part` returns the file, the offset and the length. The token comes back if there is no part or no room.
    pub fn push(
        &mut self,
        token: T,
        part: impl FnOnce(&T) -> Option<(BorrowedFd<'_>, u64, usize)>,
    ) -> Result<(), T> {
        let Some((file, offset, length)) = part(&token) else { return Err(token) };
        let Ok(length) = u32::try_from(length) else { return Err(token) };
        let Some((at, mut buffer)) = self.free.pop() else { return Err(token) };
        buffer.resize(length as usize, 0);
        let file = Fd(file.as_raw_fd());
        let (_, buffer) = self.running[at].insert((token, ManuallyDrop::new(buffer)));
        let read = opcode::Read::new(file, buffer.as_mut_ptr(), length).offset(offset).build();
        // SAFETY: the buffer is neither used nor freed before the read's completion has arrived.
        unsafe { self.ring.submission().push(&read.user_data(at as u64)) }
            .expect("the queue has room for all reads");
        self.pushed += 1;
        Ok(())
    }

    /// Starts the queued reads. An error has the tokens of all reads that have not completed, and no read is accepted afterwards.
    pub fn submit(&mut self) -> Result<(), (io::Error, Vec<T>)> {
        let pushed = std::mem::take(&mut self.pushed);
        let error = match if pushed == 0 { Ok(0) } else { self.ring.submit() } {
            Ok(started) if started == pushed => return Ok(()),
            Ok(_) => io::ErrorKind::OutOfMemory.into(),
            Err(error) => error,
        };
        self.free.clear();
        Err((error, self.running.drain(..).flatten().map(|(token, _)| token).collect()))
    }

    /// Passes a completed read to `take`, if there is one. A read that has failed has fewer bytes than were asked for.
    pub fn complete<R>(&mut self, take: impl FnOnce(T, &[u8]) -> R) -> Option<R> {
        let completion = self.ring.completion().next()?;
        let at = completion.user_data() as usize;
        let (token, buffer) = self.running.get_mut(at)?.take()?;
        let mut buffer = ManuallyDrop::into_inner(buffer);
        let result = take(token, &buffer[..usize::try_from(completion.result()).unwrap_or(0)]);
        // The bytes may be secret, and the buffer may stay unused for long.
        buffer.fill(0);
        self.free.push((at, buffer));
        Some(result)
    }
}

impl<T> AsRawFd for FileReads<T> {
    fn as_raw_fd(&self) -> RawFd {
        self.ring.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, fs::File, io::Write, os::fd::AsFd};

    #[test]
    fn each_token_gets_its_bytes_and_reads_have_a_limit() {
        let reads = FileReads::<(&File, u64)>::new(3);
        let Ok(reads) = reads.inspect_err(|error| drop(writeln!(io::stderr(), "SKIPPED io_uring: {error}")))
        else {
            return;
        };
        let path = std::env::temp_dir().join(format!("clockwise-reads-{}", std::process::id()));
        fs::write(&path, "0123456789").unwrap();
        let (file, unreadable) =
            (File::open(&path).unwrap(), File::options().write(true).open(&path).unwrap());
        fs::remove_file(&path).unwrap();
        let mut reads = reads;
        for _ in 0..2 {
            let pushed = [(&file, 1), (&unreadable, 2), (&file, 8), (&file, 9)]
                .map(|token| reads.push(token, |(file, offset)| Some((file.as_fd(), *offset, 4))).is_ok());
            assert_eq!(pushed, [true, true, true, false]);
            reads.submit().unwrap();
            reads.ring.submit_and_wait(3).unwrap();
            let mut found = Vec::from_iter(std::iter::from_fn(|| {
                reads.complete(|token, bytes| (token.1, bytes.to_vec()))
            }));
            found.sort();
            assert_eq!(found, [(1, b"1234".to_vec()), (2, Vec::new()), (8, b"89".to_vec())]);
        }
    }
}
