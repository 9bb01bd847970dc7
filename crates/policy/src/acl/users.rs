//! All users of a cluster: changes to them, and their stored form.
//!
//! The stored form is a map from each name to the user's rules in one line. In names and rules, `\` and every byte that
//! is not printable ASCII are written as `\xNN`.

use super::{
    credentials::StartupPassword,
    limits::{NAME_BYTES, NAMESPACE_USERS, USERS},
    password::PasswordHash,
    rule::{Rule, Rules, has_space, rule_error},
    user::{DEFAULT_USER, User},
};
use bytes::Bytes;
use clockwise_core::protocol::request::ChosenLevels;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

const LAST_ADMINISTRATOR: &str = "ERR This would leave no administrator: first create another user that is on, \
                                  has a password and may run ACL SETUSER";

const SHARED_PASSWORD: &str = "ERR This password is taken: 'default' and the users of namespaces need passwords of \
    their own, because a password alone logs them in";

const LEVELS_IN_NAMESPACE: &str =
    "ERR The user of a namespace cannot have levels, because all commands of a namespace are strict";

/// The users by name. `default` is always one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users {
    by_name: BTreeMap<Bytes, Arc<User>>,
    /// The users of namespaces, for clients that send only a password.
    by_password: HashMap<PasswordHash, Arc<User>>,
}

impl Default for Users {
    /// Only `default`, with all rights and the start-up password.
    fn default() -> Users {
        let mut user = User::unrestricted(DEFAULT_USER);
        user.credentials.startup = StartupPassword::AcceptedOrNoPass;
        Users {
            by_name: BTreeMap::from([(user.name().clone(), Arc::new(user))]),
            by_password: HashMap::new(),
        }
    }
}

impl Users {
    /// The user with this name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The user of a namespace that has this password.
    pub fn with_password(&self, password: &PasswordHash) -> Option<&Arc<User>> {
        self.by_password.get(password)
    }

    /// The user `default`.
    pub fn default_user(&self) -> &Arc<User> {
        self.get(DEFAULT_USER).expect("`default` cannot be deleted")
    }

    /// All users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.values()
    }

    /// Refuses a name that a user cannot have, with the reply to the client.
    pub fn check_name(name: &[u8]) -> Result<(), String> {
        match () {
            () if has_space(name) => Err("ERR Usernames can't contain spaces or null characters".to_owned()),
            () if name.is_empty() || name.len() > NAME_BYTES => {
                Err(format!("ERR Usernames must have 1 to {NAME_BYTES} bytes"))
            }
            () => Ok(()),
        }
    }

    /// `ACL SETUSER`: creates or changes a user. After an error, which is the reply to the client, nothing has changed.
    pub fn set(&mut self, name: &[u8], rules: &Rules) -> Result<(), String> {
        Users::check_name(name)?;
        let mut changed = self.clone();
        // The cluster is run with a password. A server that is started without it must not let everybody in.
        if rules.startup.is_some()
            && self.default_user().credentials.startup == StartupPassword::AcceptedOrNoPass
        {
            let mut user = User::clone(self.default_user());
            user.credentials.startup = StartupPassword::Accepted;
            changed.insert(user);
        }
        let mut user = match changed.get(name) {
            Some(user) => User::clone(user),

            None => User::new(name),
        };
        for (rule, quoted) in &rules.list {
            if *rule == Rule::Startup(StartupPassword::Accepted) && rules.startup.is_none() {
                return Err(rule_error(quoted, "This server was started without a password"));
            }
            user.apply(rule).map_err(|why| rule_error(quoted, why))?;
        }
        user.check_limits()?;
        self.check_place(&user)?;
        self.check_passwords(&user, rules.startup.as_ref())?;
        changed.insert(user);
        self.replace(changed)
    }

    /// `ACL DELUSER`: returns how many of the users existed. After an error nothing has changed.
    pub fn delete<N: AsRef<[u8]>>(&mut self, names: &[N]) -> Result<usize, String> {
        if names.iter().any(|name| name.as_ref() == DEFAULT_USER) {
            return Err("ERR The 'default' user cannot be removed".to_owned());
        }
        let mut changed = self.clone();
        let deleted = names.iter().filter_map(|name| changed.remove(name.as_ref())).count();
        self.replace(changed).map(|()| deleted)
    }

    fn insert(&mut self, user: User) {
        self.remove(user.name());
        let user = Arc::new(user);
        if user.namespace().is_some() {
            self.by_password.extend(user.credentials.passwords.iter().map(|hash| (*hash, Arc::clone(&user))));
        }
        self.by_name.insert(user.name().clone(), user);
    }

    fn remove(&mut self, name: &[u8]) -> Option<Arc<User>> {
        let user = self.by_name.remove(name)?;
        if user.namespace().is_some() {
            user.credentials.passwords.iter().for_each(|hash| _ = self.by_password.remove(hash));
        }
        Some(user)
    }

    /// Refuses a user that changes its namespace or has levels there, or for which there is no room.
    fn check_place(&self, user: &User) -> Result<(), String> {
        let alike =
            || self.iter().filter(|other| other.namespace().is_some() == user.namespace().is_some()).count();
        match (self.get(user.name()), user.namespace()) {
            (Some(before), namespace) if before.namespace() != namespace => {
                Err("ERR A user cannot change its namespace: delete it, and create it again".to_owned())
            }
            (_, Some(_)) if user.levels() != ChosenLevels::default() => Err(LEVELS_IN_NAMESPACE.to_owned()),
            (None, None) if alike() >= USERS => Err(format!("ERR There may be at most {USERS} users")),
            (None, Some(_)) if alike() >= NAMESPACE_USERS => {
                Err(format!("ERR There may be at most {NAMESPACE_USERS} users in all namespaces"))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a password that would stand for two users if it is sent without a name.
    fn check_passwords(&self, user: &User, startup: Option<&PasswordHash>) -> Result<(), String> {
        let is_taken = |hash: &PasswordHash| match user.namespace() {
            Some(_) if startup == Some(hash) || self.default_user().has_password(hash, None) => true,
            None if user.name() != DEFAULT_USER => false,
            _ => self.with_password(hash).is_some_and(|other| other.name() != user.name()),
        };
        if user.credentials.passwords.iter().any(is_taken) { Err(SHARED_PASSWORD.to_owned()) } else { Ok(()) }
    }

    fn replace(&mut self, changed: Users) -> Result<(), String> {
        let has_administrator = |users: &Users| users.iter().any(|user| user.is_administrator());
        if has_administrator(self) && !has_administrator(&changed) {
            return Err(LAST_ADMINISTRATOR.to_owned());
        }
        *self = changed;
        Ok(())
    }
}

fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        match byte.is_ascii_graphic() && byte != b'\\' {
            true => text.push(char::from(byte)),
            false => text.push_str(&format!("\\x{byte:02x}")),
        }
    }
    text
}

fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('\\');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.strip_prefix('x')?.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}

fn read_user(name: &str, rules: &str) -> Result<User, &'static str> {
    const BAD_ESCAPE: &str = "a backslash is not followed by x and two hex digits";
    let mut user = User::without_flags(&unescape(name).ok_or(BAD_ESCAPE)?);
    for word in rules.split(' ') {
        user.apply(&Rule::parse_stored(&unescape(word).ok_or(BAD_ESCAPE)?)?)?;
    }
    Ok(user)
}

impl Serialize for Users {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|user| {
            let count = (user.revocations() > 0).then(|| Rule::Revocations(user.revocations()).shown());
            let words: Vec<String> =
                user.stored_rules().iter().chain(&count).map(|word| escape(word)).collect();
            (escape(user.name()), words.join(" "))
        }))
    }
}

impl<'de> Deserialize<'de> for Users {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Users, D::Error> {
        let mut users = Users { by_name: BTreeMap::new(), by_password: HashMap::new() };
        for (name, rules) in BTreeMap::<String, String>::deserialize(deserializer)? {
            let user = read_user(&name, &rules);
            users
                .insert(user.map_err(|why| D::Error::custom(format!("a rule of the user {name:?}: {why}")))?);
        }
        match users.get(DEFAULT_USER) {
            Some(_) => Ok(users),
            None => Err(D::Error::custom("the user \"default\" is missing")),
        }
    }
}
