//! The handshake, in which two servers prove that they belong to the same cluster.
//!
//! ```text
//! dialer                                acceptor
//!   Hello ───────────────────────────────▶   checks version, cluster, member
//!   ◀─────────────────────────────── Hello   or Refuse
//!   Proof(MAC over both, as dialer) ──────▶   checks it, or Refuse
//!   ◀──── Welcome(MAC over both, as acceptor)
//!   checks it
//! ```
//! A side that has already met a later process of the other server sends `Outlived(MAC over both, as witness)` in place
//! of its proof or welcome. This means that the receiver runs on an old or copied data folder. The acceptor sends
//! `Outlived` only after the dialer's proof.
//!
//! `Doubted(MAC over both, as doubter)` replaces `Outlived` if the sender has not met a majority that could be a
//! running cluster: the whole cluster may have been restored from old copies. An acceptor that receives `Doubted`
//! answers with its welcome, which only proves its identity and opens no link.
//!
//! A server without a cluster answers with a hello for the cluster [`NO_CLUSTER`]. If the dialer has met a member at
//! this address before, it names that member in `Awaited`. If a new layout has the server as a member, the dialer sends
//! `Invited`, and after the acceptor's welcome the record of that layout.
//!
//! `Refuse` has the same form in all versions of the protocol, so a server of another version can be told why it gets no link.
//!
//! A server that has left the cluster gets `Left` in place of the acceptor's welcome.
//!
//! The steps are the same inside TLS, where the MACs cover more: see [`Transcript`](super::Transcript).
//!
//! Each hello contains a new nonce, so that no proof can be replayed. The side is part of the signed bytes, so that a
//! proof cannot be reflected to its author. The acceptor proves itself last, so that an unknown dialer receives nothing
//! signed. Until the link is authenticated, nothing longer than [`HANDSHAKE_BYTES`] is accepted.

use super::{
    envelope::{self, TooLarge, malformed},
    field::{Field, fields},
    parts::Fixed,
};
use crate::{
    error::WireError,
    limits::{HANDSHAKE_BYTES, REASON_BYTES, SHARDS},
};
use alloc::{string::String, vec::Vec};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    base::varint::{Malformed, Reader},
    membership::witness::Process,
    placement::layout::Addresses,
};

/// Bytes of a nonce.
pub const NONCE_BYTES: usize = 32;
/// Bytes of a message authentication code: HMAC-SHA256.
pub const MAC_BYTES: usize = 32;

// Far from the kind numbers of frames, so that a handshake step cannot be mistaken for a frame.
const HELLO: u8 = 0xF0;
const PROOF: u8 = 0xF1;
const WELCOME: u8 = 0xF2;
const REFUSE: u8 = 0xF3;
const OUTLIVED: u8 = 0xF4;
const AWAITED: u8 = 0xF5;
const DOUBTED: u8 = 0xF6;
const INVITED: u8 = 0xF7;
const LEFT: u8 = 0xF8;
const EXTRA_PROOF: u8 = 0xF9;
const USE_TLS: u8 = 0xFA;

/// The cluster in the hello of a server without a cluster.
pub const NO_CLUSTER: [u8; 16] = [0; 16];

/// The role in which a server signs the hellos.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The server that opened the connection.
    Dialer,
    /// The server that accepted the connection.
    Acceptor,
    /// The server that reports a later process of its peer.
    Witness,
    /// The server that reports that its peer's data may be outdated.
    Doubter,
    /// A dialer that expected this member at the address of a server without a cluster.
    Awaiting(MemberNumber),
    /// A dialer that makes a server without a cluster a member.
    Inviting(Invitation),
    /// The server that reports that its peer has left the cluster.
    Remaining,
    /// The dialer of an open link, which proves the secrets that it has now.
    HoldingDialer,
    /// The acceptor of an open link, which does the same.
    HoldingAcceptor,
}

/// Describes the layout record that follows an `Invited` step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Invitation {
    /// Its length in bytes.
    pub length: u32,
    /// Its SHA-256 digest.
    pub digest: [u8; 32],
}

/// A server's identity, and the parameters of the link. The protocol version is in the envelope.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// The cluster.
    pub cluster: [u8; 16],
    /// The node.
    pub node: NodeId,
    /// The node's member number, if its layout has one.
    pub member: Option<MemberNumber>,
    /// Number of shards, at least 1.
    pub shards: u16,
    /// The sender's shard for this link, below `shards`.
    pub shard: u16,
    /// The receiver's shard for this link.
    pub to_shard: u16,
    /// The server's current process.
    pub process: Process,
    /// Grows with every attempt to link the same two ends. Frames of an older session are dropped.
    pub session: u64,
    /// Random, never used twice.
    pub nonce: [u8; NONCE_BYTES],
    /// The current addresses.
    pub addresses: Addresses,
}

/// One step of the handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Handshake {
    /// The data of the sender, and a nonce for the other side to sign.
    Hello(Hello),
    /// Proves that the dialer knows the secret.
    Proof([u8; MAC_BYTES]),
    /// Proves that the acceptor knows the secret, and opens the link.
    Welcome([u8; MAC_BYTES]),
    /// No link: the sender has met a later process of the receiver. Proves that the sender knows the secret.
    Outlived([u8; MAC_BYTES]),
    /// No link yet: the sender has met a later process of the receiver, but the sender's own data may be old too.
    /// Proves that the sender knows the secret.
    Doubted([u8; MAC_BYTES]),
    /// No link: the receiver belongs to no cluster, but this member was at its address. Proves that the sender knows
    /// the secret.
    Awaited(MemberNumber, [u8; MAC_BYTES]),
    /// No link: the receiver belongs to no cluster, but a new layout has it as a member. The record of the layout follows
    /// this step. Proves that the sender knows the secret.
    Invited(Invitation, [u8; MAC_BYTES]),
    /// No link: the receiver has left the cluster. Proves that the sender knows the secret.
    Left([u8; MAC_BYTES]),
    /// The MAC of the next step, made with the sender's extra secret.
    ExtraProof([u8; MAC_BYTES]),
    /// No link in plain text: the receiver must dial again with TLS.
    UseTls,
    /// No link, with a human-readable reason: no line breaks, at most [`REASON_BYTES`].
    Refuse(String),
}

/// Appends one step, or nothing if its addresses are too long for an envelope.
pub fn encode_handshake(step: &Handshake, out: &mut Vec<u8>) -> Result<(), TooLarge> {
    let kind = match step {
        Handshake::Hello(_) => HELLO,
        Handshake::Proof(_) => PROOF,
        Handshake::Welcome(_) => WELCOME,
        Handshake::Outlived(_) => OUTLIVED,
        Handshake::Awaited(..) => AWAITED,
        Handshake::Doubted(_) => DOUBTED,
        Handshake::Invited(..) => INVITED,
        Handshake::Left(_) => LEFT,
        Handshake::ExtraProof(_) => EXTRA_PROOF,
        Handshake::UseTls => USE_TLS,
        Handshake::Refuse(_) => REFUSE,
    };
    let start = envelope::open(out, kind);
    match step {
        Handshake::Hello(hello) => Hello::put(hello, out),
        Handshake::Proof(mac)
        | Handshake::Welcome(mac)
        | Handshake::Outlived(mac)
        | Handshake::Doubted(mac)
        | Handshake::ExtraProof(mac)
        | Handshake::Left(mac) => out.extend_from_slice(mac),
        Handshake::UseTls => {}
        Handshake::Invited(Invitation { length, digest }, mac) => {
            out.extend_from_slice(mac);
            out.extend_from_slice(&length.to_le_bytes());
            out.extend_from_slice(digest);
        }
        Handshake::Awaited(member, mac) => {
            out.extend_from_slice(mac);
            MemberNumber::put(member, out);
        }
        Handshake::Refuse(reason) => put_reason(reason, out),
    }
    envelope::close(out, start, HANDSHAKE_BYTES)
}

/// Appends `Refuse` for a server that speaks another version.
pub fn encode_refusal(version: u8, reason: &str, out: &mut Vec<u8>) {
    let start = envelope::open_as(version, out, REFUSE);
    put_reason(reason, out);
    envelope::close(out, start, HANDSHAKE_BYTES).expect("a reason fits into a step");
}

fn put_reason(reason: &str, out: &mut Vec<u8>) {
    let end = (0..=reason.len().min(REASON_BYTES)).rev().find(|&at| reason.is_char_boundary(at));
    out.extend_from_slice(&reason.as_bytes()[..end.unwrap_or(0)]);
}

/// Parses the steps of the handshake. Bytes after the last step stay in the buffer.
#[derive(Clone, Copy, Debug, Default)]
pub struct HandshakeParser;

impl HandshakeParser {
    /// The version of the step at the front of `buf`, if it is not that of this server.
    pub fn other_version(&self, buf: &[u8]) -> Option<u8> {
        envelope::version(buf, HANDSHAKE_BYTES).filter(|version| *version != envelope::PEER_VERSION)
    }

    /// Removes the next complete step from the front of `buf`; `None` if more bytes are needed. After an error the link
    /// must be closed.
    pub fn next(&mut self, buf: &mut BytesMut) -> Result<Option<Handshake>, WireError> {
        let Some((kind, content)) = envelope::take(buf, HANDSHAKE_BYTES, |_| Ok(()))? else {
            return Ok(None);
        };
        decode(kind, content).map(Some).map_err(|Malformed| malformed(kind))
    }
}

fn decode(kind: u8, content: Bytes) -> Result<Handshake, Malformed> {
    let mut reader = Reader::new(content);
    let step = match kind {
        HELLO => Handshake::Hello(Hello::get(&mut reader)?),
        PROOF => Handshake::Proof(reader.array()?),
        WELCOME => Handshake::Welcome(reader.array()?),
        OUTLIVED => Handshake::Outlived(reader.array()?),
        DOUBTED => Handshake::Doubted(reader.array()?),
        LEFT => Handshake::Left(reader.array()?),
        EXTRA_PROOF => Handshake::ExtraProof(reader.array()?),
        USE_TLS => Handshake::UseTls,
        INVITED => {
            let mac = reader.array()?;
            let length = u32::from_le_bytes(reader.array()?);
            Handshake::Invited(Invitation { length, digest: reader.array()? }, mac)
        }
        AWAITED => {
            let mac = reader.array()?;
            Handshake::Awaited(MemberNumber::get(&mut reader)?, mac)
        }
        REFUSE if reader.remaining() <= REASON_BYTES => {
            let reason = reader.take(reader.remaining())?;
            let printable = |letter: char| if letter.is_control() { ' ' } else { letter };
            Handshake::Refuse(String::from_utf8_lossy(&reason).chars().map(printable).collect())
        }
        _ => return Err(Malformed),
    };
    reader.end()?;
    Ok(step)
}

/// The bytes that a side signs with the cluster's secret: a label with protocol and side, then both hellos as they were
/// sent, each after its length as a `u32`. Then the number of the member for [`Side::Awaiting`], and length and digest of the
/// record for [`Side::Inviting`].
pub fn signed_bytes(side: Side, dialer: &Hello, acceptor: &Hello) -> Vec<u8> {
    let mut out = Vec::with_capacity(512);
    out.extend_from_slice(match side {
        Side::Dialer => b"clockwise peer 1 dialer\0\0",
        Side::Acceptor => b"clockwise peer 1 acceptor",
        Side::Witness => b"clockwise peer 1 witness\0",
        Side::Doubter => b"clockwise peer 1 doubter\0",
        Side::Awaiting(_) => b"clockwise peer 1 awaiting",
        Side::Inviting(_) => b"clockwise peer 1 inviting",
        Side::Remaining => b"clockwise peer 1 member\0\0",
        Side::HoldingDialer => b"clockwise peer 1 holder d",
        Side::HoldingAcceptor => b"clockwise peer 1 holder a",
    });
    for hello in [dialer, acceptor] {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        Hello::put(hello, &mut out);
        let length = (out.len() - start - 4) as u32;
        out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    }
    match side {
        Side::Awaiting(member) => out.extend_from_slice(&member.0.to_le_bytes()),
        Side::Inviting(Invitation { length, digest }) => {
            out.extend_from_slice(&length.to_le_bytes());
            out.extend_from_slice(&digest);
        }
        _ => {}
    }
    out
}

fields! {
    Hello {
        cluster: [u8; 16],
        node: NodeId,
        nonce: [u8; NONCE_BYTES],
        session: Fixed<u64>,
        shards: Fixed<u16> where (1..=SHARDS).contains(&usize::from(shards)),
        shard: Fixed<u16> where shard < shards,
        to_shard: Fixed<u16> where usize::from(to_shard) < SHARDS,
        process: Process,
        member: Option<MemberNumber>,
        addresses: Addresses,
    }
}

fields! { Process { starts: u32, run: Fixed<u64> } }
