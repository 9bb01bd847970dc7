//! A sloppy `DEL` with one owner of three, after batches have used the key, and a strict one beside a `SET`.

use super::*;
use clockwise_core::records::slot::Slot;

#[test]
fn only_the_values_of_read_modify_writes_need_a_majority() {
    let mut race = Race::new(5, false, Bug::None);
    race.connections = (1..=5).map(|seed| SimConnection::new(sloppy(seed))).collect();
    let owners: Vec<usize> =
        (1..=5).filter(|server| race.lab.world.servers[server - 1].owns(Slot::of(b"t"))).collect();
    let histories = [
        ("SET @ 1; MGET @ {t}", "1"),
        ("SET @ 1; EXISTS {t} @; MULTI, GET @, INCR {t}n, EXEC", "1"),
        ("SET @ 1; COPY @ {t}copy", "1"),
        ("MSET @ 1 {t} 1", "1"),
        ("INCR @; MSET @ 1 {t} 1; MGET @ {t}", "1"),
        ("INCR {t}n, SET @ 1, INCR {t}n", "1"),
        ("SETNX @ 1; MGET @ {t}", "TRYAGAIN"),
        ("MSET @ 1 {t} 1; INCR @", "TRYAGAIN"),
        ("INCR {t}n, SET @ 1, INCR @", "TRYAGAIN"),
        ("INCR {t}n, DEL @, SETNX @ 1", "TRYAGAIN"),
    ];
    for (at, (history, _)) in histories.iter().enumerate() {
        history
            .split("; ")
            .for_each(|it| drop(race.send(owners[0], &it.replace('@', &format!("{{t}}{at}")))));
    }
    race.lab.wait_ms(100);
    owners[1..].iter().for_each(|owner| race.lab.stop(*owner, Stop::Kill));
    race.lab.wait_ms(3_500);
    for (at, (history, reply)) in histories.into_iter().enumerate() {
        assert_eq!(race.send(owners[0], &format!("DEL {{t}}{at}")), reply, "{history}");
    }
    owners[1..].iter().for_each(|owner| race.lab.start(*owner));
    race.lab.world.drain_hints();
    for (at, (history, reply)) in histories.into_iter().enumerate() {
        assert_eq!(race.send(owners[1], &format!("GET {{t}}{at}")) == "nil", reply == "1", "{history}");
    }
}

#[test]
fn a_delete_of_several_keys_that_finds_nothing_leaves_a_concurrent_set() {
    let mut race = Race::new(3, false, Bug::None);
    let owners = race.lab.world.record.layout().owners(clockwise_core::records::slot::Slot::of(b"k"));
    let [proposer, other, writer] = [0, 1, 2].map(|at| owners[at].0 as usize);
    let op = Op::Set { basis: Basis::Plain, value: "5".into(), expires_ms: None };
    let set = Request { key: "k".into(), op, level: Level::DEFAULT, timeout_ms: 1_000 };
    // The offer is late.
    let cuts = [proposer, other].map(|to| (to, race.lab.cut(writer, to)));
    race.lab.world.request_arrives(writer - 1, 1_000, set, None);
    race.lab.wait_ms(5);
    assert_eq!(race.send(proposer, "DEL k {k}other"), "0");
    cuts.into_iter().for_each(|(to, cut)| race.lab.heal(writer, to, cut));
    race.lab.wait_ms(100);
    assert_eq!(race.send(other, "GET k"), "5");
}
