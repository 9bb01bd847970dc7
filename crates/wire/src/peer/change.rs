//! The encoded forms of changes and of their answers. Servers pass them on without reading them.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{Boxed, List, Prefixed},
};
use crate::{
    change::{Change, FieldAct, FieldStep, Look, Overflow, Said, Script, Tells, When},
    command::{Expiry, Span},
    limits::{ARGUMENTS, CHANGE_BYTES, CHANGES},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    limits::VALUE_BYTES,
    varint::{Malformed, Reader},
    version::RetryToken,
};
use core::marker::PhantomData;

type Value = Prefixed<VALUE_BYTES>;

/// A signed integer with all its bytes, in little-endian order.
struct Signed;

impl Field for Signed {
    type Value = i64;

    fn put(value: &i64, out: &mut Vec<u8>) {
        out.extend_from_slice(&value.to_le_bytes());
    }

    fn get(reader: &mut Reader) -> Result<i64, Malformed> {
        reader.array().map(i64::from_le_bytes)
    }
}

/// Any variant but that with this number. So a list of changes holds no further lists, whatever a message says.
struct Except<const CODE: u8, T>(PhantomData<T>);

impl<const CODE: u8, T: Variants> Field for Except<CODE, T> {
    type Value = T;

    fn put(value: &T, out: &mut Vec<u8>) {
        <T as Field>::put(value, out);
    }

    fn get(reader: &mut Reader) -> Result<T, Malformed> {
        match reader.u8()? {
            code if code == CODE => Err(Malformed),
            code => T::get_fields(code, reader),
        }
    }
}

variants! {
    Change {
        0 => Add { by: Signed },
        1 => AddDecimal { by: Value },
        2 => Append { bytes: Value },
        3 => Overwrite { offset: u32, bytes: Value },
        4 => SetBit { offset: u32, bit: bool },
        5 => Set {
            value: Value,
            expiry: Option<Expiry>,
            keeps_expiry: bool,
            only_if: Option<bool>,
            tells: Tells,
        },
        6 => Take,
        7 => Touch { expiry: Option<Expiry> },
        8 => Expire { ms: Signed, from_now: bool, only_if: Option<When> },
        9 => Persist,
        10 => Look(look: Look),
        11 => Remove,
        12 => All(changes: List<Except<12, Change>, CHANGES>),
        13 => Run(script: Script),
        14 => Since { digest: Option<u128> },
        15 => Fields(steps: List<FieldStep, CHANGES>),
        16 => Once { token: RetryToken, change: Boxed<Except<16, Change>> },
        17 => Wrong { error: Value },
    }
}

variants! {
    Look {
        0 => Value,
        1 => Presence,
        2 => Length,
        3 => Slice(span: Span),
        4 => TimeToLive { in_ms: bool, instant: bool },
        5 => Type,
    }
}

fields! { Span { start: Signed, end: Signed } }

fields! {
    FieldStep {
        offset: u32,
        width: u8 where (1..=64).contains(&width),
        signed: bool,
        act: FieldAct,
        overflow: Overflow,
    }
}

variants! {
    FieldAct {
        0 => Get,
        1 => Set(number: Signed),
        2 => Add(by: Signed),
    }
}

variants! {
    Overflow {
        0 => Wrap,
        1 => Saturate,
        2 => Fail,
    }
}

fields! {
    Script {
        text: Prefixed<CHANGE_BYTES>,
        key: Value,
        keys: u32,
        args: List<Prefixed<CHANGE_BYTES>, ARGUMENTS>,
        reads_only: bool,
    }
}

variants! {
    Expiry {
        0 => InMs(ms: u64),
        1 => AtMs(ms: u64),
    }
}

variants! {
    Tells {
        0 => Status,
        1 => Old,
        2 => Number,
        3 => Busy,
    }
}

variants! {
    When {
        0 => None,
        1 => Some,
        2 => Later,
        3 => Earlier,
        4 => EarlierOfSome,
    }
}

variants! {
    Said {
        0 => Number(number: Signed),
        1 => Bytes(bytes: Value),
        2 => Nothing,
        3 => Done,
        4 => Failed(error: Value),
        5 => Word(word: Value),
        6 => All(answers: List<Except<6, Said>, CHANGES>),
        7 => Reply(reply: Prefixed<CHANGE_BYTES>),
        8 => Changed,
    }
}

fn encode<T: Variants>(value: &T) -> Bytes {
    let mut out = Vec::new();
    <T as Field>::put(value, &mut out);
    out.into()
}

fn decode<T: Variants>(bytes: &Bytes) -> Option<T> {
    let mut reader = Reader::new(bytes.clone());
    let value = <T as Field>::get(&mut reader).ok()?;
    reader.end().ok().map(|()| value)
}

impl Change {
    /// The form in which servers pass the change on.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads the encoded form. `None`: a later version has written it, or nobody.
    pub fn decode(bytes: &Bytes) -> Option<Change> {
        decode(bytes)
    }
}

impl Said {
    /// The form in which servers pass the answer on.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads the encoded form.
    pub fn decode(bytes: &Bytes) -> Option<Said> {
        decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    /// Servers of different versions pass these bytes on. The numbers of kinds and fields never change.
    #[test]
    fn the_bytes_of_changes_are_golden() {
        let set = Change::Set {
            value: "v".into(),
            expiry: Some(Expiry::AtMs(300)),
            keeps_expiry: false,
            only_if: Some(false),
            tells: Tells::Old,
        };
        let when = Some(When::Later);
        let span = Span { start: 1, end: -1 };
        let script =
            Script { text: "x".into(), key: "k".into(), keys: 1, args: vec!["a".into()], reads_only: true };
        let changes: [(Change, &[u8]); 19] = [
            (Change::Add { by: -2 }, b"\x00\xfe\xff\xff\xff\xff\xff\xff\xff"),
            (Change::AddDecimal { by: "1.5".into() }, b"\x01\x031.5"),
            (Change::Append { bytes: "ab".into() }, b"\x02\x02ab"),
            (Change::Overwrite { offset: 200, bytes: "x".into() }, b"\x03\xc8\x01\x01x"),
            (Change::SetBit { offset: 7, bit: true }, b"\x04\x07\x01"),
            (set, b"\x05\x01v\x01\x01\xac\x02\x00\x01\x00\x01"),
            (Change::Take, b"\x06"),
            (Change::Touch { expiry: None }, b"\x07\x00"),
            (
                Change::Expire { ms: 5, from_now: true, only_if: when },
                b"\x08\x05\x00\x00\x00\x00\x00\x00\x00\x01\x01\x02",
            ),
            (Change::Persist, b"\x09"),
            (
                Change::Look(Look::Slice(span)),
                b"\x0a\x03\x01\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff",
            ),
            (Change::Look(Look::TimeToLive { in_ms: true, instant: false }), b"\x0a\x04\x01\x00"),
            (Change::Remove, b"\x0b"),
            (Change::All(vec![Change::Take, Change::Look(Look::Type)]), b"\x0c\x02\x06\x0a\x05"),
            (Change::Run(script), b"\x0d\x01x\x01k\x01\x01\x01a\x01"),
            (
                Change::Fields(vec![FieldStep {
                    offset: 9,
                    width: 8,
                    signed: true,
                    act: FieldAct::Add(1),
                    overflow: Overflow::Fail,
                }]),
                b"\x0f\x01\x09\x08\x01\x02\x01\0\0\0\0\0\0\0\x02",
            ),
            (
                Change::Once { token: RetryToken { name: 3, number: 4 }, change: Change::Take.into() },
                b"\x10\x03\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x04\x06",
            ),
            (Change::Wrong { error: "ERR".into() }, b"\x11\x03ERR"),
            (Change::Since { digest: Some(2) }, b"\x0e\x01\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
        ];
        for (change, bytes) in changes {
            assert_eq!(change.encode(), bytes, "{change:?}");
            assert_eq!(Change::decode(&Bytes::from_static(bytes)), Some(change));
        }
        let said: [(Said, &[u8]); 9] = [
            (Said::Number(1), b"\x00\x01\x00\x00\x00\x00\x00\x00\x00"),
            (Said::Bytes("ab".into()), b"\x01\x02ab"),
            (Said::Nothing, b"\x02"),
            (Said::Done, b"\x03"),
            (Said::Failed("ERR".into()), b"\x04\x03ERR"),
            (Said::Word("none".into()), b"\x05\x04none"),
            (Said::All(vec![Said::Done, Said::Nothing]), b"\x06\x02\x03\x02"),
            (Said::Reply(":1\r\n".into()), b"\x07\x04:1\r\n"),
            (Said::Changed, b"\x08"),
        ];
        for (said, bytes) in said {
            assert_eq!(said.encode(), bytes, "{said:?}");
            assert_eq!(Said::decode(&Bytes::from_static(bytes)), Some(said));
        }
        assert_eq!(Change::decode(&Bytes::from_static(b"\x0c\x01\x0c\x00")), None, "a list in a list");
    }
}
