//! The thread that reads the files of certificates, cluster secrets and the password again: every few seconds, and when it is woken.

use crate::{limits::RELOAD_FILES_MS, state::Shared};
use std::{
    io,
    sync::Arc,
    thread::{self, Thread},
    time::Duration,
};

/// Starts the thread. `unpark` makes it read the files at once. It ends with its first round after the server has stopped.
pub(super) fn start_reload_thread(shared: &Arc<Shared>) -> io::Result<Thread> {
    let shared = Arc::downgrade(shared);
    let thread = thread::Builder::new().name("reload".to_owned()).spawn(move || {
        loop {
            thread::park_timeout(Duration::from_millis(RELOAD_FILES_MS));
            let Some(shared) = shared.upgrade().filter(|shared| !shared.lifecycle.stopping()) else { return };
            let _guard = shared.panic_guard("the reload thread");
            let generation = shared.secrets.current().generation;
            shared.secrets.reload();
            if shared.secrets.current().generation != generation {
                shared.policy.review_logins();
            }
            shared.logins.password_file.compare(&shared.settings);
            if let Some(tls) = &shared.tls {
                tls.reload();
            }
        }
    })?;
    Ok(thread.thread().clone())
}
