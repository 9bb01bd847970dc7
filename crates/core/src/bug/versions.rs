//! Injected bugs in how a server handles the versions of a key. They corrupt the arguments and results of functions in
//! [`version`](crate::records::version), which have no injected bugs themselves.

use super::Bug;
use crate::{
    base::ids::Dot,
    records::version::{DotSet, Record, Repeated, Token, Write},
};
use alloc::borrow::Cow;

impl Bug {
    /// The context with which a causal write is created.
    #[inline]
    pub fn spoil_context(self, token: &Token) -> Cow<'_, Token> {
        if self.is(Bug::ContextIgnored) {
            return Cow::Owned(Token::EMPTY);
        }
        if self.is(Bug::PrunedToTwo) && token.seen.ranges().len() > 2 {
            let mut spoiled = Token { seen: DotSet::EMPTY, ..token.clone() };
            let kept = token.seen.ranges().iter().take(2);
            kept.for_each(|range| spoiled.seen.add_range(range.actor, range.lo, range.hi));
            return Cow::Owned(spoiled);
        }
        Cow::Borrowed(token)
    }

    /// Called after a write was minted and joined into a record. `was_empty`: the record had no version before the write.
    #[inline]
    pub fn spoil_counter(self, was_empty: bool, write: &mut Write, record: &mut Record) {
        if !was_empty || !self.is(Bug::CounterReset) {
            return;
        }
        let (right, wrong) = (write.dot, Dot { counter: 1, ..write.dot });
        (write.dot, write.lo) = (wrong, 1);
        record.versions.iter_mut().filter(|version| version.dot == right).for_each(|it| it.dot = wrong);
        record.mark = record.mark.map(|(time, dot)| (time, if dot == right { wrong } else { dot }));
    }

    /// What a decided write carries if it only repeats the value.
    #[inline]
    pub(crate) fn spoil_repeated(self, repeated: Repeated) -> Repeated {
        Repeated { origin: repeated.origin.filter(|_| !self.is(Bug::OriginNotNamed)), ..repeated }
    }

    /// The form in which a record is stored.
    #[inline]
    pub fn spoil_record(self, record: &Record) -> Cow<'_, Record> {
        if !self.is(Bug::LastWriteWins) {
            return Cow::Borrowed(record);
        }
        let mut record = record.clone();
        let latest = record.versions.iter().map(|it| (it.time, it.dot)).max();
        record.versions.retain(|it| latest == Some((it.time, it.dot)));
        Cow::Owned(record)
    }

    /// Another server's write was joined into a record. The bug computes the expiry anew, from the arrival of the write
    /// instead of its creation.
    #[inline]
    pub(crate) fn spoil_expiry(self, record: &mut Record, write: &Write, wall_ms: u64) {
        if !self.is(Bug::ExpiryFromArrival) {
            return;
        }
        let version = record.versions.iter_mut().find(|version| version.dot == write.dot);
        if let Some(at_ms) = version.and_then(|version| version.expires_ms.as_mut()) {
            *at_ms = at_ms.saturating_sub(write.time.wall_ms()) + wall_ms;
        }
    }
}
