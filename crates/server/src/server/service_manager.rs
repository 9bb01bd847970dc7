//! Tells systemd how the server is, by the protocol of `sd_notify`: datagrams to the socket that `NOTIFY_SOCKET` names.
//!
//! `READY=1` means that the data is read and the ports listen. It does not wait for a quorum, because servers must run before
//! `init` can make a cluster of them. `STATUS=` has the answer of the health checks.

use crate::{
    http::{Check, Served},
    server::ServerHandle,
};
use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
    sync::{
        Arc, OnceLock,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

/// Pause between two looks at the server's health.
const POLL: Duration = Duration::from_secs(2);
/// How long systemd is asked to wait for the next message while the data is read.
const EXTENSION: Duration = Duration::from_secs(60);
/// Longest wait for room in the socket. A message that finds none is sent again after the next look.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest status, in characters. systemd drops messages of more than 4 KiB.
const STATUS_CHARS: usize = 900;
/// Room for each kind of [`Event`].
const EVENTS: usize = 3;

enum Event {
    Started,
    Stopping,
    /// The last status, and whom to tell that it was sent.
    Ended(String, SyncSender<()>),
}

/// The service manager that has started this process. Without one, all methods do nothing.
#[derive(Clone, Debug, Default)]
pub struct ServiceManager(Option<SyncSender<Event>>);

impl ServiceManager {
    /// Starts the thread that reports on `server`, which is empty while the data is read. A socket that cannot be used is logged, and
    /// the server runs without.
    pub fn connect(server: &Arc<OnceLock<ServerHandle>>) -> ServiceManager {
        let Some(name) = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
            return ServiceManager::default();
        };
        let (events, received) = sync_channel(EVENTS);
        let server = Arc::clone(server);
        let started = Reporter::new(&name).and_then(|reporter| {
            thread::Builder::new().name("notify".to_owned()).spawn(move || reporter.run(&server, &received))
        });
        ServiceManager(started.inspect_err(warn).is_ok().then_some(events))
    }

    /// The data is read, and the ports listen.
    pub fn started(&self) {
        self.tell(Event::Started);
    }

    /// A stop was requested.
    pub fn stopping(&self) {
        self.tell(Event::Stopping);
    }

    /// The process ends, and `systemctl status` is to show this reason. Waits a moment until that is sent.
    pub fn ended(&self, why: &str) {
        let (sent, done) = sync_channel(1);
        self.tell(Event::Ended(why.to_owned(), sent));
        let _ends_anyway = done.recv_timeout(SEND_TIMEOUT * 3);
    }

    fn tell(&self, event: Event) {
        if let Some(events) = &self.0 {
            let _has_ended = events.try_send(event);
        }
    }
}

struct Reporter {
    socket: UnixDatagram,
    address: SocketAddr,
    has_warned: bool,
}

impl Reporter {
    fn new(name: &OsStr) -> io::Result<Reporter> {
        let address = match name.as_encoded_bytes() {
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            #[cfg(target_os = "linux")]
            [b'@', name @ ..] => {
                <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?
            }
            _ => return Err(io::Error::other("it names no Unix socket")),
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        Ok(Reporter { socket, address, has_warned: false })
    }

    fn run(mut self, server: &OnceLock<ServerHandle>, events: &Receiver<Event>) {
        let (mut has_started, mut is_stopping) = (false, false);
        let mut sent = String::new();
        loop {
            let text = message(has_started, is_stopping, || health(server));
            // Each extension of the timeout counts from its arrival.
            if (text != sent || !has_started) && self.send(&text) {
                sent = text;
            }
            match events.recv_timeout(POLL) {
                Ok(Event::Started) => has_started = true,
                Ok(Event::Stopping) => is_stopping = true,
                Ok(Event::Ended(why, _closes_when_sent)) => {
                    self.send(&status(&why));
                    return;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn send(&mut self, text: &str) -> bool {
        let Err(error) = self.socket.send_to_addr(text.as_bytes(), &self.address) else { return true };
        if !std::mem::replace(&mut self.has_warned, true) {
            warn(&error);
        }
        false
    }
}

fn warn(error: &io::Error) {
    tracing::warn!(%error, "the service manager cannot be notified through NOTIFY_SOCKET");
}

/// The whole state, so that any message makes up for a lost one.
fn message(has_started: bool, is_stopping: bool, health: impl FnOnce() -> String) -> String {
    let extension = format!("EXTEND_TIMEOUT_USEC={}\n", EXTENSION.as_micros());
    match (has_started, is_stopping) {
        (false, false) => extension + &status("reading the data"),
        (false, true) => format!("STOPPING=1\n{extension}{}", status("stopping once the data is read")),
        (true, false) => format!("READY=1\n{}", status(&health())),
        (true, true) => format!("STOPPING=1\n{}", status("stopping")),
    }
}

fn health(server: &impl Served) -> String {
    let checks = [
        (Check::Ready, "not ready"),
        (Check::Quorum, "ready, but no quorum"),
        (Check::WriteQuorum, "ready, but no quorum for writes"),
    ];
    let failed = |(check, word)| server.check(check).err().map(|why| format!("{word}: {why}"));
    checks.into_iter().find_map(failed).unwrap_or_else(|| "ready; every slot has a quorum".to_owned())
}

/// A line feed in a path or a name would begin another field of the message.
fn status(text: &str) -> String {
    let text: String =
        text.chars().take(STATUS_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("STATUS={text}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_one_short_field() {
        assert_eq!(status("a\nREADY=1"), "STATUS=a READY=1\n");
        assert!(message(true, false, || "😀".repeat(5_000)).len() < 4_096);
    }

    #[test]
    fn the_timeout_is_extended_for_as_long_as_the_data_is_read() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("notify");
        let systemd = UnixDatagram::bind(&path).expect("a socket");
        systemd.set_read_timeout(Some(EXTENSION)).expect("a socket");
        let reporter = Reporter::new(path.as_os_str()).expect("a socket");
        let (events, received) = sync_channel(EVENTS);
        let thread = thread::spawn(move || reporter.run(&OnceLock::new(), &received));
        let next = || {
            let mut bytes = [0; 4_096];
            let length = systemd.recv(&mut bytes).expect("a message");
            String::from_utf8_lossy(&bytes[..length]).into_owned()
        };
        for _ in 0..2 {
            assert_eq!(next(), "EXTEND_TIMEOUT_USEC=60000000\nSTATUS=reading the data\n");
        }
        ServiceManager(Some(events.clone())).stopping();
        while !next().starts_with("STOPPING=1\nEXTEND_TIMEOUT_USEC=") {}
        drop(events);
        thread.join().expect("it ends with the process");
    }
}
