//! The envelope in which an [`Op::Await`](crate::protocol::request::Op::Await) names further keys of its slot (rule R46).
//!
//! It is outside all other envelopes, and the proposer removes it before it applies the change.

use crate::base::varint::{Reader, put_bytes};
use alloc::{vec, vec::Vec};
use bytes::Bytes;

/// No change begins with this byte.
const AWAITED_CODE: u8 = 0xfd;

/// A change whose server also waits for these stored keys.
pub fn wrap(keys: &[Bytes], change: Bytes) -> Bytes {
    if keys.is_empty() {
        return change;
    }
    let mut out = vec![AWAITED_CODE];
    out.extend(u16::try_from(keys.len()).expect("the keys of a pop are limited").to_le_bytes());
    keys.iter().for_each(|key| put_bytes(&mut out, key));
    out.extend_from_slice(&change);
    out.into()
}

/// The keys and the change. `None`: the bytes have no such envelope.
pub fn open(bytes: &Bytes) -> Option<(Vec<Bytes>, Bytes)> {
    let mut input = Reader::new(bytes.clone());
    input.u8().ok().filter(|code| *code == AWAITED_CODE)?;
    let count = u16::from_le_bytes(input.array().ok()?);
    let keys = (0..count).map(|_| input.bytes().ok()).collect::<Option<_>>()?;
    (input.remaining() > 0).then(|| (keys, bytes.slice(bytes.len() - input.remaining()..)))
}
