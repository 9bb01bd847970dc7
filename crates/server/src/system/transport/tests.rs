//! TLS inside a transport, against a client whose records the test sends by itself.

use super::*;
use clockwise_tls::{
    Authority, CertificateRequest, CertifiedPair, PemFile, now_s, provider,
    server::{ClientCertificates, config},
};
use rustls::{ClientConfig, ClientConnection};
use std::{
    io::{Read, Write},
    time::Duration,
};
use tokio::{net::TcpListener, time::timeout};

/// The other end: rustls on a socket without TLS.
struct Remote {
    connection: ClientConnection,
    socket: Transport,
}

impl Remote {
    fn records(&mut self, plain: &[u8]) -> Vec<u8> {
        self.connection.writer().write_all(plain).unwrap();
        let mut sealed = Vec::new();
        while self.connection.wants_write() {
            self.connection.write_tls(&mut sealed).unwrap();
        }
        sealed
    }

    async fn send(&mut self, plain: &[u8]) {
        let sealed = self.records(plain);
        self.socket.write_all(&sealed).await.unwrap();
    }

    /// Reads the socket once. True after `close_notify`.
    async fn receive(&mut self, plain: &mut Vec<u8>) -> bool {
        let mut input = BytesMut::with_capacity(64 * 1024);
        assert!(self.socket.read(&mut input).await.unwrap() > 0, "the socket has ended");
        let (mut sealed, mut is_closed) = (&input[..], false);
        while !sealed.is_empty() {
            self.connection.read_tls(&mut sealed).unwrap();
            self.connection.process_new_packets().unwrap();
            is_closed = self.connection.reader().read_to_end(plain).is_ok();
        }
        is_closed
    }
}

/// A connection after its handshake. `first` is sent in one piece with the client's last handshake message.
async fn connect(first: &[u8]) -> (Transport, Remote) {
    let authority = Authority::new("test").unwrap();
    let issued = authority.issue(&CertificateRequest::new("test", &["127.0.0.1"])).unwrap();
    let (certificate, key) = (PemFile::new("", issued.certificate_pem), PemFile::new("", issued.key_pem));
    let server =
        config(&CertifiedPair::new(&certificate, &key, now_s()).unwrap(), ClientCertificates::Ignored);
    let roots = PemFile::new("", authority.certificate_pem()).authorities().unwrap();
    let client =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions().unwrap();
    let client = client.with_root_certificates(roots).with_no_client_auth();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let connection = ClientConnection::new(client.into(), address.ip().into()).unwrap();
    let mut remote = Remote { connection, socket: Transport::new(stream) };
    let transport = Transport::new(listener.accept().await.unwrap().0);
    let dial = async {
        remote.send(&[]).await;
        while remote.connection.is_handshaking() {
            remote.receive(&mut Vec::new()).await;
        }
        remote.send(first).await;
    };
    tokio::join!(transport.accept_tls(server.unwrap(), &[]), dial).0.unwrap();
    (transport, remote)
}

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { timeout(Duration::from_secs(60), test).await.expect("nothing is stuck") });
}

#[test]
fn text_that_came_with_the_handshake_is_read_after_a_move_to_another_thread() {
    run(async {
        let (transport, remote) = connect(b"early").await;
        let binding = remote.connection.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None);
        let (transport, mut input) = (transport.detach().unwrap().attach().unwrap(), BytesMut::new());
        assert_eq!((transport.read(&mut input).await.unwrap(), &input[..]), (5, &b"early"[..]));
        assert_eq!(transport.channel_binding().unwrap(), binding.ok());
    });
}

#[test]
fn close_notify_behind_the_last_text_ends_the_input_while_the_socket_stays_open() {
    run(async {
        let (transport, mut remote) = connect(b"").await;
        remote.connection.writer().write_all(b"last").unwrap();
        remote.connection.send_close_notify();
        remote.send(b"").await;
        let mut input = BytesMut::new();
        assert_eq!(transport.read(&mut input).await.unwrap(), 4);
        assert_eq!(transport.read(&mut input).await.unwrap(), 0);
    });
}

#[test]
fn a_part_of_a_record_is_counted_and_opened_text_does_not_stay_in_rustls() {
    struct Inspector;
    impl Read for Inspector {
        fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
            assert!(!space.is_empty() && !space.windows(6).any(|bytes| bytes == b"secret"));
            Err(io::ErrorKind::WouldBlock.into())
        }
    }
    run(async {
        let (transport, mut remote) = connect(b"").await;
        let (output, text, mut input) =
            (Output::to_client(transport.clone()), b"secret".repeat(2_000), BytesMut::new());
        let sealed = remote.records(&text);
        remote.socket.write_all(&sealed[..10_000]).await.unwrap();
        while output.held() < 10_000 {
            transport.readable().await.unwrap();
            assert_eq!(transport.try_read(&mut input).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        }
        remote.socket.write_all(&sealed[10_000..]).await.unwrap();
        transport.read(&mut input).await.unwrap();
        assert!(input == text && output.held() == 0);
        transport.tls().unwrap().borrow_mut().connection.read_tls(&mut Inspector).unwrap_err();
    });
}

#[test]
fn a_full_socket_keeps_the_order_of_records_and_of_key_updates() {
    run(async {
        let (transport, mut remote) = connect(b"").await;
        let (mut output, mut received) = (Output::to_client(transport.clone()), Vec::new());
        let mut text = vec![0; 16 << 20];
        fastrand::fill(&mut text);
        output.buffer().extend_from_slice(&text);
        assert_eq!(output.write().0, WriteResult::Blocked);
        assert!(output.waiting() > 0 && output.held() < text.len() + (1 << 20));
        remote.connection.refresh_traffic_keys().unwrap();
        remote.send(b"ping").await;
        assert_eq!(transport.read(&mut BytesMut::new()).await.unwrap(), 4);
        let write = async {
            while output.write().0 == WriteResult::Blocked {
                transport.writable().await.unwrap();
            }
        };
        let read = async {
            while received.len() < text.len() {
                remote.receive(&mut received).await;
            }
        };
        tokio::join!(write, read);
        assert!(received == text);
        assert_eq!((output.waiting(), output.held()), (0, 0), "an idle connection keeps no large buffer");
        output.finish();
        assert!(remote.receive(&mut received).await);
    });
}

#[test]
fn batches_carry_encrypted_sockets() {
    run(async {
        let mut ring = Ring::new(0, true, true);
        let (mut inputs, mut remotes, mut texts) = (Vec::new(), Vec::new(), Vec::new());
        // Shorter and longer than the buffer of the read.
        for bytes in [10, 1_002, 5_000] {
            let (transport, mut remote) = connect(b"early").await;
            let text = vec![bytes as u8; bytes];
            remote.send(&text).await;
            inputs.push(Input { transport, buffer: BytesMut::with_capacity(1_024), result: None });
            remotes.push(remote);
            texts.push([b"early", &text[..]].concat());
        }
        while inputs.iter().zip(&texts).any(|(input, text)| input.buffer.len() < text.len()) {
            inputs.iter_mut().for_each(|input| input.result = None);
            inputs.iter_mut().for_each(|input| input.buffer.reserve(1));
            ring.receive(&mut inputs, |input| input);
            tokio::task::yield_now().await;
        }
        let mut outputs: Vec<_> = inputs.iter().map(|input| Output::new(input.transport.clone())).collect();
        for (output, input) in outputs.iter_mut().zip(&inputs) {
            output.buffer().extend_from_slice(&input.buffer);
            assert!(output.prepare_batch());
        }
        let sent = ring.send(outputs.iter());
        outputs.iter_mut().zip(sent).for_each(|(output, bytes)| output.note_sent(bytes));
        for ((output, remote), text) in outputs.iter_mut().zip(&mut remotes).zip(texts) {
            assert_eq!(output.write(), (WriteResult::Done, text.len() + 22), "one record");
            let mut received = Vec::new();
            while received.len() < text.len() {
                remote.receive(&mut received).await;
            }
            assert_eq!(received, text);
        }
    });
}
