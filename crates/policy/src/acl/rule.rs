//! The syntax of rules. Parsing hashes the passwords, so no later step sees one.

use super::{
    catalog,
    command_rights::CommandRule,
    credentials::StartupPassword,
    key_rights::KeyAccess,
    limits::{PATTERN_BYTES, RULES},
    password::PasswordHash,
    redis_commands,
};
use bytes::Bytes;
use clockwise_commands::{Category, find};
use clockwise_core::protocol::request::Level;
use clockwise_wire::{error::echo, limits::CREDENTIAL_BYTES, namespace::check_name};
use std::{fmt, sync::Arc};

const SYNTAX: &str = "Syntax error";
const UNKNOWN: &str = "Unknown command or category name in ACL";
const BAD_HASH: &str =
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";
const BAD_LEVEL: &str = "A level is default, or one, quorum, all, local_quorum, each_quorum or a number of replicas, followed by :strict or :sloppy";
const SELECTORS: &str = "Selectors are not supported: create one user for each set of rights";

/// One rule of `ACL SETUSER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    Enabled(bool),
    SanitizePayload(bool),
    AddPassword(PasswordHash),
    RemovePassword {
        hash: PasswordHash,
        is_startup: bool,
    },
    NoPass,
    ResetPasswords,
    Startup(StartupPassword),
    AllKeys(bool),
    Keys(Bytes, KeyAccess),
    AllChannels(bool),
    Channels(Bytes),
    AllCommands(bool),
    Command(CommandRule),
    Namespace(Arc<str>),
    /// `None` leaves the level to the server.
    ReadLevel(Option<Level>),
    WriteLevel(Option<Level>),
    /// Ends the logins that the user does not accept any more.
    Revoke,
    /// How often [`Rule::Revoke`] was applied. Clients cannot send it.
    Revocations(u64),
    Reset,
    /// An empty rule, or `clearselectors`.
    Nothing,
}

/// The rules that are one fixed word. The first word of a rule is the one that is shown.
const KEYWORDS: [(&str, Rule); 21] = [
    ("on", Rule::Enabled(true)),
    ("off", Rule::Enabled(false)),
    ("sanitize-payload", Rule::SanitizePayload(true)),
    ("skip-sanitize-payload", Rule::SanitizePayload(false)),
    ("nopass", Rule::NoPass),
    ("resetpass", Rule::ResetPasswords),
    ("startup-password", Rule::Startup(StartupPassword::Accepted)),
    ("~*", Rule::AllKeys(true)),
    ("allkeys", Rule::AllKeys(true)),
    ("resetkeys", Rule::AllKeys(false)),
    ("&*", Rule::AllChannels(true)),
    ("allchannels", Rule::AllChannels(true)),
    ("resetchannels", Rule::AllChannels(false)),
    ("+@all", Rule::AllCommands(true)),
    ("allcommands", Rule::AllCommands(true)),
    ("-@all", Rule::AllCommands(false)),
    ("nocommands", Rule::AllCommands(false)),
    ("revoke", Rule::Revoke),
    ("reset", Rule::Reset),
    ("clearselectors", Rule::Nothing),
    ("", Rule::Nothing),
];

/// Begins the rule that puts a new user into a namespace.
const NAMESPACE: &[u8] = b"namespace=";

/// Begin the rules that give a user levels of its own.
const READ_LEVEL: &[u8] = b"read-level=";
const WRITE_LEVEL: &[u8] = b"write-level=";
/// Takes such a level away.
const NO_LEVEL: &str = "default";

/// The stored form of [`StartupPassword::AcceptedOrNoPass`]. Clients cannot send it.
const STARTUP_OR_NOPASS: &str = "startup-password-or-nopass";

/// Begins the stored form of [`Rule::Revocations`].
const REVOCATIONS: &[u8] = b"revocations=";

impl Rule {
    /// Parses a stored rule. Names of commands and lengths are not checked, because a later version may have written it.
    pub(super) fn parse_stored(word: &[u8]) -> Result<Rule, &'static str> {
        if word == STARTUP_OR_NOPASS.as_bytes() {
            return Ok(Rule::Startup(StartupPassword::AcceptedOrNoPass));
        }
        if let Some(count) = word.strip_prefix(REVOCATIONS) {
            return str::from_utf8(count)
                .ok()
                .and_then(|it| it.parse().ok())
                .map(Rule::Revocations)
                .ok_or(SYNTAX);
        }
        Rule::parse(word)
    }

    fn parse(word: &[u8]) -> Result<Rule, &'static str> {
        if let Some((_, rule)) = KEYWORDS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()))
        {
            return Ok(rule.clone());
        }
        if let Some(name) = word.strip_prefix(NAMESPACE) {
            let name = str::from_utf8(name).ok().filter(|name| check_name(name).is_ok());
            return name.map(|name| Rule::Namespace(name.into())).ok_or("Invalid name of a namespace");
        }
        if let Some(text) = word.strip_prefix(READ_LEVEL) {
            return parse_level(text).map(Rule::ReadLevel);
        }
        if let Some(text) = word.strip_prefix(WRITE_LEVEL) {
            return parse_level(text).map(Rule::WriteLevel);
        }
        let remove = |hash| Rule::RemovePassword { hash, is_startup: false };
        match word {
            [b'>', password @ ..] => Ok(Rule::AddPassword(PasswordHash::of(password))),
            [b'<', password @ ..] => Ok(remove(PasswordHash::of(password))),
            [b'#', hex @ ..] => PasswordHash::from_hex(hex).map(Rule::AddPassword).ok_or(BAD_HASH),
            [b'!', hex @ ..] => PasswordHash::from_hex(hex).map(remove).ok_or(BAD_HASH),
            [b'~', pattern @ ..] => Ok(Rule::Keys(parse_pattern(pattern)?, KeyAccess::ReadWrite)),
            [b'%', rest @ ..] => parse_key_permission(rest),
            [b'&', pattern @ ..] => parse_pattern(pattern).map(Rule::Channels),
            [sign @ (b'+' | b'-'), target @ ..] => {
                Ok(Rule::Command(CommandRule { allows: *sign == b'+', target: target.to_ascii_lowercase() }))
            }
            [b'(', ..] => Err(SELECTORS),
            _ => Err(SYNTAX),
        }
    }

    /// Parses a rule of a client.
    fn parse_new(word: &[u8]) -> Result<Rule, String> {
        let rule = Rule::parse(word)?;
        let (what, bytes, limit) = match &rule {
            Rule::AddPassword(_) if word.starts_with(b">") => ("password", word.len() - 1, CREDENTIAL_BYTES),
            Rule::Keys(pattern, _) | Rule::Channels(pattern) => ("pattern", pattern.len(), PATTERN_BYTES),
            Rule::Command(command) => {
                check_target(command)?;
                ("rule", word.len(), PATTERN_BYTES)
            }
            _ => return Ok(rule),
        };
        if bytes > limit { Err(format!("A {what} may have at most {limit} bytes")) } else { Ok(rule) }
    }

    /// The rule as a word, without its password or hash.
    pub(super) fn shown(&self) -> Vec<u8> {
        match self {
            Rule::AddPassword(_) => b">(redacted)".to_vec(),
            Rule::RemovePassword { .. } => b"<(redacted)".to_vec(),
            Rule::Startup(StartupPassword::AcceptedOrNoPass) => STARTUP_OR_NOPASS.into(),
            Rule::Keys(pattern, access) => [access.prefix(), pattern].concat(),
            Rule::Channels(pattern) => [b"&", &pattern[..]].concat(),
            Rule::Command(rule) => rule.text(),
            Rule::Namespace(name) => [NAMESPACE, name.as_bytes()].concat(),
            Rule::Revocations(count) => [REVOCATIONS, count.to_string().as_bytes()].concat(),
            Rule::ReadLevel(level) => level_rule(READ_LEVEL, *level),
            Rule::WriteLevel(level) => level_rule(WRITE_LEVEL, *level),
            _ => KEYWORDS.iter().find(|(_, rule)| rule == self).map_or("", |(name, _)| name).into(),
        }
    }
}

/// Whether the text could not stand as one word in a line of `ACL LIST`.
pub(super) fn has_space(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, 0 | b' ' | b'\t'..=b'\r'))
}

fn parse_level(text: &[u8]) -> Result<Option<Level>, &'static str> {
    match str::from_utf8(text) {
        Ok(text) if text.eq_ignore_ascii_case(NO_LEVEL) => Ok(None),
        text => text.ok().and_then(|text| text.parse().ok()).map(Some).ok_or(BAD_LEVEL),
    }
}

fn level_rule(prefix: &[u8], level: Option<Level>) -> Vec<u8> {
    [prefix, level.map_or(NO_LEVEL.to_owned(), |level| level.to_string()).as_bytes()].concat()
}

fn parse_pattern(pattern: &[u8]) -> Result<Bytes, &'static str> {
    if has_space(pattern) { Err(SYNTAX) } else { Ok(Bytes::copy_from_slice(pattern)) }
}

/// Parses what follows `%`: `R~pattern`, `W~pattern` or `RW~pattern`.
fn parse_key_permission(text: &[u8]) -> Result<Rule, &'static str> {
    let tilde = text.iter().position(|byte| *byte == b'~').ok_or(SYNTAX)?;
    let letters = text[..tilde].to_ascii_uppercase();
    if letters.is_empty() || letters.iter().any(|letter| !b"RW".contains(letter)) {
        return Err(SYNTAX);
    }
    let access = KeyAccess::new(letters.contains(&b'R'), letters.contains(&b'W'));
    Ok(Rule::Keys(parse_pattern(&text[tilde + 1..])?, access))
}

/// Refuses a name that neither Clockwise nor Redis knows.
fn check_target(rule: &CommandRule) -> Result<(), &'static str> {
    let is_command = |name: &[u8]| catalog::number(name).is_some() || redis_commands::has(name);
    let target = &rule.target[..];
    if target.strip_prefix(b"@").and_then(Category::find).is_some() || is_command(target) {
        return Ok(());
    }
    if !rule.allows {
        return Err(UNKNOWN);
    }
    // What is left is `+command|first-argument`.
    let bar = target.iter().rposition(|byte| *byte == b'|').ok_or(UNKNOWN)?;
    let (command, argument) = (&target[..bar], &target[bar + 1..]);
    let has_subcommands = find(command).is_some_and(|spec| !spec.subcommands.is_empty())
        || redis_commands::has_subcommands(command);
    match () {
        () if !is_command(command) || command.starts_with(b"@") => Err(UNKNOWN),
        () if command.contains(&b'|') => Err("Allowing first-arg of a subcommand is not supported"),
        () if argument.is_empty() || has_space(argument) => Err(SYNTAX),
        () if has_subcommands => Err(UNKNOWN),
        () => Ok(()),
    }
}

/// The error of Redis for a rule that cannot be applied.
pub(super) fn rule_error(quoted: &str, why: &str) -> String {
    format!("ERR Error in ACL SETUSER modifier '{quoted}': {why}")
}

/// A client's rule as an error may quote it.
fn quote(word: &[u8]) -> String {
    match word {
        [sign @ (b'>' | b'<' | b'#' | b'!'), ..] => format!("{}(redacted)", char::from(*sign)),
        // Several rules may have been quoted as one argument, with a password among them.
        _ if has_space(word) => {
            format!("{} ...", echo(word.split(|byte| has_space(&[*byte])).next().unwrap_or_default()))
        }
        _ => echo(word),
    }
}

/// The rules of one `ACL SETUSER`. They hold no password, and neither `Display` nor `Debug` shows a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Each rule with its quotation.
    pub(super) list: Vec<(Rule, String)>,
    /// The start-up password of the server that got the rules.
    pub(super) startup: Option<PasswordHash>,
}

impl Rules {
    /// Parses the rules of a client. `startup` is the start-up password of the client's server, so that `<password` can
    /// remove that password from `default`.
    ///
    /// # Errors
    /// The reply to the client, for the first rule that is wrong whatever the user.
    pub fn parse<W: AsRef<[u8]>>(words: &[W], startup: Option<&PasswordHash>) -> Result<Rules, String> {
        if words.len() > RULES {
            return Err(format!("ERR ACL SETUSER takes at most {RULES} rules"));
        }
        let parse = |word: &[u8]| match Rule::parse_new(word) {
            Ok(Rule::RemovePassword { hash, .. }) => {
                Ok((Rule::RemovePassword { hash, is_startup: startup == Some(&hash) }, quote(word)))
            }
            Ok(rule) => Ok((rule, quote(word))),
            Err(why) => Err(rule_error(&quote(word), &why)),
        };
        let list = words.iter().map(|word| parse(word.as_ref())).collect::<Result<_, _>>()?;
        Ok(Rules { list, startup: startup.copied() })
    }

    /// Refuses a level that no request could reach in a cluster with so many replicas.
    ///
    /// # Errors
    /// The reply to the client.
    pub fn check_levels(&self, replicas: usize) -> Result<(), String> {
        self.list.iter().try_for_each(|(rule, quoted)| match rule {
            Rule::ReadLevel(Some(level)) | Rule::WriteLevel(Some(level))
                if level.need.of(replicas) > replicas =>
            {
                Err(rule_error(quoted, &format!("That is more than the {replicas} replicas that keys have")))
            }
            _ => Ok(()),
        })
    }
}

impl fmt::Display for Rules {
    /// The rules in one line, for logs and the list of changes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> = self.list.iter().map(|(rule, _)| echo(&rule.shown())).collect();
        f.write_str(&words.join(" "))
    }
}
