//! How a user logs in: passwords, `nopass`, and for `default` the start-up password.
//!
//! The start-up password is the setting `--password` of each server. The policy only says whether it counts, and never
//! holds its hash.

use super::password::PasswordHash;

/// Whether a server's start-up password logs the user in. Only `default` can have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StartupPassword {
    #[default]
    Unused,
    /// It does. A server without a start-up password accepts only the other passwords of the user.
    Accepted,
    /// It does, and on a server without a start-up password the user is `nopass`. A new cluster begins so.
    AcceptedOrNoPass,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) nopass: bool,
    pub(super) passwords: Vec<PasswordHash>,
    pub(super) startup: StartupPassword,
}

impl Credentials {
    pub(super) fn add(&mut self, hash: PasswordHash) {
        self.nopass = false;
        // A password ends `nopass`, as in Redis, also the `nopass` of servers without a start-up password.
        if self.startup == StartupPassword::AcceptedOrNoPass {
            self.startup = StartupPassword::Unused;
        }
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    /// Returns whether the user had the password. `is_startup`: it is the start-up password of the client's server.
    pub(super) fn remove(&mut self, hash: PasswordHash, is_startup: bool) -> bool {
        let count = self.passwords.len();
        self.passwords.retain(|known| *known != hash);
        let had_startup = is_startup && std::mem::take(&mut self.startup) != StartupPassword::Unused;
        had_startup || self.passwords.len() < count
    }

    pub(super) fn is_nopass(&self, startup: Option<&PasswordHash>) -> bool {
        self.nopass || self.startup == StartupPassword::AcceptedOrNoPass && startup.is_none()
    }

    /// The passwords that count on a server with this start-up password.
    pub(super) fn hashes(&self, startup: Option<&PasswordHash>) -> impl Iterator<Item = PasswordHash> {
        let startup = if self.startup == StartupPassword::Unused { None } else { startup.copied() };
        startup.into_iter().chain(self.passwords.iter().copied().filter(move |hash| Some(*hash) != startup))
    }

    /// Whether there is no password and no `nopass`, so that only a client certificate logs the user in.
    pub(super) fn is_empty(&self) -> bool {
        *self == Credentials::default()
    }
}
