//! `man-pages`: writes a man page for the program and one for each command, from the definition of the command line. Packages are
//! built with it, so their pages are those of their program.

use crate::out::CommandResult;
use clap::{Arg, Args, Command, builder::StyledStr};
use std::{fs, path::PathBuf, process::ExitCode};

/// Longest line of a page's source that linters accept, in bytes.
const LINE_BYTES: usize = 78;

const EXIT_STATUS: &str = "0: done. 1: failed. 2: wrong usage. 4: the key has no value. \
    `check`, `status --check`, `wait` and `start --supervised` have codes of their own.";
const FILES: &str = "The Debian package has the settings in /etc/clockwise, the data in /var/lib/clockwise, and the manual in \
    /usr/share/doc/clockwise.";

/// Flags of `man-pages`.
#[derive(Args)]
pub struct ManPages {
    /// Folder for the pages; made if it is not there
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The date that the pages show
    #[arg(long, value_name = "YYYY-MM-DD")]
    date: String,
}

impl ManPages {
    /// Writes the pages.
    pub fn run(self, mut program: Command) -> CommandResult {
        program.build();
        let write = |name: &str, page: Page| {
            let path = self.folder.join(format!("{name}.1"));
            let written = fs::create_dir_all(&self.folder).and_then(|()| fs::write(&path, page.0));
            written.map_err(|error| format!("{}: {error}", path.display()))
        };
        let mut overview = Page::new("clockwise", &program, &self.date);
        overview.request(".SH COMMANDS");
        for command in subcommands(&program) {
            let name = format!("clockwise-{}", command.get_name());
            overview.item(&format!("`{name}`(1)"), &about(command));
            let mut page = Page::new(&name, command, &self.date);
            if command.has_subcommands() {
                page.request(".SH COMMANDS");
                page.subcommands(command);
            }
            page.section("SEE ALSO", "`clockwise`(1)");
            write(&name, page)?;
        }
        overview.section("FILES", FILES);
        overview.section("EXIT STATUS", EXIT_STATUS);
        write("clockwise", overview)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The source of a page, in roff with the macros of man(7).
struct Page(String);

impl Page {
    fn new(name: &str, command: &Command, date: &str) -> Page {
        let (title, version) = (name.to_uppercase(), env!("CARGO_PKG_VERSION"));
        let mut page = Page(format!(".TH {title} 1 {date} \"Clockwise {version}\"\n.nh\n.ad l\n"));
        page.section("NAME", &format!("{name} - {}", text(command.get_about()).replace('`', "")));
        page.section("SYNOPSIS", &usage(command));
        page.section("DESCRIPTION", &description(command));
        let mut headings: Vec<Option<&str>> = Vec::new();
        for heading in arguments(command).map(Arg::get_help_heading) {
            headings.extend((!headings.contains(&heading)).then_some(heading));
        }
        headings.sort_by_key(Option::is_some);
        if !headings.is_empty() {
            page.request(".SH OPTIONS");
        }
        for heading in headings {
            heading.into_iter().for_each(|heading| page.request(&format!(".SS {}", escaped(heading))));
            arguments(command).filter(|it| it.get_help_heading() == heading).for_each(|it| page.argument(it));
        }
        page
    }

    fn subcommands(&mut self, parent: &Command) {
        for command in subcommands(parent) {
            let name = command.get_bin_name().unwrap_or(command.get_name());
            self.request(&format!(".SS {}", escaped(name)));
            self.paragraphs(&format!("{}\n\n{}", usage(command), description(command)), ".PP");
            arguments(command).for_each(|argument| self.argument(argument));
            self.subcommands(command);
        }
    }

    fn argument(&mut self, argument: &Arg) {
        let mut help = text(argument.get_long_help().or(argument.get_help()));
        if argument.get_action().takes_values() {
            let values = argument.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
            for value in values.filter(|_| !argument.is_hide_possible_values_set()) {
                let meaning = value.get_help().map(|help| format!(": {help}")).unwrap_or_default();
                help += &format!("\n`{}`{meaning}", value.get_name());
            }
            for default in
                argument.get_default_values().iter().filter(|_| !argument.is_hide_default_value_set())
            {
                help += &format!("\nDefault: {}", default.display());
            }
        }
        if let Some(variable) = argument.get_env() {
            help += &format!("\nVariable: `{}`", variable.display());
        }
        self.item(&format!("`{argument}`"), &help);
    }

    fn section(&mut self, heading: &str, text: &str) {
        self.request(&format!(".SH {heading}"));
        self.paragraphs(text, ".PP");
    }

    fn item(&mut self, tag: &str, text: &str) {
        self.request(&format!(".TP\n{}", escaped(tag)));
        self.paragraphs(text, ".IP");
    }

    /// An empty line of the text becomes the macro `between`, and a line feed a break.
    fn paragraphs(&mut self, text: &str, between: &str) {
        let mut separator = None;
        for line in text.trim().lines().map(str::trim) {
            if line.is_empty() {
                separator = Some(between);
                continue;
            }
            separator.replace(".br").into_iter().for_each(|request| self.request(request));
            self.wrapped(&escaped(line));
        }
    }

    fn wrapped(&mut self, line: &str) {
        let mut used = 0;
        for word in line.split_whitespace() {
            if used > 0 {
                let fits = used + 1 + word.len() <= LINE_BYTES;
                self.0.push(if fits { ' ' } else { '\n' });
                used = if fits { used + 1 } else { 0 };
            }
            // A line that begins with a dot is a request.
            let guard = if used == 0 && word.starts_with('.') { "\\&" } else { "" };
            self.0.extend([guard, word]);
            used += guard.len() + word.len();
        }
        self.0.push('\n');
    }

    fn request(&mut self, line: &str) {
        self.0.extend([line, "\n"]);
    }
}

/// Text as roff. What stands in backticks becomes bold.
fn escaped(text: &str) -> String {
    let (mut roff, mut is_bold) = (String::new(), false);
    for c in text.chars() {
        match c {
            '`' => {
                is_bold = !is_bold;
                roff += if is_bold { "\\fB" } else { "\\fR" };
            }
            '\\' => roff += "\\e",
            '-' => roff += "\\-",
            '\'' => roff += "\\(aq",
            '~' => roff += "\\(ti",
            ' '..='}' => roff.push(c),
            _ => roff += &format!("\\[u{:04X}]", u32::from(c)),
        }
    }
    roff + if is_bold { "\\fR" } else { "" }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| !argument.is_hide_set() && argument.get_id() != "help")
}

fn text(text: Option<&StyledStr>) -> String {
    text.map(ToString::to_string).unwrap_or_default()
}

fn about(command: &Command) -> String {
    format!("{}.", text(command.get_long_about().or(command.get_about())).trim_end_matches('.'))
}

fn description(command: &Command) -> String {
    format!("{}\n\n{}", about(command), text(command.get_after_long_help().or(command.get_after_help())))
}

fn usage(command: &Command) -> String {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let usage = command.clone().render_usage().to_string();
    usage.trim_start_matches("Usage:").replace(name, &format!("`{name}`"))
}

#[cfg(test)]
mod tests {
    use super::Page;

    #[test]
    fn text_stays_text() {
        let mut page = Page(String::new());
        page.item("`--a <B>`", ".so `x\\y` 'z'\nµ\n\nlast");
        let roff = ".TP\n\\fB\\-\\-a <B>\\fR\n\\&.so \\fBx\\ey\\fR \\(aqz\\(aq\n.br\n\\[u00B5]\n.IP\nlast\n";
        assert_eq!(page.0, roff);
    }
}
