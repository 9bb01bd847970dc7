//! Roles: short forms of the rules that most users need. A user stores the rules, not the role.

use super::user::User;

/// A named set of rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Reads its keys.
    Read,
    /// Reads and writes its keys.
    Write,
    /// Sees the state of the cluster, but no keys.
    Monitor,
    /// Like `Monitor`; also reads all keys and makes backups.
    Backup,
    /// May do everything.
    Admin,
}

/// What stock clients send when they connect, also as cluster and Sentinel clients.
const CLIENT: &str = "+@connection +info +cluster +acl|whoami -@admin +role";
const STATUS: &str = "+cw.status +cw.identify +cw.change|status +cw.scale|status";

impl Role {
    /// All roles.
    pub const ALL: [Role; 5] = [Role::Read, Role::Write, Role::Monitor, Role::Backup, Role::Admin];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        ["read", "write", "monitor", "backup", "admin"][self as usize]
    }

    /// The role with this name.
    pub fn find(name: &str) -> Option<Role> {
        Role::ALL.into_iter().find(|role| role.name() == name)
    }

    /// Whether the role can be limited to key patterns.
    pub fn takes_keys(self) -> bool {
        matches!(self, Role::Read | Role::Write)
    }

    /// The rules about commands, as `ACL GETUSER` shows them.
    pub fn commands(self) -> String {
        match self {
            // Several client libraries wrap every pipeline in `MULTI`.
            Role::Read => format!("-@all +@read +@transaction {CLIENT}"),
            Role::Write => "+@all -@admin -flushall -flushdb +role".to_owned(),
            Role::Monitor => format!("-@all {CLIENT} {STATUS}"),
            Role::Backup => format!("-@all +@read {CLIENT} {STATUS} +cw.backup +cw.policy"),
            Role::Admin => "+@all".to_owned(),
        }
    }

    /// The rules that replace a user's keys and commands with those of the role. Passwords and `on` stay as they are.
    /// `keys` are the patterns of a role that takes keys; none means all keys.
    pub fn rules<K: AsRef<str>>(self, keys: &[K]) -> Vec<String> {
        let mut patterns: Vec<&str> = keys.iter().map(AsRef::as_ref).collect();
        if patterns.is_empty() || patterns.contains(&"*") || !self.takes_keys() {
            patterns = vec!["*"];
        }
        let mut rules = vec!["resetkeys".to_owned()];
        rules.extend(patterns.iter().filter_map(|pattern| match self {
            Role::Read | Role::Backup => Some(format!("%R~{pattern}")),
            Role::Write | Role::Admin => Some(format!("~{pattern}")),
            Role::Monitor => None,
        }));
        rules.extend((self == Role::Admin).then(|| "&*".to_owned()));
        rules.extend(self.commands().split(' ').map(str::to_owned));
        rules
    }

    /// The role whose rules about commands the user has exactly. Releases up to 0.5 stored them without `+role`.
    pub fn of(user: &User) -> Option<Role> {
        let commands = user.commands.words().join(&b' ');
        Role::ALL.into_iter().find(|role| {
            let rules = role.commands();
            rules.as_bytes() == commands || rules.replace(" +role", "").as_bytes() == commands
        })
    }
}
