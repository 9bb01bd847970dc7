//! The options for the expiry of a value: `EX`, `PX`, `EXAT`, `PXAT`.

use crate::args::{answer, is, not_an_integer};
use alloc::format;
use clockwise_wire::{decimal, error::WireError};

/// When a value expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    /// This many milliseconds from now, at least 1.
    InMs(u64),
    /// At this instant, in wall-clock milliseconds since the Unix epoch, at least 1. May be in the past.
    AtMs(u64),
}

/// Upper limit for the current time, in milliseconds since the Unix epoch. The sum of current time and relative expiry
/// must fit into an `i64`, as in Redis. This module has no clock, so it checks with a time far in the future.
pub(crate) const LATEST_WALL_MS: i64 = 1 << 42;

impl Expiry {
    /// Parses a number of milliseconds from now, with the limits of `PX`.
    pub fn after_ms(number: &[u8]) -> Option<Expiry> {
        Clause::Px.read(number, "").ok()
    }

    /// The absolute expiry in wall-clock milliseconds, given the current time `wall_ms`.
    pub fn at_ms(self, wall_ms: u64) -> u64 {
        match self {
            Expiry::InMs(ms) => wall_ms.saturating_add(ms),
            Expiry::AtMs(ms) => ms,
        }
    }
}

/// The keyword of an expiry option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Clause {
    /// `EX`: seconds from now.
    Ex,
    /// `PX`: milliseconds from now.
    Px,
    /// `EXAT`: seconds since the Unix epoch.
    ExAt,
    /// `PXAT`: milliseconds since the Unix epoch.
    PxAt,
}

impl Clause {
    /// The clause that starts with this word, ignoring case.
    pub(crate) fn of(word: &[u8]) -> Option<Clause> {
        let clauses =
            [("ex", Clause::Ex), ("px", Clause::Px), ("exat", Clause::ExAt), ("pxat", Clause::PxAt)];
        clauses.into_iter().find(|(name, _)| is(word, name)).map(|(_, clause)| clause)
    }

    /// Parses the number after the word.
    pub(crate) fn read(self, number: &[u8], command: &str) -> Result<Expiry, WireError> {
        let number = decimal::parse_i64(number).ok_or_else(not_an_integer)?;
        let (unit_ms, latest_ms) = match self {
            Clause::Ex => (1000, i64::MAX - LATEST_WALL_MS),
            Clause::Px => (1, i64::MAX - LATEST_WALL_MS),
            Clause::ExAt => (1000, i64::MAX),
            Clause::PxAt => (1, i64::MAX),
        };
        match number.checked_mul(unit_ms).filter(|ms| (1..=latest_ms).contains(ms)) {
            Some(ms) if matches!(self, Clause::Ex | Clause::Px) => Ok(Expiry::InMs(ms as u64)),
            Some(ms) => Ok(Expiry::AtMs(ms as u64)),
            None => Err(invalid_expire_time(command)),
        }
    }
}

#[cold]
pub(crate) fn invalid_expire_time(command: &str) -> WireError {
    answer(format!("ERR invalid expire time in '{command}' command"))
}
