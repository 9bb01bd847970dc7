//! How messages are declared: each field once, with its form on the wire.
//!
//! [`fields!`] takes the fields of a struct, [`variants!`] the variants of an enum, each with its number. Both macros
//! generate the encoder and the decoder from the same list:
//!
//! ```text
//! variants! {
//!     Body {
//!         42 => AttachedAck { op: OpId, number: u64 },
//! ```
//!
//! Fields are written and read in the order of the list, not of the type. To add a field, add it to the type and to its
//! list, and raise [`PEER_VERSION`](super::PEER_VERSION).

use alloc::vec::Vec;
use clockwise_core::base::varint::{Malformed, Reader};

/// The form of a field on the wire. A type with only one form implements this trait itself (`u64`, `Stamp`). The other
/// forms are in [`parts`](super::parts), with their limits (`Key`, `List<Slot, 16>`).
pub(super) trait Field {
    /// The type of the field in memory.
    type Value;

    /// Appends the bytes.
    fn put(value: &Self::Value, out: &mut Vec<u8>);

    /// Reads what [`put`](Field::put) has written. Refuses everything over a limit.
    fn get(reader: &mut Reader) -> Result<Self::Value, Malformed>;
}

/// An enum declared with [`variants!`]. As a field, the number of the variant precedes its fields.
pub(super) trait Variants: Sized {
    /// The number of the variant.
    fn code(&self) -> u8;

    /// Appends the fields, without the number.
    fn put_fields(&self, out: &mut Vec<u8>);

    /// Reads the fields of the variant with this number.
    fn get_fields(code: u8, reader: &mut Reader) -> Result<Self, Malformed>;
}

impl<T: Variants> Field for T {
    type Value = T;

    fn put(value: &T, out: &mut Vec<u8>) {
        out.push(value.code());
        value.put_fields(out);
    }

    fn get(reader: &mut Reader) -> Result<T, Malformed> {
        let code = reader.u8()?;
        T::get_fields(code, reader)
    }
}

/// Declares a struct: `Type { field: Form, … }`. A received message is refused unless the condition after `where`
/// holds; the condition may use this field and those before it.
macro_rules! fields {
    ($type:ident { $($field:ident: $form:ty $(where $condition:expr)?),* $(,)? }) => {
        impl Field for $type {
            type Value = $type;

            fn put(value: &$type, out: &mut Vec<u8>) {
                $(<$form as Field>::put(&value.$field, out);)*
            }

            fn get(reader: &mut Reader) -> Result<$type, Malformed> {
                $(
                    let $field = <$form as Field>::get(reader)?;
                    $(if !$condition { return Err(Malformed); })?
                )*
                Ok($type { $($field),* })
            }
        }
    };
}

/// Declares an enum: `Type { number => Variant { field: Form, … }, … }`, with conditions as in [`fields!`]. A variant
/// that holds one value without a name is `Variant(name: Form)`; only the macro uses the name.
///
/// Irregular variants follow under `by hand`: `number => Variant { field, … }: put, get`. `put` takes the buffer and a
/// reference to each field; `get` returns the whole enum.
macro_rules! variants {
    (
        $type:ident {
            $($code:literal => $variant:ident
                $({ $($field:ident: $form:ty $(where $condition:expr)?),* $(,)? })?
                $(($only:ident: $only_form:ty))?
            ),* $(,)?
        }
        $(by hand {
            $($hand_code:literal => $hand:ident { $($hand_field:ident),* }: $put:ident, $get:ident),* $(,)?
        })?
    ) => {
        // An enum without any fields uses neither buffer nor reader.
        #[allow(unused_variables)]
        impl Variants for $type {
            fn code(&self) -> u8 {
                match self {
                    $($type::$variant { .. } => $code,)*
                    $($($type::$hand { .. } => $hand_code,)*)?
                }
            }

            fn put_fields(&self, out: &mut Vec<u8>) {
                match self {
                    $($type::$variant { $($($field),*)? $(0: $only)? } => {
                        $($(<$form as Field>::put($field, out);)*)?
                        $(<$only_form as Field>::put($only, out);)?
                    })*
                    $($($type::$hand { $($hand_field),* } => $put(out, $($hand_field),*),)*)?
                }
            }

            fn get_fields(code: u8, reader: &mut Reader) -> Result<$type, Malformed> {
                match code {
                    $($code => {
                        $($(
                            let $field = <$form as Field>::get(reader)?;
                            $(if !$condition { return Err(Malformed); })?
                        )*)?
                        $(let $only = <$only_form as Field>::get(reader)?;)?
                        Ok($type::$variant { $($($field),*)? $(0: $only)? })
                    })*
                    $($($hand_code => $get(reader),)*)?
                    _ => Err(Malformed),
                }
            }
        }
    };
}

pub(super) use {fields, variants};
