//! `man-pages`: writes a man page for the program and one for each command, from the definition of the command line. Packages are
//! built with it, so their pages are those of their program.

use crate::out::CommandResult;
use clap::{Args, Command};
use clap_mangen::{
    Man,
    roff::{Roff, line_break, roman},
};
use std::{fs, io, path::PathBuf, process::ExitCode};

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
    pub fn run(self, program: Command) -> CommandResult {
        let mut program = program.disable_help_subcommand(true);
        program.build();
        fs::create_dir_all(&self.folder)
            .and_then(|()| self.write(&program, &[("FILES", FILES), ("EXIT STATUS", EXIT_STATUS)]))
            .map_err(|error| format!("{}: {error}", self.folder.display()))?;
        Ok(ExitCode::SUCCESS)
    }

    /// Writes the page of a command, which ends with `sections`, and the pages of its subcommands.
    fn write(&self, command: &Command, sections: &[(&str, &str)]) -> io::Result<()> {
        let name = command.get_display_name().unwrap_or(command.get_name());
        // By itself clap_mangen lists every flag in the synopsis, and joins the lines of the examples.
        let usage = command.clone().render_usage().to_string().replace("Usage:", "");
        let notes = command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string);
        let man = Man::new(command.clone().override_usage(usage).after_help(None).after_long_help(None))
            .title(name.to_uppercase())
            .date(&self.date)
            .source(concat!("Clockwise ", env!("CARGO_PKG_VERSION")));
        let mut page = Vec::new();
        man.render(&mut page)?;
        let notes = notes.as_deref().map(|text| ("NOTES", text));
        Roff::from_iter(notes.iter().chain(sections).map(|(heading, text)| section(heading, text)))
            .to_writer(&mut page)?;
        fs::write(self.folder.join(man.get_filename()), polished(&String::from_utf8_lossy(&page)))?;

        let mut subcommands = command.get_subcommands().filter(|command| !command.is_hide_set());
        subcommands.try_for_each(|command| self.write(command, &[("SEE ALSO", &format!("`{name}`(1)"))]))
    }
}

/// A section that keeps the paragraphs and line breaks of its text.
fn section(heading: &str, text: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", [heading]);
    for (at, paragraph) in text.split("\n\n").enumerate() {
        if at > 0 {
            roff.control("PP", []);
        }
        roff.text(Vec::from_iter(
            paragraph.lines().flat_map(|line| [line_break(), roman(line.trim())]).skip(1),
        ));
    }
    roff
}

/// Makes text in backticks bold, keeps flags from being hyphenated, and removes the double breaks that mandoc warns of.
fn polished(page: &str) -> String {
    let page = page.replace(".br\n\n.br\n", ".br\n").replacen(".SH NAME", ".nh\n.ad l\n.SH NAME", 1);
    let fonts = ["\\fR", "\\fB"].into_iter().cycle();
    fonts.zip(page.split('`')).flat_map(|(font, text)| [font, text]).skip(1).collect()
}
