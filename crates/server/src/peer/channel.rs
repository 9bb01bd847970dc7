//! Decides whether a connection between servers is encrypted, and carries the steps of its handshake.
//!
//! A dialer that wants encryption begins with TLS. Any other begins in plain text, and dials again with TLS if the acceptor asks for it.

use super::{refusal::Refusal, socket};
use crate::{
    state::{Shared, cluster::RESTART_TOGETHER, cluster::VERSIONS_DIFFER},
    system::transport::Transport,
};
use bytes::BytesMut;
use clockwise_tls::peer::PeerTls;
use clockwise_wire::peer::{
    EXPORTER_BYTES, Handshake, HandshakeParser, Hello, PEER_VERSION, encode_handshake, encode_refusal,
};
use std::io;
use tokio::net::TcpStream;

/// How TLS begins. As the length of an envelope these bytes are far above the limit of a handshake step.
const TLS_BEGINS: [u8; 3] = [0x16, 0x03, 0x01];

/// A connection whose other side has proven nothing yet.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) transport: Transport,
    /// Bytes that were read and are not parsed yet.
    pub(super) input: BytesMut,
    /// The keying material that is exported from TLS. `None` in plain text.
    pub(super) exporter: Option<[u8; EXPORTER_BYTES]>,
}

impl Channel {
    /// Runs `handshake` on a connection that this server has opened, or on a second one to the same address.
    pub(super) async fn dial<T>(
        shared: &Shared,
        mut stream: TcpStream,
        handshake: impl AsyncFn(Channel) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (encryption, address) = (&shared.encryption, stream.peer_addr()?);
        if !encryption.is_required {
            match handshake(Channel::plain(socket::prepare(stream)?)).await {
                Err(Refusal::UseTls) => stream = TcpStream::connect(address).await?,
                done => return done,
            }
        }
        let dialer = encryption.tls()?.dialer.clone();
        let transport = socket::prepare(stream)?;
        match transport.connect_tls(dialer, PeerTls::name()).await {
            Ok(()) => handshake(Channel::encrypted(transport)?).await,
            Err(error) if is_closed(&error) => Err(unanswered()),
            Err(error) => Err(tls_failed(&error)),
        }
    }

    /// Begins on a connection that another server has opened. Returns the dialer's hello too.
    pub(super) async fn accept(shared: &Shared, stream: TcpStream) -> Result<(Channel, Hello), Refusal> {
        let encryption = &shared.encryption;
        let mut channel = Channel::plain(socket::prepare(stream)?);
        while channel.input.len() < TLS_BEGINS.len() {
            channel.read().await?;
        }
        if channel.input.starts_with(&TLS_BEGINS) {
            let (Channel { transport, input, .. }, acceptor) = (channel, encryption.tls()?.acceptor.clone());
            transport.accept_tls(acceptor, &input).await.map_err(|error| tls_failed(&error))?;
            let mut channel = Channel::encrypted(transport)?;
            return channel.hello().await.map(|hello| (channel, hello));
        }
        let hello = channel.hello().await?;
        match encryption.is_required {
            true => channel.send(&Handshake::UseTls).await.and(Err(Refusal::UseTls)),
            false => Ok((channel, hello)),
        }
    }

    fn plain(transport: Transport) -> Channel {
        Channel { transport, input: BytesMut::new(), exporter: None }
    }

    fn encrypted(transport: Transport) -> io::Result<Channel> {
        let exporter = transport.channel_binding()?.expect("the TLS handshake is done");
        Ok(Channel { transport, input: BytesMut::new(), exporter: Some(exporter) })
    }

    /// Sends this server's hello, and returns it.
    pub(super) async fn greet(&self, hello: Hello) -> Result<Hello, Refusal> {
        self.send(&Handshake::Hello(hello.clone())).await.map(|()| hello)
    }

    /// Reads the other side's hello.
    pub(super) async fn hello(&mut self) -> Result<Hello, Refusal> {
        match self.next().await {
            Ok(Handshake::Hello(hello)) => Ok(hello),
            Ok(other) => Err(Refusal::unexpected(&other)),
            Err(Refusal::Io(error)) if is_closed(&error) => Err(unanswered()),
            Err(refusal) => Err(refusal),
        }
    }

    /// Tells the other side why there is no link.
    pub(super) async fn refuse(&self, why: String) -> Refusal {
        // The other side may have closed the connection already.
        let _ = self.send(&Handshake::Refuse(why.clone())).await;
        Refusal::Ours(why)
    }

    pub(super) async fn send(&self, step: &Handshake) -> Result<(), Refusal> {
        let mut bytes = Vec::new();
        encode_handshake(step, &mut bytes)
            .map_err(|_| Refusal::Ours("the advertised addresses are too long".to_owned()))?;
        self.transport.write_all(&bytes).await?;
        Ok(())
    }

    pub(super) async fn next(&mut self) -> Result<Handshake, Refusal> {
        loop {
            if let Some(version) = HandshakeParser.other_version(&self.input) {
                return Err(self.refuse_version(version).await);
            }
            match HandshakeParser.next(&mut self.input) {
                Ok(Some(step)) => return Ok(step),
                Ok(None) => self.read().await?,
                Err(error) => return Err(Refusal::Ours(error.to_string())),
            }
        }
    }

    async fn refuse_version(&self, theirs: u8) -> Refusal {
        let why = format!("{VERSIONS_DIFFER} ({theirs} and {PEER_VERSION}): {RESTART_TOGETHER}");
        let mut bytes = Vec::new();
        encode_refusal(theirs, &why, &mut bytes);
        // The other side may have closed the connection already.
        let _ = self.transport.write_all(&bytes).await;
        Refusal::Ours(why)
    }

    /// Waits for more input.
    pub(super) async fn read(&mut self) -> io::Result<()> {
        self.input.reserve(1024);
        match self.transport.read(&mut self.input).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

fn unanswered() -> Refusal {
    Refusal::Ours(format!(
        "it closed the connection without a hello. If it runs a release before 0.7, {RESTART_TOGETHER}"
    ))
}

fn tls_failed(error: &io::Error) -> Refusal {
    Refusal::Ours(format!("the TLS handshake failed: {error}"))
}
