//! Tests of versions, records and their join, on a small server that writes and receives as a test says.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod bugs;
mod clocks;
mod codec;
mod dots;
mod forgetting;
mod golden;
mod histories;
mod minting;
mod origins;
mod scenes;
mod tokens;
mod traces;

use bytes::Bytes;
use clockwise_core::records::version::{
    DotSet, Intent, MintError, MintInput, Payload, Record, SlotMeta, Token, Value, Write, mint, print_clock,
};
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    bug::Bug,
    time::hlc::Hlc,
};
use std::{string::String, vec, vec::Vec};

/// Server `member` in its first incarnation.
fn actor(member: u32) -> Actor {
    Actor { member: MemberNumber(member), incarnation: 1 }
}

fn dot(member: u32, counter: u64) -> Dot {
    Dot { actor: actor(member), counter }
}

/// A set from `(member, lo, hi)`.
fn dots(ranges: &[(u32, u64, u64)]) -> DotSet {
    let mut set = DotSet::EMPTY;
    for &(member, lo, hi) in ranges {
        set.add_range(actor(member), lo, hi);
    }
    set
}

/// One replica of one key.
#[derive(Clone)]
struct Server {
    me: Actor,
    record: Record,
    meta: SlotMeta,
    bug: Bug,
}

impl Server {
    fn new(member: u32) -> Server {
        Server::with(member, Bug::None)
    }

    fn with(member: u32, bug: Bug) -> Server {
        Server { me: actor(member), record: Record::default(), meta: SlotMeta::default(), bug }
    }

    fn try_write(&mut self, intent: Intent<'_>, payload: Payload, clock: u64) -> Result<Write, MintError> {
        let input = MintInput {
            key: &Bytes::from_static(b"key"),
            me: self.me,
            meta: &self.meta,
            clock: Hlc(clock),
            residue: clockwise_core::time::hlc::Residue::ALL,
            intent,
            payload,
            epoch: Epoch(1),
        };
        let before = self.record.clone();
        let is_empty = self.record.versions.is_empty();
        let mut minted = mint(&mut self.record, input);
        match &minted {
            Err(_) => assert_eq!(self.record, before, "nothing happens on an error"),
            Ok(minted) if self.bug == Bug::None => {
                let mut joined = before;
                joined.join(&minted.delta());
                assert_eq!(self.record, joined, "a mint is the join of its own write");
                assert_eq!(self.record.check(), Ok(()));
            }
            Ok(_) => {}
        }
        if let Ok(minted) = &mut minted {
            self.bug.spoil_counter(is_empty, minted, &mut self.record);
            self.record = self.bug.spoil_record(&self.record).into_owned();
        }
        minted
    }

    fn write(&mut self, intent: Intent<'_>, payload: Payload, clock: u64) -> Write {
        self.try_write(intent, payload, clock).unwrap()
    }

    /// `SET`.
    fn set(&mut self, name: u8, clock: u64) -> Write {
        self.write(Intent::Plain { learned: &Token::EMPTY }, value(name), clock)
    }

    /// `DEL`.
    fn del(&mut self, clock: u64) -> Write {
        self.write(Intent::Plain { learned: &Token::EMPTY }, Payload::Delete, clock)
    }

    /// `CW.SET` with a token.
    fn put(&mut self, token: &Token, name: u8, clock: u64) -> Write {
        self.write(Intent::Causal(&self.bug.spoil_context(token)), value(name), clock)
    }

    /// `CW.SET` without a token.
    fn blind(&mut self, name: u8, clock: u64) -> Write {
        self.put(&Token::EMPTY, name, clock)
    }

    /// `CW.DEL` with a token.
    fn remove(&mut self, token: &Token, clock: u64) -> Write {
        self.write(Intent::Causal(token), Payload::Delete, clock)
    }

    fn receive(&mut self, record: &Record) {
        let mut other_way = record.clone();
        other_way.join(&self.record);
        self.record.join(record);
        self.record = self.bug.spoil_record(&self.record).into_owned();
        if self.bug == Bug::None {
            assert_eq!(self.record, other_way, "join commutes");
            assert_eq!(self.record.check(), Ok(()));
        }
    }

    fn receive_write(&mut self, minted: &Write) {
        let mut by_delta = self.record.clone();
        by_delta.join(&minted.delta());
        self.record.join_write(minted);
        assert_eq!(self.record, by_delta, "a write joins as its delta");
    }

    /// The server collects the record.
    fn collect(&mut self) {
        self.meta.collected(self.me, &self.record);
        self.record = Record::default();
    }

    /// The server has delivered the record as a hint and forgets it.
    fn hand_over(&mut self) {
        self.meta.handed_over(self.me, &self.record);
        self.record = Record::default();
    }

    /// The token that a client gets when it reads here.
    fn token(&self) -> Token {
        self.record.token()
    }

    fn values(&self) -> Vec<u8> {
        values(&self.record)
    }

    /// The clock of each version, in the order of the dots.
    fn clocks(&self) -> Vec<String> {
        self.record.versions.iter().map(|version| print_clock(version, 100, &|_| false).text()).collect()
    }
}

fn value(name: u8) -> Payload {
    Payload::Value { bytes: Bytes::from(vec![name]), expires_ms: None, typed: false }
}

fn expiring(name: u8, expires_ms: u64) -> Payload {
    Payload::Value { bytes: Bytes::from(vec![name]), expires_ms: Some(expires_ms), typed: false }
}

/// The names of the values, sorted, without freed ones.
fn values(record: &Record) -> Vec<u8> {
    let mut names: Vec<u8> = record
        .versions
        .iter()
        .filter_map(|version| match &version.value {
            Value::Bytes(bytes) => Some(bytes[0]),
            Value::Freed => None,
        })
        .collect();
    names.sort_unstable();
    names
}

fn joined(records: &[&Record]) -> Record {
    let mut all = Record::default();
    for record in records {
        all.join(record);
    }
    assert_eq!(all.check(), Ok(()));
    all
}
