//! The shortest ways of a client's request, for when this server owns the key and has its record in memory.
//!
//! A read that needs one answer is answered without an operation. A plain write is created at once, if no change of the
//! layout is under way and enough owners answer. Under the same conditions a read may be compact. Everything
//! else takes the way that considers all cases.

use super::{
    Coordinator,
    change::needs_proposer,
    compact::{Asked, other_owners},
    early::may_mint_now,
    mint::time_of_write,
    operation::{Minted, Origin},
};
use crate::{
    ids::MemberNumber,
    limits::{KEY_BYTES, VALUE_BYTES},
    message::Body,
    replica::{Context, EncodedRecord, Replacement},
    request::{Ack, Basis, Level, Op, ReadAnswer, Receipt, narrow},
    slot::Slot,
    storage::SpaceUse,
    tree,
    version::{Intent, MintInput, Payload, Record, Token, Write},
};
use alloc::sync::Arc;
use bytes::Bytes;
use core::iter;

impl Coordinator {
    /// Answers a read of a client. `None`: the read must be begun like any other request. Nothing has changed then.
    pub(crate) fn read_at_once(
        &mut self,
        key: &Bytes,
        level: Level,
        cx: &mut Context<'_>,
    ) -> Option<ReadAnswer> {
        let slot = Slot::of(key);
        let mut record = Record::decode(self.own_record(slot, key, level, cx)?).ok()?;
        if tree::collectable_from(&record).is_some_and(|from| from <= cx.lines(slot).watermark) {
            record = Record::default();
        }
        Some(ReadAnswer { record, receipt: receipt(cx.config.me, cx) })
    }

    /// Answers a read of a client that only wants the value, if the key has one version at most. The inner `None` means
    /// that there is no value.
    pub(crate) fn value_at_once(
        &mut self,
        slot: Slot,
        key: &[u8],
        level: Level,
        cx: &mut Context<'_>,
    ) -> Option<Option<Bytes>> {
        let stored = self.own_record(slot, key, level, cx)?;
        let value = Record::value_at(&stored, cx.now.wall_ms, || cx.lines(slot).watermark)?;
        Some(value.map(|value| narrow(stored, value)))
    }

    /// This server's record of a key, in its stored form, if no other answer is needed and the record is in memory.
    fn own_record(&mut self, slot: Slot, key: &[u8], level: Level, cx: &mut Context<'_>) -> Option<Bytes> {
        let me = cx.config.me;
        if level.strict || cx.needed(slot, level.need) != 1 || key.len() > KEY_BYTES {
            return None;
        }
        let is_checked = self.checks.is_due();
        let enough = cx.tally(slot, level, iter::once(me)) >= 1;
        let serves = cx.owns(slot) && enough && !cx.withholds(slot) && !cx.clocks.steps_back();
        if is_checked || !serves || !cx.config.confirmed || !self.early.is_over(cx.now) {
            return None;
        }
        let record = cx.find_at_once(slot, key)?;
        self.checks.count(cx.now.mono_ms);
        Some(record)
    }

    /// Begins a request of a client on a short way. `None`: nothing has changed, and it must be begun like any other.
    pub(crate) fn begin_at_once(&mut self, asked: Asked<'_>, cx: &mut Context<'_>) -> Option<()> {
        let Asked { slot, request, .. } = asked;
        let is_calm = !request.level.is_owners_only()
            && request.key.len() <= KEY_BYTES
            && cx.record.next().is_none()
            && cx.config.confirmed
            && cx.owns(slot)
            && !cx.withholds(slot)
            && !cx.clocks.steps_back()
            && self.early.is_over(cx.now)
            && self.operations.has_room();
        match &request.op {
            _ if !is_calm => None,
            Op::Get => self.read_compact(asked, cx),
            Op::Set { basis: Basis::Plain, value, .. } if value.len() <= VALUE_BYTES => {
                self.write_at_once(asked, cx)
            }
            Op::Delete { basis: Basis::Plain } if !needs_proposer(request, slot, cx) => {
                self.write_at_once(asked, cx)
            }
            _ => None,
        }
    }

    /// Creates a plain write, stores it, and sends it to the other owners.
    fn write_at_once(&mut self, asked: Asked<'_>, cx: &mut Context<'_>) -> Option<()> {
        let Asked { ticket, slot, request, .. } = asked;
        let (key, required) = (&request.key, request.level.need.of(cx.layout.replicas()));
        let others = other_owners(asked, cx);
        let are_enough = others.is_some() || cx.live_owners(slot) >= required;
        let is_first = !self.queues.has(&Origin::Client(ticket), slot, key);
        if !are_enough || !may_mint_now(cx) || !is_first || cx.liveness.has_full_peer(cx.now) {
            return None;
        }
        let whole = cx.whole_at_once(slot, key)?;
        let mut minted = mint_whole(asked, &whole, cx);
        if let (Some((_, _, replacement)), Some(others)) = (&mut minted, others)
            && let Some(parts) = replacement.parts.take()
        {
            self.offer_compact(asked, others, replacement.lsn, parts, cx);
            return Some(());
        }
        let op = self
            .insert_write(Origin::Client(ticket), slot, request.clone(), required, cx)
            .expect("it is a write");
        if let Some((write, existed, Replacement { lsn, parts })) = minted {
            let body = parts.map(|(over, change, record)| Body::Overwrite {
                op,
                key: key.clone(),
                over,
                change,
                record,
            });
            self.offer(op, Minted { write: Arc::new(write), lsn, held: false }, existed, body, cx);
        } else if let Some(current) = whole.decode() {
            self.mint_over_record(op, slot, key, current, cx);
        } else {
            // The usual way handles the damage.
            self.prepare(op, slot, key.clone(), cx);
        }
        Some(())
    }
}

/// Creates a plain write that replaces the whole record, and stores it. Also returns whether there was a value. `None`: nothing
/// has changed, and the write must be created like any other.
#[inline]
fn mint_whole(
    asked: Asked<'_>,
    whole: &EncodedRecord,
    cx: &mut Context<'_>,
) -> Option<(Write, bool, Replacement)> {
    let Asked { slot, request, .. } = asked;
    let Op::Set { value, expires_ms, .. } = &request.op else { return None };
    let before = whole.summary().filter(|_| cx.may_overwrite())?;
    let clock = time_of_write(SpaceUse::Data, cx).ok()?;
    let (me, lines, epoch) = (cx.actor(), cx.lines(slot), cx.layout.epoch());
    let intent = Intent::Plain { learned: &Token::EMPTY };
    let payload = Payload::Value { bytes: value.clone(), expires_ms: *expires_ms };
    let write =
        before.mint(MintInput { key: &request.key, me, lines: &lines, clock, intent, payload, epoch })?;
    let tells = cx.overwrites && (cx.has_one_dc() || !cx.passes_writes);
    let replacement = cx.overwrite(slot, &write, whole, &before, tells)?;
    cx.incarnations.note_use();
    Some((write, before.has_value(cx.now.wall_ms), replacement))
}

fn receipt(me: MemberNumber, cx: &Context<'_>) -> Receipt {
    let ack = Ack { member: me, owner: true, durable: false };
    Receipt { epoch: cx.layout.epoch(), required: 1, acks: [ack].into_iter().collect() }
}
