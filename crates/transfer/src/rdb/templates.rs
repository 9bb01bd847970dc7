//! The lists of fields that hashes share in a file of Redis 8.10.

use super::input::{Parsed, RdbInput, damaged};
use std::collections::BTreeMap;

/// The memory for all templates of a file, and what each takes beside its fields.
const TEMPLATES_BYTES: usize = 64 * 1024 * 1024;
const OVERHEAD_BYTES: usize = 96;
/// Says in a payload that the fields are counted strings.
const FIELDS_AS_STRINGS: u8 = 1;

pub(super) struct HashTemplate {
    pub(super) fields: u64,
    /// The fields as they precede the values in a payload of `DUMP`.
    pub(super) encoded: Vec<u8>,
}

#[derive(Default)]
pub(super) struct HashTemplates {
    by_number: BTreeMap<u64, HashTemplate>,
    bytes: usize,
}

impl HashTemplates {
    pub(super) fn read_one(&mut self, input: &mut RdbInput<'_>) -> Parsed {
        let number = input.number()?;
        input.begin_piece(true);
        let fields = input.number()?;
        input.pass_strings(fields)?;
        let piece = input.take_piece().filter(|piece| self.bytes + piece.len() <= TEMPLATES_BYTES);
        let piece =
            piece.ok_or("the hash templates are too large: load the file into a Redis, and use --from")?;
        self.bytes += piece.len() + OVERHEAD_BYTES;
        self.by_number
            .insert(number, HashTemplate { fields, encoded: [&[FIELDS_AS_STRINGS], &piece[..]].concat() });
        Ok(())
    }

    pub(super) fn get(&self, number: u64) -> Parsed<&HashTemplate> {
        self.by_number.get(&number).ok_or_else(|| damaged("the template of a hash is missing"))
    }
}
