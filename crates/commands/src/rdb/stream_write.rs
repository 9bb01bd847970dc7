//! Writes a stream, in nodes of the size that Redis makes by default.

use super::{STREAM_2, STREAM_3, VERSION, put_length, put_string, signed_as, stream_read::SAME_FIELDS};
use crate::{
    collection::Collection,
    stream_form::{GroupState, StreamEntry, StreamId, StreamState},
};
use alloc::{collections::BTreeMap, vec, vec::Vec};

const NODE_ENTRIES: usize = 100;
const NODE_BYTES: usize = 4096;
/// The version of the format in Redis 7.2.
const STREAM_3_VERSION: u16 = 11;

/// The payload. `None`: the items are damaged.
pub(crate) fn encode_stream(stream: &Collection) -> Option<Vec<u8>> {
    let state = StreamState::of(stream)?;
    // Redis 7.0 reads only the older type, which has one time for each consumer.
    let mut consumers = state.groups.values().flat_map(|group| group.consumers.values());
    let has_two_times = consumers.any(|times| times.active_ms != Some(times.seen_ms));
    let mut entries = stream.iter().map_while(StreamEntry::of).peekable();
    let first_id = entries.peek().map_or(StreamId::ZERO, |first| first.id);
    let (mut out, mut nodes, mut len) = (Vec::with_capacity(stream.stored_bytes()), 0, 0);
    while let Some(first) = entries.next() {
        let (mut node, mut bytes) = (vec![first], first.value.len());
        while let Some(next) =
            entries.next_if(|next| node.len() < NODE_ENTRIES && bytes + next.value.len() <= NODE_BYTES)
        {
            bytes += next.value.len();
            node.push(next);
        }
        put_string(&mut out, &first.id.bits().to_be_bytes());
        put_string(&mut out, &listpack(&node));
        (nodes, len) = (nodes + 1, len + node.len());
    }
    let mut start = vec![if has_two_times { STREAM_3 } else { STREAM_2 }];
    put_length(&mut start, nodes);
    out.splice(..0, start);
    put_length(&mut out, len);
    [state.head.last_id, first_id, state.head.max_deleted_id].into_iter().for_each(|id| put_id(&mut out, id));
    put_length(&mut out, state.head.entries_added as usize);
    put_length(&mut out, state.groups.len());
    for (name, group) in &state.groups {
        put_string(&mut out, name);
        put_group(&mut out, group, has_two_times);
    }
    Some(signed_as(out, if has_two_times { STREAM_3_VERSION } else { VERSION }))
}

fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_length(out, id.ms as usize);
    put_length(out, id.sequence as usize);
}

fn put_group(out: &mut Vec<u8>, group: &GroupState, has_two_times: bool) {
    put_id(out, group.position.last_id);
    put_length(out, group.position.entries_read.unwrap_or(u64::MAX) as usize);
    put_length(out, group.pending.len());
    let mut owned = BTreeMap::<_, Vec<_>>::new();
    for (id, pending) in &group.pending {
        owned.entry(&pending.consumer).or_default().push(id.bits().to_be_bytes());
        out.extend_from_slice(&id.bits().to_be_bytes());
        out.extend_from_slice(&pending.delivered_ms.to_le_bytes());
        put_length(out, pending.deliveries as usize);
    }
    put_length(out, group.consumers.len());
    for (name, times) in &group.consumers {
        put_string(out, name);
        out.extend_from_slice(&times.seen_ms.to_le_bytes());
        if has_two_times {
            out.extend_from_slice(&times.active_ms.unwrap_or(u64::MAX).to_le_bytes());
        }
        let ids = owned.remove(name).unwrap_or_default();
        put_length(out, ids.len());
        out.extend_from_slice(ids.as_flattened());
    }
}

/// One node. Its first entry gives the shared fields, and the base of the ids.
fn listpack(entries: &[StreamEntry<'_>]) -> Vec<u8> {
    let (base, fields) = (entries[0].id, entries[0].strings().step_by(2));
    let mut node = ListpackWriter { out: vec![0; 6], count: 0 };
    [entries.len(), 0, fields.len()].into_iter().for_each(|count| node.integer(count as i64));
    fields.clone().for_each(|field| node.text(field));
    node.integer(0);
    for entry in entries {
        let (count_before, has_same_fields) = (node.count, entry.strings().step_by(2).eq(fields.clone()));
        node.integer(if has_same_fields { SAME_FIELDS } else { 0 });
        node.integer(entry.id.ms.wrapping_sub(base.ms).cast_signed());
        node.integer(entry.id.sequence.wrapping_sub(base.sequence).cast_signed());
        if has_same_fields {
            entry.strings().skip(1).step_by(2).for_each(|value| node.text(value));
        } else {
            node.integer(entry.string_count as i64 / 2);
            entry.strings().for_each(|string| node.text(string));
        }
        node.integer((node.count - count_before) as i64);
    }
    node.finish()
}

struct ListpackWriter {
    /// Room for the header, and the elements.
    out: Vec<u8>,
    count: usize,
}

impl ListpackWriter {
    fn integer(&mut self, number: i64) {
        let bytes = number.to_le_bytes();
        match number {
            0..0x80 => self.element(&bytes[..1], &[]),
            -0x8000..0x8000 => self.element(&[0xf1], &bytes[..2]),
            -0x8000_0000..0x8000_0000 => self.element(&[0xf3], &bytes[..4]),
            _ => self.element(&[0xf4], &bytes),
        }
    }

    fn text(&mut self, text: &[u8]) {
        let [a, b, c, d] = (text.len() as u32).to_le_bytes();
        match text.len() {
            0..64 => self.element(&[0x80 | a], text),
            64..4096 => self.element(&[0xe0 | b, a], text),
            _ => self.element(&[0xf0, a, b, c, d], text),
        }
    }

    fn element(&mut self, head: &[u8], body: &[u8]) {
        self.out.extend_from_slice(head);
        self.out.extend_from_slice(body);
        // The size follows in as many groups of 7 bits as Redis 7 expects.
        let size = head.len() + body.len();
        let highest = [128, 16_383, 2_097_151].partition_point(|least| *least <= size);
        self.out.push((size >> (7 * highest)) as u8);
        self.out.extend((0..highest).rev().map(|group| (size >> (7 * group)) as u8 | 0x80));
        self.count += 1;
    }

    fn finish(mut self) -> Vec<u8> {
        self.out.push(0xff);
        let size = self.out.len() as u32;
        self.out[..4].copy_from_slice(&size.to_le_bytes());
        self.out[4..6].copy_from_slice(&u16::try_from(self.count).unwrap_or(u16::MAX).to_le_bytes());
        self.out
    }
}
