//! The user of a request for a key, and the user's rights.
//!
//! Every request logs in anew, so a changed or removed user counts at once, also on a connection that is kept alive.

use super::{CONTEXT, Failure, Form, KeyService, Target, Verb};
use crate::{
    http::{LoginRefusal, connection::ConnectionState, tls::certificate_name, web_pages},
    state::Levels,
};
use axum::http::{HeaderMap, header, request::Parts};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_commands::SessionChange;
use clockwise_core::records::key::Namespace;
use clockwise_policy::{ClusterPolicy, DEFAULT_USER, Denial, User};
use clockwise_wire::resp::Args;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long a request waits for a current policy. Meanwhile its connection may hold a permit that is meant for health checks.
const POLICY_WAIT_MS: u64 = 1_000;
/// How often a waiting request looks for a current policy.
const POLICY_POLL_MS: u64 = 10;
/// How long an optional login may be throttled before the request goes on without it.
const OPTIONAL_WAIT: Duration = Duration::from_millis(500);

/// The user of one request.
pub(in crate::http) struct Login<'a> {
    pub(in crate::http) keys: &'a dyn KeyService,
    user: Arc<User>,
    address: SocketAddr,
    /// The policy under which the user has logged in.
    policy: Arc<ClusterPolicy>,
}

/// The contents of `Authorization`.
struct Authorization {
    /// `None` for `Bearer` and for an empty name.
    name: Option<Vec<u8>>,
    password: Vec<u8>,
}

/// Whether a client at this address is `default` without a password.
pub(in crate::http) fn is_open(keys: &dyn KeyService, address: SocketAddr) -> bool {
    keys.log_in_without_password(&keys.known_policy().users, None, address).is_some()
}

impl<'a> Login<'a> {
    /// Logs in by `Authorization`, else by the client certificate, else as `default` if that user needs no password.
    pub(in crate::http) async fn of(keys: &'a dyn KeyService, head: &Parts) -> Result<Login<'a>, Failure> {
        Login::under(current_policy(keys).await?, keys, head).await
    }

    /// The same with the users of a given policy.
    pub(in crate::http) async fn under(
        policy: Arc<ClusterPolicy>,
        keys: &'a dyn KeyService,
        head: &Parts,
    ) -> Result<Login<'a>, Failure> {
        let address = ConnectionState::of(head).remote;
        let header = head.headers.get(header::AUTHORIZATION);
        let user = match header.and_then(|header| Authorization::parse(header.as_bytes())) {
            Some(Authorization { name, password }) => {
                // Clients that know only a password send any name with it.
                let name =
                    name.as_deref().filter(|name| policy.users.get(name).is_some()).unwrap_or(DEFAULT_USER);
                keys.log_in(name, &password, address).await.map_err(|refusal| match refusal {
                    LoginRefusal::Wrong => Failure::unauthorized("the password is wrong"),
                    LoginRefusal::Throttled => Failure::too_many_logins(),
                })?
            }
            None => keys.log_in_without_password(&policy.users, certificate_name(head), address).ok_or_else(
                || {
                    Failure::unauthorized(match header {
                        Some(_) => {
                            "`Authorization` is neither `Basic USER:PASSWORD` in base64 nor `Bearer PASSWORD`"
                        }
                        None => "this server wants a password: send `Authorization: Basic` or `Bearer`",
                    })
                },
            )?,
        };
        Ok(Login { keys, user, address, policy })
    }

    /// The user of a request that needs none. Credentials with an unknown name may be meant for a proxy, and are no failed login.
    pub(in crate::http) async fn optional(keys: &dyn KeyService, head: &Parts) -> Option<Arc<User>> {
        let (users, address) = (&keys.known_policy().users, ConnectionState::of(head).remote);
        let given =
            head.headers.get(header::AUTHORIZATION).and_then(|it| Authorization::parse(it.as_bytes()));
        let implied = keys.log_in_without_password(users, certificate_name(head), address);
        let (name, password) = match &given {
            Some(Authorization { name: Some(name), password }) if users.get(name).is_some() => {
                (&name[..], password)
            }
            Some(Authorization { name: None, password }) if implied.is_none() => (DEFAULT_USER, password),
            _ => return implied,
        };
        timeout(OPTIONAL_WAIT, keys.log_in(name, password, address)).await.ok()?.ok()
    }

    pub(in crate::http) fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// Whether anybody at the client's address could log in as this user.
    pub(in crate::http) fn needs_no_password(&self) -> bool {
        if self.user.name() == DEFAULT_USER {
            is_open(self.keys, self.address)
        } else {
            self.user.is_nopass(None)
        }
    }

    /// The levels of the user's requests in a keyspace.
    pub(in crate::http) fn levels(&self, namespace: Option<Namespace>) -> Levels {
        let levels = if namespace.is_some() { Levels::in_namespace } else { Levels::new };
        levels(self.keys.request_defaults().levels, self.user.levels(), &SessionChange::default())
    }

    /// The namespace of a request: the user's own, or the one that an administrator has `chosen`. `None`: the sharded keyspace.
    pub(in crate::http) fn namespace(&self, chosen: Option<&[u8]>) -> Result<Option<Namespace>, Failure> {
        let own = self.user.namespace().map(str::as_bytes);
        let Some(name) = chosen.or(own) else { return Ok(None) };
        if Some(name) != own {
            let args = Args::from_slices(&[b"cw.namespace", b"use", name]);
            self.user.check(&args).map_err(|denial| self.refusal("cw.namespace", &denial))?;
        }
        let entry = str::from_utf8(name).ok().and_then(|name| self.policy.namespaces.get(name));
        entry.map(|entry| Some(entry.namespace)).ok_or_else(Failure::no_namespace)
    }

    /// Refuses a third-party web page unless it knows a password. Other programs may use any name for the server,
    /// unless the operator has listed the names.
    pub(super) fn check_browser(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let settings = self.keys.settings();
        let is_checked = !settings.http_allowed_hosts.is_empty() || web_pages::is_from_browser(headers);
        if !is_checked || !self.needs_no_password() {
            return Ok(());
        }
        let refusal = web_pages::foreign_host(headers, settings).or_else(|| web_pages::foreign_page(headers));
        refusal.map_or(Ok(()), |why| Err(Failure::host_not_allowed(why)))
    }

    /// Whether the policy may have changed since the login.
    pub(super) fn is_outdated(&self) -> bool {
        self.keys.policy().is_none_or(|policy| !Arc::ptr_eq(&policy, &self.policy))
    }

    /// Refuses and audits a request unless the user may select its database and send the command that does the same.
    pub(super) fn check(&self, verb: Verb, target: &Target, headers: &HeaderMap) -> Result<(), Failure> {
        if self.user.is_unrestricted() {
            return Ok(());
        }
        let command = command_of(verb, headers);
        let words = [command.as_bytes(), &target.key, b"value"];
        let args = Args::from_slices(&words[..if verb == Verb::Put { 3 } else { 2 }]);
        let database = self.user.check_database(target.database.to_string().as_bytes());
        database.and_then(|()| self.user.check(&args)).map_err(|denial| self.refusal(command, &denial))
    }

    /// Refuses and audits a read that has found a collection, unless the user may read all types. The right to `GET` covers only strings.
    pub(super) fn check_collection(&self, target: &Target) -> Result<(), Failure> {
        let args = Args::from_slices(&[b"cw.read", &target.key]);
        self.user.check(&args).map_err(|denial| self.refusal("cw.read", &denial))
    }

    pub(in crate::http) fn refusal(&self, command: &str, denial: &Denial) -> Failure {
        self.keys.audit_refusal(&self.user, self.address, command, denial);
        Failure::forbidden(denial.explanation(self.user.name()))
    }
}

/// The Redis command that does the same as a request. Only reads are answered with values.
fn command_of(verb: Verb, headers: &HeaderMap) -> &'static str {
    match verb {
        Verb::Get if Form::requested(headers) == Form::Json => "cw.get",
        Verb::Get => "get",
        Verb::Put if headers.contains_key(CONTEXT) => "cw.set",
        Verb::Put => "set",
        Verb::Delete if headers.contains_key(CONTEXT) => "cw.del",
        Verb::Delete => "del",
    }
}

/// Waits briefly while this server's copy of the policy may be outdated.
async fn current_policy(keys: &dyn KeyService) -> Result<Arc<ClusterPolicy>, Failure> {
    for _ in 0..POLICY_WAIT_MS / POLICY_POLL_MS {
        if let Some(policy) = keys.policy() {
            return Ok(policy);
        }
        sleep(Duration::from_millis(POLICY_POLL_MS)).await;
    }
    Err(Failure::not_ready("this server does not have the current users of the cluster yet"))
}

impl Authorization {
    fn parse(header: &[u8]) -> Option<Authorization> {
        let (scheme, rest) = header.split_at(header.iter().position(|byte| *byte == b' ')?);
        let rest = rest.trim_ascii();
        if scheme.eq_ignore_ascii_case(b"bearer") {
            return Some(Authorization { name: None, password: rest.to_vec() });
        }
        if !scheme.eq_ignore_ascii_case(b"basic") {
            return None;
        }
        let pair = STANDARD.decode(rest).ok()?;
        let name_ends = pair.iter().position(|byte| *byte == b':')?;
        let name = (name_ends > 0).then(|| pair[..name_ends].to_vec());
        Some(Authorization { name, password: pair[name_ends + 1..].to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::Authorization;

    #[test]
    fn name_and_password_are_found_in_both_schemes() {
        let parse = |header: &[u8]| Authorization::parse(header).map(|it| (it.name, it.password));
        assert_eq!(parse(b"Bearer a b"), Some((None, b"a b".to_vec())));
        // `me:p:w` and `:pw`
        assert_eq!(parse(b"basic bWU6cDp3"), Some((Some(b"me".to_vec()), b"p:w".to_vec())));
        assert_eq!(parse(b"Basic OnB3"), Some((None, b"pw".to_vec())));
        for other in [&b"pw"[..], b"Basic pw", b"Basic cHc=", b"Digest cHc6cHc=", b""] {
            assert_eq!(parse(other), None, "{}", String::from_utf8_lossy(other));
        }
    }
}
