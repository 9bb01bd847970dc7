//! Where peers are looked for, attempt by attempt.

use super::*;
use clockwise_core::{
    base::ids::{Epoch, NodeId},
    placement::layout::{Layout, LayoutSpec, Member},
    records::version::{DigestKey, TokenKey},
};

const A: MemberNumber = MemberNumber(1);
const B: MemberNumber = MemberNumber(2);
const C: MemberNumber = MemberNumber(3);

fn at(peer: &str) -> Addresses {
    Addresses { peer: peer.to_owned(), ..Addresses::default() }
}

pub(crate) fn member(number: u32, dc: &str, rack: &str) -> Member {
    Member {
        number: MemberNumber(number),
        node: NodeId([number as u8; 20]),
        token_seed: u64::from(number),
        positions: Vec::new(),
        weight: 1,
        dc: dc.to_owned(),
        rack: rack.to_owned(),
        addresses: Addresses::default(),
    }
}

pub(crate) fn layout_spec(members: Vec<Member>, replicas: u8) -> LayoutSpec {
    LayoutSpec {
        cluster: [1; 16],
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([1; 16]),
        digest_key: DigestKey([1; 16]),
        members,
    }
}

/// A, B and C are listed at a, b and c.
pub(crate) fn layout() -> LayoutRecord {
    let members = [(A, "a"), (B, "b"), (C, "c")]
        .map(|(number, listed)| Member { addresses: at(listed), ..member(number.0, "", "") });
    LayoutRecord::first(Layout::new(layout_spec(members.to_vec(), 3)).unwrap().into())
}

/// The book of A, which is at `own`.
fn book(own: &str, seeds: &[&str], kept: KnownAddresses) -> PeerBook {
    let seeds: Vec<String> = seeds.iter().map(|seed| (*seed).to_owned()).collect();
    let book = PeerBook::new(&at(own), &seeds, kept);
    book.follow(&layout());
    book
}

fn tried(book: &PeerBook, peer: MemberNumber, attempts: usize) -> Vec<String> {
    (1..=attempts).filter_map(|attempt| Some(book.dial_address(peer, attempt)?.address)).collect()
}

#[test]
fn a_peer_is_looked_for_at_its_own_addresses_first_and_then_everywhere() {
    let own = book("a", &[], KnownAddresses::default());
    assert_eq!(tried(&own, B, 4), ["b", "c", "b", "c"]);
    own.learn(C, at("c"), 1, None);
    assert_eq!(tried(&own, B, 3), ["b", "b", "b"], "C uses its own address");
    // A has the former address of B, so another server may have that of A.
    let moved = book("b", &["seed"], KnownAddresses::default());
    let tried = tried(&moved, C, 6);
    assert_eq!(tried[0], "c");
    assert!(["a", "seed"].iter().all(|place| tried.iter().any(|tried| tried == place)), "{tried:?}");
    assert!(!tried.iter().any(|tried| tried == "b"), "that is A's own address: {tried:?}");
}

#[test]
fn a_peer_that_answered_at_anothers_address_is_dialled_there_next() {
    let book = book("a", &[], KnownAddresses::default());
    book.found(B, "c".to_owned());
    assert_eq!(tried(&book, B, 1), ["c"]);
    book.learn(B, at("new"), 2, Some("c".to_owned()));
    assert_eq!(tried(&book, B, 1), ["new"], "the announced address");
    assert!(tried(&book, B, 6).contains(&"c".to_owned()), "and the one at which it was reached");
    assert_eq!(book.addresses(B), Some(at("new")));
}

#[test]
fn announced_and_named_addresses_are_kept_for_the_next_process() {
    let first = book("a", &[], KnownAddresses::default());
    assert_eq!(first.unsaved(), None);
    first.hear(B, &at("b2"));
    first.add_given(&["x".to_owned(), "y".to_owned()]);
    first.add_given(&["y".to_owned(), "z".to_owned()]);
    let kept = first.unsaved().unwrap();
    assert_eq!(kept.given, ["y", "z", "x"]);
    assert_eq!(first.unsaved(), None, "once");
    first.hear(B, &at("b2"));
    assert_eq!(first.unsaved(), None, "no news");
    let next = book("a", &[], kept);
    assert_eq!(tried(&next, B, 1), ["b2"]);
    assert!(tried(&next, C, 12).contains(&"z".to_owned()));
}

#[test]
fn a_reason_is_forgotten_once_the_peer_is_reached() {
    let book = book("a", &[], KnownAddresses::default());
    book.note_trouble(B, "refused", true);
    assert!(book.is_stopped(B));
    assert_eq!(book.trouble(B).as_deref(), Some("refused"));
    book.learn(B, at("b"), 1, None);
    assert_eq!((book.trouble(B), book.is_stopped(B)), (None, false));
}
