//! Writes keep their answers beside large replies, when the proposer's answer is lost.

use super::*;

#[test]
fn each_command_of_a_repeated_pipeline_gets_its_reply() {
    for silent in 1..=3 {
        let (mut race, via) = (Race::new(3, true, Bug::None), silent % 3 + 1);
        assert_eq!(race.send(via, "SETRANGE long 599999 x"), "600000");
        race.lab.wait_ms(100);
        race.lab.cut(silent, via);
        let replies = race.send(via, "INCR n, GET long, GET long, GETSET long short, INCR n, GET long");
        assert_eq!(replies, "1, 600000 bytes, 600000 bytes, 600000 bytes, 2, short");
    }
}
