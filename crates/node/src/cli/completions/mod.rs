//! `completions`: prints the script with which a shell completes the command line. The script calls the hidden command `complete`,
//! which takes the candidates from the definition of the command line.

use crate::out::{self, CommandResult};
use clap::{Arg, Args, Command, ValueEnum, ValueHint, builder::StyledStr};
use std::{
    io::{self, Read},
    process::ExitCode,
};

/// Longest command line that is completed, in bytes.
const LINE_BYTES: u64 = 1 << 20;
/// The answer that tells the shell to complete the name of a file.
const FILES: &str = ":files";

/// Flags of `completions`.
#[derive(Args)]
#[command(after_help = "Example, in ~/.bashrc: source <(clockwise completions bash)")]
pub struct Completions {
    /// The shell
    shell: Shell,
}

#[derive(Clone, Copy, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

impl Completions {
    /// Prints the script.
    pub fn run(self) -> CommandResult {
        out::print(match self.shell {
            Shell::Bash => include_str!("clockwise.bash"),
            Shell::Zsh => include_str!("clockwise.zsh"),
            Shell::Fish => include_str!("clockwise.fish"),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Reads the words after the program's name, each ended by a zero byte, and prints the candidates for the last one. The words come
/// through standard input because they may hold a password.
pub fn complete(mut program: Command) -> CommandResult {
    let mut input = Vec::new();
    io::stdin().take(LINE_BYTES).read_to_end(&mut input)?;
    let input = String::from_utf8_lossy(&input);
    let mut words: Vec<&str> = input.split_terminator('\0').collect();
    let current = words.pop().unwrap_or_default();
    program.build();
    candidates(&program, &words, current).iter().try_for_each(out::line)?;
    Ok(ExitCode::SUCCESS)
}

/// Each candidate for `current` with a tab and its description, or only [`FILES`].
fn candidates(program: &Command, before: &[&str], current: &str) -> Vec<String> {
    let (mut command, mut awaited, mut positionals) = (program, None, 0);
    for word in before {
        if awaited.take().is_some() {
            continue;
        }
        if word.starts_with('-') {
            awaited = flag(command, word)
                .filter(|it| it.get_action().takes_values() && !it.is_require_equals_set());
        } else if let Some(subcommand) = command.find_subcommand(word) {
            (command, positionals) = (subcommand, 0);
        } else {
            positionals += 1;
        }
    }
    let joined =
        current.split_once('=').and_then(|(name, _)| Some((flag(command, name)?, format!("{name}="))));
    let positional = command.get_positionals().nth(positionals);
    let mut lines = if let Some((flag, prefix)) = awaited.map(|flag| (flag, String::new())).or(joined) {
        values(flag, &prefix)
    } else if current.starts_with('-') || positional.is_none() && !command.has_subcommands() {
        let shown = command.get_arguments().filter(|flag| !flag.is_hide_set());
        shown.filter_map(|flag| Some(line(&format!("--{}", flag.get_long()?), flag.get_help()))).collect()
    } else if let Some(positional) = positional {
        values(positional, "")
    } else {
        let shown = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
        shown.map(|subcommand| line(subcommand.get_name(), subcommand.get_about())).collect()
    };
    lines.retain(|line| line == FILES || line.starts_with(current));
    lines
}

fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.strip_prefix("--")?;
    command.get_arguments().find(|flag| flag.get_long() == Some(name))
}

fn values(argument: &Arg, prefix: &str) -> Vec<String> {
    let names = argument.get_value_names().unwrap_or_default();
    let is_path = names.iter().any(|name| ["FILE", "DIR", "LOCATION"].contains(&name.as_str()));
    if is_path || argument.get_value_hint() == ValueHint::AnyPath {
        return vec![FILES.to_owned()];
    }
    let shown = argument.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
    shown.map(|value| line(&format!("{prefix}{}", value.get_name()), value.get_help())).collect()
}

/// The description is the first sentence of the help, without the default.
fn line(candidate: &str, help: Option<&StyledStr>) -> String {
    let help = help.map(ToString::to_string).unwrap_or_default();
    let end = [". ", " [", "\n"].iter().filter_map(|end| help.find(end)).min().unwrap_or(help.len());
    format!("{candidate}\t{}", &help[..end])
}

#[cfg(test)]
mod tests {
    use super::candidates;
    use crate::cli::Cli;
    use clap::CommandFactory;

    #[test]
    fn commands_flags_values_and_files_are_completed() {
        let mut program = Cli::command();
        program.build();
        for (typed, expected) in [
            ("sta", "start status"),
            ("de", "del dev"),
            ("secret ", "help new"),
            ("secret new ", ":files"),
            ("start --log-f", "--log-format"),
            ("start --stop-on", ""),
            ("start --log-format ", "json text"),
            ("start --log-format=j", "--log-format=json"),
            ("start --insecure --dura", "--durability"),
            ("start --data ", ":files"),
            ("start --data=a", ":files"),
            ("start --port ", ""),
            ("wait --server status --for q", "quorum"),
            ("completions ", "bash fish zsh"),
            ("no such --", "--help --version"),
        ] {
            let mut words: Vec<&str> = typed.split(' ').collect();
            let current = words.pop().expect("a last word");
            let lines = candidates(&program, &words, current);
            let mut found: Vec<&str> = lines.iter().filter_map(|line| line.split('\t').next()).collect();
            found.sort_unstable();
            assert_eq!(found.join(" "), expected, "{typed}");
        }
    }
}
