//! A relay in front of the peer ports of a test's servers. It records what passes, and can take TLS away.

use crate::harness::{FRONT, Relay, TestCluster, forward};
use bytes::BytesMut;
use clockwise_tls::peer::PeerTls;
use clockwise_wire::peer::{Handshake, HandshakeParser, encode_handshake};
use rustls::{ClientConnection, ServerConnection, StreamOwned};
use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

/// What the relay does with connections between servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mode {
    #[default]
    Pass,
    /// Closes connections that begin with TLS.
    DropTls,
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

pub struct LinkRelay {
    state: Arc<Mutex<State>>,
    fronts: Vec<Relay>,
}

impl LinkRelay {
    pub fn start(cluster: &TestCluster) -> LinkRelay {
        let mut relay = LinkRelay { state: Arc::default(), fronts: Vec::new() };
        for server in 0..cluster.servers.len() {
            let (target, state) = (cluster.peer(server), Arc::clone(&relay.state));
            relay.fronts.push(Relay::start((FRONT, target.port()), move |it| carry(it, target, &state)));
            relay.fronts.push(Relay::in_front_of(cluster.cluster(server)));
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

fn carry(dialer: &TcpStream, target: SocketAddr, state: &Mutex<State>) -> io::Result<()> {
    let mut first = [0; 2];
    dialer.peek(&mut first)?;
    let is_tls = first == [0x16, 0x03];
    let mode = {
        let mut state = state.lock().unwrap();
        state.connections.push(dialer.try_clone().unwrap());
        state.plain_connections += usize::from(!is_tls);
        state.mode
    };
    if is_tls && mode == Mode::DropTls {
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
        Mode::Pass | Mode::DropTls => {
            forward(dialer, &acceptor, |bytes| state.lock().unwrap().recording.extend(bytes))
        }
    }
}

/// Passes on the four steps of a handshake.
fn pass_steps(dialer: &mut (impl Read + Write), acceptor: &mut (impl Read + Write)) -> io::Result<()> {
    for _ in 0..2 {
        write_step(acceptor, &read_step(dialer)?)?;
        write_step(dialer, &read_step(acceptor)?)?;
    }
    // If this has become a link, the test must see it.
    thread::sleep(Duration::from_millis(100));
    Ok(())
}

fn read_step(from: &mut impl Read) -> io::Result<Handshake> {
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

fn write_step(to: &mut impl Write, step: &Handshake) -> io::Result<()> {
    let mut bytes = Vec::new();
    encode_handshake(step, &mut bytes).unwrap();
    to.write_all(&bytes).and_then(|()| to.flush())
}
