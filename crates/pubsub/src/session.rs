//! A reliable, ordered stream of items to and from one peer: Go-Back-N.
//!
//! Links rarely lose frames, but may be slow. So a timeout only sends an empty frame, and items are sent again after a NAK.

use crate::{
    batch::ProcessId,
    frame::{Codec, Header, Item},
    limits::{ACK_DELAY_MS, FRAME_BYTES, PROBE_MS, WINDOW_BYTES},
};
use alloc::{collections::VecDeque, vec::Vec};
use clockwise_core::base::varint::Reader;

/// What both ends of a session must agree on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SessionId {
    /// 0: not known yet.
    pub(crate) peer: ProcessId,
    /// The peer's previous process, whose frames may still arrive.
    retired: ProcessId,
    epoch: u64,
}

impl SessionId {
    pub(crate) fn next(self) -> SessionId {
        SessionId { epoch: self.epoch + 1, ..self }
    }

    /// The session that replaces this one, if a frame shows a restart or a reset.
    pub(crate) fn replaced_by(self, header: &Header) -> Option<SessionId> {
        let (peer, epoch) = (header.sender, header.epoch);
        if peer == self.peer || self.peer == 0 {
            (epoch > self.epoch).then_some(SessionId { peer, epoch, ..self })
        } else {
            (peer != self.retired).then(|| SessionId {
                peer,
                retired: self.peer,
                epoch: epoch.max(self.epoch) + 1,
            })
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Session {
    pub(crate) id: SessionId,
    unacked: VecDeque<Item>,
    own_bytes: usize,
    /// The sequence number of the first unacknowledged item.
    acked: u64,
    /// How many of the items are in flight, and their size.
    sent: usize,
    sent_bytes: usize,
    rewinds: u64,
    /// Since when an acknowledgement is awaited, and when it is asked for.
    waits_since_ms: Option<u64>,
    probe_ms: u64,
    received: u64,
    /// What has arrived since this end's last frame.
    received_bytes: usize,
    nak: u64,
    /// When a frame is due, even without items.
    ack_ms: Option<u64>,
}

impl Session {
    pub(crate) fn new(id: SessionId) -> Session {
        Session { id, ..Session::default() }
    }

    pub(crate) fn push(&mut self, item: Item) {
        self.own_bytes += item.own_bytes();
        self.unacked.push_back(item);
    }

    pub(crate) fn unacked(&self) -> impl Iterator<Item = &Item> {
        self.unacked.iter()
    }

    pub(crate) fn backlog_bytes(&self) -> usize {
        self.own_bytes
    }

    /// Whether the peer has acknowledged nothing yet.
    pub(crate) fn is_unused(&self) -> bool {
        self.acked == 0
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.unacked.is_empty() && self.ack_ms.is_none()
    }

    pub(crate) fn waited_ms(&self, now_ms: u64) -> u64 {
        self.waits_since_ms.map_or(0, |since_ms| now_ms - since_ms)
    }

    pub(crate) fn restart_timeout(&mut self) {
        self.waits_since_ms = None;
    }

    /// Has something to send, so that both ends learn of a restart or a reset.
    pub(crate) fn greet(&mut self) {
        if self.unacked.is_empty() && self.id.peer != 0 {
            self.push(Item::Sync(0));
        }
    }

    /// Returns the new items of a frame. Without `has_room` they count as lost.
    pub(crate) fn receive(
        &mut self,
        me: ProcessId,
        header: &Header,
        mut input: Reader,
        has_room: bool,
        now_ms: u64,
    ) -> Vec<Item> {
        if self.id.peer == 0 {
            self.id.peer = header.sender;
        }
        if header.sender != self.id.peer
            || header.epoch != self.id.epoch
            || ![0, me].contains(&header.receiver)
        {
            self.ack_ms = Some(now_ms);
            return Vec::new();
        }
        self.acknowledged(header);
        let is_probe = input.remaining() == 0;
        if header.attempt == 0 || !has_room {
            return Vec::new();
        }
        self.received_bytes += input.remaining();
        let Some(known) = self.received.checked_sub(header.first) else {
            (self.nak, self.ack_ms) = (header.attempt, Some(now_ms));
            return Vec::new();
        };
        let is_urgent = is_probe || self.received_bytes > WINDOW_BYTES.get() / 8;
        self.ack_ms = if is_urgent { Some(now_ms) } else { self.ack_ms.or(Some(now_ms + ACK_DELAY_MS)) };
        let items = Vec::from_iter(core::iter::from_fn(|| Item::take(&mut input)).skip(known as usize));
        self.received += items.len() as u64;
        items
    }

    fn acknowledged(&mut self, header: &Header) {
        while self.acked < header.ack
            && let Some(item) = self.unacked.pop_front()
        {
            self.acked += 1;
            self.own_bytes -= item.own_bytes();
            self.sent = self.sent.saturating_sub(1);
            self.sent_bytes = self.sent_bytes.saturating_sub(item.bytes());
            self.waits_since_ms = None;
        }
        if self.unacked.is_empty() {
            self.unacked.shrink_to(64);
        }
        if header.nak == self.rewinds + 1 {
            (self.sent, self.sent_bytes, self.rewinds) = (0, 0, header.nak);
        }
    }

    /// The next frame that is due. A peer that is not `live` only gets answers.
    pub(crate) fn next_frame(&mut self, me: ProcessId, is_live: bool, now_ms: u64) -> Option<Vec<u8>> {
        if !self.unacked.is_empty() && self.waits_since_ms.is_none() {
            (self.waits_since_ms, self.probe_ms) = (Some(now_ms), now_ms + PROBE_MS);
        }
        let has_items = is_live && self.sent < self.unacked.len() && self.sent_bytes < WINDOW_BYTES.get();
        let asks = has_items || is_live && !self.unacked.is_empty() && self.probe_ms <= now_ms;
        if !asks && self.ack_ms.is_none_or(|due_ms| now_ms < due_ms) {
            return None;
        }
        let (mut frame, first) = (Vec::with_capacity(256), self.acked + self.sent as u64);
        let (attempt, nak) = (if asks { self.rewinds + 1 } else { 0 }, core::mem::take(&mut self.nak));
        Header {
            sender: me,
            receiver: self.id.peer,
            epoch: self.id.epoch,
            first,
            attempt,
            ack: self.received,
            nak,
        }
        .put(&mut frame);
        (self.ack_ms, self.received_bytes) = (None, 0);
        if asks {
            self.probe_ms = now_ms + PROBE_MS;
        }
        let head_bytes = frame.len();
        for item in self.unacked.range(self.sent..) {
            if !has_items || frame.len() > head_bytes && frame.len() + item.bytes() > FRAME_BYTES.get() {
                break;
            }
            item.put(&mut frame);
            self.sent += 1;
            self.sent_bytes += item.bytes();
        }
        Some(frame)
    }
}
