//! A layout for tests.

use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Addresses, LayoutSpec, Member},
    records::version::{DigestKey, TokenKey},
};

pub(super) fn spec() -> LayoutSpec {
    let member = Member {
        number: MemberNumber(1),
        node: NodeId([1; 20]),
        token_seed: 1,
        positions: Vec::new(),
        weight: 1,
        dc: "dc1".to_owned(),
        rack: "rack1".to_owned(),
        addresses: Addresses::default(),
    };
    LayoutSpec {
        cluster: [1; 16],
        epoch: Epoch(7),
        replicas: 3,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([2; 16]),
        digest_key: DigestKey([3; 16]),
        members: vec![member],
    }
}
