//! Decides whether a connection between servers is encrypted, and carries the steps of its handshake.
//!
//! | the dialer | begins with | and dials once more |
//! |---|---|---|
//! | does not want encryption | plain text, marked `Optional` | with TLS, if the acceptor asks for it |
//! | wants it | TLS | in plain text, marked `Fallback`, if the acceptor closes the connection as older releases do |
//! | requires it | TLS | never |
//!
//! Every acceptor takes TLS, and none takes a hello marked `Fallback`. So nobody can force plain text between two servers
//! that know TLS.

use super::{refusal::Refusal, socket};
use crate::{shared::Shared, transport::Transport};
use bytes::BytesMut;
use clockwise_tls::peer::PeerTls;
use clockwise_wire::peer::{EXPORTER_BYTES, Handshake, HandshakeParser, Hello, PlainMark, encode_handshake};
use std::{io, net::SocketAddr};
use tokio::net::TcpStream;

/// How TLS begins. As the length of an envelope these bytes are far above the limit of a handshake step.
const TLS_BEGINS: [u8; 3] = [0x16, 0x03, 0x01];

const TLS_WAS_DROPPED: &str =
    "both servers know TLS, so they take no plain link: something between them may keep TLS from passing";
const TOO_OLD: &str = "this server takes encrypted links only: upgrade the server that dials it";

/// A connection whose other side has proven nothing yet.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) transport: Transport,
    /// Bytes that were read and are not parsed yet.
    pub(super) input: BytesMut,
    protection: Protection,
}

#[derive(Clone, Copy, Debug)]
enum Protection {
    /// With the exported keying material.
    Tls([u8; EXPORTER_BYTES]),
    /// With the mark of this server's hello.
    Plain(PlainMark),
}

impl Channel {
    /// Runs `handshake` on a connection that this server has opened, or on a second one to the same address.
    pub(super) async fn dial<T>(
        shared: &Shared,
        mut stream: TcpStream,
        handshake: impl AsyncFn(Channel) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (encryption, address) = (&shared.encryption, stream.peer_addr()?);
        if !encryption.is_wanted() {
            match handshake(Channel::plain(socket::prepare(stream)?, PlainMark::Optional)).await {
                Err(Refusal::UseTls) => stream = TcpStream::connect(address).await?,
                done => return done,
            }
        }
        let dialer = encryption.tls()?.dialer.clone();
        let transport = socket::prepare(stream)?;
        match transport.connect_tls(dialer, PeerTls::name()).await {
            Ok(()) => handshake(Channel::encrypted(transport)?).await,
            Err(error) if is_closed(&error) && encryption.is_wanted() && !encryption.is_required() => {
                handshake(Channel::fall_back(address).await?).await
            }
            Err(error) if is_closed(&error) => Err(Refusal::Ours(
                "it closed the connection instead of answering TLS, and this server takes encrypted links only: if it \
                 runs an older version, upgrade it"
                    .to_owned(),
            )),
            Err(error) => Err(tls_failed(&error)),
        }
    }

    /// Begins on a connection that another server has opened. Returns the dialer's hello too.
    pub(super) async fn accept(shared: &Shared, stream: TcpStream) -> Result<(Channel, Hello), Refusal> {
        let encryption = &shared.encryption;
        let mut channel = Channel::plain(socket::prepare(stream)?, PlainMark::Optional);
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
        match hello.mark() {
            Some(PlainMark::Fallback) => Err(channel.refuse(TLS_WAS_DROPPED.to_owned()).await),
            Some(PlainMark::Optional) if encryption.is_wanted() => {
                channel.send(&Handshake::UseTls).await.and(Err(Refusal::UseTls))
            }
            None if encryption.is_required() => Err(channel.refuse(TOO_OLD.to_owned()).await),
            _ => Ok((channel, hello)),
        }
    }

    /// Opens a connection to a server that does not know TLS.
    pub(super) async fn fall_back(address: SocketAddr) -> io::Result<Channel> {
        Ok(Channel::plain(socket::prepare(TcpStream::connect(address).await?)?, PlainMark::Fallback))
    }

    fn plain(transport: Transport, mark: PlainMark) -> Channel {
        Channel { transport, input: BytesMut::new(), protection: Protection::Plain(mark) }
    }

    fn encrypted(transport: Transport) -> io::Result<Channel> {
        let exporter = transport.channel_binding()?.expect("the TLS handshake is done");
        Ok(Channel { transport, input: BytesMut::new(), protection: Protection::Tls(exporter) })
    }

    pub(super) fn exporter(&self) -> Option<[u8; EXPORTER_BYTES]> {
        match self.protection {
            Protection::Tls(exporter) => Some(exporter),
            Protection::Plain(_) => None,
        }
    }

    /// Sends this server's hello, and returns it as it was sent.
    pub(super) async fn greet(&self, mut hello: Hello) -> Result<Hello, Refusal> {
        if let Protection::Plain(mark) = self.protection {
            hello.set_mark(mark);
        }
        self.send(&Handshake::Hello(hello.clone())).await.map(|()| hello)
    }

    /// Reads the other side's hello.
    pub(super) async fn hello(&mut self) -> Result<Hello, Refusal> {
        match (self.next().await?, self.protection) {
            (Handshake::Hello(hello), Protection::Plain(PlainMark::Fallback)) if hello.mark().is_some() => {
                Err(Refusal::Ours(TLS_WAS_DROPPED.to_owned()))
            }
            (Handshake::Hello(hello), _) => Ok(hello),
            (other, _) => Err(Refusal::unexpected(&other)),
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
            match HandshakeParser.next(&mut self.input) {
                Ok(Some(step)) => return Ok(step),
                Ok(None) => self.read().await?,
                Err(error) => return Err(Refusal::Ours(error.to_string())),
            }
        }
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

fn tls_failed(error: &io::Error) -> Refusal {
    Refusal::Ours(format!("the TLS handshake failed: {error}"))
}
