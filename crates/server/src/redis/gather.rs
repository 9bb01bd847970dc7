//! A command over several keys: one request per key, a limited number of them in flight, and one reply. Fewer are in
//! flight if the answers are large.
//!
//! If one key is not available, the whole command fails, and no further request starts. If a write fails after another
//! one was applied, the outcome of the whole command is unknown, never "not applied". Overload only slows such a command
//! down: see [`Resend`].

use super::{
    failure::Failure,
    info::Report,
    resend::{KeyWrite, Resend},
};
use crate::{
    limits::{CONNECTION_REPLY_BYTES, GATHER_BYTES, GATHER_WINDOW},
    shared::SetAside,
    version_view::type_of,
};
use bytes::Bytes;
use clockwise_commands::{Keys, Lcs, collection::ValueType};
use clockwise_core::{
    copies::detached,
    counts::DatabaseCounts,
    key::Database,
    request::{Basis, Level, Op, Outcome, Rejected, Request},
    version::Value,
};

/// Keys of a command, one by one.
pub(crate) type KeysIter = <Keys as IntoIterator>::IntoIter;

/// How the answers are combined into the reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GatherKind {
    /// The value of each key (`MGET`).
    Values,
    /// Only whether everything was written (`MSET`).
    Done,
    /// The number of keys that existed (`EXISTS`, `DEL`).
    Present,
    /// The sum of counts (`DBSIZE`).
    Sum(Database),
    /// What the values of two keys have in common (`LCS`).
    Lcs(Lcs),
    /// Which keys have this type (`SCAN … TYPE`).
    OfType(ValueType),
}

impl GatherKind {
    /// Whether the reply is made from the values.
    pub(crate) fn keeps_values(self) -> bool {
        matches!(self, GatherKind::Values | GatherKind::Lcs(_))
    }
}

/// The requests that have not started. They are created one by one when they start, because a command may name a
/// million keys.
#[derive(Debug)]
pub(crate) struct Requests {
    pub(crate) keys: KeysLeft,
    pub(crate) level: Level,
    pub(crate) timeout_ms: u64,
}

/// Keys whose requests have not started.
#[derive(Debug)]
pub(crate) enum KeysLeft {
    /// To be read.
    Get(KeysIter),
    /// To be deleted.
    Delete(KeysIter),
    /// To be set.
    Set(std::vec::IntoIter<(Bytes, Bytes)>),
    /// None: the caller has started all requests.
    Nothing,
}

/// Requests with this part number or a higher one count only keys that expire.
pub(crate) const EXPIRING_PARTS: u32 = u32::MAX / 2;

/// The progress of a command over several keys, and what its requests have returned.
#[derive(Debug)]
pub(crate) struct Gather {
    kind: GatherKind,
    requests: Requests,
    next: u32,
    running: usize,
    /// Expected bytes of the requests in flight.
    running_bytes: usize,
    /// Memory of the command itself. All of it stays in use until the command is done, because its values are parts of
    /// one buffer.
    input_bytes: usize,
    /// Memory that is reserved until the first answer shows how large the values are.
    pub(crate) first: Option<SetAside>,
    values: Vec<Option<Bytes>>,
    value_bytes: usize,
    count: u64,
    /// For [`GatherKind::OfType`]: the numbers of the keys that have the type.
    pub(super) found: Vec<u32>,
    /// The sums of counts: all keys, and the keys that expire.
    pub(crate) counts: (DatabaseCounts, DatabaseCounts),
    wrote: bool,
    failure: Option<Failure>,
    pub(super) resend: Resend,
    /// An `INFO` that waits for the count.
    pub(crate) report: Option<Report>,
}

impl KeysLeft {
    /// Bytes of keys and values.
    fn bytes(&self) -> usize {
        match self {
            KeysLeft::Set(pairs) => pairs.as_slice().iter().map(|(key, value)| key.len() + value.len()).sum(),
            _ => 0,
        }
    }

    fn len(&self) -> usize {
        match self {
            KeysLeft::Get(keys) | KeysLeft::Delete(keys) => keys.len(),
            KeysLeft::Set(pairs) => pairs.len(),
            KeysLeft::Nothing => 0,
        }
    }
}

impl Requests {
    fn next(&mut self, resend: &mut Resend) -> Option<Request> {
        let write = match &mut self.keys {
            KeysLeft::Get(keys) => return keys.next().map(|key| self.request(key, Op::Get)),
            KeysLeft::Delete(keys) => (keys.next()?, None),
            KeysLeft::Set(pairs) => pairs.next().map(|(key, value)| (key, Some(value)))?,
            KeysLeft::Nothing => return None,
        };
        resend.note_sent(write.clone());
        Some(self.write(write))
    }

    fn write(&self, (key, value): KeyWrite) -> Request {
        let basis = Basis::Plain;
        match value {
            Some(value) => self.request(key, Op::Set { basis, value, expires_ms: None }),
            None => self.request(key, Op::Delete { basis }),
        }
    }

    fn request(&self, key: Bytes, op: Op) -> Request {
        Request { key, op, level: self.level, timeout_ms: self.timeout_ms }
    }
}

impl Gather {
    pub(crate) fn new(kind: GatherKind, requests: Requests) -> Gather {
        let values = if kind.keeps_values() { vec![None; requests.keys.len()] } else { Vec::new() };
        Gather {
            kind,
            next: 0,
            running: 0,
            running_bytes: 0,
            input_bytes: requests.keys.bytes(),
            first: None,
            requests,
            values,
            value_bytes: 0,
            count: 0,
            found: Vec::new(),
            counts: Default::default(),
            wrote: false,
            failure: None,
            resend: Resend::default(),
            report: None,
        }
    }

    /// Collects the answers to `parts` requests that the caller has started.
    pub(crate) fn of_started(kind: GatherKind, parts: usize) -> Gather {
        let requests = Requests { keys: KeysLeft::Nothing, level: Level::DEFAULT, timeout_ms: 0 };
        Gather { running: parts, ..Gather::new(kind, requests) }
    }

    /// Requests in flight.
    pub(crate) fn running(&self) -> usize {
        self.running
    }

    /// Whether another request may start now.
    pub(crate) fn may_start(&self) -> bool {
        let is_full = self.running >= GATHER_WINDOW || self.running_bytes >= CONNECTION_REPLY_BYTES;
        let is_first = self.first.as_ref().is_some_and(|first| self.running >= first.values());
        self.failure.is_none() && !is_full && !is_first && !self.resend.rests()
    }

    /// Whether the command is stalled until the next tick.
    pub(crate) fn waits_for_tick(&self) -> bool {
        self.running == 0 && self.resend.rests()
    }

    /// Key and length of the value that the next request writes, if it writes.
    pub(crate) fn next_write(&self) -> Option<(&Bytes, usize)> {
        if let Some((key, value)) = self.resend.peek() {
            return Some((key, value.as_ref().map_or(0, Bytes::len)));
        }
        match &self.requests.keys {
            KeysLeft::Delete(keys) => keys.as_slice().first().map(|key| (key, 0)),
            KeysLeft::Set(pairs) => pairs.as_slice().first().map(|(key, value)| (key, value.len())),
            _ => None,
        }
    }

    /// The next request to start, with its number. `None` if the window is full, nothing is left, or the command has
    /// failed.
    pub(crate) fn start_next(&mut self) -> Option<(u32, Request)> {
        if !self.may_start() {
            return None;
        }
        if let Some((part, write)) = self.resend.pop() {
            self.running += 1;
            return Some((part, self.requests.write(write)));
        }
        let request = self.requests.next(&mut self.resend)?;
        let part = self.next;
        self.next += 1;
        self.running += 1;
        Some((part, request))
    }

    /// Notes the expected bytes of the request that started last: at least the average of the answers so far.
    pub(crate) fn charge(&mut self, bytes: usize) {
        self.running_bytes += bytes.max(self.mean());
    }

    /// The average size of the values received so far.
    fn mean(&self) -> usize {
        // If the caller has started all requests, as for a count, they have no numbers here.
        let answered = (self.next as usize).saturating_sub(self.running);
        self.value_bytes.checked_div(answered).unwrap_or(0)
    }

    /// The estimated bytes of the values whose requests have not started, from the average so far.
    pub(crate) fn to_come(&self) -> usize {
        match self.kind {
            GatherKind::Values | GatherKind::Lcs(_) => {
                self.requests.keys.len().saturating_mul(self.mean()).min(GATHER_BYTES)
            }
            _ => 0,
        }
    }

    /// Records the outcome of one request.
    pub(crate) fn answer(&mut self, part: u32, outcome: Outcome, wall_ms: u64) {
        // The expected bytes are not kept for each request, so an equal share is subtracted.
        self.running_bytes -= self.running_bytes.checked_div(self.running).unwrap_or(0);
        self.running = self.running.saturating_sub(1);
        self.first = None;
        self.take(part, outcome, wall_ms);
        if self.waits_for_tick() && self.resend.progress_ms.is_none() {
            // Nothing was applied, so the command can be refused as a whole.
            self.failure.get_or_insert(Failure::Rejected(Rejected::Overloaded));
        }
        // The values received so far show how large the others may be.
        self.running_bytes = self.running_bytes.max(self.running * self.mean());
    }

    fn take(&mut self, part: u32, outcome: Outcome, wall_ms: u64) {
        if matches!(outcome, Outcome::Rejected(Rejected::Overloaded)) && self.resend.keeps(part, wall_ms) {
            return;
        }
        self.resend.note_ended(part);
        if let Some(failure) = Failure::of(&outcome) {
            let unknown = matches!(failure, Failure::Unknown { .. });
            if self.failure.is_none() || unknown {
                self.failure = Some(failure);
            }
            return;
        }
        match outcome {
            Outcome::Read(read) if matches!(self.kind, GatherKind::OfType(_)) => {
                let kind = read.record.plain(wall_ms).and_then(type_of).map(GatherKind::OfType);
                self.found.extend((kind == Some(self.kind)).then_some(part));
            }
            Outcome::Read(read) => match read.record.plain(wall_ms) {
                Some(version) if self.kind.keeps_values() && !version.typed => {
                    self.keep(part, &version.value)
                }
                found => self.count += u64::from(found.is_some()),
            },
            Outcome::Written(written) => {
                (self.wrote, self.resend.progress_ms) = (true, Some(wall_ms));
                self.count += u64::from(written.existed);
            }
            Outcome::Counted(keys) if part >= EXPIRING_PARTS => self.counts.1 += &keys,
            Outcome::Counted(keys) => self.counts.0 += &keys,
            Outcome::Listed(_)
            | Outcome::Changed(_)
            | Outcome::Explained(_)
            | Outcome::Rejected(_)
            | Outcome::Unknown { .. } => {}
        }
    }

    fn keep(&mut self, part: u32, value: &Value) {
        let Value::Bytes(value) = value else { return };
        self.value_bytes += value.len();
        if self.value_bytes > GATHER_BYTES {
            self.failure = Some(Failure::ReplyTooLarge);
            self.values = Vec::new();
            self.value_bytes = 0;
        } else if let Some(place) = self.values.get_mut(part as usize) {
            *place = Some(detached(value));
        }
    }

    /// Whether no request is in flight and none will start.
    pub(crate) fn is_finished(&self) -> bool {
        let all_done = self.requests.keys.len() == 0 && self.resend.peek().is_none();
        self.running == 0 && (self.failure.is_some() || all_done)
    }

    /// How the answers are combined into the reply.
    pub(crate) fn kind(&self) -> GatherKind {
        self.kind
    }

    /// The failure of the command as a whole.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let failure = self.failure?;
        Some(if self.wrote { failure.in_part() } else { failure })
    }

    /// Bytes of the values.
    pub(crate) fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// Bytes of the received values, the expected ones and the command itself.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.value_bytes + self.running_bytes + self.input_bytes + self.resend.memory_bytes()
    }

    /// Requests that have started.
    pub(crate) fn started(&self) -> usize {
        self.next as usize
    }

    /// The values, in the order of the keys.
    pub(crate) fn values(&self) -> &[Option<Bytes>] {
        &self.values
    }

    /// The number of keys that existed, or the sum of counts.
    pub(crate) fn count(&self) -> u64 {
        if let GatherKind::Sum(database) = self.kind { self.counts.0[database] } else { self.count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::SLOWED_MS;
    use clockwise_core::{
        hlc::Hlc,
        limits::VALUE_BYTES,
        request::{Receipt, WriteAnswer},
        version::Token,
    };

    fn deletes(count: usize) -> Gather {
        let keys: Keys = (0..count).map(|number| Bytes::from(number.to_string())).collect();
        let keys = KeysLeft::Delete(keys.into_iter());
        Gather::new(GatherKind::Present, Requests { keys, level: Level::DEFAULT, timeout_ms: 1 })
    }

    fn written(existed: bool) -> Outcome {
        let receipt = Receipt::default();
        Outcome::Written(WriteAnswer { reply: Token::EMPTY.into(), time: Hlc::ZERO, existed, receipt })
    }

    #[test]
    fn a_limited_number_of_requests_is_in_flight() {
        let mut gather = deletes(GATHER_WINDOW + 2);
        let mut parts: Vec<u32> = std::iter::from_fn(|| gather.start_next()).map(|(part, _)| part).collect();
        assert_eq!(parts.len(), GATHER_WINDOW);
        while let Some(part) = parts.pop() {
            assert!(!gather.is_finished());
            gather.answer(part, written(part % 2 == 0), 0);
            parts.extend(gather.start_next().map(|(part, _)| part));
        }
        assert!(gather.is_finished());
        assert_eq!(gather.count(), GATHER_WINDOW as u64 / 2 + 1);
        assert_eq!((gather.failure(), gather.memory_bytes()), (None, 0));
    }

    #[test]
    fn fewer_requests_are_in_flight_if_answers_are_large() {
        let mut gather = deletes(GATHER_WINDOW);
        let start = |gather: &mut Gather| {
            let started = gather.start_next().map(|(part, _)| part);
            gather.charge(if started.is_some() { CONNECTION_REPLY_BYTES / 4 } else { 0 });
            started
        };
        let mut parts: Vec<u32> = std::iter::from_fn(|| start(&mut gather)).collect();
        assert_eq!(parts.len(), 4);
        while let Some(part) = parts.pop() {
            gather.answer(part, written(true), 0);
            parts.extend(start(&mut gather));
        }
        assert!(gather.is_finished());
        assert_eq!((gather.count(), gather.running_bytes), (GATHER_WINDOW as u64, 0));
    }

    #[test]
    fn a_failure_after_a_write_was_applied_is_unknown() {
        let rejected = Rejected::NoQuorum { required: 2, alive: 1 };
        let mut gather = deletes(3);
        for _ in 0..3 {
            gather.start_next().unwrap();
        }
        gather.answer(0, Outcome::Rejected(rejected), 0);
        assert_eq!(gather.failure(), Some(Failure::Rejected(rejected)));
        gather.answer(1, written(true), 0);
        assert_eq!(gather.failure(), Some(Failure::Unknown { required: 2, acked: 0 }));
        assert!(!gather.is_finished());
        gather.answer(2, Outcome::Unknown { required: 2, acked: 1 }, 0);
        assert_eq!(gather.failure(), Some(Failure::Unknown { required: 2, acked: 1 }));
        assert!(gather.is_finished());
    }

    #[test]
    fn values_that_no_reply_can_hold_are_refused_with_the_limit() {
        let keys: Keys =
            (0..GATHER_BYTES / VALUE_BYTES + 2).map(|key| Bytes::from(key.to_string())).collect();
        let keys = KeysLeft::Get(keys.into_iter());
        let mut gather =
            Gather::new(GatherKind::Values, Requests { keys, level: Level::DEFAULT, timeout_ms: 1 });
        let value = Value::Bytes(Bytes::from(vec![7; VALUE_BYTES]));
        while let Some((part, _)) = gather.start_next() {
            assert_eq!(gather.failure(), None);
            gather.running -= 1;
            gather.keep(part, &value);
        }
        assert_eq!(gather.started(), GATHER_BYTES / VALUE_BYTES + 1, "no more are read");
        assert!(gather.is_finished());
        assert_eq!(gather.failure(), Some(Failure::ReplyTooLarge));
        let text = Failure::ReplyTooLarge.text();
        assert!(text.starts_with("TOOLARGE") && text.contains(&GATHER_BYTES.to_string()));
    }

    const OVERLOADED: Outcome = Outcome::Rejected(Rejected::Overloaded);

    fn start_all(gather: &mut Gather) -> Vec<u32> {
        std::iter::from_fn(|| gather.start_next()).map(|(part, _)| part).collect()
    }

    #[test]
    fn overload_slows_down_a_command_that_has_written() {
        let mut gather = deletes(3);
        assert_eq!(start_all(&mut gather), [0, 1, 2]);
        gather.answer(0, OVERLOADED, 0);
        gather.answer(1, written(true), 0);
        gather.answer(2, OVERLOADED, 0);
        assert!(gather.waits_for_tick() && !gather.is_finished() && start_all(&mut gather).is_empty());
        gather.resend.wake();
        assert_eq!(start_all(&mut gather), [0, 2]);
        [0, 2].into_iter().for_each(|part| gather.answer(part, written(true), 10));
        assert_eq!((gather.is_finished(), gather.failure(), gather.count()), (true, None, 3));
    }

    #[test]
    fn a_value_that_is_sent_again_does_not_replace_a_later_one() {
        let pairs = [("a", "1"), ("b", "2"), ("a", "3")].map(|(key, value)| (key.into(), value.into()));
        let keys = KeysLeft::Set(Vec::from(pairs).into_iter());
        let mut gather =
            Gather::new(GatherKind::Done, Requests { keys, level: Level::DEFAULT, timeout_ms: 1 });
        start_all(&mut gather);
        gather.answer(2, written(true), 0);
        [0, 1].into_iter().for_each(|part| gather.answer(part, OVERLOADED, 0));
        gather.resend.wake();
        let (_, again) = gather.start_next().unwrap();
        let set = Op::Set { basis: Basis::Plain, value: "2".into(), expires_ms: None };
        assert_eq!((&again.key[..], again.op), (&b"b"[..], set));
        assert!(gather.start_next().is_none());
        gather.answer(1, OVERLOADED, SLOWED_MS);
        assert!(
            gather.is_finished() && matches!(gather.failure(), Some(Failure::Unknown { .. })),
            "it gives up"
        );
    }

    #[test]
    fn nothing_starts_after_a_failure() {
        let mut gather = deletes(2);
        gather.start_next().unwrap();
        gather.answer(0, Outcome::Rejected(Rejected::Overloaded), 0);
        assert!(gather.start_next().is_none() && gather.is_finished());
        assert_eq!(gather.failure(), Some(Failure::Rejected(Rejected::Overloaded)));
    }
}
