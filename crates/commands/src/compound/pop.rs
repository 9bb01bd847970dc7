//! Pops from the first of several keys that has elements: `LMPOP`, `ZMPOP`, and the blocking commands.
//!
//! Each key gets a change of its own, which is the same command with that key alone. The family `blocking` applies it.
//! A [read of streams](StreamRead) waits in the same way, but answers all its keys.

use super::{
    Step, StepOutcome,
    moving::Moving,
    stream_read::{StreamRead, stream_keys},
    timeout::PopTimeout,
};
use crate::{Change, ChangeResult, Keys, collection::ValueType};
use alloc::{boxed::Box, collections::BTreeSet, string::ToString, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::records::slot::Slot;
use clockwise_wire::resp::{Args, Reply};
use core::ops::Range;

/// A blocking pop that is too large for one change asks for at most so many elements.
const LOWERED_COUNT: usize = 8_192;

/// Where a pop takes its elements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// The head of a list.
    Left,
    /// The tail of a list.
    Right,
    /// The lowest scores of a sorted set.
    Lowest,
    /// The highest scores of a sorted set.
    Highest,
}

/// What a pop does with the elements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Take {
    /// Answers the key and one element.
    One,
    /// Answers the key and an array of at most this many elements.
    Many(usize),
    /// Pushes one element to this side of the same list, and answers the element.
    Rotate(Side),
}

/// Which neighbouring keys of a blocking pop share a request: the end of each such span. By default each key is by itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Spans(Vec<usize>);

impl Spans {
    /// The indices of the keys that share a request with this one.
    pub(crate) fn of(&self, key: usize) -> Range<usize> {
        let (before, after) = self.0.split_at(self.0.partition_point(|end| *end <= key));
        after.first().map_or(key..key + 1, |end| before.last().copied().unwrap_or(0)..*end)
    }
}

/// A pop with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pop {
    args: Args,
    /// The arguments that are keys.
    key_args: Range<usize>,
    /// The distinct keys as the client names them.
    pub(crate) names: Keys,
    /// The same keys, which become stored keys.
    pub(crate) keys: Keys,
    pub(crate) spans: Spans,
    /// No key has had elements. From then on a key of another type is no error.
    pub is_blocked: bool,
    pub(crate) side: Side,
    pub(crate) take: Take,
    /// How long the pop waits. A transaction sets [`PopTimeout::NoWait`].
    pub timeout: PopTimeout,
    /// How many keys a pop that does not wait has tried.
    tried: usize,
    /// For `XREAD` and `XREADGROUP`, which have no use for `side` and `take`.
    pub(crate) streams: Option<Box<StreamRead>>,
    /// For a move to another slot.
    pub(crate) moving: Option<Box<Moving>>,
}

impl Pop {
    pub(crate) fn new(
        args: &Args,
        key_args: Range<usize>,
        side: Side,
        take: Take,
        timeout: PopTimeout,
    ) -> Pop {
        // A slice would keep the connection's whole input buffer alive while the client waits.
        let args = Args::from_slices(&args.iter().collect::<Vec<_>>());
        let mut seen = BTreeSet::new();
        let names: Keys = key_args
            .clone()
            .filter_map(|index| args.bytes(index))
            .filter(|key| seen.insert(key.clone()))
            .collect();
        Pop {
            args,
            key_args,
            keys: names.clone(),
            names,
            spans: Spans::default(),
            is_blocked: false,
            side,
            take,
            timeout,
            tried: 0,
            streams: None,
            moving: None,
        }
    }

    pub(crate) fn of_streams(args: &Args, read: StreamRead) -> Pop {
        let pop = Pop::new(args, stream_keys(args, 0), Side::Left, Take::One, read.timeout);
        Pop { streams: Some(read.into()), ..pop }
    }

    /// Lets the neighbouring stored keys of a slot share a request.
    pub fn join_slots(&mut self) {
        // The order of streams is no priority.
        if self.streams.is_some() {
            let mut pairs: Vec<_> = self.names.iter().cloned().zip(self.keys.iter().cloned()).collect();
            pairs.sort_by_cached_key(|(_, key)| Slot::of(key));
            (self.names, self.keys) = pairs.into_iter().unzip();
        }
        let slot_at = |at: usize| self.keys.get(at).map(|key| Slot::of(key));
        self.spans = Spans((1..=self.keys.len()).filter(|end| slot_at(end - 1) != slot_at(*end)).collect());
    }

    /// False for `XREAD`.
    pub fn writes(&self) -> bool {
        self.streams.as_ref().is_none_or(|read| read.group.is_some())
    }

    /// The command as the client has sent it.
    pub fn args(&self) -> &Args {
        &self.args
    }

    /// The distinct keys, in the order in which they are tried.
    pub fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    /// The type that the keys must have.
    pub fn kind(&self) -> ValueType {
        match self.side {
            _ if self.streams.is_some() => ValueType::Stream,
            Side::Left | Side::Right => ValueType::List,
            Side::Lowest | Side::Highest => ValueType::SortedSet,
        }
    }

    /// About how much memory the pop holds, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.args.frame_bytes()
            + self.keys.iter().map(|key| key.len() + 2 * size_of::<Bytes>()).sum::<usize>()
    }

    /// The change that pops from one of the [keys](Pop::keys), or reads all streams.
    pub fn change(&self, key: usize) -> Change {
        if self.streams.is_some() {
            return Change::Command(self.args.clone());
        }
        self.change_of(&self.names[key..=key])
    }

    /// The same pop with these keys of one slot.
    pub(crate) fn change_of(&self, names: &[Bytes]) -> Change {
        let number = names.len().to_string();
        let mut args: Vec<&[u8]> = self.args.iter().take(self.key_args.start).collect();
        if let (Take::Many(_), Some(count)) = (self.take, args.last_mut()) {
            *count = number.as_bytes();
        }
        args.extend(names.iter().map(|name| &name[..]));
        args.extend((self.key_args.end..self.args.len()).filter_map(|index| self.args.get(index)));
        Change::Command(Args::from_slices(&args))
    }

    /// The same pop with only the span of one key.
    pub(crate) fn of_span(&self, key: usize) -> Pop {
        let (names, keys) =
            (Keys::from(&self.names[self.spans.of(key)]), Keys::from(&self.keys[self.spans.of(key)]));
        Pop {
            args: self.args.clone(),
            key_args: self.key_args.clone(),
            names,
            keys,
            spans: Spans::default(),
            streams: None,
            moving: self.moving.clone(),
            ..*self
        }
    }

    /// Asks for fewer elements, after a change that was too large. Returns whether that is possible.
    pub fn lower_count(&mut self) -> bool {
        let Take::Many(count @ 2..) = &mut self.take else { return false };
        *count = (*count / 2).min(LOWERED_COUNT);
        let count = count.to_string();
        let args = self.args.iter().take(self.args.len() - 1).chain([count.as_bytes()]);
        self.args = Args::from_slices(&args.collect::<Vec<_>>());
        true
    }

    /// The key and the change of a pop that needs a single request.
    pub(crate) fn as_write(&self) -> Option<(&Bytes, Change)> {
        (self.timeout == PopTimeout::NoWait && self.keys.len() == 1 && self.moving.is_none())
            .then(|| (&self.keys[0], self.change(0)))
    }

    /// The key and the change that put the elements of a reply back where they were. `None`: the reply has removed no element.
    pub fn push_back(&self, reply: Reply) -> Option<(Bytes, Change)> {
        let Reply::Array(parts) = reply else { return None };
        // The key, and then the elements with the outermost first. A member is followed by its score.
        let mut texts = Vec::new();
        flatten(&parts, &mut texts);
        let (key, elements) = texts.split_first()?;
        let mut args: Vec<&[u8]> = match self.side {
            Side::Left => vec![b"lpush", key],
            Side::Right => vec![b"rpush", key],
            // A member that was added again keeps its new score.
            Side::Lowest | Side::Highest => vec![b"zadd", key, b"nx"],
        };
        args.extend(elements.iter().rev());
        let at = self.names.iter().position(|name| name == key)?;
        Some((self.keys[at].clone(), Change::Command(Args::from_slices(&args))))
    }

    /// The next step of a pop that does not wait.
    pub(super) fn next(&mut self, answer: StepOutcome) -> Step {
        if let Some(moving) = &mut self.moving {
            return moving.next(answer);
        }
        if let StepOutcome::Changed(result) = answer {
            self.tried += 1;
            if !result.is_null() || self.tried == self.keys.len() || self.streams.is_some() {
                return Step::Reply(result.into_reply());
            }
        }
        Step::Change(self.keys[self.tried].clone(), self.change(self.tried))
    }
}

fn flatten<'a>(replies: &'a [Reply], texts: &mut Vec<&'a [u8]>) {
    for reply in replies {
        match reply {
            Reply::Array(parts) => flatten(parts, texts),
            Reply::Bulk(text) | Reply::Double(text) => texts.push(text),
            _ => {}
        }
    }
}

impl ChangeResult {
    /// Whether a pop has found no element.
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, ChangeResult::Reply(Reply::Null | Reply::NullArray))
    }
}
