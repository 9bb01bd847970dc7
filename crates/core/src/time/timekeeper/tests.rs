//! One timekeeper, while clocks are set and servers come and go.

use super::*;
use alloc::vec;

const START_MS: i64 = 1_700_000_000_000;
const HOUR_MS: i64 = 3_600_000;

/// One timekeeper, and other servers whose clocks can be set.
struct Lab {
    keeper: Timekeeper,
    mono_ms: u64,
    own_ms: i64,
    /// How far the others' clocks are ahead; `None`: the server does not answer.
    others: Vec<Option<i64>>,
    trip_ms: u64,
}

impl Lab {
    /// Starts a server whose clock is off by `own_ms` and which reaches the others at once.
    fn start(own_ms: i64, others: &[Option<i64>]) -> Lab {
        let keeper = Timekeeper::new(0, (START_MS + own_ms) as u64);
        let mut lab = Lab { keeper, mono_ms: 0, own_ms, others: others.to_vec(), trip_ms: 4 };
        lab.pass(2_000);
        lab
    }

    fn true_ms(&self) -> i64 {
        START_MS + self.mono_ms as i64
    }

    fn pass(&mut self, ms: u64) {
        let members: Vec<MemberNumber> = (2..).map(MemberNumber).take(self.others.len()).collect();
        for _ in 0..ms / 10 {
            self.mono_ms += 10;
            let machine_ms = (self.true_ms() + self.own_ms) as u64;
            let now = Now { mono_ms: self.mono_ms, machine_ms, ..Now::default() };
            self.keeper.on_tick(Some(&members), now);
            if !self.mono_ms.is_multiple_of(250) {
                continue;
            }
            for (&from, ahead_ms) in members.iter().zip(&self.others) {
                let Some(ahead_ms) = ahead_ms else { continue };
                let wall_ms = (self.true_ms() - self.trip_ms as i64 / 3 + ahead_ms) as u64;
                let sent_ms = self.mono_ms - self.trip_ms;
                self.keeper.on_pong(Pong { from, sent_ms, heard_ms: self.mono_ms, wall_ms, leap_ms: 0 });
            }
        }
    }

    /// How far the time that the server goes by is off.
    fn off_ms(&self) -> i64 {
        self.keeper.wall_ms(self.mono_ms) as i64 - self.true_ms()
    }

    fn standing(&self) -> Standing {
        self.keeper.judgement().standing
    }

    fn wrong(&self) -> Vec<u32> {
        self.keeper.judgement().wrong.iter().map(|member| member.0).collect()
    }
}

#[test]
fn a_server_in_the_majority_names_the_wrong_clocks() {
    let lab = Lab::start(0, &[Some(3), Some(-40), Some(600), Some(600)]);
    assert_eq!((lab.standing(), lab.wrong(), lab.off_ms()), (Standing::Right, vec![4, 5], 0));
}

#[test]
fn a_server_with_a_wrong_clock_goes_by_the_majority() {
    for off_ms in [600, -600, 2_000, 10 * 60_000, -HOUR_MS] {
        for at_start in [true, false] {
            let mut lab = Lab::start(if at_start { off_ms } else { 0 }, &[Some(30), Some(-30)]);
            lab.own_ms = off_ms;
            for _ in 0..30 {
                lab.pass(100);
                assert!(lab.off_ms().abs() <= MARGIN_MS, "{} of {off_ms}", lab.off_ms());
            }
            assert_eq!(lab.standing(), Standing::Wrong, "{off_ms}");
            assert!((lab.keeper.own_off_ms() - off_ms).abs() <= MARGIN_MS);
            lab.own_ms = 5;
            lab.pass(1_000);
            assert_eq!((lab.standing(), lab.off_ms()), (Standing::Right, 5));
        }
    }
}

#[test]
fn the_verdict_on_a_clock_near_the_limit_does_not_keep_changing() {
    let mut lab = Lab::start(520, &[Some(0), Some(0)]);
    assert_eq!(lab.standing(), Standing::Wrong);
    lab.own_ms = 480;
    lab.pass(1_000);
    assert_eq!(lab.standing(), Standing::Wrong);
    lab.own_ms = 300;
    lab.pass(1_000);
    assert_eq!(lab.standing(), Standing::Right);
}

#[test]
fn a_step_of_all_clocks_is_followed_and_stops_collection() {
    for step_ms in [HOUR_MS, -HOUR_MS] {
        let mut lab = Lab::start(0, &[Some(0), Some(0)]);
        (lab.own_ms, lab.others) = (step_ms, vec![Some(step_ms), Some(step_ms)]);
        for _ in 0..20 {
            lab.pass(50);
            assert_eq!(
                (lab.standing(), lab.wrong().len()),
                (Standing::Right, 0),
                "no server forwards its requests meanwhile"
            );
        }
        assert_eq!(lab.off_ms(), step_ms);
        assert_eq!(lab.keeper.judgement().leapt, step_ms > 0);
        lab.pass(CLOCK_LEAP_REST_MS);
        assert!(lab.keeper.judgement().may_collect());
    }
}

#[test]
fn a_correction_ends_the_rest_after_a_leap() {
    let mut lab = Lab::start(0, &[Some(0), Some(0)]);
    for (off_ms, leap_ms) in [(HOUR_MS, HOUR_MS), (2_000, 2_000), (0, 0)] {
        (lab.own_ms, lab.others) = (off_ms, vec![Some(off_ms), Some(off_ms)]);
        lab.pass(2_000);
        let judgement = lab.keeper.judgement();
        assert_eq!((judgement.leap_ms as i64, judgement.may_collect()), (leap_ms, leap_ms == 0));
    }
}

#[test]
fn a_time_is_vouched_for_by_two_clocks_once_a_majority_has_agreed() {
    let is_vouched = |lab: &Lab| lab.keeper.judgement().vouched_ahead_ms.is_some();
    let starts = |others: &[Option<i64>]| {
        let mut lab = Lab::start(0, others);
        lab.pass(2 * CLOCK_PATIENCE_MS);
        is_vouched(&lab)
    };
    assert!(starts(&[]) && starts(&[Some(0), None]) && starts(&[Some(0), Some(0), None, None]));
    assert!(!starts(&[None]) && !starts(&[Some(HOUR_MS), None]) && !starts(&[Some(0), None, None, None]));
    assert!(!starts(&[Some(0), None, None]), "half of all");
    let mut lab = Lab::start(0, &[Some(0); 4]);
    for (others, expected) in [([Some(0), None, None, None], true), ([None; 4], false)] {
        lab.others = others.into();
        lab.pass(CLOCK_MEMORY_MS + 1_000);
        assert_eq!(is_vouched(&lab), expected, "{others:?}");
    }
}

#[test]
fn a_leap_is_not_certain_before_its_judgement_arrives() {
    let lab = Lab::start(0, &[]);
    let wall_ms = lab.keeper.wall_ms(5_000);
    let leapt = Now { mono_ms: 5_000, wall_ms: wall_ms + HOUR_MS as u64, machine_ms: 0 };
    assert_eq!(lab.keeper.judgement().vouched_ms(leapt), Some(wall_ms));
}

#[test]
fn without_a_majority_a_server_does_not_follow_a_step_of_its_clock() {
    let mut lab = Lab::start(0, &[Some(0), Some(0)]);
    lab.others[1] = None;
    lab.pass(CLOCK_MEMORY_MS + 1_000);
    assert_eq!(lab.standing(), Standing::Right, "two of three agree");
    lab.own_ms = 2_000;
    lab.pass(60_000);
    assert_eq!((lab.standing(), lab.off_ms()), (Standing::Apart, 0));
    assert!(!lab.keeper.judgement().defers_to_peers(), "nothing shows whose clock is wrong");
    // The other server sees the same from its side.
    (lab.own_ms, lab.others[0]) = (0, Some(2_000));
    lab.pass(2_000);
    assert_eq!((lab.standing(), lab.off_ms()), (Standing::Apart, 0));
    lab.others[0] = Some(0);
    lab.pass(2_000);
    assert_eq!((lab.standing(), lab.off_ms()), (Standing::Right, 0));
}

#[test]
fn without_a_majority_a_server_that_has_just_started_trusts_the_others() {
    let lab = Lab::start(10 * 60_000, &[Some(0), None]);
    assert_eq!(lab.standing(), Standing::Apart);
    assert!(lab.off_ms().abs() <= MARGIN_MS);
}

#[test]
fn a_server_alone_goes_by_its_own_clock() {
    let mut lab = Lab::start(900, &[]);
    assert_eq!((lab.standing(), lab.off_ms()), (Standing::Right, 900));
    lab.own_ms = HOUR_MS;
    lab.pass(100);
    assert_eq!((lab.standing(), lab.off_ms()), (Standing::Right, HOUR_MS));
    let mut lab = Lab::start(900, &[None, None]);
    assert_eq!((lab.standing(), lab.off_ms()), (Standing::Right, 900));
    lab.others = vec![Some(0), Some(0)];
    lab.pass(500);
    assert_eq!(lab.standing(), Standing::Wrong);
    assert!(lab.off_ms().abs() <= MARGIN_MS);
}

#[test]
fn long_round_trips_still_reveal_a_wrong_clock() {
    let mut lab = Lab::start(0, &[Some(0), Some(0)]);
    lab.trip_ms = 220;
    lab.own_ms = 1_500;
    lab.pass(3_000);
    assert_eq!(lab.standing(), Standing::Wrong);
    assert!(lab.off_ms().abs() <= MARGIN_MS);
}

#[test]
fn spans_that_touch_overlap() {
    let span = |low, high| Interval { low, high };
    let spans = [span(0, 10), span(5, 20), span(20, 30), span(40, 50), span(8, 9)];
    assert_eq!(shared_by(&spans, 2), [span(5, 10), span(20, 20)]);
    assert_eq!(shared_by(&spans, 3), [span(8, 9)]);
    assert_eq!(shared_by(&spans, 4), []);
}

#[test]
fn a_time_is_in_doubt_until_a_majority_has_agreed_on_one() {
    let doubt_ms = |lab: &Lab| lab.keeper.judgement().doubt_ms;
    assert_eq!(doubt_ms(&Lab::start(0, &[None, None])), u64::MAX);
    assert_eq!(doubt_ms(&Lab::start(0, &[Some(20), None, None, None])), 0);
    let mut lab = Lab::start(0, &[Some(HOUR_MS), None]);
    assert!(lab.off_ms() > HOUR_MS - 100 && doubt_ms(&lab) > HOUR_MS as u64);
    lab.others[1] = Some(0);
    lab.pass(1_000);
    assert_eq!((lab.off_ms(), doubt_ms(&lab)), (0, 0));
    lab.others = vec![Some(-HOUR_MS), None];
    lab.pass(20_000);
    assert_eq!((lab.standing(), doubt_ms(&lab)), (Standing::Apart, 0));
}
