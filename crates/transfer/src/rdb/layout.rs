//! Where the value of each type ends. A file has no length before a value, so one that is left out must be walked too.

use super::input::{Parsed, RdbInput, damaged};

/// Passes some bytes of a value.
pub(super) type Walk = fn(&mut RdbInput<'_>) -> Parsed;

/// How a value follows its key.
#[derive(Clone, Copy)]
pub(super) enum ValueLayout {
    String,
    /// A count, then each element or node. It can be decoded in parts.
    Counted(Walk),
    /// It can only be decoded whole.
    Whole(Walk),
    /// Counted nodes, then [the rest](pass_stream_state).
    Stream,
    /// The values of a hash whose fields are in a template: in one listpack, or each as a string.
    Templated {
        is_packed: bool,
    },
    ExpiringFields(Walk),
    Module,
    /// Only the module itself can find the end of this value.
    OpaqueModule,
    Array,
}

impl ValueLayout {
    /// Above 21, Redis and Valkey number their types differently.
    pub(super) fn of(type_byte: u8, is_valkey: bool) -> Option<ValueLayout> {
        use ValueLayout::{Counted, ExpiringFields, Whole};
        Some(match type_byte {
            0 => ValueLayout::String,
            // Lists, sets and quicklists.
            1 | 2 | 14 => Counted(|input| input.pass_strings(1)),
            3 => Counted(pass_member_with_text_score),
            // Hashes, and sorted sets with binary scores.
            4 => Counted(|input| input.pass_strings(2)),
            5 => Counted(|input| input.pass_strings(1).and_then(|()| input.pass(8))),
            6 => ValueLayout::OpaqueModule,
            7 => ValueLayout::Module,
            // A zipmap, ziplist, intset or listpack.
            9..=13 | 16 | 17 | 20 => Whole(|input| input.pass_strings(1)),
            // A quicklist with the kind of each node.
            18 => Counted(|input| input.number().and_then(|_| input.pass_strings(1))),
            22 if is_valkey => ExpiringFields(|input| {
                input.pass_counted(|input| input.pass_strings(2).and_then(|()| input.pass(8)))
            }),
            22.. if is_valkey => return None,
            15 | 19 | 21 | 26 | 27 => ValueLayout::Stream,
            22 => ExpiringFields(pass_expiring_fields),
            23 => ExpiringFields(|input| input.pass_strings(1)),
            // The same two behind the earliest expiry. The listpack may have no expiry left.
            24 => ExpiringFields(|input| input.pass(8).and_then(|()| pass_expiring_fields(input))),
            25 => Whole(|input| input.pass(8).and_then(|()| input.pass_strings(1))),
            28 => ValueLayout::Array,
            30 | 32 => ValueLayout::Templated { is_packed: type_byte == 30 },
            _ => return None,
        })
    }
}

fn pass_member_with_text_score(input: &mut RdbInput<'_>) -> Parsed {
    input.pass_string()?;
    match input.byte()? {
        // NaN and the infinities.
        253.. => Ok(()),
        length => input.pass(length.into()),
    }
}

fn pass_expiring_fields(input: &mut RdbInput<'_>) -> Parsed {
    input.pass_counted(|input| input.number().and_then(|_| input.pass_strings(2)))
}

/// Passes the counts, ids, groups and idempotent producers of a stream. Each later type has added fields.
pub(super) fn pass_stream_state(input: &mut RdbInput<'_>, type_byte: u8) -> Parsed {
    const ID_BYTES: u64 = 16;
    const TIME_BYTES: u64 = 8;
    let pass_ids: Walk = |input| input.pass_counted(|input| input.pass(ID_BYTES));
    input.pass_numbers(if type_byte >= 19 { 8 } else { 3 })?;
    input.pass_counted(|group| {
        group.pass_string()?;
        group.pass_numbers(if type_byte >= 19 { 3 } else { 2 })?;
        group.pass_counted(|pending| {
            pending.pass(ID_BYTES + TIME_BYTES).and_then(|()| pending.pass_numbers(1))
        })?;
        group.pass_counted(|consumer| {
            consumer.pass_string()?;
            consumer.pass(if type_byte >= 21 { 2 * TIME_BYTES } else { TIME_BYTES })?;
            pass_ids(consumer)
        })?;
        if type_byte >= 27 { pass_ids(group) } else { Ok(()) }
    })?;
    if type_byte >= 26 {
        input.pass_numbers(2)?;
        input.pass_counted(|producer| {
            producer.pass_string()?;
            producer.pass_counted(|message| message.pass_string().and_then(|_| message.pass_numbers(2)))
        })?;
        input.pass_numbers(2)?;
    }
    Ok(())
}

pub(super) fn pass_array(input: &mut RdbInput<'_>) -> Parsed {
    let count = input.number()?;
    // The index of the last insertion, if there was one.
    if input.number()? != 0 {
        input.number()?;
    }
    (0..count).try_for_each(|_| match (input.number()?, input.number()?) {
        (_index, 0 | 3) => input.pass_strings(1),
        (_index, 1 | 2) => input.pass(8),
        _ => Err(damaged("an element of an array has an unknown kind")),
    })
}

/// The name of a module's type: nine characters of six bits, before ten bits of a version.
pub(super) fn module_name(input: &mut RdbInput<'_>) -> Parsed<String> {
    let (id, alphabet) = (input.number()?, base64::alphabet::URL_SAFE);
    Ok((0..9)
        .map(|at| char::from(alphabet.as_str().as_bytes()[(id >> (58 - 6 * at) & 63) as usize]))
        .collect())
}

/// Passes what a module has saved: integers, floats, doubles and strings, each behind its kind.
pub(super) fn pass_module_data(input: &mut RdbInput<'_>) -> Parsed {
    loop {
        match input.number()? {
            0 => return Ok(()),
            1 | 2 => input.pass_numbers(1)?,
            3 => input.pass(4)?,
            4 => input.pass(8)?,
            5 => input.pass_strings(1)?,
            _ => return Err(damaged("the data of a module has a field of an unknown kind")),
        }
    }
}
