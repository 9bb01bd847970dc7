//! Reads one value. A collection is decoded in parts, which go to a temporary file if they are many.

use super::{
    input::{PIECE_BYTES, Parsed, RdbInput, damaged},
    layout::{ValueLayout, Walk, module_name, pass_array, pass_module_data, pass_stream_state},
    templates::HashTemplates,
};
use crate::{
    Value,
    parts::{PartJoiner, distinct},
    skipped::SkipReason,
};
use clockwise_commands::{
    collection::Collection,
    rdb::{BareDecoder, PayloadError, template_number},
};
use clockwise_core::changes::change;

/// Elements are decoded when they have this many bytes.
const PART_BYTES: u64 = 128 * 1024;
/// Integers and the shared fields of a stream grow when they are decoded.
const DECODED_BYTES: usize = 2 * PIECE_BYTES;

/// A value, or why it is left out. `None`: it was not wanted, or has no items.
pub(super) type FileValue = Result<Option<Value>, SkipReason>;

pub(super) struct ValueReader<'r, 'a> {
    input: &'r mut RdbInput<'a>,
    type_byte: u8,
    /// `None`: the rest of the value is only passed.
    decoder: Option<BareDecoder>,
    skip_reason: Option<SkipReason>,
    leading: PartJoiner,
    last: Option<Collection>,
}

impl<'r, 'a> ValueReader<'r, 'a> {
    pub(super) fn new(input: &'r mut RdbInput<'a>, type_byte: u8, is_wanted: bool) -> Self {
        let decoder = is_wanted.then(|| BareDecoder::new(type_byte, DECODED_BYTES));
        ValueReader {
            input,
            type_byte,
            decoder,
            skip_reason: None,
            leading: PartJoiner::default(),
            last: None,
        }
    }

    pub(super) fn read(
        mut self,
        layout: ValueLayout,
        templates: &HashTemplates,
        string_bytes: usize,
    ) -> Parsed<FileValue> {
        match layout {
            ValueLayout::String if self.decoder.is_none() => self.input.pass_strings(1)?,
            ValueLayout::String => {
                let string = self.input.string_up_to(string_bytes)?;
                return Ok(string.map(|it| Some(Value::String(it))).map_err(SkipReason::ValueTooLong));
            }
            ValueLayout::Counted(walk) => self.counted(walk)?,
            ValueLayout::Whole(walk) => self.rest(walk)?,
            ValueLayout::Stream => {
                let type_byte = self.type_byte;
                self.counted(|node| node.pass_strings(2))?;
                self.rest(|input| pass_stream_state(input, type_byte))?;
            }
            ValueLayout::Templated { is_packed } => self.templated(is_packed, templates)?,
            ValueLayout::ExpiringFields(walk) => {
                return walk(self.input).map(|()| Err(SkipReason::FieldExpiry));
            }
            ValueLayout::Array => {
                return pass_array(self.input).map(|()| Err(SkipReason::Type("array".to_owned())));
            }
            ValueLayout::Module => {
                let name = module_name(self.input)?;
                return pass_module_data(self.input).map(|()| Err(SkipReason::Type(name)));
            }
            ValueLayout::OpaqueModule => {
                let name = module_name(self.input)?;
                return Err(format!(
                    "only its module can read the type {name}: load the file into a Redis, and use --from"
                ));
            }
        }
        self.finish()
    }

    fn counted(&mut self, walk: Walk) -> Parsed {
        let mut left = self.input.number()?;
        while left > 0 {
            let mut count = 0;
            self.input.begin_piece(self.decoder.is_some());
            while left > 0 && self.input.piece_bytes() < PART_BYTES {
                walk(self.input)?;
                (count, left) = (count + 1, left - 1);
            }
            self.decode(|decoder, piece| decoder.elements(count, piece))?;
        }
        Ok(())
    }

    fn rest(&mut self, walk: impl FnOnce(&mut RdbInput<'a>) -> Parsed) -> Parsed {
        self.input.begin_piece(self.decoder.is_some());
        walk(self.input)?;
        self.decode(BareDecoder::rest)
    }

    fn templated(&mut self, is_packed: bool, templates: &HashTemplates) -> Parsed {
        let named = if is_packed { None } else { Some(templates.get(self.input.number()?)?) };
        self.input.begin_piece(self.decoder.is_some());
        self.input.pass_strings(named.map_or(1, |template| template.fields))?;
        // The type before this one has the same values behind their fields.
        let mut decoder = BareDecoder::new(self.type_byte - 1, DECODED_BYTES);
        self.decode(|_, values| {
            let template = match named {
                Some(template) => template,
                None => {
                    templates.get(template_number(values, PIECE_BYTES)?).or(Err(PayloadError::Malformed))?
                }
            };
            decoder.rest(&[&template.encoded, values].concat())
        })
    }

    /// Adds the items in the present piece of the input.
    fn decode(
        &mut self,
        decode: impl FnOnce(&mut BareDecoder, &[u8]) -> Result<Option<change::Entry>, PayloadError>,
    ) -> Parsed {
        let Some(decoder) = &mut self.decoder else { return Ok(()) };
        let piece = self.input.take_piece().ok_or(PayloadError::TooLarge);
        let reason = match piece.and_then(|piece| decode(decoder, &piece)) {
            Ok(part) => {
                if let Some(before) =
                    part.as_ref().and_then(Collection::of).and_then(|it| self.last.replace(it))
                {
                    self.leading.push(before);
                }
                return Ok(());
            }
            Err(PayloadError::Malformed) => return Err(damaged("a value breaks the rules of its encoding")),
            Err(PayloadError::TooLarge) => SkipReason::PieceTooLarge(PIECE_BYTES),
            Err(PayloadError::StringTooLong) => SkipReason::ItemTooLong,
            Err(PayloadError::FieldExpiry) => SkipReason::FieldExpiry,
            Err(error) => SkipReason::Encoding(error),
        };
        (self.decoder, self.skip_reason) = (None, Some(reason));
        Ok(())
    }

    fn finish(mut self) -> Parsed<FileValue> {
        Ok(match (self.skip_reason, self.last) {
            (Some(reason), _) => Err(reason),
            (None, Some(last)) if !self.leading.is_empty() => {
                self.leading.push(last);
                let joined = self.leading.finish().expect("the parts have one type");
                Ok(Some(distinct(joined).map_err(|error| error.message)?))
            }
            (None, only) => Ok(only.map(Value::Collection)),
        })
    }
}
