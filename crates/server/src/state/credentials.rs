//! How this server logs in at the cluster ports of other servers.

use super::Shared;
use clockwise_admin::{
    Credentials,
    client::Client,
    error::{Error, ErrorKind, Result},
};
use clockwise_policy::PasswordHash;
use std::{net::Ipv4Addr, time::Duration};

/// The login by the current cluster secrets, which has all rights.
pub(crate) fn member_credentials(shared: &Shared) -> Credentials {
    shared.settings.login(shared.secrets.current().non_empty())
}

/// Connects to the cluster port of another member, and logs in. `timeout` is the wait for each step.
///
/// Without a cluster secret the login has no TLS, so it is refused here if TLS is required.
pub(crate) fn connect_to_member(shared: &Shared, address: &str, timeout: Duration) -> Result<Client> {
    let credentials = member_credentials(shared);
    // Logins that must fail are not tried: they would fill the audit log, and slow down the operator's own logins.
    let password = PasswordHash::of(credentials.password.as_deref().unwrap_or_default().as_bytes());
    let policy = shared.policy.current();
    let default = policy.users.default_user();
    let has_login =
        shared.logins.accepts(default, &password, Ipv4Addr::LOCALHOST.into()) && default.is_unrestricted();
    let needs_tls = shared.tls.as_ref().is_some_and(|tls| tls.is_required());
    if credentials.secrets.is_empty() && (!has_login || needs_tls) {
        let message = "not asked, because servers need a cluster secret to log in at each other: start them with \
                       --cluster-secret-file";
        return Err(Error { kind: ErrorKind::Invalid, message: message.to_owned() });
    }
    Client::open(address, &credentials, timeout)
}
