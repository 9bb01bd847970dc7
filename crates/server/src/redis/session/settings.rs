//! The settings of a connection.

use super::{login::Login, random::WriteNumbers, transaction::Transaction};
use crate::state::{Levels, RequestDefaults, Shared, queues::Port};
use bytes::Bytes;
use clockwise_commands::{SessionChange, Watched};
use clockwise_core::{
    protocol::request::{Level, Op},
    records::key::Database,
};
use clockwise_wire::resp::Protocol;
use std::net::SocketAddr;

/// The settings of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) protocol: Protocol,
    pub(crate) login: Login,
    /// The challenge of `CW.PROVE` that the client has yet to answer.
    pub(crate) challenge: Option<Box<[u8; 32]>>,
    /// The database that `SELECT` has chosen. It does not change while a barrier is running.
    pub(crate) database: Database,
    pub(crate) name: Vec<u8>,
    pub(crate) library: Vec<u8>,
    pub(crate) library_version: Vec<u8>,
    pub(crate) levels: Levels,
    /// The timeout of the connection's requests, in milliseconds.
    pub(crate) timeout_ms: u64,
    /// What `CW.SESSION` has set. The rest of the levels and the timeout follows the user and the server's settings.
    pub(crate) chosen: SessionChange,
    /// The commands since `MULTI`. `None` outside of a transaction.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// What `WATCH` has read since the last `EXEC`.
    pub(crate) watched: Watched,
    /// Which replies are not sent.
    pub(crate) silence: Silence,
    pub(super) writes: WriteNumbers,
}

impl Session {
    /// Names the connection in the invalidations of its writes.
    pub(crate) fn writer(&self) -> u64 {
        self.writes.next().writer()
    }

    /// Takes the user's levels and the server's defaults where the connection has not chosen.
    pub(crate) fn follow(&mut self, defaults: RequestDefaults) {
        let levels = if self.database.namespace().is_some() { Levels::in_namespace } else { Levels::new };
        self.levels = levels(defaults.levels, self.login.user().levels(), &self.chosen);
        self.timeout_ms = self.chosen.timeout_ms.unwrap_or(defaults.timeout_ms);
    }

    /// The session of a new connection.
    pub(crate) fn new(shared: &Shared, remote: SocketAddr, port: Port) -> Session {
        let (defaults, login) = (shared.run_time.requests(), Login::new(shared, remote.ip(), port));
        let levels = Levels::new(defaults.levels, login.user().levels(), &SessionChange::default());
        Session {
            protocol: Protocol::Resp2,
            login,
            challenge: None,
            database: Database::ZERO,
            name: Vec::new(),
            library: Vec::new(),
            library_version: Vec::new(),
            levels,
            timeout_ms: defaults.timeout_ms,
            chosen: SessionChange::default(),
            transaction: None,
            watched: Watched::default(),
            silence: Silence::default(),
            writes: WriteNumbers::default(),
        }
    }

    /// The level of plain reads. A transaction may build on any read after `WATCH`, so in a namespace no lease answers those (rule R115).
    #[inline]
    pub(crate) fn read_level(&self) -> Level {
        let is_guarded = !self.watched.is_empty() && self.database.namespace().is_some();
        Level { strict: self.levels.read.strict || is_guarded, ..self.levels.read }
    }

    /// Whether reads of this key need the level of `WATCH`.
    pub(crate) fn watches(&self, key: &Bytes) -> bool {
        self.watched.get(key).is_some_and(|watch| !watch.is_sloppy())
    }

    /// Reports a starting request of this connection to the watch of its key, if there is one.
    pub(crate) fn note_own(&mut self, key: &Bytes, op: &Op) {
        if let Some(watch) = self.watched.get_mut(key) {
            watch.note_own(op);
        }
    }
}

/// Which replies are dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Silence {
    /// None.
    #[default]
    Nothing,
    /// The reply to the next command.
    Next,
    /// The reply to the command that started last.
    Last,
    /// All.
    All,
}
