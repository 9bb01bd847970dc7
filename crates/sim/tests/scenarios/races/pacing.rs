//! Rounds that pause, end early or drop their results (rule R91).

use super::*;

#[test]
fn paced_rounds_keep_the_order_and_repeat_only_reads() {
    let requests = [usize::MAX, 0].map(|room| {
        let mut race = Race::new(3, true, Bug::None);
        race.connections[0].reply_room = room;
        assert_eq!(race.send(1, "SETRANGE long 899999 x"), "900000");
        let (reads, values) = (["GET long"; 4].join(", "), ["900000 bytes"; 4].join(", "));
        assert_eq!(
            race.send(
                1,
                &format!("{reads}, MULTI, GET long, GET n, EXEC, INCR n, {reads}, GET n, {reads}, INCR n")
            ),
            format!("{values}, OK, OK, OK, [900000 bytes nil], 1, {values}, 1, {values}, 2")
        );
        race.tickets
    });
    assert!(requests[0] < requests[1], "without room, results are read again: {requests:?}");
}
