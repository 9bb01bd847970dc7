//! Small clusters for tests.

use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Addresses, Layout, LayoutSpec, Member},
    records::version::{DigestKey, TokenKey},
};

/// Member `index`, with number `index + 1` and its own token seed.
pub fn member(index: u32, weight: u16, dc: &str, rack: &str) -> Member {
    let mut node = [0; 20];
    node[..4].copy_from_slice(&index.to_be_bytes());
    Member {
        number: MemberNumber(index + 1),
        node: NodeId(node),
        token_seed: fastrand::Rng::with_seed(u64::from(index)).u64(..),
        positions: Vec::new(),
        weight,
        dc: dc.into(),
        rack: rack.into(),
        addresses: Addresses::default(),
    }
}

/// A layout of these members with epoch 1, not yet computed.
pub fn spec(members: Vec<Member>, replicas: u8) -> LayoutSpec {
    LayoutSpec {
        cluster: [7; 16],
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([1; 16]),
        digest_key: DigestKey([2; 16]),
        members,
    }
}

/// The computed layout of these members.
pub fn layout(members: Vec<Member>, replicas: u8) -> Layout {
    Layout::new(spec(members, replicas)).expect("a well-formed layout")
}
