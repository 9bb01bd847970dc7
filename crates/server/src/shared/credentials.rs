//! How this server logs in at the cluster ports of other servers.

use super::Shared;
use clockwise_admin::Credentials;

/// The login by the current cluster secrets, which has all rights.
pub(crate) fn member_credentials(shared: &Shared) -> Credentials {
    shared.settings.login(shared.secrets.current().non_empty())
}
