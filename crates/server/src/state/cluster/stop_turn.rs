//! This server's turn to stop, which keeps servers that ask at once from all being told yes.
//!
//! Before it says yes, a server asks all others whether it can count on them, and takes those that are silent for stopped. A server
//! says that it can be counted on only if it has no turn, and that answer voids its own open check. So of any servers with a turn,
//! the one whose check began last has counted on none of the others. No clock of another server matters for that.
//!
//! Tickets only make it fair: the server that has waited longest goes first.

use crate::limits::{STOP_TICKET_MS, STOP_TURN_MS};
use clockwise_core::{base::ids::MemberNumber, time::hlc::Now};

/// A place in the queue. The lowest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StopTicket {
    /// When the server began to ask, by its wall clock.
    pub(crate) since_ms: u64,
    pub(crate) member: MemberNumber,
}

/// What a server answers to another one that wants to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StopIntent {
    Stays,
    /// It has an earlier ticket.
    GoesFirst,
    /// It was told yes, or is stopping.
    MayStop,
}

impl StopIntent {
    /// By their codes between servers.
    pub(crate) const ALL: [StopIntent; 3] = [StopIntent::Stays, StopIntent::GoesFirst, StopIntent::MayStop];
}

/// A check whose questions to the other servers are under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StopCheck {
    pub(crate) ticket: StopTicket,
    yielded: u64,
}

/// Times are monotonic. A restart ends the turn.
#[derive(Clone, Debug, Default)]
pub(crate) struct StopTurn {
    /// With the time at which it lapses.
    ticket: Option<(StopTicket, u64)>,
    turn_until_ms: u64,
    /// How often this server has told another one that it stays.
    yielded: u64,
}

impl StopTurn {
    pub(crate) fn begin(&mut self, member: MemberNumber, now: Now) -> StopCheck {
        let ticket = self.waiting(now).unwrap_or(StopTicket { since_ms: now.wall_ms, member });
        self.ticket = Some((ticket, now.mono_ms + STOP_TICKET_MS));
        StopCheck { ticket, yielded: self.yielded }
    }

    pub(crate) fn answer(&mut self, other: StopTicket, now: Now) -> StopIntent {
        if now.mono_ms < self.turn_until_ms {
            StopIntent::MayStop
        } else if self.waiting(now).is_some_and(|own| own < other) {
            StopIntent::GoesFirst
        } else {
            self.yielded += 1;
            StopIntent::Stays
        }
    }

    /// The answers allow the stop. Returns false if another server has been told meanwhile that this one stays.
    pub(crate) fn take(&mut self, check: StopCheck, now: Now) -> bool {
        let is_valid = check.yielded == self.yielded;
        if is_valid {
            // Whoever keeps asking, as a monitor does, needs a new ticket, and so cannot keep the turn from those who wait.
            (self.ticket, self.turn_until_ms) = (None, now.mono_ms + STOP_TURN_MS);
        }
        is_valid
    }

    fn waiting(&self, now: Now) -> Option<StopTicket> {
        self.ticket.filter(|(_, until_ms)| now.mono_ms < *until_ms).map(|(ticket, _)| ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Now {
        Now { mono_ms: ms, wall_ms: ms, machine_ms: ms }
    }

    #[derive(Clone, Default)]
    struct Server {
        turn: StopTurn,
        check: Option<StopCheck>,
        asked: Vec<usize>,
        /// The others that it has counted on.
        staying: usize,
        is_told_yes: Option<bool>,
    }

    /// Explores every order of the steps of three servers that ask once, with any questions lost. Their wall clocks read `walls_ms`.
    /// Returns the fewest and the most that are told yes.
    fn explore(servers: &[Server], walls_ms: [u64; 3], must_stay: usize, loses: bool) -> (usize, usize) {
        let mut found: Option<(usize, usize)> = None;
        let mut follow = |step: &dyn Fn(&mut [Server])| {
            let mut next = servers.to_vec();
            step(&mut next);
            let (fewest, most) = explore(&next, walls_ms, must_stay, loses);
            found = Some(found.map_or((fewest, most), |it| (it.0.min(fewest), it.1.max(most))));
        };
        for (me, server) in servers.iter().enumerate().filter(|(_, it)| it.is_told_yes.is_none()) {
            let now = Now { wall_ms: walls_ms[me], ..at(0) };
            let unasked = (0..3).find(|it| *it != me && !server.asked.contains(it));
            match (server.check, unasked) {
                (None, _) => {
                    follow(&|all| all[me].check = Some(all[me].turn.begin(MemberNumber(me as u32), now)))
                }
                (Some(check), Some(other)) => follow(&|all| {
                    let is_lost = loses && (me, other) == (0, 1);
                    let stays = !is_lost && all[other].turn.answer(check.ticket, now) == StopIntent::Stays;
                    all[me].staying += usize::from(stays);
                    all[me].asked.push(other);
                }),
                (Some(check), None) => follow(&|all| {
                    all[me].is_told_yes = Some(all[me].staying >= must_stay && all[me].turn.take(check, now));
                }),
            }
        }
        let told_yes = servers.iter().filter(|it| it.is_told_yes == Some(true)).count();
        found.unwrap_or((told_yes, told_yes))
    }

    #[test]
    fn in_no_order_are_too_many_told_yes() {
        let servers: [Server; 3] = Default::default();
        for walls_ms in [[0, 0, 0], [9, 5, 1]] {
            assert_eq!(explore(&servers, walls_ms, 2, false), (1, 1), "one goes, and only one");
            assert_eq!(explore(&servers, walls_ms, 1, false).1, 2);
            assert_eq!(explore(&servers, walls_ms, 2, true).1, 1);
            assert_eq!(explore(&servers, walls_ms, 1, true).1, 2);
        }
    }

    #[test]
    fn a_turn_and_a_ticket_lapse_and_a_server_that_keeps_asking_lets_others_go() {
        let (mut polled, mut waiting) = (StopTurn::default(), StopTurn::default());
        let ask = |own: &mut StopTurn, member, other: &mut StopTurn, ms| {
            let check = own.begin(MemberNumber(member), at(ms));
            other.answer(check.ticket, at(ms)) == StopIntent::Stays && own.take(check, at(ms))
        };
        assert!(ask(&mut polled, 1, &mut waiting, 0));
        for ms in (1_000..STOP_TURN_MS).step_by(1_000) {
            assert!(!ask(&mut waiting, 2, &mut polled, ms) && !ask(&mut polled, 1, &mut waiting, ms + 1));
        }
        assert!(ask(&mut waiting, 2, &mut polled, STOP_TURN_MS));
        assert!(!ask(&mut polled, 1, &mut waiting, 2 * STOP_TURN_MS - 1));
        assert!(!ask(&mut waiting, 2, &mut polled, 2 * STOP_TURN_MS));
        assert!(ask(&mut waiting, 2, &mut polled, 2 * STOP_TURN_MS + STOP_TICKET_MS));
    }
}
