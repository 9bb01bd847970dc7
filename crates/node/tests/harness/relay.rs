//! A TCP relay, which tests put between clients and servers, or between servers.

use super::read_some;
use std::{
    io::{self, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
};

/// The host that servers advertise if their links pass through a relay.
pub const FRONT: &str = "127.0.0.2";

/// Listens until it is dropped. Open connections go on until one of their ends closes.
#[derive(Debug)]
pub struct Relay {
    pub address: SocketAddr,
    stopped: Arc<AtomicBool>,
    accepting: Option<JoinHandle<()>>,
}

impl Relay {
    /// Runs `carry` for each connection in a thread of its own, and then closes the connection.
    pub fn start<T>(
        address: impl ToSocketAddrs,
        carry: impl Fn(&TcpStream) -> T + Send + Sync + 'static,
    ) -> Relay {
        let listener = TcpListener::bind(address).unwrap();
        let mut relay =
            Relay { address: listener.local_addr().unwrap(), stopped: Arc::default(), accepting: None };
        let (stopped, carry) = (Arc::clone(&relay.stopped), Arc::new(carry));
        relay.accepting = Some(thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst)).flatten() {
                let carry = Arc::clone(&carry);
                thread::spawn(move || {
                    // Connections are meant to break.
                    let _ = carry(&client);
                    client.shutdown(Shutdown::Both)
                });
            }
        }));
        relay
    }

    /// A load balancer: each new connection goes to the first server that accepts it.
    pub fn balancer(servers: Vec<SocketAddr>) -> Relay {
        Relay::start("127.0.0.1:0", move |client| forward(client, &TcpStream::connect(&servers[..])?, |_| ()))
    }

    /// Passes the same port of [`FRONT`] on: `status` and `cluster` ask members at the advertised host.
    pub fn in_front_of(server: SocketAddr) -> Relay {
        Relay::start((FRONT, server.port()), move |client| {
            forward(client, &TcpStream::connect(server)?, |_| ())
        })
    }
}

impl Drop for Relay {
    /// Wakes the thread that accepts, and waits until the port is free for the next test.
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        if let (Ok(_), Some(accepting)) = (TcpStream::connect(self.address), self.accepting.take()) {
            let _ = accepting.join();
        }
    }
}

/// Copies both directions, and shows all bytes to `observe`. When one connection ends, the other one is closed.
pub fn forward(client: &TcpStream, server: &TcpStream, observe: impl Fn(&[u8]) + Sync) -> io::Result<()> {
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        let _ = to.set_nodelay(true);
        let mut buffer = [0; 16 * 1024];
        while let Ok(bytes @ 1..) = read_some(&mut from, &mut buffer) {
            observe(&buffer[..bytes]);
            if to.write_all(&buffer[..bytes]).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both)
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(server, client));
        copy(client, server)
    })
}
