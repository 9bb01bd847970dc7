//! Writes a stream of entries as lines, which other cores format.

use super::encode::write_entry;
use crate::{Entry, jobs::OrderedJobs};
use std::{
    error::Error,
    io::{self, BufWriter, Write},
    mem::take,
};

/// A job formats about this many bytes, ...
const JOB_BYTES: usize = 1024 * 1024;
/// ... of which a line takes so many besides its name and values.
const LINE_OVERHEAD_BYTES: usize = 64;

/// Writes and flushes the lines of all entries. Returns their number, and the bytes of their names and values. An error of `output`
/// is an [`io::Error`].
pub fn write_all(
    entries: &mut dyn Iterator<Item = Result<Entry, Box<dyn Error>>>,
    output: &mut dyn Write,
) -> Result<(u64, u64), Box<dyn Error>> {
    let mut lines = LineWriter { output, jobs: OrderedJobs::new(), next: Vec::new(), next_bytes: 0 };
    let (mut keys, mut bytes) = (0, 0);
    for read in entries {
        // Without the earlier lines, a pipe could end as an empty export does.
        let entry = read.inspect_err(|_| drop(lines.write_pending()))?;
        (keys, bytes) = (keys + 1, bytes + entry.bytes() as u64);
        lines.push(entry)?;
    }
    lines.write_pending()?;
    lines.output.flush()?;
    Ok((keys, bytes))
}

struct LineWriter<'a> {
    output: &'a mut dyn Write,
    /// A job returns its entries, because memory is freed fastest by the thread that has allocated it.
    jobs: OrderedJobs<(io::Result<Vec<u8>>, Vec<Entry>)>,
    next: Vec<Entry>,
    next_bytes: usize,
}

impl LineWriter<'_> {
    fn push(&mut self, entry: Entry) -> io::Result<()> {
        // The line of a large value is not held in memory.
        if entry.bytes() > 2 * JOB_BYTES {
            self.write_pending()?;
            let mut output = BufWriter::new(&mut *self.output);
            write_entry(&mut output, &entry)?;
            return output.into_inner().map(drop).map_err(io::IntoInnerError::into_error);
        }
        self.next_bytes += entry.bytes() + LINE_OVERHEAD_BYTES;
        self.next.push(entry);
        if self.next_bytes >= JOB_BYTES { self.start_job() } else { Ok(()) }
    }

    fn start_job(&mut self) -> io::Result<()> {
        while let Some((lines, _)) = self.jobs.make_room() {
            self.output.write_all(&lines?)?;
        }
        let (entries, bytes) = (take(&mut self.next), take(&mut self.next_bytes));
        let format = move || {
            let mut lines = Vec::with_capacity(bytes + bytes / 8);
            (entries.iter().try_for_each(|it| write_entry(&mut lines, it)).map(|()| lines), entries)
        };
        self.jobs.start(format).map_err(io::Error::other)
    }

    fn write_pending(&mut self) -> io::Result<()> {
        if !self.next.is_empty() {
            self.start_job()?;
        }
        while let Some((lines, _)) = self.jobs.finish_oldest() {
            self.output.write_all(&lines?)?;
        }
        Ok(())
    }
}
