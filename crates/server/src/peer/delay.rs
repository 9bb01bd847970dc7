//! Delays what arrives from servers in other data centres, as if they were far away (`--delay-ms`).
//!
//! Each connection is either read directly or through [`Delayed`], from its first message to its end. With a delay, bytes
//! wait in order until they are due. While too many wait, the socket is not read, and TCP slows down the sender. Both
//! ends delay what they receive, so a round trip takes twice the delay. Handshakes and clients are not delayed.

use crate::{
    limits::{DELAYED_BYTES, KEEP_BUFFER_BYTES, PEER_READ_BYTES},
    state::Shared,
    system::transport::Transport,
};
use bytes::{Buf, BytesMut};
use clockwise_core::base::ids::MemberNumber;
use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};
use tokio::time::sleep_until;

/// How long messages from a member are delayed; `None` in the same data centre and without `--delay-ms`.
///
/// A member keeps its data centre in all layouts, so a connection never needs another delay.
pub(super) fn delay_from(shared: &Shared, peer: MemberNumber) -> Option<Duration> {
    let delay = Some(shared.settings.delay_ms).filter(|delay_ms| *delay_ms > 0).map(Duration::from_millis)?;
    let record = shared.record()?;
    (record.member(peer)?.dc != record.by_node(shared.node)?.dc).then_some(delay)
}

/// Where a link reads from.
#[derive(Debug)]
pub(super) enum Incoming {
    Direct(Transport),
    Delayed(Box<Delayed>),
}

impl Incoming {
    /// Chooses how a connection is read. With a delay, the bytes that were read already wait too.
    pub(super) fn new(reader: Transport, delay: Option<Duration>, input: &mut BytesMut) -> Incoming {
        let Some(delay) = delay else { return Incoming::Direct(reader) };
        let mut waiting = DelayQueue { bytes: input.split(), ..DelayQueue::default() };
        waiting.note(Instant::now() + delay, waiting.bytes.len());
        Incoming::Delayed(Box::new(Delayed { reader, delay, waiting, end: None }))
    }

    /// Appends what has arrived to `input`, and waits until there is something. Returns 0 at the end of the connection.
    pub(super) async fn read(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        match self {
            Incoming::Direct(reader) => reader.read(input).await,
            Incoming::Delayed(delayed) => delayed.read(input).await,
        }
    }
}

/// A connection with a delay.
#[derive(Debug)]
pub(super) struct Delayed {
    reader: Transport,
    delay: Duration,
    waiting: DelayQueue,
    /// How the connection ended, once it has. Reported after the last byte.
    end: Option<io::Result<usize>>,
}

impl Delayed {
    async fn read(&mut self, input: &mut BytesMut) -> io::Result<usize> {
        loop {
            self.fill();
            let due = self.waiting.deliver(Instant::now(), input);
            if due > 0 {
                return Ok(due);
            }
            let next = self.waiting.next_due();
            if next.is_none()
                && let Some(end) = self.end.take()
            {
                return end;
            }
            let reads = self.end.is_none() && self.waiting.has_space();
            tokio::select! {
                // An error shows in the next read as well.
                _ = self.reader.readable(), if reads => {}
                () = sleep_until(next.unwrap_or_else(Instant::now).into()), if next.is_some() => {}
            }
        }
    }

    /// Reads what the socket has, until the queue is full.
    fn fill(&mut self) {
        while self.end.is_none() && self.waiting.has_space() {
            self.waiting.bytes.reserve(PEER_READ_BYTES);
            match self.reader.try_read_at_most(&mut self.waiting.bytes, PEER_READ_BYTES) {
                Ok(0) => self.end = Some(Ok(0)),
                Ok(bytes) => self.waiting.note(Instant::now() + self.delay, bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => self.end = Some(Err(error)),
            }
        }
    }
}

/// Bytes that are not due yet, in order.
#[derive(Debug, Default)]
struct DelayQueue {
    bytes: BytesMut,
    /// When each part of them is due, and its length. None is empty.
    parts: VecDeque<(Instant, usize)>,
}

impl DelayQueue {
    /// The last `length` bytes are due at this time.
    fn note(&mut self, due: Instant, length: usize) {
        if length > 0 {
            self.parts.push_back((due, length));
        }
    }

    fn next_due(&self) -> Option<Instant> {
        self.parts.front().map(|(due, _)| *due)
    }

    fn has_space(&self) -> bool {
        self.bytes.len() + self.parts.len() * size_of::<(Instant, usize)>() < DELAYED_BYTES
    }

    /// Moves what is due to `input`, and returns its length.
    fn deliver(&mut self, now: Instant, input: &mut BytesMut) -> usize {
        let mut length = 0;
        while let Some((_, part)) = self.parts.front().filter(|(due, _)| *due <= now) {
            length += part;
            self.parts.pop_front();
        }
        input.extend_from_slice(&self.bytes[..length]);
        self.bytes.advance(length);
        if self.bytes.is_empty() && self.bytes.capacity() > KEEP_BUFFER_BYTES {
            self.bytes = BytesMut::new();
        }
        length
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::AsyncWriteExt,
        net::{TcpListener, TcpStream},
        time::timeout,
    };

    const DELAY: Duration = Duration::from_millis(30);

    #[test]
    fn bytes_are_delivered_in_order_when_they_are_due() {
        let (mut waiting, mut input, began) = (DelayQueue::default(), BytesMut::new(), Instant::now());
        for (at, text) in [(0, "ab"), (10, "c"), (10, "d"), (20, "ef")] {
            waiting.bytes.extend_from_slice(text.as_bytes());
            waiting.note(began + Duration::from_millis(at), text.len());
        }
        assert_eq!(waiting.deliver(began + Duration::from_millis(10), &mut input), 4);
        assert_eq!(&input[..], b"abcd");
        assert_eq!(waiting.deliver(began + Duration::from_millis(19), &mut input), 0);
        assert_eq!(waiting.next_due(), Some(began + Duration::from_millis(20)));
        assert_eq!(waiting.deliver(began + Duration::from_millis(25), &mut input), 2);
        assert_eq!((&input[..], waiting.next_due()), (&b"abcdef"[..], None));
    }

    /// Runs a test with the two ends of a connection: one that sends, and one that reads with a delay what was there
    /// `before` and what comes.
    fn connected(before: &[u8], test: impl AsyncFnOnce(TcpStream, Incoming)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let address = listener.local_addr().expect("it is bound");
            let sender = TcpStream::connect(address).await.expect("it listens");
            let reader = Transport::new(listener.accept().await.expect("a connection").0);
            let mut input = BytesMut::from(before);
            let incoming = Incoming::new(reader, Some(DELAY), &mut input);
            assert!(input.is_empty(), "bytes after the handshake wait too");
            test(sender, incoming).await;
        });
    }

    #[test]
    #[ignore = "long: measures the delay"]
    fn a_connection_is_late_by_the_delay_up_to_its_end() {
        connected(b"first", async |mut sender, mut incoming| {
            let (mut input, began) = (BytesMut::new(), Instant::now());
            sender.write_all(b" last").await.expect("there is room");
            drop(sender);
            while incoming.read(&mut input).await.expect("no error") > 0 {}
            assert!(began.elapsed() >= DELAY);
            assert_eq!(&input[..], b"first last");
        });
    }

    #[test]
    fn a_connection_is_not_read_while_too_much_waits() {
        connected(b"", async |mut sender, incoming| {
            let Incoming::Delayed(mut delayed) = incoming else { panic!("it has a delay") };
            delayed.delay = Duration::from_secs(3_600);
            let (chunk, mut input) = (vec![7; 256 * 1024], BytesMut::new());
            let mut stalls = 0;
            // The buffers of the kernel fill up too.
            while stalls < 3 {
                let both = async {
                    tokio::select! { sent = sender.write(&chunk) => sent, read = delayed.read(&mut input) => read }
                };
                let halted = timeout(DELAY, both).await.is_err();
                stalls += u8::from(halted && !delayed.waiting.has_space());
            }
            let held = delayed.waiting.bytes.len();
            assert!(held < DELAYED_BYTES + PEER_READ_BYTES && held > DELAYED_BYTES / 2, "{held}");
            assert!(input.is_empty());
        });
    }
}
