//! Which level a request gets. The first choice counts: that of the command, the connection, the user, or the server's settings.

use clockwise_commands::SessionChange;
use clockwise_core::protocol::request::{Basis, ChosenLevels, Level, Op};

/// The levels of a client's requests that name none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Levels {
    pub(crate) read: Level,
    pub(crate) write: Level,
    /// Causal requests are sloppy unless somebody chooses a level, because a late causal write becomes a sibling and overwrites nothing.
    pub(crate) causal_read: Level,
    pub(crate) causal_write: Level,
}

impl Levels {
    pub(crate) fn new(server: ChosenLevels, user: ChosenLevels, connection: &SessionChange) -> Levels {
        let (read, write) = (user.read.or(server.read), user.write.or(server.write));
        let over = |default| connection.levels(read.unwrap_or(default), write.unwrap_or(default));
        let ((read, write), (causal_read, causal_write)) = (over(Level::DEFAULT), over(Level::SLOPPY));
        Levels { read, write, causal_read, causal_write }
    }

    /// The same in a namespace, where a strict majority answers at any level. A read's strictness only forbids a lease there (rule R115).
    /// The server's settings do not override the mode of a namespace, so only the client can forbid that.
    pub(crate) fn in_namespace(
        server: ChosenLevels,
        user: ChosenLevels,
        connection: &SessionChange,
    ) -> Levels {
        let read = Level { strict: false, ..server.read.unwrap_or(Level::DEFAULT) };
        Levels::new(ChosenLevels { read: Some(read), ..server }, user, connection)
    }

    /// The level of an operation. `wants_context`: a read is the first half of a causal write.
    pub(crate) fn of(&self, op: &Op, wants_context: bool) -> Level {
        match op {
            Op::Set { basis: Basis::Causal(_), .. } | Op::Delete { basis: Basis::Causal(_) } => {
                self.causal_write
            }
            op if op.is_write() => self.write,
            _ if wants_context => self.causal_read,
            _ => self.read,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_core::{protocol::request::Need, records::version::Token};

    const NONE: ChosenLevels = ChosenLevels { read: None, write: None };
    const ONE: Level = Level { need: Need::One, strict: false };

    fn both(level: Level) -> ChosenLevels {
        ChosenLevels { read: Some(level), write: Some(level) }
    }

    /// Of `GET`, `DEL`, `CW.GET`, `CW.DEL` and `CW.DEL … IF`.
    fn all(levels: Levels) -> [Level; 5] {
        let delete = |basis| levels.of(&Op::Delete { basis }, false);
        [
            levels.of(&Op::Get, false),
            delete(Basis::Plain),
            levels.of(&Op::Get, true),
            delete(Basis::Causal(Token::EMPTY)),
            delete(Basis::Checked(Token::EMPTY)),
        ]
    }

    #[test]
    fn only_causal_requests_are_sloppy_by_default() {
        let (strict, sloppy) = (Level::MAJORITY, Level::SLOPPY);
        let levels = Levels::new(NONE, NONE, &SessionChange::default());
        assert_eq!(all(levels), [strict, strict, sloppy, sloppy, strict]);
    }

    #[test]
    fn the_nearest_choice_holds_for_every_request() {
        let (server, unchanged) = (both(Level::MAJORITY), SessionChange::default());
        assert_eq!(all(Levels::new(server, NONE, &unchanged)), [Level::MAJORITY; 5]);
        assert_eq!(all(Levels::new(server, both(ONE), &unchanged)), [ONE; 5]);
        let strict = SessionChange { strict: Some(true), ..unchanged };
        assert_eq!(all(Levels::new(server, both(ONE), &strict)), [Level { strict: true, ..ONE }; 5]);
    }

    #[test]
    fn asking_for_more_answers_does_not_make_a_request_sloppy() {
        let change = SessionChange { write: Some(Need::All), ..SessionChange::default() };
        assert_eq!(Levels::new(NONE, NONE, &change).write, Level { need: Need::All, strict: true });
    }

    #[test]
    fn only_the_client_forbids_a_lease() {
        let (strict, unchanged) = (both(Level::MAJORITY), SessionChange::default());
        let forbids = |server, user, change| Levels::in_namespace(server, user, &change).read.strict;
        assert!(!forbids(NONE, NONE, unchanged));
        assert!(!forbids(strict, NONE, unchanged));
        assert!(forbids(NONE, strict, unchanged));
        assert!(forbids(NONE, NONE, SessionChange { strict: Some(true), ..unchanged }));
    }
}
