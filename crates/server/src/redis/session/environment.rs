//! What a runner learns of the session and the cluster.

use super::settings::Session;
use crate::driver::Driver;
use clockwise_commands::{Environment, find};

/// The settings for a command that starts now.
pub(crate) fn environment(session: &Session, driver: &Driver) -> Environment {
    let (shared, settings) = (&driver.shared, &driver.shared.settings);
    Environment {
        read: session.read_level(),
        write: session.levels.write,
        timeout_ms: session.timeout_ms,
        deadline_ms: session
            .chosen
            .timeout_ms
            .filter(|chosen| *chosen != shared.run_time.requests().timeout_ms),
        closes_when_cut_off: settings.closes_when_cut_off() && session.login.is_confined(),
        number: session.database.namespace().map(|_| session.writes.next()),
        has_all_keys: session.database.namespace().is_some() && has_all_keys(session),
        ..driver.environment()
    }
    .within(session.database)
}

fn has_all_keys(session: &Session) -> bool {
    let user = session.login.user();
    user.may_use_all_keys() && find(b"select").is_some_and(|select| user.check_command(select).is_ok())
}
