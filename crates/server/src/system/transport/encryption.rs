//! TLS on a socket: the handshake, what it has established, and reads and writes of records.

use super::{
    Transport,
    records::{RECORD_BYTES, RECORD_OVERHEAD_BYTES, RecordLayer},
};
use bytes::{BufMut, BytesMut};
use clockwise_tls::CertificateFacts;
use rustls::{
    ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection, pki_types::ServerName,
};
use socket2::SockRef;
use std::{cell::RefCell, io, sync::Arc};
use tokio::io::Interest;

/// The first byte of every TLS connection: the type of a handshake record.
pub(crate) const TLS_FIRST_BYTE: u8 = 0x16;
/// The most sealed bytes that one read takes from a socket.
const READ_MOST_BYTES: usize = 128 * 1024;

thread_local! {
    /// Sealed bytes between the socket and rustls. All connections of a thread share the buffer, so an idle one needs none.
    static SEALED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

impl Transport {
    /// Waits for the first byte, and leaves it in the socket. `None` if the connection ends first.
    pub(crate) async fn peek_first_byte(&self) -> io::Result<Option<u8>> {
        let mut first = [0];
        Ok((self.0.stream.peek(&mut first).await? > 0).then_some(first[0]))
    }

    /// Runs the server's side of a handshake. `received` is what the caller has read from the socket already.
    ///
    /// The caller sets the time limit. After an error or a cancellation the connection is useless. An error of TLS itself has
    /// the kind `InvalidData` and holds a [`rustls::Error`].
    pub(crate) async fn accept_tls(&self, config: Arc<ServerConfig>, received: &[u8]) -> io::Result<()> {
        self.handshake(ServerConnection::new(config).map_err(io::Error::other)?.into(), received).await
    }

    /// Runs the client's side of a handshake. See [`Transport::accept_tls`].
    pub(crate) async fn connect_tls(
        &self,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<()> {
        self.handshake(ClientConnection::new(config, name).map_err(io::Error::other)?.into(), &[]).await
    }

    async fn handshake(&self, connection: Connection, received: &[u8]) -> io::Result<()> {
        assert!(!self.is_encrypted(), "a connection has one handshake");
        let tls = self.0.tls.get_or_init(|| Box::new(RefCell::new(RecordLayer::new(connection))));
        let mut early = BytesMut::new();
        tls.borrow_mut().open(received, &mut early);
        loop {
            self.flush_records(tls).await?;
            if !tls.borrow().connection.is_handshaking() {
                tls.borrow_mut().early = early;
                return Ok(());
            }
            self.readable().await?;
            // One read at a time, because the other side may wait for an answer.
            let mut tls = tls.borrow_mut();
            if !tls.has_result() {
                match self.receive_records(&mut tls, &mut early, 0) {
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                    _ => {}
                }
            }
            if tls.has_result() && tls.connection.is_handshaking() {
                tls.read_result(0)?;
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "closed during the TLS handshake"));
            }
        }
    }

    /// Whether the first message of the other side's handshake has arrived whole.
    pub(crate) fn has_hello(&self) -> bool {
        self.tls().is_some_and(|tls| tls.borrow().connection.negotiated_cipher_suite().is_some())
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.tls().is_some()
    }

    /// 32 bytes that only the two ends of this TLS connection know (RFC 9266). `None` without TLS.
    ///
    /// Fails after an error of TLS, while text that arrived before the error is still read. That must not look like plain text.
    pub(crate) fn channel_binding(&self) -> io::Result<Option<[u8; 32]>> {
        let export = |tls: &RefCell<RecordLayer>| {
            tls.borrow().connection.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", Some(&[]))
        };
        self.tls().map(export).transpose().map_err(io::Error::other)
    }

    /// The certificate that the other side has shown, and that the handshake has accepted.
    pub(crate) fn remote_certificate(&self) -> Option<CertificateFacts> {
        CertificateFacts::of(self.tls()?.borrow().connection.peer_certificates()?.first()?)
    }

    /// About how much of an incomplete record or handshake is in memory.
    pub(crate) fn unopened_bytes(&self) -> usize {
        self.tls().map_or(0, |tls| tls.borrow().unopened_bytes())
    }

    /// [`Transport::try_read`] with TLS. After `WouldBlock` the socket may still be readable.
    #[inline(never)]
    pub(super) fn try_read_records(
        &self,
        tls: &mut RecordLayer,
        plain: &mut BytesMut,
        space: usize,
    ) -> io::Result<usize> {
        let before = plain.len();
        if tls.has_result() {
            tls.open(&[], plain);
        } else {
            self.receive_records(tls, plain, space)?;
        }
        tls.read_result(plain.len() - before)
    }

    /// Reads the socket once, with room for a whole record at least, and opens what has arrived.
    fn receive_records(&self, tls: &mut RecordLayer, plain: &mut BytesMut, space: usize) -> io::Result<()> {
        let space = space.clamp(RECORD_BYTES + RECORD_OVERHEAD_BYTES, READ_MOST_BYTES);
        SEALED.with_borrow_mut(|sealed| {
            sealed.clear();
            sealed.reserve(space);
            self.try_read_socket(&mut sealed.limit(space), space)?;
            self.open_records(tls, sealed, plain);
            Ok(())
        })
    }

    /// Replaces the last `bytes` of the buffer, which a batch has read into `space` bytes, with their plain text.
    #[inline(never)]
    pub(super) fn open_tail(
        &self,
        tls: &mut RecordLayer,
        buffer: &mut BytesMut,
        bytes: usize,
        space: usize,
    ) -> io::Result<usize> {
        let before = buffer.len() - bytes;
        SEALED.with_borrow_mut(|sealed| {
            sealed.clear();
            sealed.extend_from_slice(&buffer[before..]);
            buffer.truncate(before);
            self.open_records(tls, sealed, buffer);
        });
        // A small buffer holds only a part of a record, and a caller enlarges its buffer only if plain text fills it.
        if bytes == space && space <= RECORD_BYTES && !tls.has_result() {
            // An error shows in the next read as well.
            let _ = self.receive_records(tls, buffer, 0);
        }
        tls.read_result(buffer.len() - before)
    }

    /// Opens the bytes of one read. No bytes are the end of the connection.
    fn open_records(&self, tls: &mut RecordLayer, sealed: &[u8], plain: &mut BytesMut) {
        tls.open(sealed, plain);
        if sealed.is_empty() {
            tls.end_input();
        }
        // The answers of TLS itself, such as an alert. What the socket does not accept goes out with the next write.
        let _ = self.write_queued(tls);
    }

    /// [`Transport::write_all`] with TLS.
    pub(super) async fn write_records(&self, tls: &RefCell<RecordLayer>, plain: &[u8]) -> io::Result<()> {
        for record in plain.chunks(RECORD_BYTES) {
            tls.borrow_mut().queue(record)?;
            self.flush_records(tls).await?;
        }
        Ok(())
    }

    async fn flush_records(&self, tls: &RefCell<RecordLayer>) -> io::Result<()> {
        if !tls.borrow().connection.wants_write() {
            return Ok(());
        }
        self.0.stream.async_io(Interest::WRITABLE, || self.write_queued(&mut tls.borrow_mut())).await
    }

    fn write_queued(&self, tls: &mut RecordLayer) -> io::Result<()> {
        tls.write_queued(&mut &*SockRef::from(&self.0.stream))
    }

    /// Sends `close_notify`, if the connection has TLS and its socket has room.
    pub(super) fn notify_close(&self) {
        if let Some(mut tls) = self.tls().map(RefCell::borrow_mut) {
            tls.connection.send_close_notify();
            let _ = self.write_queued(&mut tls);
        }
    }
}
