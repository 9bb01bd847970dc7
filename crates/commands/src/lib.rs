//! The commands of clients: one table of them, their parsers, and what each command does with the value of a key.
//!
//! Nothing here owns a socket, a clock or a thread, and no function panics on its input. A command on one key is one
//! function over a [`Draft`], whether a connection, a transaction or a script sends it. Redis options that are not
//! supported get an error that names them; none is ignored.
//!
//! To add a command on one key, write its function and its row (see `command::row`) in the module of its family, and
//! list the row in `table`. Each module imports only those above it:
//!
//! | module | contents |
//! |---|---|
//! | [`limits`], `args`, `reply`, `expiry`, `metric` | limits, reading arguments, making replies, labels of the metrics |
//! | `listing` | the names of keys for `KEYS` and `SCAN` inside a change |
//! | `fault`, `slot_draft` | why a change is aborted, and the keys of a slot while a change works on them |
//! | [`collection`] | the stored forms of hashes, sets, sorted sets and lists: inline, and in pages |
//! | [`stream_form`] | a stream as the items of a collection |
//! | [`rdb`] | the payloads of `DUMP` and `RESTORE` |
//! | [`line`](mod@line) | values as JSON, for exports and change feeds |
//! | `sketch` | the encodings of a HyperLogLog, and its count |
//! | `draft`, `stored` | the value of one key while commands work on it, and its collection |
//! | `string_value` | reads and edits parts of a string, which may be in pages |
//! | `items` | what the commands on collections share: lookups, scans, random picks |
//! | `change` | read-modify-writes and their results, as they travel between servers |
//! | `compound` | the steps of compound commands such as `SORT`, for the runner and the proposer alike; `WATCH` |
//! | `runner` | the [`Runner`] of all commands with several requests: levels, retries, prepares and outcomes |
//! | [`feed`] | reads change feeds, and keeps their positions |
//! | `command` | [`CommandSpec`] and its builders, [`Call`], and the forms of parsed commands |
//! | `strings`, `bits`, `hashes`, `lists`, `sets`, `streams`, `keys`, `server`, `cw` | the families: rows, parsers and functions |
//! | `sorted_sets`, `combinations` | the same for one sorted set, and for commands on several sets or sorted sets |
//! | `geo`, `hyperloglog` | the same for positions in sorted sets, and for sketches in strings |
//! | `blocking` | pops that try several keys or wait, and the [`WaitList`] of a server |
//! | `table` | all commands by name, parsing, and the commands about other commands |
//! | `apply` | applies changes at the proposer, in transactions and in scripts |
//! | `procedures` | what the runner drives: collections in pages, many keys, scans, transactions across slots |
//! | `transaction`, `lanes`, `epochs` | the planner of `EXEC`, and the order of a connection's commands |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;
// Only for the methods of `f64`, such as `sin`. Without a name, nothing else of it can be used.
#[cfg(not(test))]
extern crate std as _;

mod apply;
mod args;
mod bits;
mod blocking;
mod change;
pub mod collection;
mod combinations;
mod command;
mod compound;
mod cw;
mod draft;
mod epochs;
mod expiry;
mod fault;
pub mod feed;
mod geo;
mod hashes;
mod hyperloglog;
mod items;
mod keys;
mod lanes;
pub mod limits;
pub mod line;
mod listing;
mod lists;
#[cfg(test)]
mod memory_store;
mod metric;
#[cfg(test)]
mod page_tests;
mod procedures;
pub mod rdb;
mod read_ahead;
mod reply;
mod runner;
mod server;
mod sets;
mod sketch;
mod slot_draft;
mod sorted_sets;
mod stored;
pub mod stream_form;
mod streams;
mod string_value;
mod strings;
mod table;
mod transaction;

pub use apply::{RunScript, ScriptEnd, ScriptRefusal, ScriptState, apply, no_scripts};
pub use args::Keys;
pub use blocking::{KeyProbe, Notice, PopFinding, WaitList, WaiterId};
pub use change::{
    Change, ChangeResult, ExpireIf, FieldOp, FieldStep, Overflow, Oversized, PagedChange, Publication,
    Script, ScriptDenial, ScriptKeys, SetReply, WatchedState,
    numbered::{ConnectionIds, WriteNumber},
    without_envelope,
};
pub use command::{
    Call, Command, DumpDetail, Eval, Lcs, PipelineOrder, RequestOptions, Source,
    attributes::{Category, Flag, Group, KeyFlag, Tip},
    connection::{
        ClientCommand, ClientFilter, ClientKill, ConnectionCommand, Hello, ReplyMode, SecretProof,
        SessionChange,
    },
    key_query::{KeyCursor, KeyQuery, KeyReport},
    keyspace::{Cursor, KeyspaceCommand, Scan},
    pubsub::{PubSubCommand, PubSubQuery, Topic, TrackingCommand, TrackingMode, TrackingOptions},
    server::{
        AdminCommand, ClusterCommand, CommandQuery, ConfigCommand, FeedCommand, FeedQuery, FeedStart,
        LayoutCommand, ListFilter, NamespaceCommand, NamespaceLimits, ScaleCommand, ScriptCommand,
        ServerCommand, SlowLogCommand, UserCommand,
    },
    spec::{CommandSpec, KeyRead},
};
pub use compound::{
    BitOperation, SetNew, Step, StepOutcome, Steps,
    derivation::Derivation,
    pop::Pop,
    rename::Rename,
    restore::Restore,
    sort::{Sort, options::sort_has_key_patterns},
    timeout::PopTimeout,
    watched::{Observation, Watch, Watched},
};
pub use cw::{
    fetch_load::{LOAD_LOST, fetch_command, load_commands, load_encoder},
    read_need, read_timeout_ms,
};
pub use draft::Draft;
pub use expiry::Expiry;
pub use fault::{Exceeded, Fault};
pub use lanes::{LaneAccess, LaneId, LaneRound, LaneUse, Lanes};
pub use listing::{FlushScope, ListingQuery, Listings};
pub use metric::{Access, Metric};
pub use procedures::paged::{ReadProgress, WholeRead};
pub use procedures::{CountedKeys, KeyFilter, KeySelection, Permits, ScanGoal, WholeReply};
pub use runner::{
    Answer, Arrival, CommandResult, Dispatch, Ending, Environment, Failure, Forecast, RunState, RunThread,
    Runner, TransactionReport,
};
pub use server::{
    connection::{HelloReply, REDIS_VERSION},
    scripts::NO_SCRIPT,
    sentinel::{SENTINEL, SentinelQuery, SentinelTopic},
};
pub use slot_draft::SlotDraft;
pub use table::{COMMANDS, all_specs, describe::write_help, find, position_of, resolve, unsupported};
pub use transaction::{ExecStep, Execution};
