//! Stands in for systemd at the socket of `sd_notify`.

use super::HANG_GUARD;
use std::{
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// See the module.
#[derive(Debug)]
pub struct NotifySocket {
    pub socket: UnixDatagram,
    /// The value for `NOTIFY_SOCKET`.
    pub name: PathBuf,
}

impl NotifySocket {
    pub fn bind(path: &Path) -> NotifySocket {
        NotifySocket { socket: UnixDatagram::bind(path).unwrap(), name: path.to_owned() }
    }

    /// Waits for a message that contains `text`. Returns all messages up to that one.
    pub fn until(&self, text: &str) -> String {
        let (began, mut all, mut bytes) = (Instant::now(), String::new(), [0; 4_096]);
        self.socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        while !all.contains(text) {
            assert!(began.elapsed() < HANG_GUARD, "no `{text}` after:\n{all}");
            let length = self.socket.recv(&mut bytes).unwrap_or(0);
            all += std::str::from_utf8(&bytes[..length]).unwrap();
        }
        all
    }
}
