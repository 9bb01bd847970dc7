//! The commands that a user may run: the rules in their order, and the bit set that follows from them.
//!
//! The rules are what is stored. So `+@read` covers the commands of later versions, and a rule about a command that this
//! version lacks stays in place without effect.

use super::catalog::{self, CommandSet, Entry};
use clockwise_commands::Category;

/// `+target` or `-target`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommandRule {
    pub(super) allows: bool,
    /// In lower case: `@category`, `command`, `command|subcommand` or `command|first-argument`.
    pub(super) target: Vec<u8>,
}

impl CommandRule {
    pub(super) fn text(&self) -> Vec<u8> {
        [if self.allows { b"+" } else { b"-" }, &self.target[..]].concat()
    }
}

/// Whether `name` is `target`, or one of its subcommands or first arguments.
fn is_within(name: &[u8], target: &[u8]) -> bool {
    name.strip_prefix(target).is_some_and(|rest| matches!(rest.first(), None | Some(b'|')))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CommandRights {
    /// The rules begin with `+@all`, not with `-@all`.
    begins_with_all: bool,
    rules: Vec<CommandRule>,
    allowed: CommandSet,
    /// Commands outside `allowed`, each with a first argument with which it may run.
    first_arguments: Vec<(usize, Vec<u8>)>,
}

impl CommandRights {
    /// `+@all` or `-@all`.
    pub(super) fn all(allows: bool) -> CommandRights {
        let mut rights = CommandRights { begins_with_all: allows, ..CommandRights::default() };
        rights.set_where(allows, |_| true);
        rights
    }

    /// Appends a rule, and drops the earlier rules that it overrides entirely.
    pub(super) fn apply(&mut self, rule: &CommandRule) {
        let CommandRule { allows, target } = rule;
        self.rules.retain(|earlier| !is_within(&earlier.target, target));
        self.rules.push(rule.clone());
        if let Some(name) = target.strip_prefix(b"@") {
            let category = Category::find(name);
            self.set_where(*allows, |entry| category.is_some_and(|category| entry.is_in(category)));
        } else if catalog::number(target).is_some() {
            self.set_where(*allows, |entry| is_within(entry.name.as_bytes(), target));
        } else if let Some(bar) = target.iter().position(|byte| *byte == b'|')
            && let Some(number) = catalog::number(&target[..bar])
            && *allows
            && !self.allowed.contains(number)
        {
            let argument = (number, target[bar + 1..].to_vec());
            self.first_arguments.retain(|known| *known != argument);
            self.first_arguments.push(argument);
        }
    }

    fn set_where(&mut self, allows: bool, is_meant: impl Fn(&Entry) -> bool) {
        for (number, _) in catalog::entries().iter().enumerate().filter(|(_, entry)| is_meant(entry)) {
            self.allowed.set(number, allows);
            self.first_arguments.retain(|(command, _)| *command != number);
        }
    }

    #[inline]
    pub(super) fn allows(&self, number: usize, first_argument: Option<&[u8]>) -> bool {
        let is_listed = |given: &[u8]| {
            self.first_arguments
                .iter()
                .any(|(command, known)| *command == number && known.eq_ignore_ascii_case(given))
        };
        self.allowed.contains(number) || first_argument.is_some_and(is_listed)
    }

    pub(super) fn allows_all(&self) -> bool {
        self.allowed.is_full()
    }

    pub(super) fn rule_count(&self) -> usize {
        self.rules.len()
    }

    /// The rules, beginning with `+@all` or `-@all`.
    pub(super) fn words(&self) -> Vec<Vec<u8>> {
        let first = if self.begins_with_all { b"+@all" } else { b"-@all" };
        std::iter::once(first.to_vec()).chain(self.rules.iter().map(CommandRule::text)).collect()
    }
}
