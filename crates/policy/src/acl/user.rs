//! One user: applies rules, checks commands against them, and writes them back as text.

use super::{
    catalog,
    command_rights::CommandRights,
    credentials::{Credentials, StartupPassword},
    denial::Denial,
    key_rights::{KeyAccess, Patterns},
    limits::{COMMAND_RULES, PASSWORDS, PATTERNS},
    password::PasswordHash,
    rule::Rule,
};
use bytes::Bytes;
use clockwise_commands::{CommandSpec, Flag, Topic, find, resolve, sort_has_key_patterns};
use clockwise_core::protocol::request::ChosenLevels;
use clockwise_wire::resp::{Args, ReplyWriter};
use std::sync::Arc;

/// The user of a connection that has not logged in, and of `AUTH` without a name.
pub const DEFAULT_USER: &[u8] = b"default";

const AFTER_ALL_KEYS: &str = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does \
                              not have any effect. Try 'resetkeys' to start with an empty list of patterns";
const AFTER_ALL_CHANNELS: &str = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and \
                                  does not have any effect. Try 'resetchannels' to start with an empty list of channels";

/// A user with its passwords and rights.
///
/// Methods with the argument `startup` answer for a server whose start-up password has this hash.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct User {
    name: Bytes,
    namespace: Option<Arc<str>>,
    enabled: bool,
    levels: ChosenLevels,
    revocations: u64,
    /// Only shown: `RESTORE` always checks its payload. `None` for a `default` that never had the rule.
    sanitize_payload: Option<bool>,
    pub(super) credentials: Credentials,
    keys: Patterns,
    channels: Patterns,
    pub(super) commands: CommandRights,
}

impl User {
    /// A user that is off, and has no password and no rights.
    pub(super) fn new(name: &[u8]) -> User {
        User { sanitize_payload: Some(true), ..User::without_flags(name) }
    }

    /// The user to which stored rules are applied.
    pub(super) fn without_flags(name: &[u8]) -> User {
        User { name: Bytes::copy_from_slice(name), ..User::default() }
    }

    /// A user with all rights and without a password, for a login that does not depend on the policy.
    pub fn unrestricted(name: &[u8]) -> User {
        let (keys, channels, commands) = (Patterns::ALL, Patterns::ALL, CommandRights::all(true));
        User { enabled: true, keys, channels, commands, ..User::without_flags(name) }
    }

    /// The user of the clients at a port of this namespace.
    pub fn of_port(namespace: &str) -> User {
        let credentials = Credentials { nopass: true, ..Credentials::default() };
        User { namespace: Some(namespace.into()), credentials, ..User::unrestricted(DEFAULT_USER) }
    }

    /// The name of the user's namespace, which never changes. `None`: the sharded keyspace.
    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// The user's own levels. The user of a namespace has none.
    #[inline]
    pub fn levels(&self) -> ChosenLevels {
        self.levels
    }

    /// The name.
    pub fn name(&self) -> &Bytes {
        &self.name
    }

    /// Changes whenever open connections must prove their login again. A count, because a server may miss versions.
    pub fn revocations(&self) -> u64 {
        self.revocations
    }

    /// Whether the user is `on`. No connection logs in as a user that is `off`.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether any password is right. The user may be `off`.
    pub fn is_nopass(&self, startup: Option<&PasswordHash>) -> bool {
        self.credentials.is_nopass(startup)
    }

    /// Whether this is one of the passwords, in a time that does not depend on the answer. The user may be `off`.
    pub fn has_password(&self, given: &PasswordHash, startup: Option<&PasswordHash>) -> bool {
        self.credentials.hashes(startup).fold(false, |found, hash| found | (hash == *given))
    }

    /// Whether a client certificate with the user's name logs in: the user is `on`, has no password and is not `nopass`.
    pub fn accepts_certificate(&self) -> bool {
        self.enabled && self.credentials.is_empty()
    }

    /// Whether the user can log in with a password, and may change users.
    pub fn is_administrator(&self) -> bool {
        let may_set_users =
            catalog::number(b"acl|setuser").is_some_and(|number| self.commands.allows(number, None));
        self.enabled && !self.credentials.is_empty() && may_set_users && self.namespace.is_none()
    }

    /// Whether the user may read and write every key.
    pub fn may_use_all_keys(&self) -> bool {
        self.keys.allows_all(KeyAccess::ReadWrite)
    }

    /// Whether the user may read every key.
    pub fn may_read_all_keys(&self) -> bool {
        self.keys.allows_all(KeyAccess::Read)
    }

    /// Whether the user may run every command on every key. Channels may be limited.
    pub fn is_unrestricted(&self) -> bool {
        self.namespace.is_none() && self.has_all_rules()
    }

    /// Whether no rule limits the user's commands and keys. A namespace may do so.
    pub fn has_all_rules(&self) -> bool {
        self.may_use_all_keys() && self.commands.allows_all()
    }

    /// Whether the user may use a key. `key` is the client's key, without the prefix of a database.
    #[inline]
    pub fn may_use_key(&self, key: &[u8], access: KeyAccess) -> bool {
        self.keys.allows(key, access)
    }

    /// Whether the user may use every channel.
    pub fn may_use_all_channels(&self) -> bool {
        self.channels.all
    }

    /// Whether the user may publish or subscribe to a channel. A pattern must be one of the user's own, as in Redis.
    pub fn may_use_channel(&self, topic: Topic, name: &[u8]) -> bool {
        match topic {
            Topic::Pattern => self.channels.all || self.channels.list.iter().any(|(own, _)| own == name),
            Topic::Channel | Topic::ShardChannel => self.channels.allows(name, KeyAccess::ReadWrite),
        }
    }

    /// Whether the user has every rule about channels that `other` has.
    pub fn has_channels_of(&self, other: &User) -> bool {
        let (own, other) = (&self.channels, &other.channels);
        own.all || own == other || !other.all && other.list.iter().all(|pattern| own.list.contains(pattern))
    }

    fn check_channels<'a>(
        &self,
        topic: Topic,
        mut names: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), Denial> {
        let refused = names.find(|name| !self.may_use_channel(topic, name));
        refused.map_or(Ok(()), |name| Err(Denial::Channel(Bytes::copy_from_slice(name))))
    }

    /// Like [`Self::may_use_key`], with the denial.
    pub fn check_key(&self, key: &[u8], access: KeyAccess) -> Result<(), Denial> {
        if self.may_use_key(key, access) { Ok(()) } else { Err(Denial::Key(Bytes::copy_from_slice(key))) }
    }

    /// Checks that the user may run a command with any arguments.
    pub fn check_command(&self, spec: &CommandSpec) -> Result<(), Denial> {
        self.check_command_with(spec, None)
    }

    /// Checks that the user may run a command with this first argument, as the rule `+select|1` allows.
    pub fn check_command_with(
        &self,
        spec: &CommandSpec,
        first_argument: Option<&[u8]>,
    ) -> Result<(), Denial> {
        // Without `AUTH`, `HELLO`, `RESET` and `QUIT` a connection could not become another user.
        if spec.has_flag(Flag::NoAuth) {
            return Ok(());
        }
        let number = catalog::number(spec.name.as_bytes()).ok_or(Denial::Command(spec.name))?;
        // The row of a command with subcommands stands for its `HELP`, unless the command runs alone.
        let is_help = !spec.subcommands.is_empty() && (first_argument.is_some() || !spec.takes(1));
        let number = number + usize::from(is_help);
        let is_available = self.namespace.is_none() || catalog::entries()[number].works_in_namespaces;
        match is_available && self.commands.allows(number, first_argument) {
            true => Ok(()),
            false => Err(Denial::Command(&catalog::entries()[number].name)),
        }
    }

    /// Checks that the user may reach the database with this number: every user begins in 0, and any other database
    /// needs the right to `SELECT` it.
    pub fn check_database(&self, number: &[u8]) -> Result<(), Denial> {
        match find(b"select") {
            Some(select) if number != b"0" => self.check_command_with(select, Some(number)),
            _ => Ok(()),
        }
    }

    /// Checks a whole command: its name, its keys or channels, the database that it names, and the command inside `CW.ONCE`. An
    /// unknown command and a wrong number of arguments pass, because the parser refuses them.
    pub fn check(&self, args: &Args) -> Result<(), Denial> {
        let Ok(spec) = resolve(args) else { return Ok(()) };
        if spec.name != "cw.once" {
            return self.check_resolved(spec, args);
        }
        self.check_command(spec)?;
        let inner = args.tail(2);
        let Ok(spec) = resolve(&inner) else { return Ok(()) };
        self.check_resolved(spec, &inner)?;
        // A retry token replays the stored reply, which may be that of another user's `GETSET`.
        let mut keys = spec.key_indices(&inner, 0).filter_map(|index| inner.get(index));
        keys.try_for_each(|key| self.check_key(key, KeyAccess::Read))
    }

    fn check_resolved(&self, spec: &CommandSpec, args: &Args) -> Result<(), Denial> {
        self.check_command_with(spec, args.get(1))?;
        if !self.keys.all {
            for index in spec.key_indices(args, 0) {
                let access = KeyAccess::of(spec.flags_of_key(args, index));
                self.check_key(args.get(index).unwrap_or_default(), access)?;
            }
        }
        match spec.name {
            // These commands list names. Their categories must not give them to a user from whom `SCAN` was taken.
            "cw.list" | "cw.keys|hot" | "cw.keys|largest" | "cw.keys|local" | "cw.keys|locked"
            | "cw.keys|search" | "cw.keys|siblings" => {
                find(b"scan").map_or(Ok(()), |scan| self.check_command(scan))
            }
            // These commands show the keys of all databases, with their values or hashes of them.
            "cw.snapshot" | "cw.verify" if !self.may_read_all_keys() => {
                Err(Denial::Key(Bytes::from_static(b"*")))
            }
            "cw.snapshot" | "cw.verify" => {
                self.check(&Args::from_slices(&[b"cw.list", b"0"]))?;
                clockwise_core::records::key::Database::all().try_for_each(|database| {
                    self.check(&Args::from_slices(&[
                        b"cw.dump",
                        b"*",
                        b"db",
                        format!("{database}").as_bytes(),
                    ]))
                })
            }
            // The elements choose the keys that a pattern reads.
            "sort" | "sort_ro" if !self.may_read_all_keys() && sort_has_key_patterns(args) => {
                Err(Denial::Key(Bytes::from_static(b"*")))
            }
            "publish" | "spublish" => self.check_channels(Topic::Channel, args.get(1).into_iter()),
            "subscribe" | "ssubscribe" => self.check_channels(Topic::Channel, args.iter().skip(1)),
            "psubscribe" => self.check_channels(Topic::Pattern, args.iter().skip(1)),
            "move" => self.check_database(args.get(2).unwrap_or_default()),
            name @ ("copy" | "cw.dump") => (args.iter().zip(args.iter().skip(1)))
                .skip(if name == "copy" { 3 } else { 2 })
                .filter(|(option, _)| option.eq_ignore_ascii_case(b"db"))
                .try_for_each(|(_, number)| self.check_database(number)),
            _ => Ok(()),
        }
    }

    /// Applies one rule. The error is the reason, in the words of Redis.
    pub(super) fn apply(&mut self, rule: &Rule) -> Result<(), &'static str> {
        let all_or_none = |all: bool| if all { Patterns::ALL } else { Patterns::default() };
        match rule {
            Rule::Enabled(enabled) => self.enabled = *enabled,
            Rule::SanitizePayload(sanitize) => self.sanitize_payload = Some(*sanitize),
            Rule::AddPassword(hash) => self.credentials.add(*hash),
            Rule::RemovePassword { hash, is_startup } => {
                if !self.credentials.remove(*hash, *is_startup) {
                    return Err("The password you are trying to remove from the user does not exist");
                }
            }
            Rule::NoPass => self.credentials = Credentials { nopass: true, ..Credentials::default() },
            Rule::ResetPasswords => self.credentials = Credentials::default(),
            Rule::Startup(_) if self.name != DEFAULT_USER => {
                return Err("Only the 'default' user can have the start-up password");
            }
            Rule::Startup(startup) => (self.credentials.startup, self.credentials.nopass) = (*startup, false),
            Rule::AllKeys(all) => self.keys = all_or_none(*all),
            Rule::Keys(..) if self.keys.all => return Err(AFTER_ALL_KEYS),
            Rule::Keys(pattern, access) => self.keys.add(pattern, *access),
            Rule::AllChannels(all) => self.channels = all_or_none(*all),
            Rule::Channels(_) if self.channels.all => return Err(AFTER_ALL_CHANNELS),
            Rule::Channels(pattern) => self.channels.add(pattern, KeyAccess::ReadWrite),
            Rule::AllCommands(allows) => self.commands = CommandRights::all(*allows),
            Rule::Command(rule) => self.commands.apply(rule),
            Rule::Namespace(name) => self.namespace = Some(Arc::clone(name)),
            Rule::ReadLevel(level) => self.levels.read = *level,
            Rule::WriteLevel(level) => self.levels.write = *level,
            Rule::Revoke => self.revocations = self.revocations.wrapping_add(1),
            Rule::Revocations(count) => self.revocations = *count,
            Rule::Reset => {
                let (namespace, revocations) = (self.namespace.take(), self.revocations);
                *self = User { namespace, revocations, ..User::new(&self.name) };
            }
            Rule::Nothing => {}
        }
        Ok(())
    }

    /// The reply to a change that leaves the user too large.
    pub(super) fn check_limits(&self) -> Result<(), String> {
        let (most, what) = match () {
            () if self.credentials.passwords.len() > PASSWORDS => (PASSWORDS, "passwords"),
            () if self.keys.is_too_long() => (PATTERNS, "key patterns"),
            () if self.channels.is_too_long() => (PATTERNS, "channel patterns"),
            () if self.commands.rule_count() > COMMAND_RULES => (COMMAND_RULES, "rules about commands"),
            () => return Ok(()),
        };
        Err(format!("ERR A user may have at most {most} {what}"))
    }

    fn flags(&self, nopass: bool) -> Vec<Vec<u8>> {
        let flags = [
            Some(Rule::Enabled(self.enabled)),
            nopass.then_some(Rule::NoPass),
            self.sanitize_payload.map(Rule::SanitizePayload),
            self.namespace.clone().map(Rule::Namespace),
            self.levels.read.map(|level| Rule::ReadLevel(Some(level))),
            self.levels.write.map(|level| Rule::WriteLevel(Some(level))),
        ];
        flags.iter().flatten().map(Rule::shown).collect()
    }

    /// The rules about keys, such as `~cart:*` and `%R~price:*`.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        let patterns = self.keys.list.iter().map(|(pattern, access)| [access.prefix(), pattern].concat());
        if self.keys.all { vec![b"~*".to_vec()] } else { patterns.collect() }
    }

    fn channel_rules(&self) -> Vec<Vec<u8>> {
        let patterns = self.channels.list.iter().map(|(pattern, _)| [b"&", &pattern[..]].concat());
        if self.channels.all { vec![b"&*".to_vec()] } else { patterns.collect() }
    }

    /// The rules that make this user from one without flags, except for its revocations. They do not depend on a server.
    pub(super) fn stored_rules(&self) -> Vec<Vec<u8>> {
        let Credentials { nopass, passwords, startup } = &self.credentials;
        let mut words = self.flags(*nopass);
        words.extend(passwords.iter().map(hash_rule));
        words.extend((*startup != StartupPassword::Unused).then(|| Rule::Startup(*startup).shown()));
        // `~*` would be read back as `allkeys`, which no other pattern may follow.
        let exact = |rule: Vec<u8>| if rule == b"~*" && !self.keys.all { b"%RW~*".to_vec() } else { rule };
        words.extend(self.key_rules().into_iter().map(exact));
        words.extend(self.channel_rules());
        words.extend(self.commands.words());
        words
    }

    /// The rules of `ACL SETUSER` that make a user of another cluster like this one. If this user logs in as in a new
    /// cluster, the other user's passwords stay.
    pub fn restoring_rules(&self) -> Vec<Vec<u8>> {
        let (mut rules, as_new) =
            (self.stored_rules(), Rule::Startup(StartupPassword::AcceptedOrNoPass).shown());
        let keeps_passwords = rules.contains(&as_new);
        rules.retain(|rule| *rule != as_new);
        let mut resets = if keeps_passwords { Vec::new() } else { vec![Rule::ResetPasswords] };
        resets.extend([Rule::AllKeys(false), Rule::AllChannels(false), Rule::AllCommands(false)]);
        resets.extend([Rule::ReadLevel(None), Rule::WriteLevel(None)]);
        resets.into_iter().map(|rule| rule.shown()).chain(rules).collect()
    }

    /// The user's line in `ACL LIST`.
    pub fn line(&self, startup: Option<&PasswordHash>) -> Vec<u8> {
        let mut words = vec![b"user".to_vec(), self.name.to_vec()];
        words.extend(self.flags(self.is_nopass(startup)));
        words.extend(self.credentials.hashes(startup).map(|hash| hash_rule(&hash)));
        words.extend(self.rights());
        words.join(&b' ')
    }

    /// The rules about keys, channels and commands.
    pub fn rights(&self) -> Vec<Vec<u8>> {
        let mut words = self.key_rules();
        words.extend((!self.channels.all).then(|| Rule::AllChannels(false).shown()));
        words.extend(self.channel_rules());
        words.extend(self.commands.words());
        words
    }

    /// The user's line without passwords, which a script takes along to the server that runs the script.
    pub fn rights_line(&self) -> Vec<u8> {
        let without_secrets = User { credentials: Credentials::default(), ..self.clone() };
        [vec![b"user".to_vec(), self.name.to_vec()], without_secrets.stored_rules()].concat().join(&b' ')
    }

    /// Reads a line of `ACL LIST`.
    pub fn from_line(line: &[u8]) -> Option<User> {
        let mut words = line.strip_prefix(b"user ")?.split(|byte| *byte == b' ');
        let mut user = User::without_flags(words.next()?);
        for word in words {
            match Rule::parse_stored(word).ok()? {
                Rule::Keys(..) if user.keys.all => {}
                rule => user.apply(&rule).ok()?,
            }
        }
        Some(user)
    }

    /// Writes the reply to `ACL GETUSER`.
    pub fn describe(&self, startup: Option<&PasswordHash>, writer: &mut ReplyWriter<'_>) {
        let flags = self.flags(self.is_nopass(startup));
        writer.map(6);
        writer.bulk(b"flags");
        writer.set(flags.len());
        flags.iter().for_each(|flag| writer.bulk(flag));
        writer.bulk(b"passwords");
        writer.array(self.credentials.hashes(startup).count());
        self.credentials.hashes(startup).for_each(|hash| writer.bulk(hash.to_hex().as_bytes()));
        let rules = [
            ("commands", self.commands.words()),
            ("keys", self.key_rules()),
            ("channels", self.channel_rules()),
        ];
        for (name, words) in rules {
            writer.bulk(name.as_bytes());
            writer.bulk(&words.join(&b' '));
        }
        writer.bulk(b"selectors");
        writer.array(0);
    }
}

fn hash_rule(hash: &PasswordHash) -> Vec<u8> {
    format!("#{}", hash.to_hex()).into_bytes()
}
