//! `DEL` with one owner of three, after batches have used the key.

use super::*;
use clockwise_core::records::slot::Slot;

#[test]
fn only_the_values_of_read_modify_writes_need_a_majority() {
    let mut race = Race::new(5, false, Bug::None);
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
