//! Parsed commands. A parser has checked everything that depends on the arguments alone. What needs a connection, a
//! cluster or a clock is left to the server.

pub(crate) mod attributes;
pub(crate) mod connection;
mod database;
pub(crate) mod division;
pub(crate) mod event;
pub(crate) mod key_query;
pub(crate) mod keyspace;
pub(crate) mod pubsub;
pub(crate) mod row;
pub(crate) mod server;
pub(crate) mod spec;

pub(crate) use spec::{Handler, ParseFn, ReadFn, WriteFn, wrong_arity};

use crate::{
    AdminCommand, Change, CommandSpec, ConnectionCommand, Expiry, Fault, Flag, KeyRead, Keys,
    KeyspaceCommand, Metric, Script, ServerCommand, Steps,
    args::{LimitedArgs, answer},
    compound::pop::Take,
    limits::ChangeLimits,
};
use alloc::{boxed::Box, format, sync::Arc, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    protocol::request::{Basis, Level, Need, Op},
    records::key::{self, Database},
    records::{slot::Slot, version::RetryToken},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// What a parsed command makes the server do. Commands with the same effect share a variant. The keys are those of the
/// client until [`Command::enter`] has made them stored keys.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "fields such as `key` and `value` need no comment")]
pub enum Command {
    /// `GET key`.
    Get { key: Bytes },
    /// `SET key value [EX s|PX ms|EXAT s|PXAT ms]`, `SETEX` and `PSETEX`.
    Set { key: Bytes, value: Bytes, expiry: Option<Expiry> },
    /// Any other read of one key.
    Read {
        key: Bytes,
        /// Makes the reply from the value.
        read: Box<KeyRead>,
    },
    /// `INCR` and other commands that compute the new value from the old one.
    Modify {
        key: Bytes,
        /// What happens to its value.
        change: Change,
    },
    /// `DEL key …` and `UNLINK key …`: answers how many existed.
    Delete {
        /// The keys, in order, with repetitions.
        keys: Keys,
    },
    /// `EXISTS` and `TOUCH` with several keys: answers how many exist, repetitions counted.
    Exists { keys: Keys },
    /// `MGET key …`.
    MultiGet { keys: Keys },
    /// `MSET key value …`: later pairs win.
    MultiSet { pairs: Vec<(Bytes, Bytes)> },
    /// `LCS key key`.
    Lcs {
        keys: Keys,
        /// What to answer.
        options: Lcs,
    },
    /// `CW.GET key …`, or with `any_type` `CW.READ key …`.
    CausalGet { key: Bytes, options: RequestOptions, any_type: bool },
    /// `CW.SET key value …`.
    CausalSet {
        key: Bytes,
        value: Bytes,
        /// The sealed token, decoded from its text. Without it, the write replaces no version.
        context: Option<Bytes>,
        /// `IF`: write only if the context covers all current values.
        checked: bool,
        options: RequestOptions,
        expiry: Option<Expiry>,
    },
    /// `CW.DEL key …`.
    CausalDelete {
        key: Bytes,
        /// The sealed token, decoded from its text.
        context: Option<Bytes>,
        /// `IF`: delete only if the context covers all current values.
        checked: bool,
        options: RequestOptions,
    },
    /// `CW.DUMP key …`.
    Dump {
        key: Bytes,
        /// `None`: the database of the connection.
        database: Option<Database>,
        detail: DumpDetail,
    },
    /// `CW.EXPLAIN key`.
    Explain { key: Bytes },
    /// `EVAL`, `EVALSHA`, `EVAL_RO`, `EVALSHA_RO`.
    Eval(Eval),
    /// A command that needs several requests, one after another.
    Steps(Steps),
    /// A command whose reply is known after parsing, such as `PING`.
    Reply(Reply),
    /// A command of publish and subscribe.
    PubSub(pubsub::PubSubCommand),
    /// A command about all keys.
    Keyspace(KeyspaceCommand),
    /// A command that uses or changes the state of its connection.
    Connection(ConnectionCommand),
    /// A Redis command that one server answers from its own state.
    Server(ServerCommand),
    /// A `CW.` command with which tools operate a server or the cluster.
    Admin(AdminCommand),
}

/// Lets a parser wrap a subcommand with `.into()`.
macro_rules! from_subcommands {
    ($($type:ty => $variant:ident($inner:path),)*) => {
        $(impl From<$type> for Command {
            fn from(subcommand: $type) -> Command {
                Command::$variant($inner(subcommand))
            }
        })*
    };
}

from_subcommands! {
    connection::ClientCommand => Connection(ConnectionCommand::Client),
    server::CommandQuery => Server(ServerCommand::Command),
    server::ClusterCommand => Server(ServerCommand::Cluster),
    server::ConfigCommand => Server(ServerCommand::Config),
    server::ScriptCommand => Server(ServerCommand::Script),
    server::SlowLogCommand => Server(ServerCommand::SlowLog),
    server::UserCommand => Server(ServerCommand::Users),
    server::LayoutCommand => Admin(AdminCommand::Layout),
    server::ScaleCommand => Admin(AdminCommand::Scale),
}

/// A parsed command with its row of the table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    /// The row of the command or subcommand. For `CW.ONCE`, the row of the inner command.
    pub spec: &'static CommandSpec,
    /// What the server has to do.
    pub command: Command,
}

/// Which earlier commands of its connection a command waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PipelineOrder<'a> {
    /// None: it uses no key.
    Free,
    /// The conflicting commands on this key.
    Key(&'a Bytes),
    /// All earlier commands.
    Barrier,
}

impl Call {
    /// The label under which the command is counted.
    #[inline]
    pub fn metric(&self) -> Metric {
        match &self.command {
            // `GETEX` without options.
            Command::Get { .. } => Metric::Get,
            // `SORT` and `GEORADIUS` without `STORE`.
            Command::Read { .. } if self.spec.metric == Metric::ListWrite => Metric::ListRead,
            Command::Read { .. } if self.spec.metric == Metric::GeoWrite => Metric::GeoRead,
            // A write with invalid arguments, which reads its key only to choose the error.
            Command::Read { .. } if self.spec.metric.is_write() => Metric::Unparsable,
            command if command.is_local() && self.spec.metric != Metric::Ping => Metric::Connection,
            _ => self.spec.metric,
        }
    }

    /// What the command waits for in a pipeline.
    #[inline]
    pub fn order(&self) -> PipelineOrder<'_> {
        let is_barrier = || (self.spec.barrier || self.spec.has_keys()) && !self.command.is_local();
        match self.command.key() {
            Some(_) if self.is_barrier() => PipelineOrder::Barrier,
            Some(key) => PipelineOrder::Key(key),
            None if is_barrier() => PipelineOrder::Barrier,
            None => PipelineOrder::Free,
        }
    }

    /// Whether the command is a change that no command on another slot may pass. A namespace has only one slot, and the blocks of
    /// an import must overlap.
    #[inline]
    pub fn is_barrier(&self) -> bool {
        self.uses_several_keys()
            && !self.is_namespaced()
            && !matches!(self.spec.division, Some(division::Division::ByClient))
    }

    /// Whether the command is a single request in a namespace.
    #[inline]
    pub fn is_namespaced(&self) -> bool {
        self.command.key().is_some_and(|key| key::is_namespaced(key))
    }

    /// Whether the command moves an item within a slot. It is a barrier for other slots only, and shares the rounds of its own.
    pub fn is_move(&self) -> bool {
        self.spec.moves.is_some()
            && matches!(self.command, Command::Modify { change: Change::Command(_), .. })
    }

    /// Whether the command is a change that may use other keys than that of its request.
    #[inline]
    pub fn uses_several_keys(&self) -> bool {
        match &self.command {
            Command::Modify { change, .. } => change.uses_several_keys(self.spec.has_several_keys()),
            Command::Steps(Steps::Pop(pop)) => matches!(pop.take, Take::Rotate(_)),
            _ => false,
        }
    }

    /// Whether the reply of a command with one request certainly contains no value.
    #[inline]
    pub fn has_small_reply(&self) -> bool {
        match &self.command {
            Command::Modify { change, .. } => change.has_small_reply() || self.spec.has_small_reply,
            command => matches!(command, Command::Set { .. } | Command::Delete { .. }),
        }
    }

    /// Whether the command may write a key.
    pub fn may_write(&self) -> bool {
        match &self.command {
            Command::Get { .. } | Command::Read { .. } => false,
            Command::Modify { .. } => !self.spec.has_flag(Flag::ReadOnly),
            _ => self.spec.has_flag(Flag::Write),
        }
    }

    /// The key for which a cluster client may get `MOVED` instead of a reply.
    pub fn redirected_key(&self) -> Option<&Bytes> {
        if self.spec.redirects { self.command.key() } else { None }
    }

    /// Whether the command is accepted before authentication.
    #[inline]
    pub fn needs_no_authentication(&self) -> bool {
        self.spec.has_flag(Flag::NoAuth)
    }
}

impl Command {
    /// A read of the key in argument `at`.
    pub(crate) fn read(args: &Args, at: usize, function: ReadFn) -> Result<Command, WireError> {
        Ok(Command::Read {
            key: args.key(at)?,
            read: Box::new(KeyRead { function, args: args.clone(), reads_age: false }),
        })
    }

    /// The key of a command that is a single request. `None`: it has no key, or makes several requests.
    #[inline]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Command::Get { key }
            | Command::Set { key, .. }
            | Command::Read { key, .. }
            | Command::Modify { key, .. }
            | Command::CausalGet { key, .. }
            | Command::CausalSet { key, .. }
            | Command::CausalDelete { key, .. }
            | Command::Dump { key, .. }
            | Command::Explain { key } => Some(key),
            Command::Delete { keys } if keys.len() == 1 => keys.first(),
            _ => None,
        }
    }

    /// Whether the command names exactly one key.
    pub(crate) fn has_one_key(&self) -> bool {
        match self {
            Command::Exists { keys } | Command::MultiGet { keys } => keys.len() == 1,
            Command::Steps(Steps::Pop(pop)) => pop.keys.len() == 1,
            command => command.key().is_some(),
        }
    }

    /// Whether the command is [one request](Command::into_request) at the levels of its connection.
    #[inline]
    pub fn is_simple(&self) -> bool {
        match self {
            Command::Get { .. } | Command::Set { .. } | Command::Read { .. } => true,
            Command::Modify { change, .. } => !matches!(change, Change::Once { .. }),
            Command::Delete { keys } => keys.len() == 1,
            _ => false,
        }
    }

    /// The key and the operation of a [simple](Command::is_simple) command that starts at this wall-clock time.
    #[inline(always)]
    pub fn into_request(self, wall_ms: u64) -> Option<(Bytes, Op)> {
        Some(match self {
            Command::Get { key } | Command::Read { key, .. } => (key, Op::Get),
            Command::Set { key, value, expiry } => (
                key,
                Op::Set {
                    basis: Basis::Plain,
                    value,
                    expires_ms: expiry.map(|expiry| expiry.at_ms(wall_ms)),
                },
            ),
            Command::Modify { change: Change::Once { .. }, .. } => return None,
            Command::Modify { key, change } => (key, Op::Rmw { change: change.encode() }),
            Command::Delete { mut keys } if keys.len() == 1 => {
                (keys.pop()?, Op::Delete { basis: Basis::Plain })
            }
            _ => return None,
        })
    }

    /// Whether the command makes no request, whatever its row says: its reply is known, or it must first become another command.
    fn is_local(&self) -> bool {
        matches!(
            self,
            Command::Reply(_)
                | Command::Eval(_)
                | Command::Connection(ConnectionCommand::Exec)
                | Command::Server(ServerCommand::Help(_))
        )
    }

    /// The key and the change of a command that writes one key.
    pub(crate) fn as_write(&self) -> Option<(&Bytes, Change)> {
        let change = match self {
            Command::Set { value, expiry, .. } => Change::set(value.clone(), *expiry),
            Command::Delete { .. } => Change::Delete,
            Command::Steps(Steps::Pop(pop)) => return pop.as_write(),
            // The retry token is checked before anything is applied, so `CW.ONCE` cannot be part of another change.
            Command::Modify { change: Change::Once { .. }, .. } => return None,
            Command::Modify { change, .. } => change.clone(),
            _ => return None,
        };
        Some((self.key()?, change))
    }
}

/// A command whose reply depends on its arguments alone.
pub(crate) fn constant(reply: Reply) -> Result<Command, WireError> {
    Ok(Command::Reply(reply))
}

/// Level and deadline as given in a command. Missing parts come from the connection's defaults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestOptions {
    /// R or W.
    pub need: Option<Need>,
    /// Strict or sloppy.
    pub strict: Option<bool>,
    /// How long the client waits, in milliseconds.
    pub timeout_ms: Option<u64>,
}

impl RequestOptions {
    /// The level, with missing parts from the connection's default.
    pub fn level(&self, default: Level) -> Level {
        Level { need: self.need.unwrap_or(default.need), strict: self.strict.unwrap_or(default.strict) }
    }
}

/// What `CW.DUMP` answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DumpDetail {
    /// The digest and all values.
    Values,
    /// The digest and the size, but no values.
    Digest,
    /// Only the context that covers the values.
    Context,
}

/// The options of `LCS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lcs {
    /// Answer only the length.
    pub length: bool,
    /// `IDX`: reply with the positions of the matches in both values.
    pub places: bool,
    /// `MINMATCHLEN`: leave out shorter matches.
    pub least: u64,
    /// `WITHMATCHLEN`: with `IDX`, also reply with the length of each match.
    pub lengths: bool,
}

/// A script that is to be run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Eval {
    /// The script.
    pub source: Source,
    /// `KEYS`.
    pub keys: Keys,
    /// `ARGV`.
    pub args: Vec<Bytes>,
    /// The script must not write.
    pub reads_only: bool,
    /// The retry token, if the script is sent with `CW.ONCE`.
    pub once: Option<RetryToken>,
    /// The database of the connection.
    pub database: Database,
}

/// How a command names its script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// The source itself.
    Text(Bytes),
    /// The SHA-1 digest of the source, in hex digits.
    Digest(Bytes),
}

impl Eval {
    /// Combines the call with the script's source and its user's rights. Fails if the call is too large, or names keys that
    /// no change can have together.
    pub fn with_text(self, text: Bytes, rights: Option<Arc<Bytes>>) -> Result<Script, WireError> {
        let key = self.keys.first().cloned().unwrap_or_else(|| key::stored(self.database, Bytes::new()));
        let has_names = self.keys.iter().any(|other| *other != key);
        if has_names && self.keys.iter().any(|other| Slot::of(other) != Slot::of(&key)) {
            return Err(WireError::answer(Fault::OtherSlot.text()));
        }
        let keys = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        let args = match has_names {
            true => self.keys.iter().map(|key| key.slice_ref(key::name(key))).chain(self.args).collect(),
            false => self.args.into(),
        };
        let script = Script {
            text,
            key,
            keys,
            has_names,
            args,
            reads_only: self.reads_only,
            reports_keys: false,
            rights,
        };
        let bytes = script.text.len() + script.args.iter().map(|arg| arg.len() + 8).sum::<usize>();
        if bytes > ChangeLimits::LARGE.script_bytes {
            let most = ChangeLimits::LARGE.script_bytes >> 20;
            return Err(answer(format!("ERR a script and its arguments may have at most {most} MiB")));
        }
        Ok(script)
    }
}
