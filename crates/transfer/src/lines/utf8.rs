//! Text as a stream of UTF-8. A byte-order mark gives the encoding: Windows PowerShell saves the output of a program as UTF-16.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use std::io::{self, BufRead, BufReader, Read};

/// Stands for a broken character. No UTF-8 text has this byte, so the error is reported with its line.
const BROKEN: u8 = 0xFF;

/// Unlike the reader of `encoding_rs_io`, it does not turn broken characters into valid ones. Buffers must hold a few characters.
pub(crate) struct Utf8Reader<R> {
    input: BufReader<R>,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
}

impl<R: Read> Utf8Reader<R> {
    pub(super) fn new(input: R) -> Utf8Reader<R> {
        Utf8Reader::with_encoding(input, UTF_8)
    }

    /// `encoding`: that of an input without a mark.
    pub(crate) fn with_encoding(input: R, encoding: &'static Encoding) -> Utf8Reader<R> {
        Utf8Reader { input: BufReader::new(input), decoder: Some(encoding.new_decoder()) }
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let (bytes, room) = (self.input.fill_buf()?, buffer.len() - 1);
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, &mut buffer[..room], bytes.is_empty());
            if bytes.is_empty() {
                self.decoder = None;
            }
            self.input.consume(read);
            if let DecoderResult::Malformed(..) = result {
                buffer[written] = BROKEN;
                return Ok(written + 1);
            } else if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}
