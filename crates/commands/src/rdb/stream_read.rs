//! Reads a stream: nodes of entries, each a listpack, and then the ids and the groups.

use super::{
    PayloadError::{self, Malformed, TooLarge},
    STREAM, STREAM_3, STREAM_4, STREAM_5,
    input::{Element, Input},
    packed::Packing::Listpack,
};
use crate::{
    collection::Collection,
    stream_form::{ConsumerTimes, GroupState, PendingEntry, StreamBuilder, StreamId, StreamState},
};
use alloc::{borrow::Cow, collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use clockwise_core::limits::VALUE_BYTES;
use clockwise_wire::{decimal, limits::ARGUMENTS};

/// The flags of an entry in a node.
const DELETED: i64 = 1;
pub(super) const SAME_FIELDS: i64 = 2;
/// A node has room for the largest entry.
const NODE_BYTES: usize = 3 * VALUE_BYTES;
const NODE_ELEMENTS: usize = 2 * ARGUMENTS;
/// What a group or consumer counts beside its name, for the memory that it takes until the items are made.
const NAMED_BYTES: usize = 64;

fn require(holds: bool) -> Result<(), PayloadError> {
    if holds { Ok(()) } else { Err(Malformed) }
}

/// Reads the length of a list that only a feature of Redis 8 fills.
fn require_unused(input: &mut Input<'_>) -> Result<(), PayloadError> {
    if input.length()? == 0 { Ok(()) } else { Err(PayloadError::Stream) }
}

/// The unread elements of a node.
struct NodeElements<'a>(alloc::vec::IntoIter<Element<'a>>);

impl<'a> NodeElements<'a> {
    fn integer(&mut self) -> Result<i64, PayloadError> {
        match self.0.next().ok_or(Malformed)? {
            Element::Integer(number) => Ok(number),
            Element::Text(text) => decimal::parse_i64(&text).ok_or(Malformed),
        }
    }

    /// A number of things that follow.
    fn count(&mut self) -> Result<usize, PayloadError> {
        usize::try_from(self.integer()?).ok().filter(|count| *count <= self.0.len()).ok_or(Malformed)
    }

    fn strings(&mut self, count: usize) -> Result<Vec<Cow<'a, [u8]>>, PayloadError> {
        require(count <= self.0.len())?;
        Ok(self.0.by_ref().take(count).map(Element::into_bytes).collect())
    }
}

/// A stream while its payload is read.
#[derive(Debug)]
pub(super) struct StreamDecoder {
    type_byte: u8,
    pub(super) builder: StreamBuilder,
    most_bytes: usize,
    name_bytes: usize,
    /// Whether the stated length must be the number of entries.
    pub(super) checks_length: bool,
}

impl StreamDecoder {
    pub(super) fn new(type_byte: u8, most_bytes: usize) -> StreamDecoder {
        StreamDecoder {
            type_byte,
            builder: StreamBuilder::new(most_bytes),
            most_bytes,
            name_bytes: 0,
            checks_length: true,
        }
    }

    pub(super) fn nodes(&mut self, count: usize, input: &mut Input<'_>) -> Result<(), PayloadError> {
        // Deleted entries add nothing to the builder, but take time.
        let mut left_bytes = 4 * self.most_bytes;
        for _ in 0..count {
            let base = <[u8; 16]>::try_from(&*input.string()?.into_bytes()).map_err(|_| Malformed)?;
            let (listpack, mut elements) = (input.packed(left_bytes.min(NODE_BYTES))?, Vec::new());
            left_bytes = left_bytes.saturating_sub(listpack.len());
            Listpack.each(&listpack, |element| {
                elements.push(element);
                if elements.len() > NODE_ELEMENTS { Err(TooLarge) } else { Ok(()) }
            })?;
            self.node(raw_id(base), NodeElements(elements.into_iter()))?;
        }
        Ok(())
    }

    fn node(&mut self, base: StreamId, mut node: NodeElements<'_>) -> Result<(), PayloadError> {
        let (live, deleted, shared) = (node.count()?, node.count()?, node.count()?);
        let (fields, entries_before) = (node.strings(shared)?, self.builder.entries);
        require(node.integer()? == 0)?;
        for _ in 0..live + deleted {
            let (elements_before, flags) = (node.0.len(), node.integer()?);
            let ms = base.ms.wrapping_add_signed(node.integer()?);
            let id = StreamId { ms, sequence: base.sequence.wrapping_add_signed(node.integer()?) };
            let count = if flags & SAME_FIELDS == 0 { 2 * node.count()? } else { shared };
            let strings = node.strings(count)?;
            require((elements_before - node.0.len()) as i64 == node.integer()?)?;
            let strings = strings.iter().map(|string| &string[..]);
            match flags & (DELETED | SAME_FIELDS) {
                0 => self.builder.push(id, strings)?,
                SAME_FIELDS => self
                    .builder
                    .push(id, fields.iter().zip(strings).flat_map(|(field, value)| [&field[..], value]))?,
                _ => {}
            }
        }
        require(node.0.len() == 0 && self.builder.entries - entries_before == live)
    }

    /// Reads the last nodes and all that follows them.
    pub(super) fn finish(mut self, nodes: usize, mut input: Input<'_>) -> Result<Collection, PayloadError> {
        self.nodes(nodes, &mut input)?;
        let (mut state, len) = (StreamState::default(), self.builder.entries);
        let stated = input.length()?;
        require(stated == len || !self.checks_length && i64::try_from(stated).is_ok())?;
        (state.head.last_id, state.head.entries_added) = (id(&mut input)?, len.max(stated) as u64);
        if self.type_byte != STREAM {
            let _first_id = id(&mut input)?;
            (state.head.max_deleted_id, state.head.entries_added) = (id(&mut input)?, input.length()? as u64);
        }
        for _ in 0..input.length()? {
            let (name, mut group) = (self.name(&mut input)?, GroupState::default());
            group.position.last_id = id(&mut input)?;
            group.position.entries_read = match self.type_byte {
                STREAM => state.head.added_up_to(group.position.last_id, self.builder.first_id, len),
                _ => u64::try_from(input.length()? as i64).ok(),
            };
            self.consumers(&mut group, &mut input)?;
            require(state.groups.insert(name, group).is_none())?;
        }
        if self.type_byte >= STREAM_4 {
            // Two settings, the idempotent producers, and two statistics.
            input.length().and(input.length())?;
            require_unused(&mut input)?;
            input.length().and(input.length())?;
        }
        input.end_of_value()?;
        Ok(self.builder.finish(&state)?)
    }

    /// Each pending entry must belong to exactly one consumer.
    fn consumers(&mut self, group: &mut GroupState, input: &mut Input<'_>) -> Result<(), PayloadError> {
        let mut unowned = BTreeMap::new();
        for _ in 0..input.length()? {
            let id = raw_id(input.array()?);
            require(unowned.insert(id, (time(input)?.unwrap_or(0), input.length()? as u64)).is_none())?;
        }
        for _ in 0..input.length()? {
            let (name, seen_ms) = (self.name(input)?, time(input)?.unwrap_or(0));
            let active_ms = if self.type_byte >= STREAM_3 { time(input)? } else { Some(seen_ms) };
            for _ in 0..input.length()? {
                let id = raw_id(input.array()?);
                let (delivered_ms, deliveries) = unowned.remove(&id).ok_or(Malformed)?;
                group.pending.insert(id, PendingEntry { consumer: name.clone(), delivered_ms, deliveries });
            }
            require(group.consumers.insert(name, ConsumerTimes { seen_ms, active_ms }).is_none())?;
        }
        if self.type_byte >= STREAM_5 {
            // The entries that `XNACK` has released.
            require_unused(input)?;
        }
        require(unowned.is_empty())
    }

    fn name(&mut self, input: &mut Input<'_>) -> Result<Bytes, PayloadError> {
        let name = input.string()?.into_bytes();
        self.name_bytes += name.len() + NAMED_BYTES;
        if self.name_bytes > self.most_bytes { Err(TooLarge) } else { Ok(name.into_owned().into()) }
    }
}

fn raw_id(bytes: [u8; 16]) -> StreamId {
    StreamId::from_bits(u128::from_be_bytes(bytes))
}

fn id(input: &mut Input<'_>) -> Result<StreamId, PayloadError> {
    Ok(StreamId { ms: input.length()? as u64, sequence: input.length()? as u64 })
}

/// `None`: never.
fn time(input: &mut Input<'_>) -> Result<Option<u64>, PayloadError> {
    Ok(u64::try_from(i64::from_le_bytes(input.array()?)).ok())
}
