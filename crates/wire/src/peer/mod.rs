//! The protocol between servers: a handshake, then frames with one message or a [`batch`] of them.
//!
//! `docs/internals/formats/peer.md` describes the bytes. Both handshake steps and frames are in an [`envelope`] (length, version,
//! kind, checksum). A frame that is damaged, of another version or of another cluster closes the link. So does a
//! message that does not have the form of its kind. Keys, values and records are slices of the link's buffer.
//!
//! Messages are declared with the macros in [`field`], most of them in [`body`].
//!
//! Cryptography is not part of this module: it only determines which bytes are signed, and the caller computes the
//! MACs. The caller also chooses links and decides about order and retries.

mod batch;
mod body;
mod envelope;
mod exchange;
mod field;
mod fragments;
mod frame;
mod gossip;
mod handshake;
mod layout_log;
mod lists;
mod outcome;
mod parts;
mod proofs;
mod proposals;
mod request;
mod rounds;

pub use batch::{Batch, BatchWriter, batchable};
pub use envelope::{PEER_VERSION, TooLarge};
pub use fragments::{Reassembly, encode_fragment};
pub use frame::{Frame, FrameParser, cluster_tag, encode_frame};
pub use handshake::{
    Handshake, HandshakeParser, Hello, Invitation, MAC_BYTES, NO_CLUSTER, NONCE_BYTES, Side,
    encode_handshake, encode_refusal, signed_bytes,
};
pub use proofs::{EXPORTER_BYTES, SecretProofs, Transcript};
