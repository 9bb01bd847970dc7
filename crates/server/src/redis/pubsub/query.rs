//! `PUBSUB`. Each server answers a question from its own subscriptions, and the client's server merges the answers. On the
//! plain port and in a namespace all live servers are asked. On the cluster port none is, because cluster clients ask each server themselves.
//!
//! Questions and answers stay in their encoded form (`docs/internals/formats/peer.md`), and are read one name at a time.

use super::time_slice::TimeSlice;
use crate::{
    driver::Driver,
    limits::{GATHER_BYTES, PUBSUB_ANSWER_MS, PUBSUB_QUESTIONS},
    redis::session::Session,
    state::clients::pubsub::{ANSWER, PubSub, QUESTION, split_namespace, with_namespace},
    state::queues::{ConnectionId, Port},
};
use bytes::Bytes;
use clockwise_commands::{PubSubQuery, Topic, limits::CHANNEL_PATTERN_BYTES};
use clockwise_core::{
    base::ids::MemberNumber,
    base::varint::{Reader, put_bytes, put_u64},
    records::{key::Namespace, slot::Slot},
};
use clockwise_wire::{glob::Pattern, limits::PUBSUB_MESSAGE_BYTES, resp::ReplyWriter};
use std::collections::{BTreeMap, VecDeque};

/// The kind of a message, the number of its question, and one byte: the kind of question, or whether the answer is whole.
const HEAD_BYTES: usize = 10;
const TOO_LARGE: &str = "TOOLARGE too many channels match: give a narrower pattern";

/// What a question asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Asked {
    Subscribers(Topic),
    Names(Topic),
    Patterns,
}

/// The code of a kind of question is its index.
const ASKED: [Asked; 5] = [
    Asked::Subscribers(Topic::Channel),
    Asked::Subscribers(Topic::ShardChannel),
    Asked::Names(Topic::Channel),
    Asked::Names(Topic::ShardChannel),
    Asked::Patterns,
];

fn encode_question(number: u64, query: &PubSubQuery) -> Bytes {
    let (asked, names) = match query {
        PubSubQuery::Subscribers(topic, names) => (Asked::Subscribers(*topic), &names[..]),
        PubSubQuery::Names(topic, pattern) => (Asked::Names(*topic), std::slice::from_ref(pattern)),
        PubSubQuery::Patterns => (Asked::Patterns, &[][..]),
    };
    let code = ASKED.iter().position(|other| *other == asked).expect("no question is about a pattern");
    let mut out = [&[QUESTION], &number.to_le_bytes()[..], &[code as u8]].concat();
    names.iter().for_each(|name| put_bytes(&mut out, name));
    out.into()
}

/// This server's answer to a question, while it is being made.
#[derive(Debug)]
struct LocalAnswer {
    namespace: Option<Namespace>,
    asked: Asked,
    names: Reader,
    /// For a list: the pattern, and the latest name that was tried.
    listing: Option<(Pattern, Option<Bytes>)>,
    encoded: Vec<u8>,
}

impl LocalAnswer {
    /// `None`: the question is malformed.
    fn new(message: &Bytes) -> Option<LocalAnswer> {
        let (namespace, question) = split_namespace(message)?;
        let asked = *ASKED.get(usize::from(*question.get(HEAD_BYTES - 1)?))?;
        let mut names = Reader::new(message.slice_ref(&question[HEAD_BYTES..]));
        let listing = match asked {
            Asked::Names(_) => {
                Some(names.bytes().ok().filter(|pattern| pattern.len() <= CHANNEL_PATTERN_BYTES)?)
            }
            _ => None,
        };
        let encoded = [&[ANSWER], &question[1..HEAD_BYTES - 1], &[1]].concat();
        Some(LocalAnswer {
            namespace,
            asked,
            names,
            listing: listing.map(|it| (Pattern::new(it), None)),
            encoded,
        })
    }

    /// Returns whether the answer is finished.
    fn advance(&mut self, pubsub: &PubSub, slice: &mut TimeSlice) -> bool {
        while !slice.is_over() {
            slice.spend(TimeSlice::NAME);
            match (self.asked, &mut self.listing) {
                (Asked::Subscribers(topic), _) => {
                    let Ok(name) = self.names.bytes() else { return true };
                    put_u64(&mut self.encoded, pubsub.subscribers(self.namespace, topic, &name) as u64);
                }
                (Asked::Names(topic), Some((pattern, latest))) => {
                    let Some(name) = pubsub.name_after(self.namespace, topic, latest.as_ref()) else {
                        return true;
                    };
                    let (matches, steps) = pattern.matches_with_steps(&name);
                    slice.spend(2 * steps + name.len());
                    if matches {
                        put_bytes(&mut self.encoded, &name);
                    }
                    *latest = Some(name);
                }
                _ => {
                    put_u64(&mut self.encoded, pubsub.count_names(self.namespace, Topic::Pattern) as u64);
                    return true;
                }
            }
            if self.encoded.len() > PUBSUB_MESSAGE_BYTES {
                self.encoded = [&self.encoded[..HEAD_BYTES - 1], &[0]].concat();
                return true;
            }
        }
        false
    }
}

/// A shard's questions to other servers, and their questions to the shard.
#[derive(Default)]
pub(crate) struct Questions {
    /// By number: the connection, and until when it waits for answers, in monotonic milliseconds.
    asked: BTreeMap<u64, (ConnectionId, u64)>,
    latest: u64,
    /// With the server that has asked, and the cell that stands for its shard.
    received: VecDeque<(MemberNumber, Slot, Bytes)>,
    /// The answer to the first of `received`.
    answer: Option<LocalAnswer>,
}

impl Questions {
    pub(crate) fn awaits_answers(&self) -> bool {
        !self.asked.is_empty()
    }

    pub(super) fn owes_answers(&self) -> bool {
        !self.received.is_empty()
    }

    /// Answers the questions of other servers until the time slice ends.
    pub(crate) fn answer(&mut self, driver: &mut Driver, mut slice: TimeSlice) {
        while let Some((from, cell, question)) = self.received.front() {
            self.answer = self.answer.take().or_else(|| LocalAnswer::new(question));
            if self.answer.as_mut().is_some_and(|answer| !answer.advance(&driver.shared.pubsub, &mut slice)) {
                return;
            }
            if let Some(answer) = self.answer.take() {
                driver.messenger().send_pubsub(&[*from], *cell, answer.encoded.into());
            }
            self.received.pop_front();
        }
    }

    /// Sends the question to the other servers, if they are to be asked.
    pub(super) fn ask(
        &mut self,
        driver: &mut Driver,
        namespace: Option<Namespace>,
        connection: ConnectionId,
        port: Port,
        query: &PubSubQuery,
    ) -> RunningQuery {
        // The clock keeps an answer to the previous process from being taken for one to this.
        self.latest = (self.latest + 1).max(driver.reading.now.wall_ms << 16);
        let (number, question) = (self.latest, encode_question(self.latest, query));
        let message = Bytes::from(with_namespace(namespace, &question));
        let awaited = if port == Port::Plain || namespace.is_some() {
            driver.messenger().live_peers()
        } else {
            Vec::new()
        };
        if !awaited.is_empty() {
            driver.messenger().send_from_shard(&awaited, message.clone());
            self.asked.insert(number, (connection, driver.reading.now.mono_ms + PUBSUB_ANSWER_MS));
        }
        let local = LocalAnswer::new(&message).expect("the question was just encoded");
        RunningQuery {
            number,
            asked: local.asked,
            names: Reader::new(question.slice(HEAD_BYTES..)),
            awaited,
            local: Some(local),
            answers: Vec::new(),
            is_too_large: false,
            elements: (Vec::new(), 0),
        }
    }

    /// Queues a question of another server. For an answer, returns the connection that waits for it.
    pub(crate) fn receive(
        &mut self,
        driver: &Driver,
        from: MemberNumber,
        cell: Slot,
        bytes: &[u8],
    ) -> Option<ConnectionId> {
        let &[kind, number @ .., _] = split_namespace(bytes)?.1.first_chunk::<HEAD_BYTES>()?;
        if kind != QUESTION {
            return self.asked.get(&u64::from_le_bytes(number)).map(|(connection, _)| *connection);
        }
        let waiting_bytes: usize = self.received.iter().map(|(.., question)| question.len()).sum();
        match self.received.len() < PUBSUB_QUESTIONS && waiting_bytes < PUBSUB_MESSAGE_BYTES {
            true => self.received.push_back((from, cell, Bytes::copy_from_slice(bytes))),
            false => driver.metrics.pubsub.dropped.one(),
        }
        None
    }

    /// The next connection that has waited too long. All wait equally long, so the earliest question ends first.
    pub(crate) fn pop_late(&mut self, now_ms: u64) -> Option<ConnectionId> {
        self.asked.first_entry().filter(|first| first.get().1 <= now_ms).map(|first| first.remove().0)
    }

    /// Adds an answer to a command. With `None` the command goes on without the servers that have not answered.
    pub(super) fn on_answer(&mut self, query: &mut RunningQuery, answer: Option<(MemberNumber, Bytes)>) {
        match answer {
            Some((from, bytes)) => {
                if query.awaited.extract_if(.., |member| *member == from).count() > 0 {
                    query.add_answer(bytes);
                }
            }
            None => query.awaited.clear(),
        }
        if !query.waits() {
            self.asked.remove(&query.number);
        }
    }
}

/// A `PUBSUB` command that is not finished.
#[derive(Debug)]
pub(super) struct RunningQuery {
    number: u64,
    asked: Asked,
    /// The channels to count.
    names: Reader,
    awaited: Vec<MemberNumber>,
    local: Option<LocalAnswer>,
    /// What is left of each answer. For a list, the first name is apart.
    answers: Vec<(Option<Bytes>, Reader)>,
    is_too_large: bool,
    /// The elements of the reply so far, and their number.
    elements: (Vec<u8>, usize),
}

impl RunningQuery {
    pub(super) fn waits(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let answers: usize = self.answers.iter().map(|(_, answer)| answer.remaining()).sum();
        let local = self.local.as_ref().map_or(0, |local| local.encoded.capacity());
        self.names.remaining() + answers + local + self.elements.0.capacity()
    }

    fn add_answer(&mut self, bytes: Bytes) {
        self.is_too_large |= bytes[HEAD_BYTES - 1] != 1;
        let mut answer = Reader::new(bytes.slice(HEAD_BYTES..));
        let first = if matches!(self.asked, Asked::Names(_)) { answer.bytes().ok() } else { None };
        self.answers.push((first, answer));
    }

    /// Returns whether the command goes on. If not, `reply` has its reply.
    pub(super) fn step(
        &mut self,
        session: &Session,
        pubsub: &PubSub,
        slice: &mut TimeSlice,
        reply: &mut Vec<u8>,
    ) -> bool {
        if let Some(local) = self.local.take_if(|local| local.advance(pubsub, slice)) {
            self.add_answer(local.encoded.into());
        }
        if self.local.is_some() {
            return true;
        }
        let (protocol, (elements, count)) = (session.protocol, &mut self.elements);
        if self.is_too_large || elements.len() > GATHER_BYTES {
            ReplyWriter::new(reply, protocol).error(TOO_LARGE);
            return false;
        }
        let sum = |answers: &mut [(Option<Bytes>, Reader)]| {
            let counts = answers.iter_mut().filter_map(|(_, answer)| answer.u32().ok());
            counts.map(i64::from).sum::<i64>()
        };
        let name = match self.asked {
            Asked::Subscribers(_) => self.names.bytes().ok(),
            // Each answer is sorted.
            Asked::Names(_) => self.answers.iter().filter_map(|(first, _)| first.as_ref()).min().cloned(),
            Asked::Patterns => {
                ReplyWriter::new(reply, protocol).integer(sum(&mut self.answers));
                return false;
            }
        };
        let Some(name) = name else {
            ReplyWriter::new(reply, protocol).array(*count);
            reply.extend_from_slice(elements);
            return false;
        };
        slice.spend(TimeSlice::NAME + self.answers.len() * (name.len() + 32));
        let writer = &mut ReplyWriter::new(elements, protocol);
        if let Asked::Names(topic) = self.asked {
            for (first, answer) in self.answers.iter_mut().filter(|(first, _)| first.as_ref() == Some(&name))
            {
                *first = answer.bytes().ok();
            }
            if session.login.user().may_use_channel(topic, &name) {
                writer.bulk(&name);
                *count += 1;
            }
        } else {
            writer.bulk(&name);
            writer.integer(sum(&mut self.answers));
            *count += 2;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_answers_have_golden_bytes() {
        let pubsub = PubSub::default();
        for (topic, name) in
            [(Topic::Channel, "b"), (Topic::Channel, "ab"), (Topic::Channel, "b"), (Topic::Pattern, "*")]
        {
            pubsub.add_subscriber(None, topic, &name.into());
        }
        let cases: [(PubSubQuery, &[u8], &[u8]); 4] = [
            (
                PubSubQuery::Subscribers(Topic::Channel, vec!["b".into(), "c".into()]),
                b"\x00\x01b\x01c",
                b"\x01\x02\x00",
            ),
            (PubSubQuery::Names(Topic::Channel, "*b".into()), b"\x02\x02*b", b"\x01\x02ab\x01b"),
            (PubSubQuery::Names(Topic::ShardChannel, "*".into()), b"\x03\x01*", b"\x01"),
            (PubSubQuery::Patterns, b"\x04", b"\x01\x01"),
        ];
        for (query, question, answer) in cases {
            let encoded = encode_question(7, &query);
            assert_eq!(encoded, [b"\x01\x07\0\0\0\0\0\0\0", question].concat());
            let mut local = LocalAnswer::new(&encoded).expect("it is whole");
            while !local.advance(&pubsub, &mut TimeSlice(1)) {}
            assert_eq!(local.encoded, [b"\x02\x07\0\0\0\0\0\0\0", answer].concat());
        }
        for malformed in [&b""[..], b"\x05", b"\x02", b"\x02\x09*"] {
            assert!(LocalAnswer::new(&[b"\x01\x07\0\0\0\0\0\0\0", malformed].concat().into()).is_none());
        }
    }
}
