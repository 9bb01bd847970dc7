//! A change of expiry keeps siblings, and the contexts that cover them (rule R120).

use super::scene::{A, ALL, B, BatchScene, C, D, E, Step};
use crate::{paxos::change, values};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Level, Op, Outcome},
    records::version::{Record, Token},
};

const KEY: &str = "{k}x";
const LATE_MS: u64 = 1 << 50;

fn write(scene: &mut BatchScene, servers: &[u32], value: &str, basis: Basis) {
    scene.request(servers, KEY, Op::Set { basis, value: value.to_owned().into(), expires_ms: None });
}

fn renew(scene: &mut BatchScene, servers: &[u32], expires_ms: Option<u64>) {
    scene.request(servers, KEY, change(&expires_ms.map_or("@".into(), |at_ms| format!("@{at_ms}"))));
}

fn read(scene: &mut BatchScene, servers: &[u32]) -> Record {
    let ticket = scene.cluster.begin(servers[0], KEY, Op::Get, Level::MAJORITY);
    scene.reply(ticket, servers);
    let Outcome::Read(read) = &scene.cluster.replies[&ticket] else { panic!("a read") };
    read.record.clone()
}

#[test]
fn all_siblings_get_the_expiry_also_at_an_owner_that_has_missed_it() {
    let scene = &mut BatchScene::new(3, Bug::None);
    write(scene, &ALL, "plain", Basis::Plain);
    for value in ["bread", "eggs"] {
        write(scene, &ALL, value, Basis::Causal(Token::EMPTY));
    }
    for expires_ms in [Some(LATE_MS), None, Some(LATE_MS + 1)] {
        let before = read(scene, &ALL);
        renew(scene, &[A, B], expires_ms);
        let after = read(scene, &[B, C]);
        assert_eq!(values(&after), ["bread", "eggs", "plain"]);
        assert!(after.versions.iter().all(|version| version.expires_ms == expires_ms), "{after:?}");
        assert_eq!(after.value(0).unwrap().bytes, "eggs", "`GET` keeps its answer");
        assert!(after.revision().is_after(&before.revision()), "`WATCH` notices it");
    }
}

#[test]
fn a_context_from_before_the_change_replaces_what_it_has_read() {
    for first in [Basis::Plain, Basis::Causal(Token::EMPTY)] {
        let scene = &mut BatchScene::new(3, Bug::None);
        write(scene, &ALL, "first", first);
        write(scene, &ALL, "second", Basis::Causal(Token::EMPTY));
        for round in 0..5 {
            let context = read(scene, &ALL).token();
            renew(scene, &ALL, Some(LATE_MS));
            write(scene, &[B, C, A], &round.to_string(), Basis::Causal(context));
            let record = read(scene, &ALL);
            assert_eq!((values(&record), record.versions[0].expires_ms), (vec![round.to_string()], None));
        }
    }
}

#[test]
fn a_sibling_that_is_due_during_the_round_is_renewed_with_the_others() {
    // With five owners, a round trip lies between the run and its proposal.
    let (scene, all) = (&mut BatchScene::new(5, Bug::None), [A, B, C, D, E]);
    write(scene, &all, "bread", Basis::Causal(Token::EMPTY));
    let expires_ms = Some(read(scene, &all).hi.wall_ms() + 100);
    scene.request(
        &all,
        KEY,
        Op::Set { basis: Basis::Causal(Token::EMPTY), value: "eggs".into(), expires_ms },
    );
    let ticket = scene.cluster.begin(A, KEY, change("@"), Level::MAJORITY);
    scene.talk(&all, &[Step::Answer]);
    assert!(!scene.late.is_empty(), "the batch waits for its promises");
    scene.cluster.mono_ms += 150;
    scene.resend(Step::Answer, &all);
    scene.reply(ticket, &all);
    assert_eq!(values(&read(scene, &all)), ["bread", "eggs"]);
}
