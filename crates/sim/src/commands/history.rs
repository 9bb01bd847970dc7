//! The commands that clients have sent, with their replies.

use crate::apps::Ending;
use clockwise_wire::resp::Reply;
use std::fmt;

/// Stands for the replies that a stopped server has not sent.
pub const CLOSED: &str = "UNKNOWN the connection was closed";
/// Stands for the replies of a transaction whose `EXEC` has answered null.
pub const ABORTED: &str = "ABORTED";

/// A command and its reply. A command of a transaction has its part of the reply to `EXEC`.
#[derive(Clone, Debug)]
pub struct SentCommand {
    /// The name and the arguments.
    pub words: Vec<String>,
    /// The strings and numbers in the reply, or the error.
    pub reply: Result<Vec<String>, String>,
    /// It was a part of a transaction.
    pub is_queued: bool,
    /// When its pipeline was sent.
    pub began_us: u64,
    /// When its pipeline was answered.
    pub ended_us: u64,
}

impl SentCommand {
    /// The commands of a pipeline, without `MULTI` and `EXEC`.
    pub fn of_pipeline(
        lines: &[String],
        replies: &[Reply],
        began_us: u64,
        ended_us: u64,
    ) -> Vec<SentCommand> {
        assert_eq!(lines.len(), replies.len(), "each command has one reply");
        let (mut commands, mut first) = (Vec::<SentCommand>::new(), 0);
        for (line, reply) in lines.iter().zip(replies) {
            match line.as_str() {
                "MULTI" => first = commands.len(),
                "EXEC" => {
                    for (at, command) in commands[first..].iter_mut().enumerate() {
                        command.is_queued = true;
                        command.reply = match reply {
                            Reply::Array(replies) => strings_of(&replies[at]),
                            Reply::Error(_) => strings_of(reply),
                            _ => Err(ABORTED.to_owned()),
                        };
                    }
                }
                _ => {
                    let words = line.split(' ').map(str::to_owned).collect();
                    commands.push(SentCommand {
                        words,
                        reply: strings_of(reply),
                        is_queued: false,
                        began_us,
                        ended_us,
                    });
                }
            }
        }
        commands
    }

    /// Whether the command has this name.
    pub fn is(&self, name: &str) -> bool {
        self.words[0] == name
    }

    /// The first argument.
    pub fn key(&self) -> &str {
        &self.words[1]
    }

    /// What the reply says of the effect. An unmet condition is a rejection.
    pub fn ending(&self) -> Ending {
        match &self.reply {
            Ok(reply) if self.words[0].ends_with("NX") && reply == &["0"] => Ending::Rejected,
            Ok(_) => Ending::Done,
            Err(error) if error.starts_with("UNKNOWN") => Ending::Unclear,
            Err(_) => Ending::Rejected,
        }
    }

    /// Whether it has certainly taken effect.
    pub fn is_done(&self) -> bool {
        self.ending() == Ending::Done
    }

    /// Whether it was refused for its size.
    pub fn is_too_large(&self) -> bool {
        self.reply.as_ref().is_err_and(|error| error.contains("TOOLARGE"))
    }

    /// The strings and numbers in the reply. None for an error.
    pub fn found(&self) -> &[String] {
        self.reply.as_deref().unwrap_or_default()
    }

    /// The values in its arguments. No other command writes them.
    pub fn values(&self) -> impl Iterator<Item = &String> {
        self.words.iter().filter(|word| is_value(word))
    }
}

impl fmt::Display for SentCommand {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let short =
            |words: &[String]| words.iter().map(|it| it.trim_end_matches('_')).collect::<Vec<_>>().join(" ");
        let reply = self.reply.as_deref().map_or_else(String::clone, short);
        let queued = if self.is_queued { " in MULTI" } else { "" };
        write!(out, "`{}`{queued} -> `{reply}` ({}..{} us)", short(&self.words), self.began_us, self.ended_us)
    }
}

/// Whether a word is a value, and not a key or a number.
pub fn is_value(word: &str) -> bool {
    word.starts_with('#')
}

fn strings_of(reply: &Reply) -> Result<Vec<String>, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(match reply {
        Reply::Error(error) => return Err(text(error)),
        Reply::Bulk(bytes) | Reply::Simple(bytes) => vec![text(bytes)],
        Reply::Integer(number) => vec![number.to_string()],
        Reply::Array(parts) | Reply::Set(parts) => {
            parts.iter().map(strings_of).collect::<Result<Vec<_>, _>>()?.concat()
        }
        Reply::Streams(streams) => streams
            .iter()
            .flat_map(|(key, entries)| [key, entries])
            .map(strings_of)
            .collect::<Result<Vec<_>, _>>()?
            .concat(),
        Reply::Null | Reply::NullArray => Vec::new(),
        other => unreachable!("no command of a client answers {other:?}"),
    })
}

/// All that clients have done with the keys of one trial.
#[derive(Clone, Debug, Default)]
pub struct TrialHistory {
    /// The commands of each connection.
    pub visits: Vec<Vec<SentCommand>>,
    /// After healing: a read of each key that any owner has.
    pub last: Vec<SentCommand>,
}

impl TrialHistory {
    /// All commands but the last reads.
    pub fn commands(&self) -> impl Iterator<Item = &SentCommand> + Clone {
        self.visits.iter().flatten()
    }

    /// The value or the items of a key in the end.
    pub fn last_of(&self, key: &str) -> &[String] {
        self.last.iter().find(|read| read.key() == key).map_or(&[], SentCommand::found)
    }
}
