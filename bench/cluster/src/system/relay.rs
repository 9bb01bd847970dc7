//! A TCP relay that can delay what it passes on. Unlike `netem`, it needs neither root nor a kernel module.

use anyhow::Result;
use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

/// The most reads that wait in one direction of a connection.
const WAITING_READS: usize = 4096;

#[derive(Default)]
struct State {
    delay: OnceLock<Duration>,
    /// Two for each connection.
    open_directions: AtomicUsize,
    bytes: AtomicU64,
}

/// Listens until it is dropped. A connection ends with either of its ends.
pub struct Relay {
    address: SocketAddr,
    state: Arc<State>,
}

impl Relay {
    /// Passes the connections to `address` on to `target`, so far without a delay.
    pub fn start(address: SocketAddr, target: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(address)?;
        let relay = Self { address: listener.local_addr()?, state: Arc::default() };
        let state = Arc::downgrade(&relay.state);
        thread::spawn(move || {
            while let (Ok((near, _)), Some(state)) = (listener.accept(), state.upgrade()) {
                // The dialer sees a closed connection, and tries again.
                let _refused = TcpStream::connect(target)
                    .and_then(|far| pass_on(&near, &far, &state).and(pass_on(&far, &near, &state)));
            }
        });
        Ok(relay)
    }

    /// From now on, a round trip takes this much longer.
    pub fn delay(&self, round_trip: Duration) {
        self.state.delay.get_or_init(|| round_trip / 2);
    }

    /// The bytes that have passed, in both directions.
    pub fn bytes(&self) -> u64 {
        self.state.bytes.load(Ordering::Relaxed)
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.state.open_directions.load(Ordering::Relaxed) / 2
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // The listener wakes up, and finds its state gone.
        self.state = Arc::default();
        let _ended = TcpStream::connect(self.address);
    }
}

fn pass_on(from: &TcpStream, to: &TcpStream, state: &Arc<State>) -> io::Result<()> {
    let (mut from, mut to, state) = (from.try_clone()?, to.try_clone()?, Arc::downgrade(state));
    to.set_nodelay(true)?;
    let (sender, waiting) = mpsc::sync_channel(WAITING_READS);
    thread::spawn(move || {
        state.upgrade().map(|state| state.open_directions.fetch_add(1, Ordering::Relaxed));
        let mut buffer = vec![0; 65_536];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            state.upgrade().map(|state| state.bytes.fetch_add(count as u64, Ordering::Relaxed));
            let delay = state.upgrade().and_then(|state| state.delay.get().copied()).unwrap_or_default();
            if sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
        state.upgrade().map(|state| state.open_directions.fetch_sub(1, Ordering::Relaxed))
    });
    thread::spawn(move || {
        let sent = waiting.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        sent.and(to.shutdown(Shutdown::Both))
    });
    Ok(())
}
