//! Finds the users in a text, and splits their lines into words. Errors never quote a line, which may have a password.

use super::rules::RedisUser;
use clockwise_policy::Rules;
use std::collections::BTreeMap;

/// A text with one of these settings is a `redis.conf`, in which other lines than users are no error.
const SETTINGS: &str = "acl-pubsub-default aclfile appendonly bind cluster-enabled daemonize databases dir include loadmodule logfile \
    loglevel maxmemory maxmemory-policy port protected-mode rename-command requirepass save timeout tls-port";

/// The users in a text.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct AclFile {
    /// Each user with the number of its line.
    pub users: Vec<(usize, RedisUser)>,
    /// Settings about rights that are not imported, each with the number of its line.
    pub left_out: Vec<(usize, &'static str)>,
    /// The number of other settings.
    pub settings: u64,
}

impl AclFile {
    /// The error names the first wrong line.
    pub fn parse(text: &str) -> Result<AclFile, String> {
        let text = text.replace("\r\r\n", "\n").replace("\r\n", "\n");
        let is_prompt = |line: &str| {
            !line.contains(" >")
                && line.split(' ').next().is_some_and(|word| word.contains(':') && word.ends_with('>'))
        };
        let lines = (1..).zip(text.split(['\n', '\r']).map(str::trim_ascii));
        let lines: Vec<(usize, &str)> = lines
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#') && !is_prompt(line))
            .collect();
        let mut names = lines.iter().filter_map(|(_, line)| line.split_whitespace().next());
        let is_config = names.any(|name| SETTINGS.split(' ').any(|it| it.eq_ignore_ascii_case(name)));
        let (mut file, mut users, mut password, mut channels) = (AclFile::default(), Vec::new(), None, None);
        let has_acl_file = lines.iter().any(|(_, line)| line.to_lowercase().starts_with("aclfile"));
        for (number, line) in lines {
            let words = split_line(line, is_config).map_err(|why| format!("line {number}: {why}"))?;
            let Some((first, rest)) = words.split_first() else { continue };
            match (&first.to_lowercase()[..], rest) {
                ("user", [name, rules @ ..]) => users.push((number, name.clone(), rules.to_vec())),
                ("requirepass", _) if has_acl_file => {
                    file.left_out.push((number, "the aclfile takes its place"))
                }
                ("requirepass", [word]) => {
                    password = (!word.is_empty()).then(|| (number, format!(">{word}")))
                }
                ("acl-pubsub-default", [rule]) => {
                    channels = rule.eq_ignore_ascii_case("allchannels").then(|| rule.clone())
                }
                ("aclfile" | "include", _) => {
                    file.left_out.push((number, "it names another file: import that one too"))
                }
                ("rename-command", _) => {
                    file.left_out
                        .push((number, "commands cannot be renamed: forbid the command for each user"));
                }
                (name, [_, ..]) if is_config && is_setting(name) => file.settings += 1,
                _ => {
                    return Err(format!(
                        "line {number}: expected `user NAME RULE ...`, with each user on one line"
                    ));
                }
            }
        }
        if let Some((number, password)) = password
            && users.iter().all(|(_, name, _)| name != "default")
        {
            users.push((
                number,
                "default".to_owned(),
                ["on", &password, "~*", "&*", "+@all"].map(str::to_owned).into(),
            ));
        }
        let mut seen = BTreeMap::new();
        for (number, name, rules) in users {
            if let Some(first) = seen.insert(name.clone(), number) {
                return Err(format!("line {number}: the user {name} is in line {first} already"));
            }
            let user = RedisUser::translate(name, &rules, channels.is_some());
            file.users.push((number, user.map_err(|why| format!("line {number}: {why}"))?));
        }
        Ok(file)
    }
}

/// The rest of a wrapped user is no setting: it may take rights away.
fn is_setting(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic()) && Rules::parse(&[name], None).is_err()
}

fn split_line(line: &str, is_config: bool) -> Result<Vec<String>, &'static str> {
    if line.contains(|c: char| c.is_whitespace() && !c.is_ascii()) {
        return Err("it has a non-breaking or other special space: use plain spaces");
    }
    // At a terminal, redis-cli prints `1) "user …"`.
    let line = line.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix(") ").unwrap_or(line);
    match &split_words(line, is_config)?[..] {
        [quoted] => split_words(quoted, false),
        words => Ok(words.to_vec()),
    }
}

/// In an ACL file, a quote inside a word is part of the password or pattern.
fn split_words(line: &str, quotes_inside: bool) -> Result<Vec<String>, &'static str> {
    let (mut words, mut rest) = (Vec::new(), line.as_bytes().trim_ascii());
    while !rest.is_empty() {
        let (mut word, mut quote) = (Vec::new(), None);
        while let [byte, after @ ..] = rest {
            rest = after;
            match (quote, *byte) {
                (None, b' ' | b'\t') => break,
                (None, b'"' | b'\'') if quotes_inside || word.is_empty() => quote = Some(*byte),
                (Some(open), byte) if open == byte => quote = None,
                (Some(open), b'\\') if open == b'"' || rest.starts_with(b"'") => {
                    word.push(unescape(&mut rest))
                }
                (_, byte) => word.push(byte),
            }
        }
        if quote.is_some() {
            return Err("a quote is not closed");
        }
        words.push(
            String::from_utf8(word).map_err(|_| "a word is not UTF-8: create this user with ACL SETUSER")?,
        );
        rest = rest.trim_ascii_start();
    }
    Ok(words)
}

/// Takes what follows a backslash.
fn unescape(rest: &mut &[u8]) -> u8 {
    let digit = |at: usize| char::from(*rest.get(at)?).to_digit(16);
    let (byte, length) = match (rest.first(), digit(1).zip(digit(2))) {
        (Some(b'x'), Some((high, low))) => ((high * 16 + low) as u8, 3),
        (Some(byte), _) => {
            (b"nrtba".iter().position(|it| it == byte).map_or(*byte, |at| b"\n\r\t\x08\x07"[at]), 1)
        }
        (None, _) => (b'\\', 0),
    };
    *rest = &rest[length..];
    byte
}
