//! The parsed forms of the commands about a server or the cluster. Their parsers are in `server`, `cw` and `table`.

use crate::command::{attributes::KeyFlag, spec::CommandSpec};
use crate::feed::FeedPosition;
use alloc::{boxed::Box, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    local::eviction::Eviction,
    records::slot::Slot,
};
use clockwise_wire::namespace::ReadMode;
use clockwise_wire::resp::Args;

/// A Redis command that one server answers from its own state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerCommand {
    /// `TIME`.
    Time,
    /// `ROLE`.
    Role,
    /// `CW.TOKEN`: a new token for `CW.ONCE`.
    NewToken,
    /// `COMMAND …`.
    Command(CommandQuery),
    /// `CLIENT HELP` and the `HELP` of other commands.
    Help(&'static CommandSpec),
    /// `CLUSTER …`.
    Cluster(ClusterCommand),
    /// `INFO [section …]`.
    Info {
        /// Names of sections in lower case. Empty means the default sections.
        sections: Vec<Bytes>,
    },
    /// `LASTSAVE`.
    LastSave,
    /// `MEMORY STATS`.
    MemoryStats,
    /// `SCRIPT …`.
    Script(ScriptCommand),
    /// `SLOWLOG …`.
    SlowLog(SlowLogCommand),
    /// `ACL …`.
    Users(UserCommand),
    /// `CONFIG GET`, `CONFIG SET` and `CW.CONFIG …`.
    Config(ConfigCommand),
    /// `CONFIG RESETSTAT`.
    ResetStatistics,
    /// `CW.NAMESPACE …`.
    Namespace(Box<NamespaceCommand>),
    /// `CW.CHANGES …`.
    Feed(Box<FeedCommand>),
}

/// One `CW.CHANGES` subcommand. Names are valid, and mean feeds of the connection's keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedCommand {
    /// `ADD`.
    Add {
        /// The feed.
        name: String,
        /// A glob.
        pattern: Option<String>,
        /// The retention.
        keep_ms: u64,
    },
    /// `REMOVE`.
    Remove(String),
    /// `LIST`.
    List,
    /// `READ`.
    Read(String, FeedQuery),
    /// `ACK`.
    Acknowledge(String, FeedPosition),
}

/// Where a read of a feed begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedStart {
    /// At the acknowledged position, or where the feed was added.
    Acknowledged,
    /// Before all present keys.
    Start,
    /// Here.
    At(FeedPosition),
}

/// The options of a read of a feed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedQuery {
    /// Where it begins.
    pub from: FeedStart,
    /// The first and the last slot. `None`: those of the position, or all.
    pub slots: Option<(Slot, Slot)>,
    /// About how many changes the reply may have.
    pub count: u64,
    /// How long to wait for a change.
    pub block_ms: u64,
}

impl Default for FeedQuery {
    fn default() -> FeedQuery {
        FeedQuery { from: FeedStart::Acknowledged, slots: None, count: 4_096, block_ms: 0 }
    }
}

/// One `CW.NAMESPACE` subcommand. Names are valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NamespaceCommand {
    /// `ADD`, with the password of the namespace's first user.
    Add(String, Option<Bytes>, NamespaceLimits),
    /// `SET`, with a password that replaces those of that user.
    Set(String, Option<Bytes>, NamespaceLimits),
    /// `REMOVE`.
    Remove(String),
    /// `STAGE`: a namespace, and the name of a new one for its next content.
    Stage(String, String),
    /// `REPLACE`: a namespace, and the id of the one that is staged for it.
    Replace(String, u32),
    /// `LIST`.
    List,
    /// `USE`. `None`: the sharded keyspace.
    Use(Option<String>),
}

/// The limits and modes that a command gives a namespace. `None` leaves one as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NamespaceLimits {
    /// `MAXBYTES`. `Some(None)` lifts the limit.
    pub max_bytes: Option<Option<u64>>,
    /// `EVICTION`.
    pub eviction: Option<Eviction>,
    /// `READS`.
    pub reads: Option<ReadMode>,
}

/// A command that shows or changes settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigCommand {
    /// `CONFIG GET pattern …`, with globs over names of settings; case does not matter.
    Get(Vec<Bytes>),
    /// `CONFIG SET name value …`.
    Set(Vec<(Bytes, Bytes)>),
    /// `CW.CONFIG SHOW`.
    Show,
    /// `CW.CONFIG SET name value …`.
    Store(Vec<(Bytes, Bytes)>),
    /// `CW.CONFIG UNSET name …`.
    Unset(Vec<Bytes>),
    /// `CW.CONFIG SET name value … TEMPORARY`: for this server only, which needs no majority.
    SetTemporary(Vec<(Bytes, Bytes)>),
    /// `CW.CONFIG UNSET name … TEMPORARY`.
    UnsetTemporary(Vec<Bytes>),
}

/// One `CLUSTER` subcommand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterCommand {
    /// `CLUSTER SLOTS`.
    Slots,
    /// `CLUSTER SHARDS`.
    Shards,
    /// `CLUSTER NODES`.
    Nodes,
    /// `CLUSTER INFO`.
    Info,
    /// `CLUSTER MYID`.
    MyId,
    /// `CLUSTER KEYSLOT key`. It contains the slot of the key, which is the answer.
    KeySlot(Slot),
    /// `CLUSTER COUNTKEYSINSLOT slot`.
    CountKeysInSlot(Slot),
}

/// One `COMMAND` subcommand.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandQuery {
    /// `COMMAND`: every row.
    All,
    /// `COMMAND COUNT`.
    Count,
    /// `COMMAND INFO [name …]`; no name means all.
    Info(Vec<Bytes>),
    /// `COMMAND DOCS [name …]`; no name means all.
    Docs(Vec<Bytes>),
    /// `COMMAND LIST [FILTERBY …]`.
    List(ListFilter),
    /// `COMMAND GETKEYS command argument …`. It contains the keys, which are the answer.
    GetKeys(Vec<Bytes>),
    /// `COMMAND GETKEYSANDFLAGS command argument …`. It contains the keys and how the command uses them.
    GetKeysAndFlags(Vec<(Bytes, &'static [KeyFlag])>),
}

/// Which names `COMMAND LIST` returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ListFilter {
    /// All.
    All,
    /// The commands in an ACL category, named without `@`.
    Category(Bytes),
    /// The commands that match a glob.
    Pattern(Bytes),
    /// The commands of a module: none, because there are no modules.
    Module,
}

/// A subcommand of `SCRIPT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScriptCommand {
    /// `SCRIPT LOAD`.
    Load(Bytes),
    /// `SCRIPT EXISTS`, with digests in hex digits.
    Exists(Vec<Bytes>),
    /// `SCRIPT FLUSH`.
    Flush,
}

/// One `SLOWLOG` subcommand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlowLogCommand {
    /// `SLOWLOG GET [count]`: at most this many of the latest ones.
    Get(usize),
    /// `SLOWLOG LEN`.
    Length,
    /// `SLOWLOG RESET`.
    Reset,
}

/// An `ACL` subcommand about users.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UserCommand {
    /// `ACL SETUSER name rule …`.
    Set {
        /// The user.
        name: Bytes,
        /// The rules, with passwords in plain text.
        rules: Vec<Bytes>,
    },
    /// `ACL DELUSER name …`.
    Delete(Vec<Bytes>),
    /// `ACL GETUSER name`.
    Get(Bytes),
    /// `ACL LIST`.
    List,
    /// `ACL USERS`.
    Names,
    /// `ACL WHOAMI`.
    WhoAmI,
    /// `ACL DRYRUN name command …`.
    DryRun {
        /// The user.
        name: Bytes,
        /// The command with its arguments.
        command: Args,
    },
    /// `ACL LOG [count]`: at most this many of the latest entries.
    Log(usize),
    /// `ACL LOG RESET`.
    ResetLog,
    /// `ACL GENPASS [bits]`.
    NewPassword {
        /// The number of hex digits.
        digits: usize,
    },
}

/// A `CW.` command with which tools operate a server or the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdminCommand {
    /// `CW.STATUS`.
    Status,
    /// `CW.STATUS HISTORY`.
    History,
    /// `CW.STATUS SAFE-TO-STOP`.
    SafeToStop,
    /// `CW.IDENTIFY`.
    Identify,
    /// `CW.POLICY`.
    Policy,
    /// `CW.INSTALL layout`, with the layout decoded from its hex digits.
    Install(Bytes),
    /// `CW.CHANGE …`: a change of the layout.
    Layout(LayoutCommand),
    /// `CW.SCALE …`: automatic scaling.
    Scale(ScaleCommand),
    /// `CW.BACKUP [RELEASE]`.
    Backup {
        /// Delete the last backup instead of making a new one.
        release: bool,
    },
    /// `CW.BACKUP POLICY NAMESPACES`: the users, with the hashes of their passwords, the settings and the namespaces.
    BackupPolicy,
    /// `CW.BACKUP DONE`: a backup of the cluster is complete.
    BackupDone,
    /// `CW.VERIFY question`.
    Verify {
        /// Which pages or keys to hash, as JSON.
        question: Bytes,
    },
    /// `CW.MEET address …`.
    Meet {
        /// `host:port` of other servers' peer ports.
        addresses: Vec<String>,
    },
    /// `CW.FORCE-COMPLETE slot …|ALL`.
    ForceComplete {
        /// The slots; `None` means all.
        slots: Option<Vec<clockwise_core::records::slot::Slot>>,
    },
}

/// One `CW.CHANGE` subcommand.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutCommand {
    /// `CW.CHANGE BEGIN epoch layout [DEAD number …]`.
    Begin {
        /// The epoch on which the change was planned.
        on: Epoch,
        /// The target layout, encoded. Its epoch does not matter.
        layout: Bytes,
        /// Members that leave and will not come back.
        dead: Vec<MemberNumber>,
    },
    /// `CW.CHANGE ABORT epoch`.
    Abort {
        /// The epoch of the current step of the layout change.
        on: Epoch,
    },
    /// `CW.CHANGE RENEW epoch number node`.
    Renew {
        /// The newest epoch.
        on: Epoch,
        /// The member that has lost its disk.
        member: MemberNumber,
        /// The node id of its new folder.
        node: NodeId,
    },
    /// `CW.CHANGE RECOVER epoch number …`.
    Recover {
        /// The newest epoch.
        on: Epoch,
        /// The members that are gone for good.
        lost: Vec<MemberNumber>,
    },
    /// `CW.CHANGE PACE bytes|NONE`.
    Pace {
        /// How many bytes per second the server may copy; 0 pauses, `None` is no limit.
        bytes_per_s: Option<u64>,
    },
    /// `CW.CHANGE STATUS`.
    Status,
}

/// One `CW.SCALE` subcommand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScaleCommand {
    /// `CW.SCALE STATUS`.
    Status,
    /// `CW.SCALE PAUSE`.
    Pause,
    /// `CW.SCALE RESUME`.
    Resume,
}
