//! The parsed forms of the commands about connections. Their parsers are in `server` and `cw`.

use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    protocol::request::{Level, Need},
    records::key::Database,
};
use clockwise_wire::resp::Protocol;

/// A command that uses or changes the state of its connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConnectionCommand {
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
    /// `RESET`: answer `+RESET`. Name, protocol version, authentication, database and session defaults become those of a
    /// new connection.
    Reset,
    /// `SELECT index`: the database of all later commands.
    Select(Database),
    /// `HELLO …`.
    Hello(Hello),
    /// `AUTH [user] password`.
    Auth {
        /// The user; `default` if none was named.
        user: Option<Bytes>,
        /// The password.
        password: Bytes,
    },
    /// `CW.PROVE`: the proof of the cluster secret, or `None` to ask for a challenge.
    Prove(Option<Box<SecretProof>>),
    /// `CLIENT …`.
    Client(ClientCommand),
    /// `CW.SESSION …`: defaults for the connection's plain commands.
    Session(SessionChange),
    /// `WAIT replicas timeout`.
    Wait {
        /// For `WAITAOF`: whether it asks for the first copy, which Redis calls local.
        local: Option<bool>,
        /// How many replicas must hold all earlier writes of the connection.
        replicas: u64,
        /// How long to wait for them, in milliseconds; 0 means without limit.
        timeout_ms: u64,
    },
    /// `READONLY` and `READWRITE`. Neither changes anything: every connection may read from any replica, and write.
    ReadOnly,
}

/// The arguments of `CW.PROVE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SecretProof {
    /// The client's random number.
    pub nonce: [u8; 32],
    /// A MAC for each secret of the client.
    pub macs: Vec<[u8; 32]>,
}

/// The arguments of `HELLO`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hello {
    /// The protocol version; `None` keeps the current one.
    pub protocol: Option<Protocol>,
    /// User and password.
    pub credentials: Option<(Bytes, Bytes)>,
    /// The connection's name.
    pub name: Option<Bytes>,
    /// `CW.NAMESPACE`: the reply is the connection's namespace. No rule can forbid `HELLO`, so tools can always ask.
    pub asks_namespace: bool,
}

/// One `CLIENT` subcommand.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientCommand {
    /// `CLIENT SETNAME name`; an empty name removes it.
    SetName(Bytes),
    /// `CLIENT GETNAME`.
    GetName,
    /// `CLIENT SETINFO LIB-NAME name`.
    SetLibraryName(Bytes),
    /// `CLIENT SETINFO LIB-VER version`.
    SetLibraryVersion(Bytes),
    /// `CLIENT ID`.
    Id,
    /// `CLIENT INFO`.
    Info,
    /// `CLIENT LIST [TYPE t] [ID id …]`.
    List(ClientFilter),
    /// `CLIENT NO-EVICT ON|OFF`. Without effect, because no connection is closed to save memory.
    NoEvict(bool),
    /// `CLIENT NO-TOUCH ON|OFF`. Without effect: every read counts as a use.
    NoTouch(bool),
    /// `CLIENT REPLY ON|OFF|SKIP`.
    Reply(ReplyMode),
    /// `CLIENT KILL …`.
    Kill(ClientKill),
    /// `CLIENT PAUSE timeout [WRITE|ALL]`; 0 ends a pause.
    Pause {
        /// How long commands wait.
        ms: u64,
        /// `WRITE`: reads are not paused.
        writes_only: bool,
    },
    /// `CLIENT UNBLOCK id [TIMEOUT|ERROR]`.
    Unblock {
        /// The id of the connection.
        id: u64,
        /// `ERROR`: the blocked command fails. Otherwise it replies as if it had timed out.
        error: bool,
    },
}

/// Which replies a connection gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyMode {
    /// All.
    On,
    /// None.
    Off,
    /// All but the next one.
    Skip,
}

/// Which connections `CLIENT LIST` shows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientFilter {
    /// All.
    All,
    /// Connections without subscriptions.
    Normal,
    /// Connections with subscriptions.
    Subscribers,
    /// A type that does not exist here (master, replica): none.
    Nobody,
    /// The connections with these ids.
    Ids(Vec<u64>),
}

/// Which connections `CLIENT KILL` closes: those for which all conditions hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientKill {
    /// The connection with this id.
    pub id: Option<u64>,
    /// Connections from this remote address.
    pub address: Option<Bytes>,
    /// Connections to this local address.
    pub local: Option<Bytes>,
    /// Connections of this user.
    pub user: Option<Bytes>,
    /// Connections of this type.
    pub kind: ClientFilter,
    /// `SKIPME`: never close the connection that sent the command.
    pub spare_me: bool,
    /// Reply with the number of closed connections. False for the old syntax, which replies OK, or an error if none matched.
    pub counted: bool,
}

/// The new defaults of a connection, from `CW.SESSION`. `None` leaves a default unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SessionChange {
    /// R.
    pub read: Option<Need>,
    /// W.
    pub write: Option<Need>,
    /// Strict or sloppy, for both.
    pub strict: Option<bool>,
    /// Deadline, in milliseconds.
    pub timeout_ms: Option<u64>,
}

impl SessionChange {
    /// Whether nothing changes: the client asks for the current defaults.
    pub fn is_query(&self) -> bool {
        *self == SessionChange::default()
    }

    /// Adds a later change.
    pub fn merge(&mut self, later: &SessionChange) {
        self.read = later.read.or(self.read);
        self.write = later.write.or(self.write);
        self.strict = later.strict.or(self.strict);
        self.timeout_ms = later.timeout_ms.or(self.timeout_ms);
    }

    /// The new levels for reads and writes, with missing parts from the current ones.
    pub fn levels(&self, read: Level, write: Level) -> (Level, Level) {
        let over = |need: Option<Need>, old: Level| Level {
            need: need.unwrap_or(old.need),
            strict: self.strict.unwrap_or(old.strict),
        };
        (over(self.read, read), over(self.write, write))
    }
}
