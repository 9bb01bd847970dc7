//! Members, layouts and servers for tests.

use crate::{
    error::Result,
    view::{Identified, ServerAddresses},
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{LayoutSpec, Member},
    records::version::{DigestKey, TokenKey},
};

pub(crate) fn addresses(number: u32) -> ServerAddresses {
    let at = |base: u32| format!("127.0.0.1:{}", base + number);
    ServerAddresses { peer: at(9000), cluster: at(7000), plain: at(6000), http: at(8000) }
}

pub(crate) fn member(number: u32) -> Member {
    let seed = (u64::from(number) * 77).to_le_bytes();
    identified(number).to_member(MemberNumber(number), NodeId([number as u8; 20]), seed, 1)
}

pub(crate) fn spec(members: u32, replicas: u8) -> LayoutSpec {
    LayoutSpec {
        cluster: [1; 16],
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([2; 16]),
        digest_key: DigestKey([3; 16]),
        members: (1..=members).map(member).collect(),
    }
}

/// A server that belongs to no cluster.
pub(crate) fn identified(number: u32) -> Identified {
    Identified {
        node: NodeId([number as u8; 20]).to_string(),
        addresses: addresses(number),
        dc: "dc1".to_owned(),
        rack: "rack1".to_owned(),
        weight: 1,
        ..Identified::default()
    }
}

/// Replaces random numbers: every call gives other bytes.
pub(crate) fn counting() -> impl FnMut(&mut [u8]) -> Result<()> {
    let mut next = 0u8;
    move |bytes| {
        for byte in bytes {
            next = next.wrapping_add(1);
            *byte = next;
        }
        Ok(())
    }
}
