//! Routes the requests of clients to the coordinator.

use super::Shard;
use crate::{
    coordinator::{Asked, Origin},
    hlc::Now,
    ids::MemberNumber,
    outbox::Outbox,
    request::{Detail, Level, ListRequest, ReadAnswer, Request, Ticket},
    slot::Slot,
    storage::Storage,
};
use alloc::vec::Vec;
use bytes::Bytes;

impl Shard {
    /// A client's request for a key of this shard. The ticket comes back in `out.replies`, exactly once.
    pub fn on_request(
        &mut self,
        ticket: Ticket,
        request: Request,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.on_routed((ticket, Detail::Whole), request.slot(), request, now, store, out);
    }

    /// The same for a caller that has computed the key's slot. With [`Detail::ValueOnly`] the ticket may come back in
    /// `out.bare_replies` instead.
    pub fn on_routed(
        &mut self,
        (ticket, detail): (Ticket, Detail),
        slot: Slot,
        request: Request,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        debug_assert_eq!(slot, request.slot());
        self.asked_ms = Some(now.mono_ms);
        self.input(now, store, out, |machines, cx| {
            if machines
                .coordinator
                .begin_at_once(Asked { ticket, slot, request: &request, detail }, cx)
                .is_none()
            {
                machines.coordinator.begin(Origin::Client(ticket), request, cx);
            }
        });
    }

    /// Answers a read at once if one answer is enough and this server has the record in memory. Otherwise nothing has
    /// changed, and the read is a request like any other.
    pub fn read_at_once(
        &mut self,
        key: &Bytes,
        level: Level,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<ReadAnswer> {
        let answer =
            self.input(now, store, out, |machines, cx| machines.coordinator.read_at_once(key, level, cx));
        if answer.is_some() {
            self.asked_ms = Some(now.mono_ms);
        }
        answer
    }

    /// The same for a read that only wants the value. The inner `None` means that there is none.
    pub fn value_at_once(
        &mut self,
        slot: Slot,
        key: &[u8],
        level: Level,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<Option<Bytes>> {
        let value = self.input(now, store, out, |machines, cx| {
            machines.coordinator.value_at_once(slot, key, level, cx)
        })?;
        self.asked_ms = Some(now.mono_ms);
        Some(value)
    }

    /// Counts live keys in ranges of slots. `targets` says which member counts which ranges. Only slots of `cell` are
    /// counted. The outcome is [`Outcome::Counted`](crate::request::Outcome::Counted).
    pub fn on_count(
        &mut self,
        ticket: Ticket,
        cell: u16,
        targets: &[(MemberNumber, Vec<(Slot, Slot)>)],
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| machines.coordinator.count(ticket, cell, targets, cx));
    }

    /// A client's request for the keys of a cell of this shard. The outcome is
    /// [`Outcome::Listed`](crate::request::Outcome::Listed).
    pub fn on_list(
        &mut self,
        ticket: Ticket,
        request: ListRequest,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.asked_ms = Some(now.mono_ms);
        self.input(now, store, out, |machines, cx| machines.coordinator.begin_list(ticket, request, cx));
    }
}
