//! Receives messages from a peer: a shard takes over an authenticated connection and reads from it until it ends.

use super::{
    delay::{Incoming, delay_from},
    links::LinkChange,
};
use crate::{
    limits::{EXPECTED_AT_ONCE, PEER_READ_BYTES, PEER_SPARE_BYTES, SLOW_PEER_MS},
    shard::{ShardRef, ShardState, output::Output},
    shared::{Crossed, Handover, room_behind},
};
use bytes::BytesMut;
use clockwise_core::ids::MemberNumber;
use clockwise_wire::{
    error::WireError,
    peer::{Batch, Frame, FrameParser},
};
use smallvec::SmallVec;
use std::{io, sync::Arc, time::Duration};
use tokio::{net::TcpStream, task::spawn_local, time::sleep};

/// Names one connection.
#[derive(Clone, Copy, Debug)]
struct Name {
    peer: MemberNumber,
    shard: u16,
    session: u64,
}

/// Makes a connection a link of this shard.
pub(crate) fn take_over(shard: &ShardRef, handover: Handover) {
    match TcpStream::from_std(handover.stream) {
        Ok(stream) => {
            let name = Name { peer: handover.peer, shard: handover.shard, session: handover.session };
            adopt(shard, name, stream, handover.input);
        }
        Err(error) => tracing::warn!(%error, peer = %handover.peer, "a peer's connection cannot be used"),
    }
}

/// As [`take_over`], for a connection that this shard dialled itself.
pub(super) fn adopt_dialled(
    shard: &ShardRef,
    (peer, remote_shard): (MemberNumber, u16),
    session: u64,
    stream: TcpStream,
    input: BytesMut,
) {
    adopt(shard, Name { peer, shard: remote_shard, session }, stream, input);
}

fn adopt(shard: &ShardRef, name: Name, stream: TcpStream, mut input: BytesMut) {
    let (reader, writer) = stream.into_split();
    let mut state = shard.borrow_mut();
    state.begin();
    match state.links.connect(name.peer, name.shard, name.session, Output::new(writer)) {
        Ok(change) => {
            report(&mut state, name.peer, change);
            let delay = delay_from(&state.shared, name.peer);
            let delay_ms = delay.map(|delay| delay.as_millis() as u64);
            tracing::info!(peer = %name.peer, local_shard = state.id, remote_shard = name.shard, delay_ms, "link up");
            drop(state);
            let incoming = Incoming::new(reader, delay, &mut input);
            spawn_local(receive(shard.clone(), name, incoming, input));
        }
        Err(why) => tracing::debug!(peer = %name.peer, why, "a peer's connection is not needed"),
    }
}

async fn receive(shard: ShardRef, name: Name, mut incoming: Incoming, mut input: BytesMut) {
    let why = read_on(&shard, name, &mut incoming, &mut input).await;
    let mut state = shard.borrow_mut();
    state.begin();
    if state.links.is_current(name.peer, name.shard, name.session) {
        tracing::info!(peer = %name.peer, local_shard = state.id, remote_shard = name.shard, %why, "link down");
    }
    let change = state.links.disconnect(name.peer, name.shard, name.session);
    report(&mut state, name.peer, change);
}

/// Reports that a connection was opened or lost.
fn report(state: &mut ShardState, peer: MemberNumber, change: LinkChange) {
    for to in change.states {
        state.on_link(peer, to);
    }
    if change.concerns_all {
        state.tell_of_loss(peer);
    }
}

/// Reads messages in batches until the connection ends. Returns why it ended.
async fn read_on(shard: &ShardRef, name: Name, incoming: &mut Incoming, input: &mut BytesMut) -> String {
    let shared = Arc::clone(&shard.borrow().shared);
    let mut frames = FrameParser::new(shard.borrow().links.cluster_tag());
    let (mut read, mut owed) = (input.len(), Duration::ZERO);
    loop {
        let mut crossed = Crossed::default();
        {
            let mut state = shard.borrow_mut();
            if !state.links.is_current(name.peer, name.shard, name.session) {
                return "replaced by a newer connection, or not needed any more".to_owned();
            }
            state.begin();
            state.metrics.peer_bytes_in.add(read as u64);
            if let Err(error) = handle_all(&mut state, name.peer, &mut frames, input, &mut crossed) {
                return error.to_string();
            }
        }
        room_behind(&shared.gates, crossed).await;
        let pause = shard.borrow().pause(SLOW_PEER_MS, read, &mut owed);
        if let Some(pause) = pause {
            sleep(pause).await;
        }
        if input.capacity() - input.len() < PEER_SPARE_BYTES {
            input.reserve(PEER_READ_BYTES);
        }
        read = match incoming.read(input).await {
            Ok(0) => return "closed by the peer".to_owned(),
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            Err(error) => return error.to_string(),
        };
    }
}

/// Handles all complete messages of the input. Several are parsed before the first one is handled, so that their records are
/// prefetched together.
fn handle_all(
    state: &mut ShardState,
    peer: MemberNumber,
    frames: &mut FrameParser,
    input: &mut BytesMut,
    crossed: &mut Crossed,
) -> Result<(), WireError> {
    let mut parsed = std::mem::take(&mut state.parsed);
    let ended = loop {
        let before = input.len();
        let message = match frames.next(input) {
            Ok(Some(Frame::One(message))) => message,
            Ok(Some(Frame::Batch(batch))) => {
                state.on_messages(peer, parsed.drain(..));
                match handle_batch(state, peer, &batch, crossed) {
                    Ok(()) => continue,
                    Err(error) => break Err(error),
                }
            }
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        };
        state.metrics.messages_in.one();
        match message.slot.map_or(0, |slot| state.owner_of(slot)) {
            owner if owner == state.id => {
                state.expect_message(&message);
                parsed.push(message);
            }
            owner => state.pass_message(owner, peer, message, before - input.len(), crossed),
        }
        if parsed.len() == EXPECTED_AT_ONCE {
            state.on_messages(peer, parsed.drain(..));
        }
    };
    state.on_messages(peer, parsed.drain(..));
    state.parsed = parsed;
    state.tick_if_near();
    ended
}

/// Handles the messages of a batch in the same way.
fn handle_batch(
    state: &mut ShardState,
    peer: MemberNumber,
    batch: &Batch,
    crossed: &mut Crossed,
) -> Result<(), WireError> {
    let mut parsed = SmallVec::<[_; EXPECTED_AT_ONCE]>::new();
    for message in batch.messages() {
        let message = message?;
        state.metrics.messages_in.one();
        let owner = state.owner_of(message.slot);
        if owner != state.id {
            state.pass_message(owner, peer, message.to_message(), message.bytes(), crossed);
            continue;
        }
        if let Some((key, changes)) = message.looks_up() {
            state.expect_key(message.slot, key, changes);
        }
        parsed.push(message);
        if parsed.len() == EXPECTED_AT_ONCE {
            state.on_batch(peer, &parsed);
            parsed.clear();
        }
    }
    state.on_batch(peer, &parsed);
    Ok(())
}
