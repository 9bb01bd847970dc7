//! What the proofs of a link cover, and the frame with which an open link proves the secrets of a rotation.

use super::{
    envelope,
    handshake::{Hello, MAC_BYTES, Side, signed_bytes},
};
use crate::limits::FRAME_BYTES;
use alloc::vec::Vec;

/// Bytes of the keying material that is exported from TLS (RFC 9266).
pub const EXPORTER_BYTES: usize = 32;
/// The kind of the frame with [`SecretProofs`].
pub(super) const KIND: u8 = 0xE0;
/// Where the digit of the version is in the label of a MAC.
const LABEL_VERSION_AT: usize = "clockwise peer ".len();

/// What all MACs of one connection cover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transcript {
    /// The hello of the server that opened the connection.
    pub dialer: Hello,
    /// The hello of the server that accepted it.
    pub acceptor: Hello,
    /// The keying material of TLS; `None` in plain text. A relay that ends TLS has another one at each side.
    pub exporter: Option<[u8; EXPORTER_BYTES]>,
}

impl Transcript {
    /// The bytes that a side signs: [`signed_bytes`], inside TLS with version 2 in the label and the exporter at the end.
    pub fn signed_bytes(&self, side: Side) -> Vec<u8> {
        let mut out = signed_bytes(side, &self.dialer, &self.acceptor);
        if let Some(exporter) = &self.exporter {
            out[LABEL_VERSION_AT] = b'2';
            out.extend_from_slice(exporter);
        }
        out
    }
}

/// One MAC for each secret that the sender has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SecretProofs {
    /// With its main secret.
    pub main: [u8; MAC_BYTES],
    /// With its extra secret.
    pub extra: Option<[u8; MAC_BYTES]>,
}

impl SecretProofs {
    /// The one or two MACs.
    pub fn iter(&self) -> impl Iterator<Item = &[u8; MAC_BYTES]> {
        core::iter::once(&self.main).chain(&self.extra)
    }

    /// Appends the frame.
    pub fn encode(&self, cluster_tag: u64, out: &mut Vec<u8>) {
        let start = envelope::open(out, KIND);
        out.extend_from_slice(&cluster_tag.to_le_bytes());
        self.iter().for_each(|mac| out.extend_from_slice(mac));
        envelope::close(out, start, FRAME_BYTES).expect("two MACs fit into a frame");
    }

    #[cold]
    pub(super) fn decode(content: &[u8]) -> Option<SecretProofs> {
        match content.get(size_of::<u64>()..)?.as_chunks() {
            (&[main], []) => Some(SecretProofs { main, extra: None }),
            (&[main, extra], []) => Some(SecretProofs { main, extra: Some(extra) }),
            _ => None,
        }
    }
}
