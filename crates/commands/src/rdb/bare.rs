//! Decodes a value as an RDB file has it: apart from its type byte, and without a checksum of its own.

use super::{
    PayloadError,
    input::{Element, Input},
    is_stream,
    packed::Packing::Listpack,
    put_length, read,
    stream_read::StreamDecoder,
};
use alloc::vec::Vec;
use clockwise_core::changes::change::Entry;

/// Decodes one value, whole or in parts. A result of `None` has no items.
#[derive(Debug)]
pub struct BareDecoder {
    type_byte: u8,
    most_bytes: usize,
    stream: Option<StreamDecoder>,
}

impl BareDecoder {
    /// `most_bytes` limits each part.
    pub fn new(type_byte: u8, most_bytes: usize) -> BareDecoder {
        let stream = is_stream(type_byte).then(|| StreamDecoder::new(type_byte, most_bytes));
        BareDecoder { type_byte, most_bytes, stream }
    }

    /// The next `count` elements or nodes of an encoding that begins with their number.
    pub fn elements(&mut self, count: usize, bytes: &[u8]) -> Result<Option<Entry>, PayloadError> {
        if let Some(stream) = &mut self.stream {
            stream.nodes(count, &mut Input::new(bytes))?;
            let part = stream.builder.take_part();
            return Ok((!part.is_empty()).then(|| part.into_entry(None)));
        }
        let mut counted = Vec::new();
        put_length(&mut counted, count);
        counted.extend_from_slice(bytes);
        self.rest(&counted)
    }

    /// What follows the nodes of a stream, or all of another value.
    pub fn rest(&mut self, bytes: &[u8]) -> Result<Option<Entry>, PayloadError> {
        match self.stream.take() {
            Some(mut stream) => {
                // Redis has saved trimmed streams with a wrong length, and 7.0 and Valkey load them.
                stream.checks_length = false;
                Ok(Some(stream.finish(0, Input::new(bytes))?.into_entry(None)))
            }
            None => read::value_of_type(self.type_byte, Input::new(bytes), self.most_bytes),
        }
    }
}

/// The template of a hash whose values are the listpack in this string.
pub fn template_number(string: &[u8], most_bytes: usize) -> Result<u64, PayloadError> {
    let (listpack, mut first) = (Input::new(string).packed(most_bytes)?, None);
    Listpack.each(&listpack, |element| {
        first.get_or_insert(element);
        Ok(())
    })?;
    match first {
        Some(Element::Integer(number @ 0..)) => Ok(number as u64),
        _ => Err(PayloadError::Malformed),
    }
}
