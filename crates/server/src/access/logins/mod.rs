//! Decides which user a client is, for Redis and HTTP alike: by password, by certificate, or without either.

mod password_file;
mod throttle;

pub(crate) use throttle::LoginTurn;

use self::{password_file::PasswordFile, throttle::LoginThrottle};
use super::audit::{Actor, Audit, AuditEvent};
use crate::{settings::Settings, system::clock::Clock};
use clockwise_policy::{ClusterPolicy, DEFAULT_USER, PasswordHash, User, Users};
use clockwise_wire::namespace::PASSWORD_PREFIX;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// The reply to a login that was refused without a look at its password.
pub(crate) const THROTTLED: &str =
    "ERR too many failed logins from this address: the password was not checked, try again in a few seconds";

/// What a server needs besides the users to check logins.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    /// The hash of `--password`.
    startup: Option<PasswordHash>,
    /// `nopass` of `default` holds only for clients on this machine. A server that was started with a password and without
    /// `--insecure` must not be opened to the network by one command.
    is_protected: bool,
    pub(crate) throttle: LoginThrottle,
    pub(crate) password_file: PasswordFile,
}

/// Why a login with a password has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginRefusal {
    /// The user does not exist or is off, or the password is wrong. The client must not learn which.
    Wrong,
    /// The address has sent too many wrong passwords.
    Throttled,
}

impl Logins {
    pub(crate) fn new(settings: &Settings) -> Logins {
        let startup = settings.password.as_ref().map(|password| PasswordHash::of(password.as_bytes()));
        let is_protected = startup.is_some() && !settings.insecure;
        Logins { startup, is_protected, ..Logins::default() }
    }

    /// The hash of the start-up password.
    pub(crate) fn startup(&self) -> Option<&PasswordHash> {
        self.startup.as_ref()
    }

    /// Whether a client at this address needs no password to be this user.
    pub(crate) fn is_nopass(&self, user: &User, address: IpAddr) -> bool {
        let is_shut_out = || user.name() == DEFAULT_USER && !address.to_canonical().is_loopback();
        user.is_nopass(self.startup()) && !(self.is_protected && is_shut_out())
    }

    /// Whether no client at all is `default` without a login.
    pub(crate) fn has_password(&self, users: &Users) -> bool {
        self.anonymous(users, Ipv4Addr::LOCALHOST.into()).is_none()
    }

    /// The user of a client that has not logged in: `default`, if it is on and needs no password.
    pub(crate) fn anonymous(&self, users: &Users, address: IpAddr) -> Option<Arc<User>> {
        Some(users.default_user()).filter(|user| user.is_enabled() && self.is_nopass(user, address)).cloned()
    }

    /// The user that a verified client certificate with this name logs in.
    pub(crate) fn by_certificate(&self, users: &Users, name: &[u8]) -> Option<Arc<User>> {
        users.get(name).filter(|user| user.accepts_certificate()).cloned()
    }

    /// The user that a login asks for. With the name `default`, the password may stand for the user of a namespace.
    pub(crate) fn meant_user<'a>(
        &self,
        users: &'a Users,
        name: &[u8],
        password: &[u8],
    ) -> Option<&'a Arc<User>> {
        if name != DEFAULT_USER {
            return users.get(name);
        }
        let (default, hash) = (users.default_user(), PasswordHash::of(password));
        if default.has_password(&hash, self.startup()) {
            return Some(default);
        }
        let fallback = if is_for_namespace(password) { None } else { Some(default) };
        users.with_password(&hash).or(fallback)
    }

    /// Whether a password logs the user in. For a password that is not proven yet, the caller has a turn from the throttle.
    pub(crate) fn accepts(&self, user: &User, password: &PasswordHash, address: IpAddr) -> bool {
        let is_right = match user.is_nopass(self.startup()) {
            // Where `nopass` does not hold, clients go on with the start-up password.
            true => self.is_nopass(user, address) || self.startup() == Some(password),
            false => user.has_password(password, self.startup()),
        };
        is_right && user.is_enabled()
    }
}

/// Whether a tool has made this password for the user of a namespace.
pub(crate) fn is_for_namespace(password: &[u8]) -> bool {
    password.starts_with(PASSWORD_PREFIX.as_bytes())
}

/// Checks passwords, and audits the failures.
pub(crate) struct Authenticator<'a> {
    pub(crate) logins: &'a Logins,
    pub(crate) audit: &'a Audit,
}

impl Authenticator<'_> {
    /// Logs in a client of HTTP, and audits a failure. Waits while the address is slowed down.
    pub(crate) async fn log_in(
        self,
        clock: &Clock,
        policy: impl FnOnce() -> Arc<ClusterPolicy>,
        name: &[u8],
        password: &[u8],
        address: SocketAddr,
    ) -> Result<Arc<User>, LoginRefusal> {
        let now_ms = clock.read().now.mono_ms;
        let turn = self.logins.throttle.begin(address.ip(), name, &PasswordHash::of(password), now_ms);
        if let Some(turn) = turn.as_ref().filter(|turn| turn.due_ms > now_ms) {
            tokio::time::sleep(Duration::from_millis(turn.due_ms - now_ms)).await;
        }
        let now_ms = turn.as_ref().map_or(now_ms, |turn| turn.due_ms);
        self.finish(&policy(), turn, (name, password), address.ip(), now_ms, || Actor::http(name, address))
    }

    /// Compares the password of a login whose turn has come, and audits a failure. Without a turn the login is refused.
    pub(crate) fn finish(
        self,
        policy: &ClusterPolicy,
        turn: Option<LoginTurn>,
        (name, password): (&[u8], &[u8]),
        address: IpAddr,
        now_ms: u64,
        actor: impl FnOnce() -> Actor,
    ) -> Result<Arc<User>, LoginRefusal> {
        let hash = PasswordHash::of(password);
        let user = self.logins.meant_user(&policy.users, name, password);
        let result = turn.ok_or(LoginRefusal::Throttled).and_then(|turn| {
            let user = user.filter(|user| self.logins.accepts(user, &hash, address));
            // Whatever a `default` without a password accepts was a wrong guess at the passwords of the namespaces.
            let is_guess = |user: &User| {
                user.name() == DEFAULT_USER
                    && !policy.namespaces.is_empty()
                    && self.logins.is_nopass(user, address)
            };
            self.logins.throttle.end(&turn, user.is_some_and(|user| !is_guess(user)), now_ms);
            user.cloned().ok_or(LoginRefusal::Wrong)
        });
        if result.is_err() {
            self.audit.record(actor(), AuditEvent::FailedLogin { user_exists: user.is_some() });
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_policy::Rules;

    const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const REMOTE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn logins(password: Option<&str>, insecure: bool) -> Logins {
        let mut settings = Settings::default();
        (settings.password, settings.insecure) = (password.map(str::to_owned), insecure);
        Logins::new(&settings)
    }

    fn users(logins: &Logins, name: &str, rules: &[&str]) -> Users {
        let mut users = Users::default();
        let rules = Rules::parse(rules, logins.startup()).expect("valid rules");
        users.set(name.as_bytes(), &rules).expect("a valid change");
        users
    }

    #[test]
    fn nopass_opens_default_to_other_machines_only_with_insecure() {
        let (protected, insecure) = (logins(Some("pw"), false), logins(Some("pw"), true));
        let users = users(&protected, "default", &["nopass"]);
        assert!(protected.anonymous(&users, LOCAL).is_some());
        assert!(protected.anonymous(&users, REMOTE).is_none());
        assert!(!protected.accepts(users.default_user(), &PasswordHash::of(b"any"), REMOTE));
        assert!(protected.accepts(users.default_user(), &PasswordHash::of(b"pw"), REMOTE));
        assert!(insecure.anonymous(&users, REMOTE).is_some());
    }

    #[test]
    fn a_server_without_a_password_is_closed_once_users_were_set_with_one() {
        let (with, without) = (logins(Some("pw"), false), logins(None, false));
        assert!(without.anonymous(&users(&without, "shop", &["on"]), LOCAL).is_some());
        let users = users(&with, "shop", &["on"]);
        assert!(without.anonymous(&users, LOCAL).is_none());
        assert!(!without.accepts(users.default_user(), &PasswordHash::of(b""), LOCAL));
        assert!(with.accepts(users.default_user(), &PasswordHash::of(b"pw"), LOCAL));
    }

    #[test]
    fn a_certificate_logs_in_only_a_user_that_is_on_and_has_no_other_way() {
        let logins = logins(None, false);
        let logs_in = |name: &str, rules: &[&str]| {
            logins.by_certificate(&users(&logins, name, rules), name.as_bytes()).is_some()
        };
        assert!(logs_in("shop", &["on"]));
        assert!(!logs_in("shop", &["off"]));
        assert!(!logs_in("shop", &["on", ">pw"]));
        assert!(!logs_in("shop", &["on", "nopass"]));
        assert!(!logs_in("default", &[]));
    }
}
