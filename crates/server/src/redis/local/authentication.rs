//! Logins of Redis connections with a password: `AUTH`, and the option `AUTH` of `HELLO`.

use crate::{
    access::{
        audit::AuditEvent,
        logins::{self, LoginRefusal, THROTTLED},
    },
    driver::Driver,
    redis::{
        connection::{Connection, TOO_MANY},
        session::{Entrance, Login},
    },
    state::{Shared, queues::Port},
};
use clockwise_commands::{Command, ConnectionCommand, Hello, NamespaceCommand, ServerCommand};
use clockwise_policy::{DEFAULT_USER, PasswordHash};

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. \
                           Are you sure your configuration is correct?";

pub(super) const CONFINED: &str =
    "ERR this connection stays in its namespace: open another one for this login";

/// Whether the command is a login that must wait: for its turn after failed logins, or for earlier commands because it may
/// change the namespace.
#[inline]
pub(crate) fn waits_for_login(command: &Command, client: &mut Connection, driver: &Driver) -> bool {
    match command {
        Command::Connection(ConnectionCommand::Auth { user, password }) => {
            waits_for_turn(user.as_deref().unwrap_or(DEFAULT_USER), password, client, driver)
        }
        Command::Connection(ConnectionCommand::Hello(Hello {
            credentials: Some((user, password)), ..
        })) => waits_for_turn(user, password, client, driver),
        Command::Connection(ConnectionCommand::Reset) => {
            client.session.login.tenancy().is_some() && !client.replies.is_empty()
        }
        _ => false,
    }
}

/// Leaves the login's turn in the connection, unless the throttle refuses the login.
#[cold]
fn waits_for_turn(name: &[u8], password: &[u8], client: &mut Connection, driver: &Driver) -> bool {
    if !client.replies.is_empty() && !driver.shared.policy.current().namespaces.is_empty() {
        return true;
    }
    let now_ms = driver.reading.now.mono_ms;
    if client.login_turn.is_none() {
        let throttle = &driver.shared.logins.throttle;
        client.login_turn =
            throttle.begin(client.remote.ip(), name, &PasswordHash::of(password), now_ms).map(Box::new);
    }
    client.login_turn.as_ref().is_some_and(|turn| turn.due_ms > now_ms)
}

/// Makes the connection this user. After an error, which is the reply, the connection stays the user that it was. But it
/// does not stay `default` without a login if it was meant for a namespace: its next commands may be on their way.
pub(crate) fn log_in(
    name: Option<&[u8]>,
    password: &[u8],
    client: &mut Connection,
    driver: &Driver,
) -> Result<(), &'static str> {
    let (shared, policy) = (&driver.shared, driver.shared.policy.current());
    let turn = client.login_turn.take().map(|turn| *turn);
    let (has_name, name) = (name.is_some(), name.unwrap_or(DEFAULT_USER));
    let is_at_port = client.session.login.tenancy().is_some_and(|it| it.entrance == Entrance::Port);
    let (address, now_ms) = (client.remote.ip(), driver.reading.now.mono_ms);
    if is_at_port && name == DEFAULT_USER && !logins::is_for_namespace(password) {
        if has_name {
            client.session.login.log_in_by_port();
            return Ok(());
        }
        // The reply must not tell a password of another keyspace from a wrong one.
        let meant = shared.logins.meant_user(&policy.users, name, password);
        if let Some(turn) = &turn
            && !meant.is_some_and(|user| client.session.login.may_become(user))
        {
            shared.logins.throttle.end(turn, false, now_ms);
            shared.audit.record(client.actor(name, now_ms), AuditEvent::FailedLogin { user_exists: true });
            return Err(NO_PASSWORD);
        }
    }
    let is_for_namespace = logins::is_for_namespace(password)
        || shared
            .logins
            .meant_user(&policy.users, name, password)
            .is_some_and(|user| user.namespace().is_some());
    let is_needless =
        !has_name && !is_for_namespace && shared.logins.is_nopass(policy.users.default_user(), address);
    if is_needless && policy.namespaces.is_empty() {
        return Err(NO_PASSWORD);
    }
    let login = &client.session.login;
    let is_full = |name: &str| {
        client.port != Port::Sentinel
            && policy.namespaces.get(name).is_some_and(|entry| {
                let connections = shared.admin.namespace_clients.connected(entry.namespace) + 1;
                !shared.admit_to_namespace(connections, client.output.transport().file_number())
            })
    };
    let user = match shared
        .authenticator()
        .finish(&policy, turn, (name, password), address, now_ms, || client.actor(name, now_ms))
    {
        Err(LoginRefusal::Throttled) => {
            // Whatever the password, or the next command would show whether it was right.
            if !policy.namespaces.is_unused() {
                client.session.login.require_credentials();
            }
            return Err(THROTTLED);
        }
        _ if is_needless => Err(NO_PASSWORD),
        Err(LoginRefusal::Wrong) => Err(WRONG_PASSWORD),
        Ok(user) if !login.may_become(&user) => Err(CONFINED),
        Ok(user) if user.namespace() != login.namespace() && user.namespace().is_some_and(is_full) => {
            Err(TOO_MANY)
        }
        Ok(user) if user.namespace() != login.namespace() => {
            client.check_may_change_namespace().map(|()| user)
        }
        Ok(user) => Ok(user),
    };
    // A client that leaks connections would keep this one too.
    if user.as_ref().is_err_and(|text| *text == TOO_MANY) {
        client.lifecycle.refuse();
    }
    if user.is_err() && is_for_namespace {
        client.session.login.require_credentials();
    }
    client.session.login.log_in(user?, Some(PasswordHash::of(password)), &policy, shared);
    client.follow_namespace(shared);
    Ok(())
}

/// Whether a command may move the connection into another keyspace.
pub(super) fn may_change_namespace(command: &Command, login: &Login, shared: &Shared) -> bool {
    match command {
        Command::Connection(
            ConnectionCommand::Auth { .. } | ConnectionCommand::Hello(Hello { credentials: Some(_), .. }),
        ) => !login.is_confined() && !shared.policy.current().namespaces.is_unused(),
        Command::Server(ServerCommand::Namespace(command)) => matches!(**command, NamespaceCommand::Use(_)),
        _ => false,
    }
}
