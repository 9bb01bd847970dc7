//! Why a handshake ends without a link.

use bytes::Bytes;
use clockwise_core::{
    base::ids::{MemberNumber, NodeId},
    placement::layout::Addresses,
};
use clockwise_wire::peer::Handshake;
use std::{fmt, io};

/// Why there is no link.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The connection failed, or there was no answer.
    Io(io::Error),
    /// This side refuses.
    Ours(String),
    /// The other side refuses.
    Theirs(String),
    /// The other side has met a later process of this server, so this data folder is an outdated copy.
    Outlived,
    /// A different member than the expected one answers at this address.
    Another(MemberNumber),
    /// The other side belongs to no cluster.
    Vacant,
    /// This server belongs to no cluster, but a cluster expects a member at its address.
    Awaited(MemberNumber, Addresses),
    /// This server belonged to no cluster, and this record has it as a member.
    Invited(Bytes),
    /// This server has left the cluster.
    Left,
    /// The other side belongs to no cluster, and waits to be added to this one.
    New(NodeId, Addresses),
    /// The dialer has begun in plain text, and is asked to dial again with TLS.
    UseTls,
    /// The other side has dialled the same link meanwhile.
    Linked,
}

impl Refusal {
    /// The other side has sent a step that does not continue the handshake.
    pub(super) fn unexpected(step: &Handshake) -> Refusal {
        match step {
            Handshake::Refuse(why) => Refusal::Theirs(why.clone()),
            Handshake::UseTls => Refusal::UseTls,
            _ => Refusal::Ours("the steps of the handshake came in a wrong order".to_owned()),
        }
    }
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Refusal {
        Refusal::Io(error)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Io(error) => write!(f, "{error}"),
            Refusal::Ours(why) => f.write_str(why),
            Refusal::Theirs(why) => write!(f, "the other side says: {why}"),
            Refusal::Outlived => f.write_str("the other side has met a later process of this server"),
            Refusal::Another(member) => write!(f, "{member} is at this address"),
            Refusal::Vacant => f.write_str("the server there belongs to no cluster"),
            Refusal::Invited(_) => f.write_str("this server is a new member"),
            Refusal::Left => f.write_str("this server has left the cluster"),
            Refusal::New(..) => f.write_str("it belongs to no cluster yet"),
            Refusal::Linked => f.write_str("the link is there already"),
            Refusal::UseTls => f.write_str("the link must be encrypted"),
            Refusal::Awaited(member, _) => {
                write!(f, "this server belongs to no cluster, but {member} is missed here")
            }
        }
    }
}
