//! Tells all owners of a key that it was used, for LRU and LFU (rule R95).
//!
//! A read reaches only some owners, by one of several paths. So it is noted where it begins: at the client's server, or at the proposer
//! that has run it. That server sends the hashes of the keys to the owners. A lost message only makes the order less exact.

mod copies;
mod message;

use super::{Context, key_hash};
use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::{CELLS, SLOTS},
    local::eviction::{UseOrder, UseScope, UseSketch, UseTracking},
    protocol::message::Body,
    protocol::request::{Op, Request},
    records::key::{StoredKey, is_namespaced, namespace_of},
    records::{slot::Slot, version::DigestKey},
};
use alloc::{collections::BTreeMap, vec::Vec};
use copies::{SketchCopies, SketchCursor};
use message::{MESSAGE_KEYS, UseMessage};

/// Notes for cells are sent this often, because they go to many servers. Those for namespaces leave with each tick.
const CELL_NOTES_MS: u64 = 100;
const CELL_SLOTS: u32 = (SLOTS / CELLS) as u32;
/// A score is at most this far ahead of the present time, however often its key is used.
const AHEAD_MS: u64 = 3_600_000;

/// The hash of a key. In a cell it includes the slot, so that a server can copy only the scores of its own slots.
fn hash(digest_key: &DigestKey, scope: UseScope, slot: Slot, key: &[u8]) -> u32 {
    let hash = (key_hash(digest_key, key) >> 32) as u32;
    match scope {
        UseScope::Namespace(_) => hash,
        UseScope::Cell(_) => hash / CELL_SLOTS * CELL_SLOTS + u32::from(slot.number() / CELLS),
    }
}

fn slot_of(scope: UseScope, hash: u32) -> Option<Slot> {
    match scope {
        UseScope::Namespace(namespace) => Some(namespace.into()),
        UseScope::Cell(cell) => Slot::new((hash % CELL_SLOTS) as u16 * CELLS + cell),
    }
}

/// A copy of what a server knows about the uses of the keys in a cell.
#[derive(Debug, Default)]
pub struct CellUses(Option<(UseSketch, DigestKey)>);

impl CellUses {
    /// The value for [`Order::score`](crate::local::eviction::Order::score).
    pub fn score(&self, slot: Slot, key: &[u8]) -> u64 {
        let scope = UseScope::Cell(slot.cell());
        self.0.as_ref().map_or(0, |(sketch, digest_key)| sketch.score(hash(digest_key, scope, slot, key)))
    }
}

/// The sketches of a shard, and the uses that other owners have not been told yet.
#[derive(Debug, Default)]
pub(crate) struct UseTracker {
    /// Each with the epoch for which its copies were planned.
    sketches: BTreeMap<UseScope, (UseSketch, Option<Epoch>)>,
    unsent: BTreeMap<(UseScope, MemberNumber), Vec<u32>>,
    /// Monotonic milliseconds.
    cells_due_ms: u64,
    copies: SketchCopies,
}

impl UseTracker {
    pub(crate) fn set(&mut self, wanted: &[UseTracking]) {
        let mut old = core::mem::take(&mut self.sketches);
        for &UseTracking { scope, order, bytes } in wanted {
            let kept = old.remove(&scope).filter(|(sketch, _)| sketch.order() == order);
            let (mut sketch, planned) = kept.unwrap_or_else(|| (UseSketch::new(order), None));
            sketch.limit(bytes);
            self.sketches.insert(scope, (sketch, planned));
        }
        old.into_keys().for_each(|scope| self.copies.plan(scope, []));
        self.unsent.retain(|(scope, _), _| self.sketches.contains_key(scope));
    }

    pub(crate) fn of_cell(&self, cell: u16, digest_key: DigestKey) -> CellUses {
        CellUses(self.sketches.get(&UseScope::Cell(cell)).map(|(sketch, _)| (sketch.clone(), digest_key)))
    }
}

/// Whether any uses are tracked. Without LRU and LFU, a request costs only this check.
#[inline(always)]
pub(crate) fn are_tracked(cx: &Context<'_>) -> bool {
    !cx.replica.uses.sketches.is_empty()
}

/// The score of a key in the sketch of its namespace.
pub(super) fn score(key: &[u8], cx: &Context<'_>) -> u64 {
    let Some(namespace) = namespace_of(key) else { return 0 };
    let (scope, digest_key) = (UseScope::Namespace(namespace), &cx.layout.spec().digest_key);
    let sketch = cx.replica.uses.sketches.get(&scope);
    sketch.map_or(0, |(sketch, _)| sketch.score(hash(digest_key, scope, namespace.into(), key)))
}

/// A client of this server begins a request.
#[inline(never)]
pub(crate) fn note_request(slot: Slot, request: &Request, cx: &mut Context<'_>) {
    match request.op {
        Op::Get => note(slot, &request.key, false, cx),
        Op::Delete { .. } | Op::DeleteListed { .. } | Op::Sweep { .. } | Op::Explain => {}
        // The proposer notes the keys of a change. It must know of the client's earlier reads before it evicts.
        _ if is_namespaced(&request.key) => {
            let own = namespace_of(&request.key).map(UseScope::Namespace);
            send_notes(|scope| Some(scope) == own, cx);
        }
        _ => note(slot, &request.key, matches!(request.op, Op::Set { .. }), cx),
    }
}

/// Notes a use at all owners.
#[inline(never)]
pub(crate) fn note(slot: Slot, key: &[u8], is_write: bool, cx: &mut Context<'_>) {
    let Some(database) = StoredKey::parse(key).database() else { return };
    for scope in
        database.namespace().map(UseScope::Namespace).into_iter().chain([UseScope::Cell(slot.cell())])
    {
        let Some((sketch, _)) = cx.replica.uses.sketches.get_mut(&scope) else { continue };
        // The record has the time of its last write.
        if is_write && sketch.order() == UseOrder::Recency {
            continue;
        }
        let (hash, mut is_full) = (hash(&cx.layout.spec().digest_key, scope, slot, key), false);
        for &owner in cx.layout_record.holders(slot) {
            if owner == cx.config.me {
                sketch.note(hash, cx.clock.present(cx.now).wall_ms());
            } else {
                let unsent = cx.replica.uses.unsent.entry((scope, owner)).or_default();
                unsent.push(hash);
                is_full |= unsent.len() == MESSAGE_KEYS.get();
            }
        }
        if is_full {
            send_notes(|other| other == scope, cx);
        }
    }
}

fn send_notes(is_due: impl Fn(UseScope) -> bool, cx: &mut Context<'_>) {
    let mut unsent = core::mem::take(&mut cx.replica.uses.unsent);
    unsent.retain(|&(scope, owner), hashes| {
        if is_due(scope) {
            send(owner, scope, &UseMessage::Notes(core::mem::take(hashes)), cx);
        }
        !hashes.is_empty()
    });
    cx.replica.uses.unsent = unsent;
}

fn send(to: MemberNumber, scope: UseScope, message: &UseMessage, cx: &mut Context<'_>) {
    if cx.is_live(to) {
        let (slot, bytes) = message.encode(scope);
        cx.send(to, slot, 0, Body::Uses(bytes));
    }
}

/// Time passed.
pub(super) fn tick(cx: &mut Context<'_>) {
    if !are_tracked(cx) {
        return;
    }
    let are_cells_due = cx.replica.uses.cells_due_ms <= cx.now.mono_ms;
    send_notes(|scope| are_cells_due || matches!(scope, UseScope::Namespace(_)), cx);
    if are_cells_due {
        cx.replica.uses.cells_due_ms = cx.now.mono_ms + CELL_NOTES_MS;
        plan_copies(cx);
        ask_for_page(cx);
    }
}

/// A new process and a new owner lack the earlier uses, and would evict the keys that have been popular longest.
fn plan_copies(cx: &mut Context<'_>) {
    let (UseTracker { sketches, copies, .. }, epoch) = (&mut cx.replica.uses, cx.layout.epoch());
    for (&scope, (_, planned)) in sketches {
        if planned.replace(epoch) == Some(epoch) {
            continue;
        }
        let holders = match scope {
            UseScope::Namespace(namespace) => cx.layout_record.holders(namespace.into()).to_vec(),
            UseScope::Cell(_) => cx.layout.spec().members.iter().map(|it| it.number).collect(),
        };
        let is_holder = holders.contains(&cx.config.me);
        copies.plan(scope, holders.into_iter().filter(|it| is_holder && *it != cx.config.me));
    }
}

fn ask_for_page(cx: &mut Context<'_>) {
    if let Some(page) = cx.replica.uses.copies.ask(cx.now.mono_ms, |it| cx.liveness.is_live(it)) {
        send(page.source, page.scope, &UseMessage::Ask { from: page.from }, cx);
    }
}

/// Handles a [`Body::Uses`].
pub(crate) fn receive(peer: MemberNumber, slot: Option<Slot>, bytes: &[u8], cx: &mut Context<'_>) {
    let Some((scope, message)) = slot.and_then(|slot| UseMessage::decode(slot, bytes)) else { return };
    let now_ms = cx.clock.present(cx.now).wall_ms();
    match (message, cx.replica.uses.sketches.get_mut(&scope).map(|(sketch, _)| sketch)) {
        (UseMessage::Notes(hashes), Some(sketch)) => {
            hashes.into_iter().for_each(|it| sketch.note(it, now_ms))
        }
        (UseMessage::Ask { from }, Some(sketch)) => {
            let (scores, next) = sketch.page(from, MESSAGE_KEYS.get());
            let is_held = |slot| cx.layout_record.holders(slot).contains(&peer);
            let scores = scores.filter(|(hash, _)| slot_of(scope, *hash).is_some_and(is_held)).collect();
            let page = UseMessage::Page { from, next: next.unwrap_or(0), keys: sketch.keys() as u32, scores };
            send(peer, scope, &page, cx);
        }
        (UseMessage::Ask { from }, None) => {
            send(peer, scope, &UseMessage::Page { from, next: 0, keys: 0, scores: Vec::new() }, cx);
        }
        (UseMessage::Page { from, next, keys, scores }, Some(sketch)) => {
            // A page has neighbouring hashes, which would overflow the buckets of a smaller sketch.
            sketch.reserve(keys as usize);
            scores.into_iter().for_each(|(hash, score)| sketch.merge(hash, score.min(now_ms + AHEAD_MS)));
            cx.replica.uses.copies.answered(SketchCursor { scope, source: peer, from }, next);
            ask_for_page(cx);
        }
        (_, None) => {}
    }
}
