//! The commands and their arguments.
//!
//! Each command has a file with its [`Row`] (its description for `COMMAND`) and its parser, which turns arguments into
//! a [`Command`]. The parser checks everything that depends on the arguments alone. What needs a connection, a cluster
//! or a clock is left to the caller. Redis options that are not supported get an error that names them; none is
//! ignored.

mod acl;
mod append;
mod arguments;
mod auth;
mod bitcount;
mod bitfield;
mod bitop;
mod bitpos;
mod bits;
mod client;
mod client_kill;
mod client_tracking;
mod cluster;
mod command_query;
mod config;
mod constant;
mod cursor;
mod cw_backup;
mod cw_change;
mod cw_del;
mod cw_explain;
mod cw_force_complete;
mod cw_get;
mod cw_identify;
mod cw_install;
mod cw_meet;
mod cw_once;
mod cw_scale;
mod cw_session;
mod cw_set;
mod cw_status;
mod dbsize;
mod debug;
mod del;
mod describe;
mod dump;
mod echo;
mod eval;
mod exists;
mod expire;
mod expiry;
mod flush;
mod function;
mod get;
mod getbit;
mod getrange;
mod getset;
mod hello;
mod incr;
mod info;
mod keys;
mod lastsave;
mod latency;
mod lcs;
mod lolwut;
mod memory;
mod mget;
mod module;
mod mset;
mod msetnx;
mod multi;
mod name;
mod object;
mod options;
mod params;
mod ping;
mod question;
mod quit;
mod readonly;
mod registry;
mod rename;
mod reset;
mod restore;
mod role;
mod row;
mod scan;
mod script;
mod select;
mod set;
mod setex;
mod setrange;
mod several;
mod slowlog;
mod steps;
mod strlen;
mod time;
mod ttl;
mod type_of;
mod wait;
mod watched;

#[cfg(test)]
mod answer_tests;
#[cfg(test)]
mod tests;

pub use acl::UserQuery;
pub use bitop::BitOperation;
pub use bits::BitSpan;
pub use client::{ClientCommand, ClientFilter, ReplyMode};
pub use client_kill::ClientKill;
pub use cluster::ClusterCommand;
pub use command_query::{CommandQuery, ListFilter};
pub use cursor::Cursor;
pub use cw_change::ChangeCommand;
pub use cw_scale::ScaleCommand;
pub use cw_session::SessionChange;
pub use describe::write_help;
pub use eval::{Eval, NO_SCRIPT, Source};
pub use expiry::Expiry;
pub use getrange::Span;
pub use hello::{Hello, HelloReply, REDIS_VERSION};
pub use lcs::Lcs;
pub use options::{Wish, read_need, read_timeout_ms};
pub use question::{Found, Question};
pub use registry::{ROWS, find};
pub use row::Row;
pub use scan::Scan;
pub use script::ScriptCommand;
pub use slowlog::SlowLogCommand;
pub use steps::{Step, Stepped, Steps};
pub use ttl::time_to_live;
pub use watched::{Sighting, Watch, Watched, watched_bytes};

use crate::{
    change::Change,
    error::{Text, WireError, echo},
    resp::{Args, Reply},
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_core::limits::{KEY_BYTES, VALUE_BYTES};
use smallvec::SmallVec;

/// Keys of one command. A single key needs no allocation.
pub type Keys = SmallVec<[Bytes; 1]>;

/// A parsed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// `GET key`.
    Get {
        /// The key.
        key: Bytes,
    },
    /// `SET key value [EX s|PX ms|EXAT s|PXAT ms]`, `SETEX` and `PSETEX`.
    Set {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// When the value expires.
        expiry: Option<Expiry>,
    },
    /// `DEL key …` and `UNLINK key …`: answers how many existed.
    Delete {
        /// The keys, in order, with repetitions.
        keys: Keys,
    },
    /// `EXISTS key …` and `TOUCH key …`: answers how many exist, repetitions counted.
    Exists {
        /// The keys.
        keys: Keys,
    },
    /// `MGET key …`.
    MultiGet {
        /// The keys.
        keys: Keys,
    },
    /// `MSET key value …`: later pairs win.
    MultiSet {
        /// Keys and values.
        pairs: Vec<(Bytes, Bytes)>,
    },
    /// `TTL key` and `PTTL key`; `EXPIRETIME key` and `PEXPIRETIME key`.
    TimeToLive {
        /// The key.
        key: Bytes,
        /// Answer in milliseconds instead of seconds.
        in_ms: bool,
        /// Answer the instant of expiry instead of the time left.
        instant: bool,
    },
    /// `STRLEN key`.
    Length {
        /// The key.
        key: Bytes,
    },
    /// `GETRANGE key start end`.
    Slice {
        /// The key.
        key: Bytes,
        /// Which part.
        span: Span,
    },
    /// `TYPE key`.
    Type {
        /// The key.
        key: Bytes,
    },
    /// Any other command that answers from the value of one key.
    Ask {
        /// The key.
        key: Bytes,
        /// What it wants to know.
        question: Question,
    },
    /// `LCS key key`.
    Common {
        /// The two keys.
        keys: Keys,
        /// What to answer.
        options: Lcs,
    },
    /// Any command whose answer depends on its arguments alone.
    Answer {
        /// The name as in `COMMAND`.
        name: &'static str,
        /// The answer.
        reply: Reply,
    },
    /// `INCR` and other commands that compute the new value from the old one.
    Modify {
        /// The key.
        key: Bytes,
        /// What happens to its value.
        change: Change,
    },
    /// `EVAL`, `EVALSHA`, `EVAL_RO`, `EVALSHA_RO`.
    Eval(Eval),
    /// `SCRIPT …`.
    Script(ScriptCommand),
    /// A command that needs several requests, one after another.
    Steps(Steps),
    /// `FLUSHALL` and `FLUSHDB`: deletes all keys.
    DeleteAll,
    /// `TIME`.
    Time,
    /// `DBSIZE`.
    CountKeys,
    /// `SCAN`.
    Scan(Scan),
    /// `KEYS pattern`.
    Keys {
        /// A glob.
        pattern: Bytes,
    },
    /// `RANDOMKEY`.
    RandomKey,
    /// `WAIT replicas timeout`.
    Wait {
        /// How many replicas must hold all earlier writes of the connection.
        replicas: u64,
        /// How long to wait for them, in milliseconds; 0 means without limit.
        timeout_ms: u64,
    },
    /// `CW.GET key …`.
    CausalGet {
        /// The key.
        key: Bytes,
        /// R and deadline.
        wish: Wish,
    },
    /// `CW.SET key value …`.
    CausalSet {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The sealed token, decoded from its text. Without it, the write replaces no version.
        context: Option<Bytes>,
        /// `IF`: only if the context covers all values that are there.
        checked: bool,
        /// W and deadline.
        wish: Wish,
        /// When the value expires.
        expiry: Option<Expiry>,
    },
    /// `CW.DEL key …`.
    CausalDelete {
        /// The key.
        key: Bytes,
        /// The sealed token, decoded from its text.
        context: Option<Bytes>,
        /// `IF`: only if the context covers all values that are there.
        checked: bool,
        /// W and deadline.
        wish: Wish,
    },
    /// `CW.TOKEN`: a new token for `CW.ONCE`.
    NewToken,
    /// `CW.EXPLAIN key`.
    Explain {
        /// The key.
        key: Bytes,
    },
    /// `CW.SESSION …`: defaults for the connection's plain commands.
    Session(SessionChange),
    /// `CW.STATUS`.
    Status,
    /// `CW.IDENTIFY`.
    Identify,
    /// `CW.INSTALL layout`.
    Install {
        /// The encoded layout, decoded from its hex digits.
        layout: Bytes,
    },
    /// `CW.CHANGE …`: a change of the layout.
    Change(ChangeCommand),
    /// `CW.SCALE …`: automatic scaling.
    Scale(ScaleCommand),
    /// `CW.BACKUP [RELEASE]`.
    Backup {
        /// Delete the last backup instead of making a new one.
        release: bool,
    },
    /// `CW.MEET address …`.
    Meet {
        /// `host:port` of other servers' peer ports.
        addresses: Vec<alloc::string::String>,
    },
    /// `CW.FORCE-COMPLETE slot …|ALL`.
    ForceComplete {
        /// The slots; `None` means all.
        slots: Option<Vec<clockwise_core::slot::Slot>>,
    },
    /// `PING [message]`.
    Ping {
        /// The answer instead of `PONG`.
        message: Option<Bytes>,
    },
    /// `ECHO message`.
    Echo {
        /// The answer.
        message: Bytes,
    },
    /// `MULTI`: the commands until `EXEC` or `DISCARD` are a transaction.
    Multi,
    /// `EXEC`.
    Exec,
    /// `DISCARD`.
    Discard,
    /// `UNWATCH`.
    Unwatch,
    /// `QUIT`: answer OK and close.
    Quit,
    /// `RESET`: answer `+RESET`. Name, protocol version, authentication and session defaults become those of a new
    /// connection.
    Reset,
    /// `HELLO …`.
    Hello(Hello),
    /// `AUTH [user] password`.
    Auth {
        /// The user; `default` if none was named.
        user: Option<Bytes>,
        /// The password.
        password: Bytes,
    },
    /// `SELECT 0`. There is one database; the parser refuses any other index.
    Select,
    /// `CLIENT …`.
    Client(ClientCommand),
    /// `COMMAND …`; [`CommandQuery::write`] writes the answer.
    Command(CommandQuery),
    /// `CONFIG GET pattern …`.
    ConfigGet {
        /// Globs over names of settings; case does not matter.
        patterns: Vec<Bytes>,
    },
    /// `CONFIG SET name value …`.
    ConfigSet {
        /// Names and values.
        pairs: Vec<(Bytes, Bytes)>,
    },
    /// `CONFIG RESETSTAT`.
    ResetStatistics,
    /// `ACL LIST` and `ACL GETUSER`.
    Users(UserQuery),
    /// `SLOWLOG …`.
    SlowLog(SlowLogCommand),
    /// `MEMORY STATS`.
    MemoryStats,
    /// `LASTSAVE`.
    LastSave,
    /// `INFO [section …]`.
    Info {
        /// Names of sections in lower case. Empty means the default sections.
        sections: Vec<Bytes>,
    },
    /// `CLUSTER …`.
    Cluster(ClusterCommand),
    /// `READONLY`: reads from any replica are allowed. Writes still work.
    ReadOnly,
    /// `READWRITE`.
    ReadWrite,
    /// `CLIENT HELP` and the `HELP` of other commands; [`write_help`] writes the answer.
    Help(&'static Row),
}

impl Command {
    /// Parses a command. An error is the answer to it, and the connection stays open.
    #[inline]
    pub fn parse(args: &Args) -> Result<Command, WireError> {
        // The most frequent commands need no search in the registry.
        if let Some(&[a, b, c]) = args.get(0) {
            match (&[a | 0x20, b | 0x20, c | 0x20], args.len()) {
                (b"get", 2) => return Ok(Command::Get { key: args.key(1)? }),
                (b"set", 3) => {
                    return Ok(Command::Set { key: args.key(1)?, value: args.value(2)?, expiry: None });
                }
                (b"del", 2) => return Ok(Command::Delete { keys: args.keys()? }),
                _ => {}
            }
        }
        Command::parse_any(args)
    }

    fn parse_any(args: &Args) -> Result<Command, WireError> {
        let name = args.get(0).unwrap_or_default();
        let Some(row) = registry::find(name) else { return Err(unknown_command(args)) };
        row.check_arity(args.len())?;
        if row.subcommands.is_empty() || args.len() == 1 {
            return (row.parse)(args);
        }
        let word = args.get(1).unwrap_or_default();
        if word.eq_ignore_ascii_case(b"help") && args.len() == 2 {
            return Ok(Command::Help(row));
        }
        let sub = row.subcommand(word).ok_or_else(|| unknown_subcommand(row, word))?;
        sub.check_arity(args.len())?;
        (sub.parse)(args)
    }

    /// Whether the command is accepted before authentication.
    pub fn needs_no_authentication(&self) -> bool {
        matches!(self, Command::Hello(_) | Command::Auth { .. } | Command::Quit | Command::Reset)
    }

    /// Whether the command is executed at once between `MULTI` and `EXEC`. All others belong to the transaction.
    pub fn acts_in_transaction(&self) -> bool {
        match self {
            Command::Multi | Command::Exec | Command::Discard | Command::Quit | Command::Reset => true,
            Command::Steps(steps) => matches!(steps, Steps::Watch { .. }),
            _ => false,
        }
    }
}

impl Args {
    /// An argument that is a key.
    #[inline]
    fn key(&self, index: usize) -> Result<Bytes, WireError> {
        let key = self.bytes(index).ok_or_else(params::syntax)?;
        if key.len() <= KEY_BYTES { Ok(key) } else { Err(too_long("key", KEY_BYTES)) }
    }

    /// An argument that is a glob over keys. Matching takes at most pattern × key steps.
    fn pattern(&self, index: usize) -> Result<Bytes, WireError> {
        let pattern = self.bytes(index).ok_or_else(params::syntax)?;
        if pattern.len() <= KEY_BYTES { Ok(pattern) } else { Err(too_long("pattern", KEY_BYTES)) }
    }

    /// An argument that is a value.
    #[inline]
    fn value(&self, index: usize) -> Result<Bytes, WireError> {
        let value = self.bytes(index).ok_or_else(params::syntax)?;
        if value.len() <= VALUE_BYTES { Ok(value) } else { Err(too_long("value", VALUE_BYTES)) }
    }

    /// All arguments after the command's name, as keys.
    fn keys(&self) -> Result<Keys, WireError> {
        let mut keys = Keys::with_capacity(self.len() - 1);
        for index in 1..self.len() {
            keys.push(self.key(index)?);
        }
        Ok(keys)
    }
}

#[cold]
fn too_long(what: &str, limit_bytes: usize) -> WireError {
    WireError::Refuse(Text::Owned(format!("ERR {what} is too long (at most {limit_bytes} bytes)")))
}

#[cold]
fn unknown_command(args: &Args) -> WireError {
    let mut text = format!(
        "ERR unknown command '{}', with args beginning with: ",
        echo(args.get(0).unwrap_or_default())
    );
    for argument in args.iter().skip(1) {
        if text.len() >= 2 * crate::limits::ECHOED_BYTES {
            break;
        }
        text.push_str(&format!("'{}' ", echo(argument)));
    }
    WireError::Refuse(Text::Owned(text))
}

#[cold]
fn unknown_subcommand(row: &Row, word: &[u8]) -> WireError {
    let text =
        format!("ERR unknown subcommand '{}'. Try {} HELP.", echo(word), row.name.to_ascii_uppercase());
    WireError::Refuse(Text::Owned(text))
}
