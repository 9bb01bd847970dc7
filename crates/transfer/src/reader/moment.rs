//! Takes the snapshots of several cells at one moment (rule R84). Otherwise a transaction across slots could be there in part.

use super::{ReadMark, relay::SnapshotSession};
use crate::{Cluster, Progress, entry::now_ms, retry::Setback};
use clockwise_core::{records::slot::Slot, requests::snapshot::SnapshotSources};
use std::{panic, thread};

/// A snapshot, who has it, and the server that took it.
pub(super) type TakenSnapshot = (SnapshotSession, SnapshotSources, String);

/// One attempt. `cells` are their first slots. Also returns the time of the moment.
pub(super) fn take_together(
    cluster: &Cluster,
    progress: &Progress,
    cells: &[Slot],
    wait_ms: u64,
    earlier: Option<&ReadMark>,
) -> Result<(Vec<TakenSnapshot>, u64), Setback> {
    // Writes wait from the first pin on, so the connections are made before.
    let id = SnapshotSession::new_id()?;
    let opened = cells
        .iter()
        .map(|cell| SnapshotSession::open(cluster, progress, *cell, id).map(|opened| (opened, cell.cell())));
    let held = side_by_side(opened.collect::<Result<_, _>>()?, |((mut session, server), cell)| {
        session.hold(wait_ms, earlier.map(|it| it.position(cell))).map(|sources| (session, sources, server))
    })?;
    // This is the moment of all snapshots.
    let time_ms = now_ms();
    let released = side_by_side(held, |(mut session, mut sources, server)| {
        sources.narrow_to(&session.release()?);
        Ok((session, sources, server))
    });
    released.map(|all| (all, time_ms))
}

pub(super) fn side_by_side<T: Send, R: Send>(
    inputs: Vec<T>,
    work: impl Fn(T) -> Result<R, Setback> + Sync,
) -> Result<Vec<R>, Setback> {
    thread::scope(|scope| {
        let work = &work;
        let threads = Vec::from_iter(inputs.into_iter().map(|input| scope.spawn(move || work(input))));
        threads.into_iter().map(|it| it.join().unwrap_or_else(|cause| panic::resume_unwind(cause))).collect()
    })
}
