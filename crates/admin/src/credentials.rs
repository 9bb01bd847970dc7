//! How a client connects and logs in. The same credentials hold for every server that an operation contacts.

use clockwise_tls::client::Connector;
use std::fmt;

/// User, password, TLS and database. The default is plain text, no login and database 0.
#[derive(Clone, Default)]
pub struct Credentials {
    /// The user; `None` is `default`, or the user that the client certificate names.
    pub user: Option<String>,
    /// The user's password.
    pub password: Option<String>,
    /// Cluster secrets. If there is one, the client logs in with a [proof](crate::proof) instead of a password.
    pub secrets: Vec<Vec<u8>>,
    /// `None` is plain text.
    pub tls: Option<Connector>,
    /// The namespace that an administrator enters. A namespace's own user or port needs none.
    pub namespace: Option<String>,
    /// The database to select.
    pub database: u8,
    /// Use plain text if TLS fails, for servers whose settings differ while they are changed one by one.
    pub may_skip_tls: bool,
}

impl Credentials {
    /// Plain text, and the user `default` with this password.
    pub fn with_password(password: Option<&str>) -> Credentials {
        Credentials { password: password.map(str::to_owned), ..Credentials::default() }
    }
}

// Passwords and secrets stay out of messages.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}
