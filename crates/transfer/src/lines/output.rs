//! Buffers the lines of an export so that an interrupted one ends within a line. Otherwise it would look like a smaller export.

use std::io::{self, Write};

/// A pipe takes this many bytes whole or not at all, even if the writer is killed.
const PIPE_BUF_BYTES: usize = 4_096;

/// Only `flush` lets the output end with a whole line. `W` must not buffer.
#[derive(Debug)]
pub struct LineOutput<W: Write> {
    output: W,
    buffer: Vec<u8>,
}

impl<W: Write> LineOutput<W> {
    /// Nothing is written yet.
    pub fn new(output: W) -> LineOutput<W> {
        LineOutput { output, buffer: Vec::with_capacity(PIPE_BUF_BYTES) }
    }

    fn send_unfinished(&mut self) -> io::Result<()> {
        let sent = self.buffer.strip_suffix(b"\n").unwrap_or(&self.buffer);
        let sent = sent.strip_suffix(b"}").unwrap_or(sent).len();
        self.output.write_all(self.buffer.drain(..sent).as_slice())
    }
}

impl<W: Write> Write for LineOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PIPE_BUF_BYTES {
            self.send_unfinished()?;
        }
        let count = bytes.len().min(PIPE_BUF_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.write_all(self.buffer.drain(..).as_slice())
    }
}

impl<W: Write> Drop for LineOutput<W> {
    fn drop(&mut self) {
        // The reader of a short export learns of the failure too.
        let _ = self.send_unfinished();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lines::{LineReader, TargetDatabase};

    #[test]
    fn only_a_finished_export_can_be_imported() {
        // Such a line has 32 bytes, so lines end where the buffer does.
        let line = b"{\"key\":\"k\",\"value\":\"012345678\"}\n";
        for (lines, is_finished) in [1, 128, 129, 300].into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let mut sent = Vec::new();
            let mut output = LineOutput::new(&mut sent);
            output.write_all(&line.repeat(lines)).unwrap();
            if is_finished {
                output.flush().unwrap();
            }
            drop(output);
            let read = LineReader::new(&sent[..], TargetDatabase::AsNamed).collect::<Result<Vec<_>, _>>();
            assert_eq!(read.ok().map(|it| it.len()), is_finished.then_some(lines));
        }
    }
}
