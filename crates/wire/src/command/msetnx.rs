//! `MSETNX key value …`: all keys or none, in several steps.

use super::{
    Command, Row, Steps, mset,
    steps::{Step, Stepped, set},
};
use crate::{
    change::{Change, Said},
    error::WireError,
    resp::{Args, Reply},
};
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::change::Entry;

pub(super) static ROW: Row = Row {
    name: "msetnx",
    key_flags: &["OW", "insert"],
    summary: "Sets several keys if none of them exists, in several steps",
    parse,
    ..mset::BASE
};

fn parse(args: &Args) -> Result<Command, WireError> {
    // The last value of a key counts.
    let pairs: BTreeMap<_, _> = mset::pairs(args, &ROW)?.into_iter().collect();
    let pairs = pairs.into_iter().collect();
    Ok(Command::Steps(Steps::SetNew(SetNew { pairs, looked: 0, written: 0, gives_up: false })))
}

/// `MSETNX` with its progress. A key that appears between the first look and the write makes the command delete what it
/// has written, unless somebody has changed that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetNew {
    pairs: Vec<(Bytes, Bytes)>,
    /// How many keys do not exist, as far as the command has looked.
    looked: usize,
    /// How many keys have the new value.
    written: usize,
    gives_up: bool,
}

impl SetNew {
    pub(super) fn uses(&self, key: &Bytes) -> bool {
        self.pairs.iter().any(|(other, _)| other == key)
    }

    pub(super) fn held(&self) -> usize {
        self.pairs.iter().map(|(key, value)| key.len() + value.len() + size_of::<(Bytes, Bytes)>()).sum()
    }

    pub(super) fn next(&mut self, answer: Stepped) -> Step {
        match answer {
            Stepped::Begun | Stepped::Sighted(_) => {}
            Stepped::Value(None) => self.looked += 1,
            Stepped::Value(Some(_)) => return Step::Reply(Reply::Integer(0)),
            Stepped::Said(_) if self.gives_up => self.written -= 1,
            Stepped::Said(Said::Number(0)) => self.gives_up = true,
            Stepped::Said(_) => self.written += 1,
        }
        if self.gives_up {
            return self.take_back();
        }
        // One key needs no look: the write itself is conditional.
        match (self.pairs.get(self.looked), self.pairs.get(self.written)) {
            (Some((key, _)), _) if self.pairs.len() > 1 => Step::Read(key.clone()),
            (_, Some((key, value))) => Step::Change(key.clone(), set(valued(value), Some(false))),
            _ => Step::Reply(Reply::Integer(1)),
        }
    }

    fn take_back(&self) -> Step {
        let Some((key, value)) = self.written.checked_sub(1).and_then(|last| self.pairs.get(last)) else {
            return Step::Reply(Reply::Integer(0));
        };
        let unless_changed = vec![Change::Since { digest: Some(valued(value).digest()) }, Change::Remove];
        Step::Change(key.clone(), Change::All(unless_changed))
    }
}

fn valued(value: &Bytes) -> Entry {
    Entry { bytes: value.clone(), expires_ms: None }
}
