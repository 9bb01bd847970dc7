//! The user of a connection, and its rights as of the server's current policy.
//!
//! A connection compares its login with the policy once before it works on input that it has read. So every command that was
//! sent after an edit was answered meets the new rights, and a command of a user with all rights costs one branch.

use super::tenancy::{Entrance, Tenancy};
use crate::{
    state::Shared,
    state::cluster::policy::{EditAuthor, PolicyCopy},
    state::queues::Port,
    system::transport::Transport,
};
use bytes::Bytes;
use clockwise_admin::view::Traffic;
use clockwise_commands::{KeyFilter, Topic, find};
use clockwise_core::records::key::Database;
use clockwise_policy::{ClusterPolicy, KeyAccess, PasswordHash, User};
use clockwise_wire::{namespace::SHARDED_NAME, resp::Args};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

/// The name that logs and `CLIENT LIST` show for a login by cluster secret.
pub(crate) const CLUSTER_SECRET: &[u8] = b"(cluster-secret)";

/// The codes of the server's own errors.
const SERVER_ERRORS: &str = "APPLIED BADCONTEXT BUSYKEY CLUSTERDOWN DAMAGED DISKFULL ERR EXECABORT LOADING MOVED NOAUTH NOPERM NOPROTO \
                             NOSCRIPT NOTBUSY OVERLOADED READTIMEOUT SIBLINGS TOOLARGE TRYAGAIN UNBLOCKED UNKNOWN WRONGPASS";

/// How a connection got its user.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Proof {
    /// It has not logged in. It acts as `default` only while that user needs no password.
    None,
    /// `default` needed no password when the connection began. As in Redis, a later password alone does not log it out.
    Implicit,
    /// It has not logged in, and must do so even if `default` needs no password: it is meant for a namespace.
    Required,
    /// It has come through the port of a namespace.
    Port,
    /// The password with this hash.
    Password(PasswordHash),
    /// A client certificate.
    Certificate,
    /// The cluster secret with this hash. The policy does not apply.
    ClusterSecret(PasswordHash),
    /// The user was deleted, or the proof does not count any more.
    Revoked,
}

/// The state of a server's policy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PolicyState {
    is_current: bool,
    generation: u64,
}

impl PolicyState {
    #[inline]
    fn of(policy: &PolicyCopy, now_ms: u64) -> PolicyState {
        PolicyState { is_current: policy.is_current(now_ms), generation: policy.generation() }
    }
}

/// Who a connection is, and what it may do.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    user: Arc<User>,
    proof: Proof,
    /// `None`: the sharded keyspace.
    tenancy: Option<Box<Tenancy>>,
    /// At the Sentinel port a login gives neither keys nor a namespace, and the user's rules do not matter.
    is_at_sentinel: bool,
    /// The port answers without a login, within the limits for unauthenticated clients.
    admits_unauthenticated: bool,
    /// The masters that the connection has asked a Sentinel for. Only names that exist are kept.
    asked_masters: BTreeSet<Arc<str>>,
    address: IpAddr,
    /// The name in the client's certificate, while an outdated policy lacks such a user.
    certificate_name: Option<Box<str>>,
    /// The policy from which `user` was taken.
    seen: PolicyState,
    /// The number of that policy's version.
    version: u64,
    /// The login was judged by a policy that may have been outdated, or before the server joined its cluster. The current
    /// policy must confirm it.
    is_provisional: bool,
    /// Counts the changes of this login.
    revision: u64,
    /// When a command first waited for the current policy, in monotonic milliseconds.
    waits_since_ms: Option<u64>,
    // The other fields follow from those above.
    is_authenticated: bool,
    is_unrestricted: bool,
    may_get: bool,
    may_set: bool,
    /// What the scripts of a limited user take along.
    script_rights: Option<Arc<Bytes>>,
}

impl Login {
    /// The login of a new connection.
    pub(crate) fn new(shared: &Shared, address: IpAddr, port: Port) -> Login {
        let seen = PolicyState::of(&shared.policy, shared.clock.read().now.mono_ms);
        let policy = shared.policy.current();
        let user = Arc::clone(policy.users.default_user());
        let is_open = shared.logins.anonymous(&policy.users, address).is_some();
        let mut login = Login {
            user,
            proof: if is_open { Proof::Implicit } else { Proof::None },
            tenancy: None,
            is_at_sentinel: port == Port::Sentinel,
            admits_unauthenticated: port == Port::Sentinel && !shared.settings.sentinel_login,
            asked_masters: BTreeSet::new(),
            address,
            certificate_name: None,
            seen,
            version: policy.version.number,
            is_provisional: !seen.is_current,
            revision: 0,
            waits_since_ms: None,
            is_authenticated: false,
            is_unrestricted: false,
            may_get: false,
            may_set: false,
            script_rights: None,
        };
        login.derive(is_open);
        if login.is_at_sentinel && !login.admits_unauthenticated {
            login.require_credentials();
        }
        if let Port::Namespace(index) = port {
            let (name, _) = &shared.settings.namespace_sockets[usize::from(index)];
            login.tenancy = Some(Box::new(Tenancy::new(name, Entrance::Port, &policy, shared)));
            login.log_in_by_port();
        }
        login
    }

    /// Makes a connection at the port of a namespace the `default` of that port.
    pub(crate) fn log_in_by_port(&mut self) {
        let tenancy = self.tenancy().expect("the port has a namespace");
        (self.user, self.proof) = (Arc::new(User::of_port(&tenancy.name)), Proof::Port);
        self.derive(true);
    }

    /// For the new login of `RESET`.
    pub(crate) fn stay_in_namespace_of(&mut self, before: Login) {
        if before.is_confined() || before.proof == Proof::Required {
            self.tenancy = before.tenancy;
            self.require_credentials();
        }
    }

    /// Keeps a connection that has not logged in from acting as `default`.
    pub(crate) fn require_credentials(&mut self) {
        if matches!(self.proof, Proof::None | Proof::Implicit) {
            self.proof = Proof::Required;
        }
        self.derive(self.is_authenticated && self.proof != Proof::Required);
    }

    /// `CW.NAMESPACE USE`.
    pub(crate) fn use_namespace(&mut self, tenancy: Option<Tenancy>) {
        assert!(!self.is_confined(), "the users of a namespace lack the right");
        self.tenancy = tenancy.map(Box::new);
    }

    pub(crate) fn tenancy(&self) -> Option<&Tenancy> {
        self.tenancy.as_deref()
    }

    /// The counters of the connection's namespace.
    #[inline]
    pub(crate) fn counters(&self) -> Option<&crate::telemetry::namespace_clients::NamespaceClient> {
        self.tenancy()?.client()
    }

    /// The name of the connection's namespace.
    pub(crate) fn namespace(&self) -> Option<&str> {
        self.tenancy().map(|tenancy| &*tenancy.name)
    }

    /// The reply to every command, if the connection's namespace does not exist.
    pub(crate) fn namespace_error(&self) -> Option<String> {
        self.tenancy()?.error()
    }

    /// Whether the connection stays in its namespace until it is closed.
    pub(crate) fn is_confined(&self) -> bool {
        self.tenancy().is_some_and(|tenancy| tenancy.entrance != Entrance::Use)
    }

    pub(crate) fn may_become(&self, user: &User) -> bool {
        !self.is_confined() || self.sees(user)
    }

    /// Whether the connection may learn of a user.
    pub(crate) fn sees(&self, user: &User) -> bool {
        self.namespace().is_none_or(|own| user.namespace() == Some(own))
    }

    /// Whether a Sentinel may tell the connection the name of a master.
    pub(crate) fn sees_master(&self, name: &str, shared: &Shared) -> bool {
        let alias = shared.settings.sentinel_aliases.iter().find(|(alias, _)| *alias == name);
        let keyspace = alias.map_or(name, |(_, target)| target);
        keyspace == SHARDED_NAME
            || self.asked_masters.contains(name)
            || self.is_authenticated && self.user.namespace().is_none_or(|own| own == keyspace)
    }

    /// The connection has shown that it knows the name of this master.
    pub(crate) fn note_master(&mut self, name: Arc<str>) {
        self.asked_masters.insert(name);
    }

    /// Makes the connection a user whose password, or else certificate, was checked just now.
    pub(crate) fn log_in(
        &mut self,
        user: Arc<User>,
        password: Option<PasswordHash>,
        policy: &ClusterPolicy,
        shared: &Shared,
    ) {
        assert!(self.may_become(&user), "the caller has checked the namespace");
        if !self.is_confined() && !self.is_at_sentinel {
            self.tenancy =
                user.namespace().map(|name| Box::new(Tenancy::new(name, Entrance::Login, policy, shared)));
        }
        // `user` is at least as new as `seen`, so the next comparison with the policy notices any later edit.
        (self.user, self.is_provisional) = (user, !self.seen.is_current);
        self.proof = password.map_or(Proof::Certificate, Proof::Password);
        self.derive(true);
    }

    /// Logs a new connection in as the user that its TLS certificate names, if there is such a user.
    pub(crate) fn log_in_by_certificate(&mut self, shared: &Shared, transport: &Transport) {
        let name = shared.tls.as_ref().and_then(|tls| tls.user_name(|| transport.remote_certificate()));
        self.certificate_name = name.map(String::into_boxed_str);
        self.try_certificate(shared);
    }

    fn try_certificate(&mut self, shared: &Shared) {
        let is_anonymous =
            matches!(self.proof, Proof::None | Proof::Implicit | Proof::Required | Proof::Port);
        let Some(name) = self.certificate_name.take() else { return };
        if !is_anonymous {
            return;
        }
        let policy = shared.policy.current();
        match shared
            .logins
            .by_certificate(&policy.users, name.as_bytes())
            .filter(|user| self.may_become(user))
        {
            Some(user) => self.log_in(user, None, &policy, shared),
            None if !self.seen.is_current => self.certificate_name = Some(name),
            None => {}
        }
    }

    /// Gives all rights to a connection that has proven the cluster secret.
    pub(crate) fn log_in_with_secret(&mut self, secret: &[u8]) {
        self.user = Arc::new(User::unrestricted(CLUSTER_SECRET));
        self.proof = Proof::ClusterSecret(PasswordHash::of(secret));
        self.derive(true);
    }

    /// Whether the policy is unchanged since the last [`Self::update`].
    #[inline]
    pub(crate) fn is_up_to_date(&self, policy: &PolicyCopy, now_ms: u64) -> bool {
        self.seen == PolicyState::of(policy, now_ms)
    }

    /// Takes the user from the server's policy again. False: the login is revoked, and the connection must be closed.
    pub(crate) fn update(&mut self, shared: &Shared, now_ms: u64) -> bool {
        let before = std::mem::replace(&mut self.seen, PolicyState::of(&shared.policy, now_ms));
        self.is_provisional |= shared.policy.precedes_join(before.generation);
        if self.seen.is_current {
            self.waits_since_ms = None;
        }
        let policy = shared.policy.current();
        let since = std::mem::replace(&mut self.version, policy.version.number);
        if self.proof == Proof::Revoked {
            return true;
        }
        if let Proof::ClusterSecret(proven) = self.proof
            && !shared.secrets.current().iter().any(|secret| PasswordHash::of(secret.bytes()) == proven)
        {
            self.proof = Proof::Revoked;
            self.derive(false);
            return false;
        }
        if let Some(tenancy) = &mut self.tenancy {
            tenancy.follow(&policy, shared);
        }
        self.try_certificate(shared);
        // A connection whose namespace is gone stays open until it has been told so.
        if matches!(self.proof, Proof::ClusterSecret(_) | Proof::Port | Proof::Required)
            || self.namespace_error().is_some()
        {
            self.derive(self.is_authenticated);
            return true;
        }
        // A server that has missed some versions may find a new user with the name of the deleted one.
        let user = policy.users.get(self.user.name()).filter(|user| !policy.has_deleted(user.name(), since));
        let user = user.filter(|user| self.keeps_namespace_as(user));
        let is_open = shared.logins.anonymous(&policy.users, self.address).is_some();
        let is_revoked = user.is_some_and(|user| user.revocations() != self.user.revocations());
        let must_prove = is_revoked || self.is_provisional || policy.may_hide_deletion(since);
        self.proof = match (self.proof, user) {
            (_, None) => Proof::Revoked,
            (Proof::Implicit, _) if self.is_provisional && !is_open => Proof::None,
            (Proof::Implicit, _) if is_revoked && !is_open => Proof::Revoked,
            (Proof::Password(hash), Some(user))
                if must_prove && !shared.logins.accepts(user, &hash, self.address) =>
            {
                Proof::Revoked
            }
            (Proof::Certificate, Some(user)) if must_prove && !user.accepts_certificate() => Proof::Revoked,
            (proof, _) => proof,
        };
        self.is_provisional &= !self.seen.is_current;
        self.user = Arc::clone(user.unwrap_or(&self.user));
        self.derive(match self.proof {
            Proof::None => is_open,
            proof => proof != Proof::Revoked,
        });
        self.proof != Proof::Revoked
    }

    /// Whether a new version of the connection's user still gives it its keyspace.
    fn keeps_namespace_as(&self, user: &User) -> bool {
        let may_use = || user.check(&Args::from_slices(&[b"cw.namespace", b"use"])).is_ok();
        user.namespace() == self.user.namespace()
            && (self.tenancy.is_none() || self.is_confined() || may_use())
    }

    fn derive(&mut self, is_authenticated: bool) {
        let user = &self.user;
        let is_ready = is_authenticated
            && !self.is_at_sentinel
            && !self.awaits_policy()
            && self.namespace_error().is_none();
        let may = |name: &[u8]| is_ready && find(name).is_some_and(|spec| user.check_command(spec).is_ok());
        (self.may_get, self.may_set) = (may(b"get"), may(b"set"));
        self.is_authenticated = is_authenticated;
        self.is_unrestricted = is_ready && user.is_unrestricted();
        self.script_rights = (!user.has_all_rules() || !user.may_use_all_channels())
            .then(|| Arc::new(user.rights_line().into()));
        self.revision += 1;
    }

    /// Whether the server's policy may be outdated, and applies to this connection.
    pub(crate) fn awaits_policy(&self) -> bool {
        !self.seen.is_current && !matches!(self.proof, Proof::ClusterSecret(_))
    }

    /// How long the connection has waited for the current policy, in milliseconds. The first call starts the time.
    pub(crate) fn waited_ms(&mut self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(*self.waits_since_ms.get_or_insert(now_ms))
    }

    /// Changes whenever the rights may have changed.
    #[inline]
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether the connection has logged in, or need not.
    #[inline]
    pub(crate) fn is_authenticated(&self) -> bool {
        self.is_authenticated
    }

    /// Whether the connection must be closed.
    pub(crate) fn is_revoked(&self) -> bool {
        self.proof == Proof::Revoked
    }

    /// Whether the connection may send the commands of its port.
    #[inline]
    pub(crate) fn is_admitted(&self) -> bool {
        self.is_authenticated || self.admits_unauthenticated
    }

    pub(crate) fn may_subscribe(&self, topic: Topic, name: &[u8]) -> bool {
        self.is_at_sentinel || self.user.may_use_channel(topic, name)
    }

    /// Whether no command needs a check, except for its channels.
    #[inline]
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_unrestricted
    }

    /// Whether only the channels of commands need a check.
    pub(crate) fn lacks_only_channels(&self) -> bool {
        self.is_unrestricted && !self.user.may_use_all_channels()
    }

    /// Whether the connection may `GET` this key of a client now.
    #[inline]
    pub(crate) fn may_get(&self, key: &[u8]) -> bool {
        self.is_unrestricted || self.may_get_by_pattern(key)
    }

    #[inline(never)]
    fn may_get_by_pattern(&self, key: &[u8]) -> bool {
        self.may_get && self.user.may_use_key(key, KeyAccess::Read)
    }

    /// Whether this is an allowed `GET`, or an allowed `SET` without options. Needs no search in the table.
    pub(crate) fn allows_plain(&self, args: &Args) -> bool {
        let (Some(name), Some(key)) = (args.get(0), args.get(1)) else { return false };
        match args.len() {
            2 => name.eq_ignore_ascii_case(b"get") && self.may_get(key),
            3 => {
                name.eq_ignore_ascii_case(b"set")
                    && self.may_set
                    && self.user.may_use_key(key, KeyAccess::Write)
            }
            _ => false,
        }
    }

    /// The user; `default` before a login.
    pub(crate) fn user(&self) -> &Arc<User> {
        &self.user
    }

    /// The name of [`Self::user`].
    pub(crate) fn name(&self) -> &Bytes {
        self.user.name()
    }

    /// The login as the author of an edit.
    pub(crate) fn author(&self) -> EditAuthor {
        EditAuthor {
            name: String::from_utf8_lossy(self.name()).into_owned(),
            generation: self.seen.generation,
        }
    }

    /// The rights that a script takes along. `None`: all.
    #[inline]
    pub(crate) fn script_rights(&self) -> Option<&Arc<Bytes>> {
        self.script_rights.as_ref()
    }

    /// The keys that the user may use, for a command that names none.
    pub(crate) fn keys(&self) -> KeyRights {
        KeyRights(Arc::clone(&self.user))
    }
}

/// A filter of keys, as clients name them.
#[derive(Clone, Debug)]
pub(crate) struct KeyRights(Arc<User>);

impl KeyRights {
    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        self.0.may_use_key(key, KeyAccess::Read)
    }

    pub(crate) fn may_select(&self, database: Database) -> bool {
        self.0.check_database(database.to_string().as_bytes()).is_ok()
    }

    pub(crate) fn reads_all(&self) -> bool {
        self.0.may_read_all_keys()
    }

    /// Removes the error codes that scripts have chosen, unless the user may read all keys. The code is the first word of an
    /// error, and a script may begin its error with its key.
    pub(crate) fn filter_errors(&self, traffic: &mut Traffic) {
        traffic.errors.retain(|code, _| self.reads_all() || SERVER_ERRORS.split(' ').any(|own| own == code));
    }
}

impl KeyFilter for KeyRights {
    fn allows(&self, name: &[u8], deletes: bool) -> bool {
        self.0.may_use_key(name, if deletes { KeyAccess::Write } else { KeyAccess::Read })
    }

    fn allows_database(&self, database: Database) -> bool {
        self.may_select(database)
    }
}
