//! A key of a namespace that a client has seen as expired stays gone.

use super::*;

/// What makes the key, a command that looks at it, and its reply without the key.
const LOOKS: [(&str, &str, &str); 10] = [
    ("SET k 1", "GET k", "nil"),
    ("SET k 1", "EXISTS k", "0"),
    ("SET k 1", "PTTL k", "-2"),
    ("SET k 1", "TYPE k", "none"),
    ("SET k 1", "MGET other k", "[nil nil]"),
    ("SET k 1", "GET other, GET k", "nil, nil"),
    ("SET k 1", "SET k 2 XX KEEPTTL", "nil"),
    ("SET k 1", "EVAL return(redis.call('exists','k')) 1 other", "0"),
    ("HSET k a 1", "HGET k a", "nil"),
    ("RPUSH k a", "LLEN k", "0"),
];

/// Makes a key that has expired only by the clock of the server that is ahead, if that is 400 ms.
fn expire(race: &mut Race, make: &str, ahead: usize) {
    let world = &mut race.lab.world;
    let at_ms = world.servers[ahead - 1].clock.steady_ms(world.queue.now_us()) + 30;
    assert!(race.send(ahead, &format!("DEL k, {make}, PEXPIREAT k {at_ms}")).ends_with('1'));
    race.lab.wait_ms(35);
}

/// How often a key was missed, and how often it was then found through another server.
fn misses_and_returns(bug: Bug) -> (usize, usize) {
    let (mut misses, mut returns) = (0, 0);
    for ahead in 1..=4 {
        let mut race = Race::new(4, true, bug);
        race.lab.skew_ms(ahead, 400);
        race.lab.wait_ms(1_000);
        for (make, look, absent) in LOOKS {
            expire(&mut race, make, ahead);
            if race.send(ahead, look) == absent {
                misses += 1;
                returns +=
                    usize::from(["EXISTS k", "PERSIST k"].map(|it| race.send(ahead % 4 + 1, it)) != ["0"; 2]);
            }
        }
    }
    (misses, returns)
}

#[test]
fn only_the_clock_of_the_proposer_ends_a_key() {
    assert_eq!(misses_and_returns(Bug::None), (LOOKS.len(), 0));
    assert!(misses_and_returns(Bug::ExpiryUndecided).1 > LOOKS.len());
}

#[test]
fn a_new_proposer_with_a_slower_clock_brings_no_key_back() {
    let returns = |bug, ahead| {
        let mut race = Race::new(3, true, bug);
        race.lab.skew_ms(ahead, 400);
        race.lab.wait_ms(1_000);
        expire(&mut race, "SET k 1", ahead);
        let is_missed = race.send(ahead, "EXISTS k other") == "0";
        race.lab.stop(ahead, Stop::Kill);
        is_missed && race.send(ahead % 3 + 1, "PERSIST k") == "1"
    };
    assert_eq!(
        [Bug::None, Bug::ExpiryUndecided].map(|bug| (1..=3).any(|ahead| returns(bug, ahead))),
        [false, true]
    );
}

#[test]
fn a_read_of_an_expired_key_survives_the_loss_of_any_other_server() {
    for lost in 1..=3 {
        let (mut race, via) = (Race::new(3, true, Bug::None), lost % 3 + 1);
        expire(&mut race, "SET k 1", via);
        race.lab.stop(lost, Stop::Kill);
        assert_eq!(race.send(via, "GET k"), "nil");
    }
}
