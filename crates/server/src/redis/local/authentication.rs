//! Logins of Redis connections with a password: `AUTH`, and the option `AUTH` of `HELLO`.

use super::reply::LocalReply;
use crate::{
    driver::Driver,
    redis::connection::Connection,
    shared::logins::{self, LoginRefusal, THROTTLED},
};
use clockwise_commands::{Command, ConnectionCommand, Hello};
use clockwise_policy::{DEFAULT_USER, PasswordHash};

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. \
                           Are you sure your configuration is correct?";

/// Whether the command is a login that must wait for its turn after failed logins.
#[inline]
pub(crate) fn waits_for_login(command: &Command, client: &mut Connection, driver: &Driver) -> bool {
    match command {
        Command::Connection(ConnectionCommand::Auth { user, password }) => {
            waits_for_turn(user.as_deref().unwrap_or(DEFAULT_USER), password, client, driver)
        }
        Command::Connection(ConnectionCommand::Hello(Hello {
            credentials: Some((user, password)), ..
        })) => waits_for_turn(user, password, client, driver),
        _ => false,
    }
}

/// Leaves the login's turn in the connection, unless the throttle refuses the login.
#[cold]
fn waits_for_turn(name: &[u8], password: &[u8], client: &mut Connection, driver: &Driver) -> bool {
    let now_ms = driver.reading.now.mono_ms;
    if client.login_turn.is_none() {
        let throttle = &driver.shared.logins.throttle;
        client.login_turn =
            throttle.begin(client.remote.ip(), name, &PasswordHash::of(password), now_ms).map(Box::new);
    }
    client.login_turn.as_ref().is_some_and(|turn| turn.due_ms > now_ms)
}

/// `AUTH`.
pub(crate) fn auth(
    name: Option<&[u8]>,
    password: &[u8],
    client: &mut Connection,
    driver: &Driver,
) -> LocalReply {
    let shared = &driver.shared;
    let is_open =
        || shared.logins.is_nopass(shared.policy.current().users.default_user(), client.remote.ip());
    let result = if name.is_none() && is_open() {
        client.login_turn = None;
        Err(NO_PASSWORD)
    } else {
        log_in(name.unwrap_or(DEFAULT_USER), password, client, driver)
    };
    result.map_or_else(LocalReply::error, |()| LocalReply::ok())
}

/// Makes the connection this user. After an error, which is the reply, the connection stays the user that it was.
pub(super) fn log_in(
    name: &[u8],
    password: &[u8],
    client: &mut Connection,
    driver: &Driver,
) -> Result<(), &'static str> {
    let (shared, now_ms) = (&driver.shared, driver.reading.now.mono_ms);
    let turn = client.login_turn.take().map(|turn| *turn);
    let credentials = (name, &PasswordHash::of(password));
    let actor = || client.actor(name, now_ms);
    match logins::finish(shared, turn, credentials, client.remote.ip(), now_ms, actor) {
        Ok(user) => {
            client.session.login.log_in(user);
            Ok(())
        }
        Err(LoginRefusal::Wrong) => Err(WRONG_PASSWORD),
        Err(LoginRefusal::Throttled) => Err(THROTTLED),
    }
}
