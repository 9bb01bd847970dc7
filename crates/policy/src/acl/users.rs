//! All users of a cluster: changes to them, and their stored form.
//!
//! The stored form is a map from each name to the user's rules in one line. In names and rules, `\` and every byte that
//! is not printable ASCII are written as `\xNN`.

use super::{
    credentials::StartupPassword,
    limits::{NAME_BYTES, USERS},
    rule::{Rule, Rules, has_space, rule_error},
    user::{DEFAULT_USER, User},
};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{collections::BTreeMap, sync::Arc};

const LAST_ADMINISTRATOR: &str = "ERR This would leave no administrator: first create another user that is on, \
                                  has a password and may run ACL SETUSER";

/// The users by name. `default` is always one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users(BTreeMap<Bytes, Arc<User>>);

impl Default for Users {
    /// Only `default`, with all rights and the start-up password.
    fn default() -> Users {
        let mut user = User::unrestricted(DEFAULT_USER);
        user.credentials.startup = StartupPassword::AcceptedOrNoPass;
        Users(BTreeMap::from([(user.name().clone(), Arc::new(user))]))
    }
}

impl Users {
    /// The user with this name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.0.get(name)
    }

    /// The user `default`.
    pub fn default_user(&self) -> &Arc<User> {
        self.get(DEFAULT_USER).expect("`default` cannot be deleted")
    }

    /// All users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.0.values()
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
        if rules.has_startup_password
            && self.default_user().credentials.startup == StartupPassword::AcceptedOrNoPass
        {
            let mut user = User::clone(self.default_user());
            user.credentials.startup = StartupPassword::Accepted;
            changed.insert(user);
        }
        let mut user = match changed.get(name) {
            Some(user) => User::clone(user),
            None if self.0.len() >= USERS => return Err(format!("ERR There may be at most {USERS} users")),
            None => User::new(name),
        };
        for (rule, quoted) in &rules.list {
            if *rule == Rule::Startup(StartupPassword::Accepted) && !rules.has_startup_password {
                return Err(rule_error(quoted, "This server was started without a password"));
            }
            user.apply(rule).map_err(|why| rule_error(quoted, why))?;
        }
        user.check_limits()?;
        changed.insert(user);
        self.replace(changed)
    }

    /// `ACL DELUSER`: returns how many of the users existed. After an error nothing has changed.
    pub fn delete<N: AsRef<[u8]>>(&mut self, names: &[N]) -> Result<usize, String> {
        if names.iter().any(|name| name.as_ref() == DEFAULT_USER) {
            return Err("ERR The 'default' user cannot be removed".to_owned());
        }
        let mut changed = self.clone();
        let deleted = names.iter().filter_map(|name| changed.0.remove(name.as_ref())).count();
        self.replace(changed).map(|()| deleted)
    }

    fn insert(&mut self, user: User) {
        self.0.insert(user.name().clone(), Arc::new(user));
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
            let words: Vec<String> = user.stored_rules().iter().map(|word| escape(word)).collect();
            (escape(user.name()), words.join(" "))
        }))
    }
}

impl<'de> Deserialize<'de> for Users {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Users, D::Error> {
        let mut users = Users(BTreeMap::new());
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
