//! Translates the rules of one user. A rule is dropped only if the user has no more rights without it.

use clockwise_commands::{COMMANDS, Category, CommandSpec, find};
use clockwise_policy::{Rules, User, Users};

/// Commands that the author of rules for Redis 7 could not forbid, and the commands that do the same there.
const EQUIVALENTS: [(&[&str], &[&str]); 10] = [
    (&["cw.get"], &["get"]),
    (&["cw.read", "cw.dump", "cw.fetch", "cw.explain", "cw.snapshot"], &["get", "dump"]),
    (&["cw.set"], &["set"]),
    // A condition that fails answers the value.
    (&["cw.del", "delifeq"], &["del", "get"]),
    (&["hgetdel"], &["hdel", "hget"]),
    (&["cw.load"], &["restore"]),
    (&["cw.put"], &["set", "restore"]),
    (&["cw.list", "cw.keys"], &["scan"]),
    (&["cw.status", "cw.identify"], &["info", "client|list"]),
    // These give no right of their own.
    (&["cw.once", "cw.token", "cw.session", "cw.prove"], &[]),
];

/// A user of a Redis, in the terms of Clockwise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RedisUser {
    /// The name.
    pub name: String,
    /// All rules, with hashes for passwords. `None`: the user cannot be imported.
    pub rules: Option<Vec<String>>,
    /// What is lost, and why.
    pub left_out: Vec<String>,
    /// What else the administrator should know.
    pub notes: Vec<String>,
}

/// The command or `command|subcommand` of Clockwise with this name.
pub(crate) fn command_named(name: &str) -> Option<&'static CommandSpec> {
    let (parent, word) = name.split_once('|').unwrap_or((name, "help"));
    let spec = find(parent.as_bytes())?;
    if word == "help" || spec.subcommands.is_empty() { Some(spec) } else { spec.subcommand(word.as_bytes()) }
}

fn may_run(user: &User, name: &str) -> bool {
    command_named(name).is_some_and(|spec| user.check_command(spec).is_ok())
}

/// The cause in an error of `ACL SETUSER`. The rule that it quotes may be the second word of a password.
fn cause(reply: String) -> String {
    reply.rsplit("': ").next().unwrap_or_default().trim_start_matches("ERR ").to_owned()
}

fn apply(rules: &[String]) -> Result<User, String> {
    let mut users = Users::default();
    Rules::parse(rules, None).and_then(|rules| users.set(b"new", &rules)).map_err(cause)?;
    Ok(User::clone(users.get(b"new").expect("it was set")))
}

impl RedisUser {
    /// `has_all_channels`: the Redis gives every new user all channels.
    pub(super) fn translate(
        name: String,
        words: &[String],
        has_all_channels: bool,
    ) -> Result<RedisUser, String> {
        Users::check_name(name.as_bytes()).map_err(cause)?;
        let mut user = RedisUser { name, rules: None, left_out: Vec::new(), notes: Vec::new() };
        let Some(mut rules) = user.known_rules(words)? else { return Ok(user) };
        if !rules.iter().any(|rule| rule.starts_with('&') || rule.to_lowercase().ends_with("channels")) {
            if has_all_channels {
                rules.push("allchannels".to_owned());
            } else if apply(&rules).is_ok_and(|it| may_run(&it, "publish") || may_run(&it, "subscribe")) {
                user.notes.push("it has no channels, as in Redis 7; Redis 6 gave it all".to_owned());
            }
        }
        let literal = apply(&rules)?;
        if literal.accepts_certificate() {
            rules.push("off".to_owned());
            user.notes.push("it is off: without a password, a client certificate would log it in".to_owned());
        } else if literal.is_enabled() && literal.is_nopass(None) {
            user.notes.push("it logs in with any password".to_owned());
        }
        let denials = denials(&literal, &rules);
        if !denials.is_empty() {
            user.notes
                .push(format!("added {}, because these commands would bypass its rules", denials.join(" ")));
        }
        let line = apply(&[rules, denials].concat())?.line(None);
        user.rules = Some(String::from_utf8_lossy(&line).split(' ').skip(2).map(str::to_owned).collect());
        Ok(user)
    }

    /// Whether this is `default` as a new Redis has it. There is nothing to import then.
    pub fn is_open_default(&self) -> bool {
        if self.name != "default" {
            return false;
        }
        let user = self.rules.as_deref().and_then(|rules| apply(rules).ok());
        user.is_some_and(|user| user.is_enabled() && user.is_nopass(None) && user.has_all_rules())
    }

    /// The rules that Clockwise takes. `None`: one of the others limits the user.
    fn known_rules(&mut self, words: &[String]) -> Result<Option<Vec<String>>, String> {
        let (mut rules, mut lacking, mut has_all_databases) = (Vec::new(), Vec::new(), true);
        let mut words = (1..).zip(words);
        while let Some((number, word)) = words.next() {
            let lower = word.to_lowercase();
            let is_name =
                |name: &&str| name.bytes().all(|it| it.is_ascii_alphanumeric() || b"@._-|".contains(&it));
            let target = lower.strip_prefix(['+', '-']).filter(is_name);
            match (Rules::parse(&[word], None), target) {
                _ if word.starts_with('(') => {
                    let mut selector = word.clone();
                    while !selector.ends_with(')') {
                        selector.extend([" ", words.next().ok_or("a selector lacks its `)`")?.1]);
                    }
                    self.left_out
                        .push(format!("the selector {selector}, because Clockwise has no selectors"));
                }
                _ if lower == "alldbs" => has_all_databases = true,
                _ if lower == "resetdbs" || lower.starts_with("db=") => has_all_databases = false,
                (Ok(_), _) => {
                    rules.push(word.clone());
                    lacking.extend(
                        target.filter(|name| word.starts_with('+') && !exists(name)).map(|_| &word[..]),
                    );
                }
                (Err(_), Some(_)) if word.starts_with('+') => {
                    self.left_out.push(format!("the rule {word}, because Clockwise does not know the name"));
                }
                // A command of a module. Any other unknown name may be a typing error, which would leave a command allowed.
                (Err(_), Some(name)) if name.contains('.') && !name.starts_with("cw.") => lacking.push(word),
                (Err(why), Some(_)) => return Err(format!("the rule {word}: {}", cause(why))),
                (Err(why), None) => {
                    return Err(format!("rule {number} of the user {}: {}", self.name, cause(why)));
                }
            }
        }
        if !lacking.is_empty() {
            self.notes.push(format!("Clockwise lacks the commands of {}", lacking.join(" ")));
        }
        if !has_all_databases {
            self.left_out =
                vec!["the whole user, because it is limited to databases: give it a namespace".to_owned()];
        }
        Ok(has_all_databases.then_some(rules))
    }
}

fn exists(target: &str) -> bool {
    match target.strip_prefix('@') {
        Some(category) => category == "all" || Category::find(category.as_bytes()).is_some(),
        None => command_named(target).is_some(),
    }
}

/// Rules against the commands that a category has given to the user although their equivalents are forbidden.
fn denials(user: &User, rules: &[String]) -> Vec<String> {
    let is_excess = |spec: &CommandSpec| {
        let needed: &[&str] = match EQUIVALENTS.iter().find(|(names, _)| names.contains(&spec.name)) {
            Some((_, needed)) => needed,
            // The others administer the cluster. Whoever may change users can take that right anyway.
            None if spec.name.starts_with("cw.") => &["acl|setuser"],
            None => return false,
        };
        let mut allowed = rules.iter().filter_map(|rule| rule.strip_prefix('+')?.split('|').next());
        (may_run(user, spec.name) || spec.subcommands.iter().any(|sub| may_run(user, sub.name)))
            && !needed.iter().all(|name| may_run(user, name))
            && !allowed.any(|name| name.eq_ignore_ascii_case(spec.name))
    };
    COMMANDS.iter().filter(|spec| is_excess(spec)).map(|spec| format!("-{}", spec.name)).collect()
}
