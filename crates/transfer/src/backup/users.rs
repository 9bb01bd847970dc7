//! The users and settings of a cluster in a backup.

use super::error::{BackupError, Result};
use crate::{
    Cluster, Progress, ReplyError,
    namespaces::{EDIT_TIMEOUT, NamespaceDefinition, OnlyNamespaces},
    retry::Retry,
};
use clockwise_admin::{
    client::Client,
    error::{Error, Result as AdminResult},
};
use clockwise_core::base::small_sort::SmallSort;
use clockwise_policy::{DEFAULT_USER, Users};
use serde::Deserialize;
use std::collections::BTreeMap;

/// Asks a server for the content of the object `policy`.
pub(super) fn read(cluster: &Cluster, progress: &Progress) -> Result<Vec<u8>> {
    let ask = |client: &mut Client| {
        let reply = client.call(&[b"CW.BACKUP", b"POLICY", b"NAMESPACES"])?;
        Ok(reply
            .as_bytes()
            .map(<[u8]>::to_vec)
            .ok_or_else(|| format!("{} gave no users and settings", client.address())))
    };
    Ok(Retry::new(cluster, progress).call(ask)??)
}

/// The namespaces in the object `policy`.
pub(super) fn namespaces_in(policy: &[u8]) -> Result<Vec<NamespaceDefinition>> {
    let parsed = serde_json::from_slice(policy).map(|it: OnlyNamespaces| it.namespaces);
    parsed.map_err(|_| BackupError::TooNew("a namespace in the backup".to_owned()))
}

/// The namespace of each user of the cluster. The right to set users does not include either way of listing them.
fn keyspaces_of_users(cluster: &Cluster, progress: &Progress) -> Result<BTreeMap<Vec<u8>, Option<String>>> {
    if let Ok(policy) = read(cluster, progress).and_then(|json| Policy::decode(&json)) {
        return Ok(policy
            .users
            .iter()
            .map(|it| (it.name().to_vec(), it.namespace().map(str::to_owned)))
            .collect());
    }
    let lines = match Retry::new(cluster, progress).call(|client| client.call_words(&["ACL", "LIST"])) {
        Err(error) if error.is(ReplyError::NoPermission) => {
            progress.warn("this user may not run ACL LIST, so a namespace's user may get the passwords of a restored user of the same name".to_owned());
            return Ok(BTreeMap::new());
        }
        lines => lines?,
    };
    let users = lines.as_elements().unwrap_or_default().iter().filter_map(|line| {
        let mut words = line.as_bytes()?.split(|byte| *byte == b' ');
        let name = words.nth(1)?.to_vec();
        let namespace = words.find_map(|word| word.strip_prefix(b"namespace="));
        Some((name, namespace.map(|it| String::from_utf8_lossy(it).into_owned())))
    });
    Ok(users.collect())
}

#[derive(Deserialize)]
pub(super) struct Policy {
    users: Users,
    settings: BTreeMap<String, String>,
}

impl Policy {
    /// The cause of a failure is left out, because it could quote a hash.
    pub(super) fn decode(json: &[u8]) -> Result<Policy> {
        serde_json::from_slice(json).map_err(|_| BackupError::TooNew("a user in the backup".to_owned()))
    }

    /// The numbers of users and settings that [`Policy::apply`] would set, without `default`, which every cluster has.
    pub(super) fn counts(&self, only: Option<&str>) -> (usize, usize) {
        let users = self.users.iter().filter(|user| only.is_none() || user.namespace() == only);
        (
            users.filter(|user| user.name() != DEFAULT_USER).count(),
            if only.is_none() { self.settings.len() } else { 0 },
        )
    }

    /// Fails if the cluster has given the name of a user to another keyspace. That user would stay there, with the restored passwords.
    pub(super) fn check_names(
        &self,
        cluster: &Cluster,
        only: Option<&str>,
        progress: &Progress,
    ) -> Result<()> {
        let present = keyspaces_of_users(cluster, progress)?;
        for user in self.users.iter().filter(|user| only.is_none() || user.namespace() == only) {
            if present.get(&user.name()[..]).is_some_and(|it| it.as_deref() != user.namespace()) {
                return Err(BackupError::Failed(format!(
                    "the cluster's user `{}` is of another keyspace than in the backup, and nothing was written: \
                     remove that user, or leave out --with-users",
                    user.name().escape_ascii()
                )));
            }
        }
        Ok(())
    }

    /// Sets the settings and the users one by one; those that only the cluster has stay. With `only`, sets nothing but the users of
    /// that namespace.
    pub(super) fn apply(
        mut self,
        cluster: &Cluster,
        only: Option<&str>,
        progress: &Progress,
    ) -> Result<Applied> {
        self.settings.retain(|_, _| only.is_none());
        let mut client = cluster.client()?.wait_up_to(EDIT_TIMEOUT)?;
        let mut unfit = set_settings(&mut client, &self.settings)
            .map_err(|error| format!("the settings and users are not: {error}"))?;
        let settings = self.settings.len() - unfit.len();
        let own = client.call(&[b"ACL", b"WHOAMI"])?;
        let mut users: Vec<_> =
            self.users.iter().filter(|user| only.is_none() || user.namespace() == only).collect();
        // The cluster keeps an administrator at each step, and this connection keeps its rights until the last step.
        users.small_sort_by_key(|user| {
            (
                own.as_bytes().is_some_and(|own| own[..] == user.name()[..]),
                user.name() == DEFAULT_USER,
                !user.is_administrator(),
            )
        });
        for user in &users {
            let mut rules = user.restoring_rules();
            let left_out = set_user(&mut client, user.name(), &mut rules).map_err(|error| {
                let advice =
                    match error.is(ReplyError::Other) && rules.iter().any(|it| it == b"startup-password") {
                        true => ". The servers of the backup had a --password: start these with one too",
                        false => "",
                    };
                format!("the user `{}` is not: {error}{advice}", user.name().escape_ascii())
            })?;
            unfit.extend(left_out);
        }
        unfit.iter().for_each(|what| progress.warn(what.clone()));
        Ok(Applied { users: users.len(), settings, unfit: unfit.len() })
    }
}

/// The numbers of users and settings that were set, and of settings and users' levels that the cluster has refused.
#[derive(Default)]
pub(super) struct Applied {
    pub(super) users: usize,
    pub(super) settings: usize,
    pub(super) unfit: usize,
}

/// Why the cluster refuses the content of an edit. `None` if the edit has failed for another reason.
fn refusal(error: &Error) -> Option<&str> {
    error.reply()?.strip_prefix("ERR ").filter(|_| error.is(ReplyError::Other))
}

/// Sets the settings that fit the cluster, and returns a warning for each other one.
fn set_settings(client: &mut Client, settings: &BTreeMap<String, String>) -> AdminResult<Vec<String>> {
    let words = settings.iter().flat_map(|(name, value)| [name.as_str(), value]);
    if settings.is_empty()
        || client.call_words(&Vec::from_iter(["CW.CONFIG", "SET"].into_iter().chain(words))).is_ok()
    {
        return Ok(Vec::new());
    }
    let mut warnings = Vec::new();
    for (name, value) in settings {
        if let Err(error) = client.call_words(&["CW.CONFIG", "SET", name, value]) {
            let Some(why) = refusal(&error) else { return Err(error) };
            warnings.push(format!("the setting {} is not restored: {why}", name.escape_debug()));
        }
    }
    Ok(warnings)
}

/// Sets a user without the levels that the cluster has too few replicas for, and returns a warning for each of these.
fn set_user(client: &mut Client, name: &[u8], rules: &mut Vec<Vec<u8>>) -> AdminResult<Vec<String>> {
    let mut warnings = Vec::new();
    loop {
        let words = [b"ACL", &b"SETUSER"[..], name].into_iter().chain(rules.iter().map(Vec::as_slice));
        let Err(error) = client.call(&Vec::from_iter(words)) else { return Ok(warnings) };
        let Some(why) = refusal(&error) else { return Err(error) };
        let is_refused_level = |rule: &Vec<u8>| {
            (rule.starts_with(b"read-level=") || rule.starts_with(b"write-level="))
                && why.contains(&format!("'{}'", rule.escape_ascii()))
        };
        let Some(at) = rules.iter().position(is_refused_level) else { return Err(error) };
        rules.remove(at);
        warnings.push(format!("the user `{}` is restored without a level: {why}", name.escape_ascii()));
    }
}
