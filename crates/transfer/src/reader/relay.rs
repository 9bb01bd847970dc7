//! Sends `CW.SNAPSHOT` through any server, and keeps the snapshot of a cell for as long as it is read.

use crate::{
    Cluster, Progress, Result, err,
    error::strange_reply,
    retry::{Retry, Setback},
};
use bytes::Bytes;
use clockwise_admin::{client::Client, random::random_bytes};
use clockwise_core::{
    limits::SNAPSHOT_IDLE_MS,
    records::slot::Slot,
    requests::feed::CellPosition,
    requests::snapshot::{NoMajority, SnapshotQuery, SnapshotQuestion, SnapshotRelay, SnapshotSources},
};
use clockwise_wire::resp::{Reply, encode_command};
use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

const KEEP: Duration = Duration::from_millis(SNAPSHOT_IDLE_MS / 10);
/// Most questions that are sent before their answers are needed. Each takes a connection, and one of a member's few jobs.
const EXPECTED: usize = 3;

/// The error of a snapshot that lacks a majority. Another attempt may succeed.
pub(super) fn lost(NoMajority(slot): NoMajority) -> crate::Error {
    err!(
        Unavailable,
        "slot {} could not be read: NOQUORUM too few of its owners have a snapshot",
        slot.number()
    )
}

/// One snapshot. It ends when this is dropped.
pub(super) struct SnapshotSession {
    link: SnapshotLink,
    /// `None` after it has given up.
    retry: Option<Retry>,
    /// The questions that were sent early, each with the connection of its answer.
    expected: Vec<(SnapshotQuestion, Client)>,
    /// Connections for further ones.
    idle: Vec<Client>,
    /// Dropping it ends the thread that keeps the snapshot.
    _keeper: mpsc::Sender<()>,
}

struct SnapshotLink {
    cluster: Cluster,
    cell: Slot,
    id: u64,
    client: Option<Client>,
}

impl SnapshotLink {
    fn call(&mut self, question: SnapshotQuestion) -> Result<Bytes, Setback> {
        let client = self.client.take();
        let client = self.send(client, question)?;
        self.receive(client)
    }

    /// Without a connection, a new one is made.
    fn send(&self, client: Option<Client>, question: SnapshotQuestion) -> Result<Client, Setback> {
        let mut client = client.map_or_else(|| self.cluster.client(), Ok)?;
        if question == SnapshotQuestion::Keep {
            // A server that hangs must leave time to ask another one.
            client.set_patience(KEEP)?;
        }
        let (query, mut command) = (SnapshotQuery { cell: self.cell, id: self.id, question }, Vec::new());
        encode_command(&mut command, &[b"CW.SNAPSHOT", &query.encode()]);
        client.send(&command).map_err(|error| Setback::at(client.address(), error))?;
        Ok(client)
    }

    fn receive(&mut self, mut client: Client) -> Result<Bytes, Setback> {
        match client.receive() {
            Ok(Reply::Bulk(answer)) => {
                self.client = Some(client);
                Ok(answer)
            }
            Ok(_) => Err(strange_reply(client.address(), "CW.SNAPSHOT").into()),
            Err(error) => Err(Setback::at(client.address(), error)),
        }
    }
}

impl SnapshotSession {
    /// One attempt to take a snapshot of the cell with this first slot. Also returns the server that took it.
    pub(super) fn take(
        cluster: &Cluster,
        progress: &Progress,
        cell: Slot,
        wait_ms: u64,
    ) -> Result<(SnapshotSession, SnapshotSources, String), Setback> {
        let (mut session, server) =
            SnapshotSession::open(cluster, progress, cell, SnapshotSession::new_id()?)?;
        session.sources(SnapshotQuestion::Take(wait_ms)).map(|sources| (session, sources, server))
    }

    /// Pins the cell, and leaves its members paused until [`release`](Self::release).
    pub(super) fn hold(
        &mut self,
        wait_ms: u64,
        since: Option<CellPosition>,
    ) -> Result<SnapshotSources, Setback> {
        self.sources(SnapshotQuestion::Hold(wait_ms, since))
    }

    pub(super) fn release(&mut self) -> Result<SnapshotSources, Setback> {
        self.sources(SnapshotQuestion::Release)
    }

    fn sources(&mut self, question: SnapshotQuestion) -> Result<SnapshotSources, Setback> {
        let answer = self.link.call(question)?;
        let address = self.link.client.as_ref().map_or("", Client::address);
        Ok(SnapshotSources::decode(answer).map_err(|_| strange_reply(address, "CW.SNAPSHOT"))?)
    }

    pub(super) fn new_id() -> Result<u64> {
        random_bytes().map(u64::from_le_bytes)
    }

    /// Connects, but pins nothing yet. Also returns the server.
    pub(super) fn open(
        cluster: &Cluster,
        progress: &Progress,
        cell: Slot,
        id: u64,
    ) -> Result<(SnapshotSession, String), Setback> {
        let link = |client| SnapshotLink { cluster: cluster.clone(), cell, id, client };
        let client = cluster.client()?;
        let address = client.address().to_owned();
        let (link, mut second, (keeper, ended)) = (link(Some(client)), link(None), mpsc::channel());
        let (retry, expected, idle) = (Some(Retry::new(cluster, progress)), Vec::new(), Vec::new());
        let session = SnapshotSession { link, retry, expected, idle, _keeper: keeper };
        // The reader may pause for long, and asks no more owners than a majority.
        let keep = move || {
            while ended.recv_timeout(KEEP) == Err(RecvTimeoutError::Timeout) {
                if let Err(Setback { server: Some(server), .. }) = second.call(SnapshotQuestion::Keep) {
                    second.cluster.avoid(&server, crate::cluster::AVOID_FAILED);
                }
            }
        };
        let spawned = thread::Builder::new().spawn(keep);
        spawned.map_err(|error| err!(Local, "{error}"))?;
        Ok((session, address))
    }
}

impl SnapshotRelay for SnapshotSession {
    fn ask(&mut self, question: SnapshotQuestion) -> Bytes {
        let mut is_confirmed = false;
        while let Some(retry) = &mut self.retry {
            let answer = match self.expected.iter().position(|(sent, _)| *sent == question) {
                Some(at) => {
                    self.idle.extend(self.link.client.take());
                    self.link.receive(self.expected.swap_remove(at).1)
                }
                None => self.link.call(question.clone()),
            };
            // The other connections probably lead to the same server.
            if !answer.as_ref().is_ok_and(|it| !it.is_empty()) {
                (self.expected, self.idle) = Default::default();
            }
            match answer {
                // The fault may be with the server in between, so another one is asked before the member counts as failed.
                Ok(answer) if answer.is_empty() && !std::mem::replace(&mut is_confirmed, true) => {
                    if let Some(client) = self.link.client.take() {
                        self.link.cluster.avoid(client.address(), KEEP);
                    }
                }
                Ok(answer) => {
                    retry.succeeded();
                    return answer;
                }
                // The attempt to take a new snapshot reports the error.
                Err(setback) => _ = retry.failed(setback).map_err(|_| self.retry = None),
            }
        }
        Bytes::new()
    }

    fn expect(&mut self, question: SnapshotQuestion) {
        // A failure shows when the question is asked.
        if self.expected.len() < EXPECTED
            && let Ok(client) = self.link.send(self.idle.pop(), question.clone())
        {
            self.expected.push((question, client));
        }
    }

    fn forget_expected(&mut self) {
        self.expected.clear();
    }
}

impl Drop for SnapshotSession {
    fn drop(&mut self) {
        // Otherwise the snapshot expires.
        if self.link.client.is_some() {
            let _ = self.link.call(SnapshotQuestion::End);
        }
    }
}
