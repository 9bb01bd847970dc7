//! Decodes a payload while it arrives, so that a collection of any size needs little memory.

use super::{
    FOOTER_BYTES, HASH, LIST, PayloadError, SET, SORTED_SET, crc64::extend, input::Input, is_stream,
    put_length, read, stream_read::StreamDecoder,
};
use crate::limits::WHOLE_BYTES;
use alloc::{boxed::Box, vec, vec::Vec};
use clockwise_core::{changes::change::Entry, limits::VALUE_BYTES};
use clockwise_wire::limits::PAYLOAD_BYTES;

const QUICKLIST: u8 = 14;
const QUICKLIST_2: u8 = 18;
/// A part is decoded when this much has arrived. Compressed strings may grow 88 times.
const PART_BYTES: usize = 32 * 1024;

/// Cuts a payload between its elements. Redis uses the encodings that cannot be cut only for small collections.
#[derive(Debug, Default)]
pub struct PayloadCutter {
    unread: Vec<u8>,
    /// The checksum of the bytes before `unread`.
    crc: u64,
    /// After the first cut: the type byte, and how many elements are left.
    head: Option<(u8, usize)>,
    /// After the first cut of a stream, whose elements are its nodes.
    stream: Option<Box<StreamDecoder>>,
}

impl PayloadCutter {
    /// Takes the next bytes, and may return leading items. Whether two parts have the same field or member is not checked.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Option<Entry>, PayloadError> {
        self.unread.extend_from_slice(bytes);
        if self.unread.len() < PART_BYTES {
            return Ok(None);
        }
        let mut input = Input::new(&self.unread);
        let (type_byte, left) = match (self.head, self.unread[0]) {
            (Some(head), _) => head,
            (_, LIST | SET | HASH | SORTED_SET | QUICKLIST | QUICKLIST_2) => (input.byte()?, input.length()?),
            (_, first) if is_stream(first) => (input.byte()?, input.length()?),
            _ if self.unread.len() > PAYLOAD_BYTES => return Err(PayloadError::TooLarge),
            (_, super::STRING) => return Ok(None),
            (_, other) => return read::check_type(other).map(|()| None),
        };
        let start = self.unread.len() - input.left();
        let (mut count, mut end) = (0, start);
        // The last element stays for `finish`.
        while count + 1 < left && skip_element(type_byte, &mut input).is_ok() {
            (count, end) = (count + 1, self.unread.len() - input.left());
        }
        // The groups of a stream follow its last node.
        if is_stream(type_byte) && left <= 1 {
            return if self.unread.len() > PAYLOAD_BYTES { Err(PayloadError::TooLarge) } else { Ok(None) };
        }
        if count == 0 {
            return if self.unread.len() > 3 * VALUE_BYTES {
                Err(PayloadError::StringTooLong)
            } else {
                Ok(None)
            };
        }
        let part = if is_stream(type_byte) {
            let stream = self.stream.get_or_insert_with(|| StreamDecoder::new(type_byte, WHOLE_BYTES).into());
            stream.nodes(count, &mut Input::new(&self.unread[start..end]))?;
            Some(stream.builder.take_part()).filter(|part| !part.is_empty()).map(|part| part.into_entry(None))
        } else {
            Some(decode_elements(type_byte, count, &self.unread[start..end])?)
        };
        (self.crc, self.head) = (extend(self.crc, &self.unread[..end]), Some((type_byte, left - count)));
        self.unread.drain(..end);
        Ok(part)
    }

    /// Checks the checksum, and returns the last items or the whole value.
    pub fn finish(self) -> Result<Entry, PayloadError> {
        let Some((type_byte, left)) = self.head else { return super::decode(&self.unread) };
        let end = self.unread.len().checked_sub(FOOTER_BYTES).ok_or(PayloadError::Checksum)?;
        match self.unread.split_last_chunk() {
            Some((signed, sum)) if *sum == extend(self.crc, signed).to_le_bytes() => match self.stream {
                Some(stream) => Ok(stream.finish(left, Input::new(&self.unread[..end]))?.into_entry(None)),
                None => decode_elements(type_byte, left, &self.unread[..end]),
            },
            _ => Err(PayloadError::Checksum),
        }
    }
}

fn decode_elements(type_byte: u8, count: usize, elements: &[u8]) -> Result<Entry, PayloadError> {
    let mut value = vec![type_byte];
    put_length(&mut value, count);
    value.extend_from_slice(elements);
    read::value(&value, WHOLE_BYTES)
}

fn skip_element(type_byte: u8, input: &mut Input<'_>) -> Result<(), PayloadError> {
    if type_byte == QUICKLIST_2 {
        input.length()?;
    }
    for _ in 0..1 + usize::from(type_byte == HASH || is_stream(type_byte)) {
        input.skip_string()?;
    }
    input.take(if type_byte == SORTED_SET { size_of::<f64>() } else { 0 }).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::{Collection, Item, ValueType};

    fn cut(payload: &[u8]) -> Result<Vec<Collection>, PayloadError> {
        let (mut cutter, mut parts) = (PayloadCutter::default(), Vec::new());
        for piece in payload.chunks(9_973) {
            parts.extend(cutter.push(piece)?);
        }
        parts.push(cutter.finish()?);
        Ok(parts.iter().filter_map(Collection::of).collect())
    }

    #[test]
    fn the_parts_have_all_items_and_the_checksum_covers_them() {
        let names = Vec::from_iter((0..1_000).map(|at| alloc::format!("{at:0400}")));
        for kind in &ValueType::ALL[1..5] {
            let all =
                Collection::pack(*kind, names.iter().map(|name| Item::member(name.as_bytes()))).unwrap();
            let mut payload = crate::rdb::encode_collection(&all);
            let parts = cut(&payload).unwrap();
            assert!(parts.len() >= 3 && Collection::concat(&parts) == Some(all));
            assert_eq!(cut(&payload[..300_000]), Err(PayloadError::Checksum));
            payload[100] = b'x';
            assert_eq!(cut(&payload), Err(PayloadError::Checksum));
        }
    }
}
