//! FIFO multicast with negative acknowledgements, for the messages of the sharded keyspace (rule R47).
//!
//! A shard numbers its batches and keeps the last ones. Its heartbeats name the latest number, and a receiver that is behind answers with a NAK.

use crate::limits::{BACKLOG_MS, PROBE_MS, UNREACHED_MS};
use alloc::{collections::VecDeque, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Reader, put_u64},
    knob,
};

const HEARTBEAT_MS: u64 = 200;
/// The answer to a NAK takes no further batch beyond this size.
const WINDOW_BYTES: Knob = knob!(WINDOW_BYTES, 1 << 20, 1..=512);
/// The memory of a kept batch, besides its bytes.
const ENTRY_BYTES: usize = 128;

/// Where a batch stands among those of its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchNumber {
    /// Chosen at random when the shard starts.
    pub stream: u64,
    /// From 1.
    pub number: u64,
}

/// What sender and receiver tell each other. Times are those of the sender's monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Control {
    /// The latest batch, and the time.
    Heartbeat(BatchNumber, u64),
    /// The first missing batch, and since when the receiver has subscribers.
    Nak(BatchNumber, u64),
    /// The batch with which the answer to a NAK begins, and whether a wanted one before it is lost.
    Skip(BatchNumber, bool),
}

impl Control {
    /// Appends the encoding.
    pub fn encode(self, out: &mut Vec<u8>) {
        let (code, batch, last) = match self {
            Control::Heartbeat(batch, now_ms) => (0, batch, now_ms),
            Control::Nak(batch, since_ms) => (1, batch, since_ms),
            Control::Skip(batch, is_gap) => (2, batch, is_gap.into()),
        };
        [code, batch.stream, batch.number, last].into_iter().for_each(|it| put_u64(out, it));
    }

    /// `None`: the bytes are malformed.
    pub fn decode(mut input: Reader) -> Option<Control> {
        let mut next = || input.u64().ok();
        let (code, batch, last) = (next()?, BatchNumber { stream: next()?, number: next()? }, next()?);
        [Control::Heartbeat(batch, last), Control::Nak(batch, last), Control::Skip(batch, last > 0)]
            .get(code as usize)
            .copied()
    }
}

/// The last batches of one shard. It has no state for each receiver.
#[derive(Debug)]
pub struct SendBuffer {
    latest: BatchNumber,
    /// Each with the time at which it was sent.
    kept: VecDeque<(u64, Bytes)>,
    bytes: usize,
    most_bytes: usize,
    /// When the last batch was sent that is no longer kept.
    dropped_ms: u64,
    /// The times of the next heartbeat and of the last one.
    heartbeats_ms: (u64, u64),
}

impl SendBuffer {
    /// `stream` must differ from that of the previous process.
    pub fn new(stream: u64, most_bytes: usize) -> SendBuffer {
        SendBuffer {
            latest: BatchNumber { stream, number: 0 },
            kept: VecDeque::new(),
            bytes: 0,
            most_bytes,
            dropped_ms: 0,
            heartbeats_ms: (0, 0),
        }
    }

    /// Numbers a batch, and keeps it.
    pub fn push(&mut self, now_ms: u64, encode: impl FnOnce(BatchNumber) -> Bytes) -> Bytes {
        self.latest.number += 1;
        let batch = encode(self.latest);
        self.bytes += batch.len() + ENTRY_BYTES;
        self.kept.push_back((now_ms, batch.clone()));
        self.heartbeats_ms.1 = now_ms + BACKLOG_MS;
        self.trim(now_ms);
        batch
    }

    fn trim(&mut self, now_ms: u64) {
        while let Some((at_ms, oldest)) =
            self.kept.front().filter(|it| self.bytes > self.most_bytes || it.0 + BACKLOG_MS < now_ms)
        {
            (self.dropped_ms, self.bytes) = (*at_ms, self.bytes - oldest.len() - ENTRY_BYTES);
            self.kept.pop_front();
        }
    }

    /// A link has come up, so its peer may have missed batches of any age.
    pub fn on_link_up(&mut self, now_ms: u64) {
        self.heartbeats_ms = (now_ms, now_ms + BACKLOG_MS);
    }

    /// Time passed. Returns a heartbeat for all receivers, if one is due.
    pub fn tick(&mut self, now_ms: u64) -> Option<Control> {
        self.trim(now_ms);
        if self.latest.number == 0 || !(self.heartbeats_ms.0..self.heartbeats_ms.1).contains(&now_ms) {
            return None;
        }
        self.heartbeats_ms.0 = now_ms + HEARTBEAT_MS;
        Some(Control::Heartbeat(self.latest, now_ms))
    }

    /// The answer to a NAK, in the order of sending. The heartbeat makes the receiver ask for the rest.
    pub fn on_nak(
        &self,
        from: BatchNumber,
        since_ms: u64,
        now_ms: u64,
    ) -> Option<(Control, Vec<Bytes>, Control)> {
        if from.stream != self.latest.stream || from.number > self.latest.number {
            return None;
        }
        let first = self.latest.number + 1 - self.kept.len() as u64;
        let start =
            self.kept.partition_point(|it| it.0 < since_ms).max(from.number.saturating_sub(first) as usize);
        let mut bytes = 0;
        let batches = self.kept.range(start..).map(|it| it.1.clone()).take_while(|it| {
            let fits = bytes < WINDOW_BYTES.get();
            bytes += it.len() + ENTRY_BYTES;
            fits
        });
        let is_gap = from.number < first && since_ms <= self.dropped_ms;
        Some((
            Control::Skip(BatchNumber { number: first + start as u64, ..from }, is_gap),
            batches.collect(),
            Control::Heartbeat(self.latest, now_ms),
        ))
    }
}

/// What a server has got from one shard of another server.
#[derive(Debug, Default)]
pub struct ReceiveWindow {
    stream: u64,
    /// The stream of the previous process, whose batches may still arrive.
    retired: Option<u64>,
    /// The last batch that was delivered or skipped, and the latest that is known.
    passed: u64,
    latest: u64,
    heard_ms: u64,
    /// Since `passed` has risen: the NAKs, the earliest time of the next, and the size of the batches that came early.
    naks: u32,
    nak_ms: u64,
    early_bytes: usize,
    has_gap: bool,
}

impl ReceiveWindow {
    /// Notes that a batch exists. Returns whether it is still missing.
    fn learn(&mut self, batch: BatchNumber, now_ms: u64) -> bool {
        if self.retired == Some(batch.stream) {
            return false;
        }
        if batch.stream != self.stream {
            let has_gap = self.has_gap || self.passed < self.latest;
            *self = ReceiveWindow {
                stream: batch.stream,
                retired: Some(self.stream),
                has_gap,
                ..ReceiveWindow::default()
            };
        }
        (self.latest, self.heard_ms) = (self.latest.max(batch.number), now_ms);
        self.passed < batch.number
    }

    /// Whether a batch is to be delivered. `may_skip`: nobody needs the missing ones before it, or the sender keeps none.
    pub fn accept(&mut self, batch: BatchNumber, may_skip: bool, now_ms: u64) -> bool {
        let accepts = self.learn(batch, now_ms) && (may_skip || batch.number == self.passed + 1);
        if accepts {
            (self.passed, self.naks, self.nak_ms, self.early_bytes) = (batch.number, 0, 0, 0);
        }
        accepts
    }

    /// Whether a batch that was not accepted is to be delivered after a gap: so much has come early that the sender cannot have the missing one.
    pub fn gives_up(&mut self, batch: BatchNumber, bytes: usize, kept_bytes: usize, now_ms: u64) -> bool {
        self.early_bytes += if self.learn(batch, now_ms) { bytes } else { 0 };
        let gives_up = self.early_bytes > kept_bytes && self.accept(batch, true, now_ms);
        self.has_gap |= gives_up;
        gives_up
    }

    /// Returns a NAK if batches are missing. `listening_ms`: for how long this server has had subscribers.
    pub fn on_heartbeat(
        &mut self,
        latest: BatchNumber,
        sent_ms: u64,
        listening_ms: Option<u64>,
        now_ms: u64,
    ) -> Option<Control> {
        let Some(listening_ms) = listening_ms else {
            self.accept(latest, true, now_ms);
            return None;
        };
        if !self.learn(latest, now_ms) || now_ms < self.nak_ms {
            return None;
        }
        // The answer may be queued on a slow link.
        (self.nak_ms, self.naks) = (now_ms + (PROBE_MS << self.naks), (self.naks + 1).min(4));
        // A delayed heartbeat only makes this time earlier. Both clocks are rounded.
        Some(Control::Nak(
            BatchNumber { number: self.passed + 1, ..latest },
            sent_ms.saturating_sub(listening_ms + 2),
        ))
    }

    /// See [`Control::Skip`].
    pub fn on_skip(&mut self, next: BatchNumber, is_gap: bool, now_ms: u64) {
        let skips = self.accept(BatchNumber { number: next.number.saturating_sub(1), ..next }, true, now_ms);
        self.has_gap |= skips && is_gap;
    }

    /// Whether subscribers must be told of a gap. That includes missing batches of a sender that stays silent.
    pub fn take_gap(&mut self, now_ms: u64) -> bool {
        if self.passed < self.latest && self.heard_ms + UNREACHED_MS <= now_ms {
            (self.passed, self.has_gap) = (self.latest, true);
        }
        core::mem::take(&mut self.has_gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fastrand::Rng;

    #[derive(Clone)]
    enum Frame {
        Batch(Bytes),
        Control(Control),
    }

    /// Sends a batch every 10 ms for 3 s, over a link that loses, repeats and reorders. Returns what a subscriber gets, with 0 for a gap.
    fn run(seed: u64, most_bytes: usize, subscribed_ms: u64) -> Vec<u64> {
        let (mut rng, mut sender, mut receiver) =
            (Rng::with_seed(seed), SendBuffer::new(7, most_bytes), ReceiveWindow::default());
        let (mut link, mut received, outage) =
            (Vec::<(u64, Frame)>::new(), Vec::new(), rng.u64(..3_000)..rng.u64(..5_000));
        for now_ms in (10..10_000).step_by(10) {
            let mut sent = Vec::from_iter(sender.tick(now_ms).map(Frame::Control));
            sent.extend(
                (now_ms <= 3_000)
                    .then(|| Frame::Batch(sender.push(now_ms, |it| it.number.to_le_bytes().to_vec().into()))),
            );
            let listening_ms = now_ms.checked_sub(subscribed_ms);
            for (_, frame) in link.extract_if(.., |it| it.0 <= now_ms) {
                match frame {
                    Frame::Batch(bytes) => {
                        let number = u64::from_le_bytes(bytes[..].try_into().unwrap());
                        let accepts = receiver.accept(
                            BatchNumber { stream: 7, number },
                            listening_ms.is_none(),
                            now_ms,
                        );
                        if accepts && listening_ms.is_some() {
                            received.push(number);
                        }
                    }
                    Frame::Control(Control::Heartbeat(latest, at_ms)) => sent.extend(
                        receiver.on_heartbeat(latest, at_ms, listening_ms, now_ms).map(Frame::Control),
                    ),
                    Frame::Control(Control::Skip(next, is_gap)) => receiver.on_skip(next, is_gap, now_ms),
                    Frame::Control(Control::Nak(from, since_ms)) => {
                        let (skip, batches, heartbeat) = sender.on_nak(from, since_ms, now_ms).unwrap();
                        sent.push(Frame::Control(skip));
                        sent.extend(batches.into_iter().map(Frame::Batch).chain([Frame::Control(heartbeat)]));
                    }
                }
                if receiver.take_gap(now_ms) {
                    received.push(0);
                }
            }
            if outage.contains(&now_ms) {
                continue;
            }
            for frame in sent {
                let fault = if now_ms < 6_000 { rng.u8(..40) } else { 39 };
                if (1..3).contains(&fault) {
                    link.push((now_ms + rng.u64(..300), frame.clone()));
                }
                if fault > 1 {
                    link.push((now_ms, frame));
                }
            }
        }
        received
    }

    #[test]
    fn a_subscriber_gets_each_batch_once_and_in_order_or_a_gap() {
        let mut gaps = 0;
        for seed in 0..200 {
            let (first, is_small) = (1 + seed % 3 * 100, seed % 2 == 0);
            let received = run(seed, if is_small { 50 * ENTRY_BYTES } else { 1 << 20 }, 10 * first);
            let owed = Vec::from_iter(received.iter().copied().filter(|it| *it == 0 || *it >= first));
            assert!([0, first].contains(&owed[0]) && owed.ends_with(&[300]), "seed {seed}: {received:?}");
            assert!(
                owed.windows(2).all(|it| it.contains(&0) || it[0] + 1 == it[1]),
                "seed {seed}: {received:?}"
            );
            assert!(
                received.iter().filter(|it| **it > 0).is_sorted_by(|a, b| a < b),
                "seed {seed}: {received:?}"
            );
            assert!(
                received.iter().all(|it| if *it == 0 { is_small } else { it + 70 > first }),
                "seed {seed}: {received:?}"
            );
            gaps += usize::from(received.contains(&0));
        }
        assert!(gaps > 10);
    }

    #[test]
    fn missing_batches_of_a_restarted_or_silent_sender_are_a_gap() {
        let (mut receiver, batch) =
            (ReceiveWindow::default(), |stream, number| BatchNumber { stream, number });
        assert!(
            receiver.accept(batch(7, 1), false, 0)
                && !receiver.accept(batch(7, 3), false, 0)
                && !receiver.take_gap(0)
        );
        assert!(
            receiver.accept(batch(8, 1), false, 0)
                && receiver.take_gap(0)
                && !receiver.accept(batch(7, 2), true, 0)
        );
        assert!(
            !receiver.take_gap(UNREACHED_MS)
                && !receiver.accept(batch(8, 3), false, 0)
                && receiver.take_gap(UNREACHED_MS)
        );
    }

    #[test]
    fn a_flood_goes_on_after_a_gap() {
        let mut receiver = ReceiveWindow::default();
        let delivered = (2..6)
            .map(|number| BatchNumber { stream: 7, number })
            .map(|it| receiver.accept(it, false, 0) || receiver.gives_up(it, 40, 100, 0));
        assert!(delivered.eq([false, false, true, true]) && receiver.take_gap(0));
    }

    #[test]
    fn controls_have_golden_bytes() {
        let batch = BatchNumber { stream: 7, number: 5 };
        for (code, control) in
            (0..).zip([Control::Heartbeat(batch, 1), Control::Nak(batch, 1), Control::Skip(batch, true)])
        {
            let mut bytes = Vec::new();
            control.encode(&mut bytes);
            assert_eq!(bytes, [code, 7, 5, 1]);
            assert_eq!(Control::decode(Reader::new(bytes.into())), Some(control));
        }
    }
}
