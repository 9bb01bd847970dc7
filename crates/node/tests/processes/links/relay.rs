//! A relay in front of the peer ports of a test's servers. It records what passes, and can take TLS away.

use crate::harness::{TestCluster, read_some};
use bytes::BytesMut;
use clockwise_tls::peer::PeerTls;
use clockwise_wire::peer::{Handshake, HandshakeParser, encode_handshake};
use rustls::{ClientConnection, ServerConnection, StreamOwned};
use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, Weak},
    thread,
    time::Duration,
};

/// The host that the servers must advertise.
pub const FRONT: &str = "127.0.0.2";

/// What the relay does with connections between servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mode {
    #[default]
    Pass,
    /// Closes connections that begin with TLS, as an older release does.
    DropTls,
    /// Also removes the marks from plain hellos.
    DropTlsAndMarks,
    /// Ends TLS at both sides, and passes the steps of the handshake on.
    EndTls,
}

#[derive(Default)]
struct State {
    mode: Mode,
    recording: Vec<u8>,
    /// The connections since the last switch of the mode.
    connections: Vec<TcpStream>,
    plain_connections: usize,
}

pub struct Relay {
    state: Arc<Mutex<State>>,
    fronts: Vec<SocketAddr>,
}

impl Relay {
    /// Also passes the cluster ports on, because `status` asks members at the advertised host.
    pub fn start(cluster: &TestCluster) -> Relay {
        let mut relay = Relay { state: Arc::default(), fronts: Vec::new() };
        for server in 0..cluster.servers.len() {
            for (target, is_peer) in [(cluster.peer(server), true), (cluster.cluster(server), false)] {
                let listener = TcpListener::bind((FRONT, target.port())).unwrap();
                relay.fronts.push(listener.local_addr().unwrap());
                let state = Arc::downgrade(&relay.state);
                thread::spawn(move || accept(&listener, target, is_peer, &state));
            }
        }
        relay
    }

    /// Closes all connections.
    pub fn switch_to(&self, mode: Mode) {
        let mut state = self.state.lock().unwrap();
        state.connections.drain(..).for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
        (state.mode, state.plain_connections) = (mode, 0);
    }

    pub fn connections(&self) -> usize {
        self.state.lock().unwrap().connections.len()
    }

    pub fn plain_connections(&self) -> usize {
        self.state.lock().unwrap().plain_connections
    }

    pub fn recorded_bytes(&self) -> usize {
        self.state.lock().unwrap().recording.len()
    }

    pub fn has_recorded(&self, text: &str) -> bool {
        memchr::memmem::find(&self.state.lock().unwrap().recording, text.as_bytes()).is_some()
    }
}

impl Drop for Relay {
    /// Wakes the threads that accept, which then find no state.
    fn drop(&mut self) {
        self.state = Arc::default();
        self.fronts.iter().for_each(|front| drop(TcpStream::connect(front)));
    }
}

fn accept(listener: &TcpListener, target: SocketAddr, is_peer: bool, state: &Weak<Mutex<State>>) {
    for dialer in listener.incoming().flatten().take_while(|_| state.strong_count() > 0) {
        let state = if is_peer { state.clone() } else { Weak::new() };
        thread::spawn(move || {
            // Connections are meant to break.
            let _ = carry(&dialer, target, &state);
            dialer.shutdown(Shutdown::Both)
        });
    }
}

fn carry(dialer: &TcpStream, target: SocketAddr, state: &Weak<Mutex<State>>) -> io::Result<()> {
    let mut first = [0; 2];
    dialer.peek(&mut first)?;
    let is_tls = first == [0x16, 0x03];
    let mode = state.upgrade().map_or(Mode::Pass, |state| {
        let mut state = state.lock().unwrap();
        state.connections.push(dialer.try_clone().unwrap());
        state.plain_connections += usize::from(!is_tls);
        state.mode
    });
    if is_tls && matches!(mode, Mode::DropTls | Mode::DropTlsAndMarks) {
        return Ok(());
    }
    let acceptor = TcpStream::connect(target)?;
    [dialer, &acceptor].into_iter().try_for_each(|stream| stream.set_nodelay(true))?;
    match mode {
        Mode::EndTls => {
            let tls = PeerTls::new().unwrap();
            let mut dialer = StreamOwned::new(ServerConnection::new(tls.acceptor).unwrap(), dialer);
            let client = ClientConnection::new(tls.dialer, PeerTls::name()).unwrap();
            pass_steps(&mut dialer, &mut StreamOwned::new(client, &acceptor))
        }
        Mode::DropTlsAndMarks => pass_steps(&mut &*dialer, &mut &acceptor),
        Mode::Pass | Mode::DropTls => thread::scope(|scope| {
            scope.spawn(|| record(&acceptor, dialer, state));
            record(dialer, &acceptor, state);
            Ok(())
        }),
    }
}

fn record(mut from: &TcpStream, mut to: &TcpStream, state: &Weak<Mutex<State>>) {
    let mut buffer = [0; 16 * 1024];
    while let Ok(bytes @ 1..) = read_some(&mut from, &mut buffer) {
        state.upgrade().inspect(|state| state.lock().unwrap().recording.extend(&buffer[..bytes]));
        if to.write_all(&buffer[..bytes]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

/// Passes on the four steps of a handshake, with hellos that have no mark.
fn pass_steps(dialer: &mut (impl Read + Write), acceptor: &mut (impl Read + Write)) -> io::Result<()> {
    let unmarked = |mut step| {
        if let Handshake::Hello(hello) = &mut step
            && hello.mark().is_some()
        {
            hello.nonce[31] ^= 1;
        }
        step
    };
    for _ in 0..2 {
        write_step(acceptor, &unmarked(read_step(dialer)?))?;
        write_step(dialer, &unmarked(read_step(acceptor)?))?;
    }
    // If this has become a link, the test must see it.
    thread::sleep(Duration::from_millis(100));
    Ok(())
}

pub fn read_step(from: &mut impl Read) -> io::Result<Handshake> {
    let mut input = BytesMut::new();
    loop {
        if let Some(step) = HandshakeParser.next(&mut input).map_err(|it| io::Error::other(it.to_string()))? {
            return Ok(step);
        }
        let mut byte = [0];
        from.read_exact(&mut byte)?;
        input.extend(byte);
    }
}

pub fn write_step(to: &mut impl Write, step: &Handshake) -> io::Result<()> {
    let mut bytes = Vec::new();
    encode_handshake(step, &mut bytes).unwrap();
    to.write_all(&bytes).and_then(|()| to.flush())
}
