//! The one message by which servers compare and spread their copies of the policy.

use crate::document::PolicyVersion;
use bytes::{Buf, BufMut, Bytes};

/// The first byte of a message.
const FORMAT: u8 = 1;

/// What a server tells a peer about its copy. The same message asks, answers, and carries the document.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct PolicyMessage {
    /// The version of the sender's copy.
    pub version: PolicyVersion,
    /// The sender has checked its copy since its start and since its last stall.
    pub is_current: bool,
    /// The sender's copy is on its disk.
    pub is_stored: bool,
    /// The sender wants the document in the answer, if the receiver's version is higher.
    pub wants_document: bool,
    /// Not 0: the sender wants an answer that repeats this number.
    pub asks: u64,
    /// Not 0: the number of the question that this message answers.
    pub answers: u64,
    /// The sender's document, or nothing.
    pub document: Bytes,
}

/// Leaves out the document, which holds hashes of passwords.
impl std::fmt::Debug for PolicyMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PolicyMessage").field("version", &self.version).finish_non_exhaustive()
    }
}

impl PolicyMessage {
    /// The bytes, as `docs/internals/formats/policy.md` describes them.
    pub fn encode(&self) -> Bytes {
        let flags =
            u8::from(self.is_current) | u8::from(self.is_stored) << 1 | u8::from(self.wants_document) << 2;
        let mut bytes = vec![FORMAT, flags];
        self.version.put(&mut bytes);
        bytes.put_u64_le(self.asks);
        bytes.put_u64_le(self.answers);
        bytes.extend_from_slice(&self.document);
        bytes.into()
    }

    /// Reads a message. Unknown flags are ignored. `None`: too short, or of another format.
    pub fn decode(mut bytes: Bytes) -> Option<PolicyMessage> {
        bytes.try_get_u8().ok().filter(|format| *format == FORMAT)?;
        let flags = bytes.try_get_u8().ok()?;
        Some(PolicyMessage {
            is_current: flags & 1 != 0,
            is_stored: flags & 2 != 0,
            wants_document: flags & 4 != 0,
            version: PolicyVersion::get(&mut bytes)?,
            asks: bytes.try_get_u64_le().ok()?,
            answers: bytes.try_get_u64_le().ok()?,
            document: bytes,
        })
    }
}
