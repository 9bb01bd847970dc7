//! The retry tokens that a record remembers, so that a repeated read-modify-write takes effect once (rule R34).
//!
//! Only decided writes change the list, and each carries the whole list. So of two records, the one with the later decision has the tokens
//! of both. The list outlives plain writes and deletes of the key.
//!
//! A name that is not in the list is new, unless it is at or below the floor: then it may have been evicted.

use super::{DotSet, Repeated};
use crate::limits::{RETRIES, RETRIES_IN_USE, RETRY_ANSWER_BYTES, RETRY_MS, RETRY_SINGLE_MS};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// A client's idempotency key for a read-modify-write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetryToken {
    /// A UUID of version 7: its upper 48 bits say when it was made, in wall-clock milliseconds.
    pub name: u128,
    /// The sequence number of the request. With rising numbers, a client needs one name for many requests.
    pub number: u64,
}

impl RetryToken {
    /// When a name was made, in wall-clock milliseconds.
    pub fn made_ms(name: u128) -> u64 {
        (name >> 80) as u64
    }
}

/// The outcome of the last request under a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RetryOutcome {
    /// Applied, with this reply.
    Replied(Bytes),
    /// Applied. The reply was longer than [`RETRY_ANSWER_BYTES`].
    Done,
    /// The reply may be wrong. Only releases up to 0.6 store this.
    Unclear,
}

/// A name with its last request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Retry {
    /// The name.
    pub name: u128,
    /// The sequence number of the request.
    pub number: u64,
    /// The outcome of the request.
    pub ended: RetryOutcome,
    /// This write added the token; it is not inherited from an earlier write.
    pub is_new: bool,
    /// When the request took effect, in wall-clock milliseconds. Never before the name was made; in
    /// the first form, exactly then.
    pub used_ms: u64,
}

impl Retry {
    /// Whether the token has no sequence number, so that its name is unlikely to be used again.
    fn is_single(&self) -> bool {
        self.number == 0
    }
}

/// The expiry of the causal versions that a key had when its expiry was last changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Renewal {
    /// Includes the dots of every earlier renewal, so the order of joins makes no difference.
    pub dots: DotSet,
    /// In wall-clock milliseconds; `None`: never.
    pub expires_ms: Option<u64>,
}

/// The retry tokens of a key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Retries {
    /// Names up to this one that are not in the list may have been forgotten.
    pub floor: u128,
    /// In the order of the names; at most [`RETRIES`] in the first form, else [`RETRIES_IN_USE`].
    pub list: Vec<Retry>,
    /// An old release has stored the list, without times of use. Its bytes stay the same until [`Retries::to_change`].
    pub is_first_form: bool,
    /// Set if the write that carries this list only repeats the present value. Only in the second form.
    pub repeated: Option<Repeated>,
    /// The last change of expiry that has kept causal versions. Only in the second form.
    pub renewal: Option<Renewal>,
}

/// Whether the request with a retry token was applied before.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RetryStatus {
    /// The request has not taken effect.
    New,
    /// The request has taken effect once.
    Before(RetryOutcome),
    /// The token is too old to tell.
    Forgotten,
}

impl Retries {
    /// The list of a record, for a write that changes it.
    pub fn to_change(retries: &mut Option<Arc<Retries>>) -> &mut Retries {
        let retries = Arc::make_mut(retries.get_or_insert_default());
        retries.is_first_form = false;
        retries
    }

    /// Looks a retry token up.
    pub fn look(&self, token: RetryToken) -> RetryStatus {
        match self.list.binary_search_by_key(&token.name, |retry| retry.name) {
            Ok(at) if self.list[at].number == token.number => {
                RetryStatus::Before(self.list[at].ended.clone())
            }
            Ok(at) if self.list[at].number < token.number => RetryStatus::New,
            // The client has gone on to a later request.
            Ok(_) => RetryStatus::Forgotten,
            Err(_) if token.name <= self.floor => RetryStatus::Forgotten,
            Err(_) => RetryStatus::New,
        }
    }

    /// Remembers a request that takes effect now. If the list is full, another name is evicted.
    pub fn note(&mut self, token: RetryToken, answer: &Bytes, wall_ms: u64) {
        let ended = match answer.len() <= RETRY_ANSWER_BYTES {
            // A copy, because the bytes may be part of a large buffer.
            true => RetryOutcome::Replied(Bytes::copy_from_slice(answer)),
            false => RetryOutcome::Done,
        };
        // A name from a clock that is ahead is evicted last. Otherwise the floor would rise above the names that other clients make now.
        let used_ms = RetryToken::made_ms(token.name).max(wall_ms);
        let retry = Retry { name: token.name, number: token.number, ended, is_new: true, used_ms };
        match self.list.binary_search_by_key(&token.name, |retry| retry.name) {
            Ok(at) => self.list[at] = retry,
            Err(at) => self.list.insert(at, retry),
        }
        if self.list.len() <= self.most() {
            return;
        }
        // Tokens without a number take at most half of a full list. The rest is for clients with sequence numbers.
        let only_singles = self.singles() > RETRIES_IN_USE / 2;
        let may_go = |retry: &Retry| retry.name != token.name && (retry.is_single() || !only_singles);
        if let Some(at) = self.least_recently_used(may_go) {
            self.forget(at);
        }
    }

    /// Whether the name is in the list.
    pub fn remembers(&self, name: u128) -> bool {
        self.list.binary_search_by_key(&name, |retry| retry.name).is_ok()
    }

    /// How many names the list may have.
    pub(super) fn most(&self) -> usize {
        if self.is_first_form { RETRIES } else { RETRIES_IN_USE }
    }

    fn singles(&self) -> usize {
        self.list.iter().filter(|retry| retry.is_single()).count()
    }

    fn least_recently_used(&self, may_go: impl Fn(&Retry) -> bool) -> Option<usize> {
        let places = self.list.iter().enumerate().filter(|(_, retry)| may_go(retry));
        places.min_by_key(|(_, retry)| retry.used_ms).map(|(at, _)| at)
    }

    fn forget(&mut self, at: usize) {
        self.floor = self.floor.max(self.list.remove(at).name);
    }

    /// Prepares the list for the next decided write, and expires old names.
    pub fn prepare_next_write(&mut self, wall_ms: u64) {
        self.list.iter_mut().for_each(|retry| retry.is_new = false);
        let mut floor = self.floor;
        self.list.retain(|retry| {
            let stays = retry.used_ms.saturating_add(RETRY_MS) >= wall_ms;
            floor = floor.max(if stays { 0 } else { retry.name });
            stays
        });
        self.floor = floor;
        // Each decided write carries the whole list, so idle names are evicted to keep it short.
        let is_idle =
            |retry: &Retry| retry.is_single() && retry.used_ms.saturating_add(RETRY_SINGLE_MS) < wall_ms;
        for _ in RETRIES..self.singles() {
            let Some(at) = self.least_recently_used(is_idle) else { break };
            self.forget(at);
        }
    }

    /// Until when the record must stay, in wall-clock milliseconds: an hour after the last use of a name. By then all its
    /// names are an hour old, and such a name never counts as new.
    pub fn keep_until_ms(&self) -> u64 {
        let forgotten = (self.floor > 0).then(|| RetryToken::made_ms(self.floor));
        let last = self.list.iter().map(|retry| retry.used_ms).chain(forgotten).max();
        last.map_or(0, |last| last.saturating_add(RETRY_MS))
    }

    /// Whether the names are in order and within the limits.
    pub(super) fn is_well_formed(&self) -> bool {
        let short = |retry: &Retry| match &retry.ended {
            RetryOutcome::Replied(answer) => answer.len() <= RETRY_ANSWER_BYTES,
            RetryOutcome::Done | RetryOutcome::Unclear => true,
        };
        let fits_form = |retry: &Retry| match !self.is_first_form {
            true => retry.used_ms >= RetryToken::made_ms(retry.name),
            false => retry.used_ms == RetryToken::made_ms(retry.name) && retry.name > self.floor,
        };
        self.list.len() <= self.most()
            && (!self.is_first_form || self.repeated.is_none() && self.renewal.is_none())
            && self.list.is_sorted_by(|a, b| a.name < b.name)
            && self.list.iter().all(|retry| fits_form(retry) && short(retry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(made_ms: u64, number: u64) -> RetryToken {
        RetryToken { name: u128::from(made_ms) << 80 | 7, number }
    }

    fn replied(text: &'static str) -> RetryStatus {
        RetryStatus::Before(RetryOutcome::Replied(text.into()))
    }

    #[test]
    fn a_change_is_known_by_name_and_number() {
        let mut retries = Retries::default();
        retries.note(token(5, 0), &"a".into(), 0);
        assert_eq!(retries.look(token(5, 0)), replied("a"));
        assert_eq!(
            (retries.look(token(5, 2)), retries.look(token(4, 0))),
            (RetryStatus::New, RetryStatus::New)
        );
        retries.note(token(5, 2), &Bytes::from(alloc::vec![1; RETRY_ANSWER_BYTES + 1]), 0);
        assert_eq!(retries.look(token(5, 2)), RetryStatus::Before(RetryOutcome::Done));
        assert_eq!(retries.look(token(5, 0)), RetryStatus::Forgotten, "its client has gone on");
    }

    #[test]
    fn what_is_forgotten_is_never_taken_for_new() {
        let mut retries = Retries::default();
        let last = RETRIES_IN_USE as u64 + 2;
        for made_ms in 1..=last {
            retries.note(token(made_ms, 0), &"x".into(), 0);
        }
        assert!(retries.is_well_formed());
        assert_eq!(
            [1, 2].map(|made_ms| retries.look(token(made_ms, 0))),
            [RetryStatus::Forgotten, RetryStatus::Forgotten]
        );
        assert_eq!((retries.look(token(3, 0)), retries.look(token(3, 1))), (replied("x"), RetryStatus::New));
        retries.prepare_next_write(RETRY_MS + last);
        assert_eq!(
            (retries.look(token(last - 1, 0)), retries.look(token(last, 0))),
            (RetryStatus::Forgotten, replied("x"))
        );
        retries.prepare_next_write(3 * RETRY_MS);
        assert_eq!((retries.list.len(), retries.look(token(last, 0))), (0, RetryStatus::Forgotten));
    }

    #[test]
    fn the_name_that_was_used_longest_ago_is_forgotten() {
        let (mut retries, most) = (Retries::default(), RETRIES_IN_USE as u64);
        (1..=most).for_each(|made_ms| retries.note(token(made_ms, 1), &"x".into(), made_ms));
        retries.note(token(1, 2), &"y".into(), most + 1);
        retries.note(token(most + 2, 1), &"x".into(), most + 2);
        assert!(retries.is_well_formed());
        assert_eq!(
            [1, 2, 3].map(|number| retries.look(token(1, number))),
            [RetryStatus::Forgotten, replied("y"), RetryStatus::New]
        );
        assert_eq!(
            [1, 2].map(|number| retries.look(token(2, number))),
            [RetryStatus::Forgotten, RetryStatus::Forgotten]
        );
    }

    #[test]
    fn single_changes_do_not_push_out_a_client_that_counts() {
        let mut retries = Retries::default();
        retries.note(token(1, 1), &"a".into(), 1);
        // From a clock that is ahead.
        retries.note(token(50_000, 0), &"b".into(), 1);
        let last_ms = 3 * RETRIES_IN_USE as u64;
        (2..=last_ms).for_each(|made_ms| retries.note(token(made_ms, 0), &"x".into(), made_ms));
        assert_eq!(
            (retries.look(token(1, 1)), retries.look(token(2, 0))),
            (replied("a"), RetryStatus::Forgotten)
        );
        assert_eq!(retries.look(token(last_ms + 1, 0)), RetryStatus::New);
        retries.prepare_next_write(last_ms + RETRY_SINGLE_MS + 1);
        assert_eq!((retries.list.len(), retries.look(token(1, 2))), (RETRIES + 1, RetryStatus::New));
        assert!((2..=last_ms).all(|made_ms| retries.look(token(made_ms, 0)) != RetryStatus::New));
    }

    #[test]
    fn a_name_stays_for_an_hour_after_its_last_use() {
        let mut retries = Retries::default();
        retries.note(token(1, 1), &"a".into(), RETRY_MS);
        retries.note(token(2, 1), &"b".into(), 2);
        assert_eq!(retries.keep_until_ms(), 2 * RETRY_MS);
        retries.prepare_next_write(2 * RETRY_MS);
        assert_eq!(
            (retries.look(token(1, 1)), retries.look(token(2, 2))),
            (replied("a"), RetryStatus::Forgotten)
        );
        retries.prepare_next_write(2 * RETRY_MS + 1);
        assert_eq!(retries.look(token(1, 2)), RetryStatus::Forgotten);
    }
}
