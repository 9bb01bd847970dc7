//! Messages from peers that arrive on a link of one shard, but are for another shard.
//!
//! They go in batches through the mailbox of the other shard, and keep their order. The bytes that wait for a shard are
//! limited: while [`CROSSING_BYTES`] wait, a connection whose last messages were for that shard is not read, and TCP
//! slows down its sender. No message is dropped. Only tasks that read from peers wait, never a shard.

use crate::limits::CROSSING_BYTES;
use clockwise_core::{base::ids::MemberNumber, protocol::message::Message};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio::sync::Notify;

/// Messages for one shard, each with its sender.
#[derive(Debug, Default)]
pub(crate) struct Crossing {
    pub(crate) messages: Vec<(MemberNumber, Message)>,
    /// Their size, as [`Gate`] counts it.
    pub(crate) bytes: usize,
}

/// The shards to which a connection's last messages were passed, as bits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Crossed(pub(crate) u16);

const _: () = assert!(crate::limits::SHARDS <= u16::BITS as usize);

/// Counts the bytes from peers that wait for one shard, and lets connections wait until there are fewer.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    pub(crate) bytes: AtomicUsize,
    opened: Notify,
}

impl Gate {
    pub(crate) fn enter(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, SeqCst);
    }

    pub(crate) fn leave(&self, bytes: usize) {
        let before = self.bytes.fetch_sub(bytes, SeqCst);
        if before >= CROSSING_BYTES && before - bytes < CROSSING_BYTES {
            self.opened.notify_waiters();
        }
    }

    /// Waits until fewer bytes than the limit wait.
    async fn open(&self) {
        loop {
            // Created before the check, so that no notification in between is missed.
            let opened = self.opened.notified();
            if self.bytes.load(SeqCst) < CROSSING_BYTES {
                return;
            }
            opened.await;
        }
    }
}

/// Waits until the shards in `crossed` have capacity for more messages.
pub(crate) async fn wait_for_gates(gates: &[Gate], crossed: Crossed) {
    for (shard, gate) in gates.iter().enumerate() {
        if crossed.0 & (1 << shard) != 0 {
            gate.open().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CROSSING_BYTES, Crossed, Gate, wait_for_gates};
    use std::{future::Future, task::Poll};

    #[test]
    fn a_reader_waits_only_for_shards_to_which_its_messages_crossed() {
        let gates = [Gate::default(), Gate::default()];
        gates[1].enter(CROSSING_BYTES);
        gates[1].enter(10);
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            wait_for_gates(&gates, Crossed(0b01)).await;
            let mut waiting = std::pin::pin!(wait_for_gates(&gates, Crossed(0b11)));
            let mut is_waiting =
                async || std::future::poll_fn(|cx| Poll::Ready(waiting.as_mut().poll(cx).is_pending())).await;
            assert!(is_waiting().await);
            gates[1].leave(10);
            assert!(is_waiting().await, "still at the cap");
            gates[1].leave(1);
            assert!(!is_waiting().await);
        });
    }
}
