//! How a server logs in at the Redis ports of the other servers of its cluster.

use super::{Settings, TlsMode};
use clockwise_admin::Credentials;
use clockwise_tls::client::Connector;

impl Settings {
    /// The login by one of these cluster secrets. Only its proof checks a server over TLS, so without a secret TLS is not used.
    pub fn login(&self, mut secrets: Vec<Vec<u8>>) -> Credentials {
        secrets.retain(|secret| !secret.is_empty());
        let mode = self.client_tls.as_ref().map(|tls| tls.mode);
        Credentials {
            tls: (mode.is_some() && !secrets.is_empty()).then(Connector::unverified),
            secrets,
            may_skip_tls: mode == Some(TlsMode::Optional),
            ..Credentials::with_password(self.password.as_deref())
        }
    }
}
