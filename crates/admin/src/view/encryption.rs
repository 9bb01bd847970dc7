//! Encryption between servers and the rotation of the cluster secret, as part of `CW.STATUS`.
//!
//! Nothing here is computed from a secret, so a client cannot use it to guess one.

use serde::{Deserialize, Serialize};

/// The links and secrets of one server.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct EncryptionView {
    /// The server neither dials nor accepts plain text.
    pub required: bool,
    /// The open links, by member; about a second old.
    pub links: Vec<LinksView>,
    /// The server has an extra secret.
    pub has_extra_secret: bool,
    /// The server does not read its main secret again: it has none, or got it as text or through a pipe.
    pub lacks_secret_file: bool,
    /// Why files with secrets are ignored.
    pub secret_problems: Vec<String>,
}

/// The open links of a server to one member.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct LinksView {
    /// Its name.
    pub member: String,
    /// The number of encrypted links.
    pub encrypted: u64,
    /// The number of links in plain text.
    pub plain: u64,
    /// The member has proven that this server's extra secret is its extra secret, or its only one.
    pub has_extra_secret: bool,
    /// The member has a secret that this server lacks.
    pub has_other_secret: bool,
}

impl EncryptionView {
    /// The numbers of encrypted and of plain links.
    pub fn totals(&self) -> (u64, u64) {
        self.links.iter().fold((0, 0), |(encrypted, plain), it| (encrypted + it.encrypted, plain + it.plain))
    }

    /// Whether a member has proven that it has this server's extra secret.
    pub fn shares_extra_secret(&self, member: &str) -> bool {
        self.links.iter().any(|links| links.member == member && links.has_extra_secret)
    }
}
