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
    requests::snapshot::{SnapshotQuery, SnapshotQuestion, SnapshotRelay, SnapshotSources},
};
use clockwise_wire::resp::Reply;
use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

const KEEP: Duration = Duration::from_millis(SNAPSHOT_IDLE_MS / 10);

/// One snapshot. It ends when this is dropped.
pub(super) struct SnapshotSession {
    link: SnapshotLink,
    /// `None` after it has given up.
    retry: Option<Retry>,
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
        let mut client = self.client.take().map_or_else(|| self.cluster.client(), Ok)?;
        if question == SnapshotQuestion::Keep {
            // A server that hangs must leave time to ask another one.
            client.set_patience(KEEP)?;
        }
        match client
            .call(&[b"CW.SNAPSHOT", &SnapshotQuery { cell: self.cell, id: self.id, question }.encode()])
        {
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
    pub(super) fn hold(&mut self, wait_ms: u64) -> Result<SnapshotSources, Setback> {
        self.sources(SnapshotQuestion::Hold(wait_ms))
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
        let session = SnapshotSession { link, retry: Some(Retry::new(cluster, progress)), _keeper: keeper };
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
            match self.link.call(question.clone()) {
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
}

impl Drop for SnapshotSession {
    fn drop(&mut self) {
        // Otherwise the snapshot expires.
        if self.link.client.is_some() {
            let _ = self.link.call(SnapshotQuestion::End);
        }
    }
}
