//! Tests the checkers themselves, on histories made by hand.

use clockwise_core::{
    base::ids::{Actor, Dot, MemberNumber},
    protocol::request::{Level, Need},
    records::version::DotSet,
    time::hlc::Hlc,
};
use clockwise_sim::{
    catch::median,
    checkers,
    clock::WALL_BASE_MS,
    history::{Class, End, History, Key, Operation, Seen, What, Writing},
};

fn operation(what: What, began_ms: u64, end: End) -> Operation {
    Operation {
        client: 0,
        key: 0,
        what,
        level: Level { need: Need::One, strict: false },
        server: 0,
        process_number: 1,
        owner: true,
        invoked_us: began_ms * 1_000,
        ended_us: began_ms * 1_000 + 500,
        end,
    }
}

/// Returns the violations of the checker `expiry` for reads of a value that lives for two seconds. For each read,
/// `reads` has its time in milliseconds and whether the value was hidden.
fn found(reads: &[(u64, bool)]) -> Vec<String> {
    let writing = Writing {
        plain: true,
        delete: false,
        expires: true,
        ttl_ms: Some(2_000),
        direct: vec![],
        rank: None,
    };
    let mut operations = vec![operation(What::Write(writing), 1_000, End::Written(None))];
    let actor = Actor { member: MemberNumber(1), incarnation: 1 };
    for &(at_ms, expired) in reads {
        let seen = Seen {
            value: Some(0),
            list: Vec::new(),
            freed: false,
            expired,
            dot: Dot { actor, counter: 1 },
            ctx: DotSet::default(),
            time: Hlc(1),
            register: true,
        };
        operations.push(operation(What::Read, at_ms, End::Read(vec![seen])));
    }
    violations("expiry", operations)
}

/// What a checker finds in the operations on one key, with clocks that are 400 ms apart.
fn violations(checker: &str, operations: Vec<Operation>) -> Vec<String> {
    let name = bytes::Bytes::from_static(b"k");
    let key =
        Key { name, class: Class::Mixed, phase: 0, deletes: false, deleted: false, all: false, dc: None };
    let history = History { keys: vec![key], operations, owners: 3, skew_us: 400_000, ..History::default() };
    let violations = checkers::check(&history).into_iter();
    violations.filter(|it| it.checker == checker).map(|it| it.what).collect()
}

#[test]
fn an_expiry_that_is_off_by_more_than_the_clocks_is_found() {
    assert_eq!(found(&[(1_100, false), (2_700, true), (3_500, true)]), [""; 0]);
    assert_eq!(found(&[(2_900, false), (3_300, false), (3_350, true)]), [""; 0]);
    assert_eq!(found(&[(2_500, true)]), ["read 1 did not get write 0, which had not expired"]);
    assert_eq!(found(&[(3_500, false)]), ["read 1 got write 0, which had expired"]);
    let back = "read 2 got write 0, which its server had hidden before";
    assert_eq!(found(&[(2_900, true), (3_000, false)]), [back]);
}

#[test]
fn a_delete_that_ranks_before_it_was_sent_is_found() {
    let found = |rank_ms: u64, strict: bool| {
        let time = |ms| Hlc::from_wall_ms(WALL_BASE_MS + ms);
        let rank = Some(time(rank_ms));
        let writing =
            Writing { plain: true, delete: true, expires: false, ttl_ms: None, direct: vec![], rank };
        let delete = operation(What::Write(writing), 1_000, End::Written(Some(time(1_001))));
        violations("returned", vec![Operation { level: Level { need: Need::Quorum, strict }, ..delete }])
    };
    assert_eq!([found(600, false), found(500, true)], [[""; 0]; 2]);
    assert_eq!(found(500, false), ["delete 0 ranks before it was sent"]);
}

#[test]
fn what_was_never_caught_counts_as_longest() {
    assert_eq!(median([Some(3), None, Some(1)].into_iter()), Some(3));
    assert_eq!(median([None, None, Some(1)].into_iter()), None);
    assert_eq!(median([Some(2), Some(9), Some(4)].into_iter()), Some(4));
    assert_eq!(median::<u8>([].into_iter()), None);
}
