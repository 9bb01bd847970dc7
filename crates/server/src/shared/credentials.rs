//! How this server logs in at the cluster ports of other servers.

use super::Shared;
use crate::settings::TlsMode;
use clockwise_admin::{Credentials, Fallbacks};
use clockwise_tls::client::Connector;

/// The login by cluster secret, which has all rights. Only its proof checks a server over TLS, so without a secret TLS is
/// not used.
pub(crate) fn member_credentials(shared: &Shared) -> Credentials {
    let secrets = shared.secrets.current().non_empty();
    let mode = shared.settings.client_tls.as_ref().map(|tls| tls.mode);
    Credentials {
        tls: mode.filter(|_| !secrets.is_empty()).map(|_| Connector::unverified()),
        fallbacks: Fallbacks { plain_text: mode == Some(TlsMode::Optional), password: true },
        secrets,
        ..Credentials::with_password(shared.settings.password.as_deref())
    }
}
