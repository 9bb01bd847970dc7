//! Receives messages from a peer: a shard takes over an authenticated connection and reads from it until it ends.

use super::{
    LinksRef,
    delay::{Incoming, delay_from},
    links::LinkChange,
};
use crate::{
    driver::Driver,
    limits::{EXPECTED_AT_ONCE, PEER_READ_BYTES, PEER_SPARE_BYTES, SLOW_PEER_MS},
    shared::{Crossed, Handover, wait_for_gates},
    transport::{Output, Transport},
};
use bytes::BytesMut;
use clockwise_core::{ids::MemberNumber, message::Message};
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
pub(crate) fn take_over(shard: &LinksRef, handover: Handover) {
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
    shard: &LinksRef,
    (peer, remote_shard): (MemberNumber, u16),
    session: u64,
    stream: TcpStream,
    input: BytesMut,
) {
    adopt(shard, Name { peer, shard: remote_shard, session }, stream, input);
}

fn adopt(shard: &LinksRef, name: Name, stream: TcpStream, mut input: BytesMut) {
    let transport = Transport::new(stream);
    let mut driver = shard.driver.borrow_mut();
    driver.begin();
    let connected =
        shard.borrow_mut().connect(name.peer, name.shard, name.session, Output::new(transport.clone()));
    match connected {
        Ok(change) => {
            report(&mut driver, name.peer, change);
            let delay = delay_from(&driver.shared, name.peer);
            let delay_ms = delay.map(|delay| delay.as_millis() as u64);
            tracing::info!(peer = %name.peer, local_shard = driver.id, remote_shard = name.shard, delay_ms, "link up");
            drop(driver);
            let incoming = Incoming::new(transport, delay, &mut input);
            spawn_local(receive(shard.clone(), name, incoming, input));
        }
        Err(why) => tracing::debug!(peer = %name.peer, why, "a peer's connection is not needed"),
    }
}

async fn receive(shard: LinksRef, name: Name, mut incoming: Incoming, mut input: BytesMut) {
    let why = read_on(&shard, name, &mut incoming, &mut input).await;
    let mut driver = shard.driver.borrow_mut();
    driver.begin();
    if shard.borrow_mut().is_current(name.peer, name.shard, name.session) {
        tracing::info!(peer = %name.peer, local_shard = driver.id, remote_shard = name.shard, %why, "link down");
    }
    let change = shard.borrow_mut().disconnect(name.peer, name.shard, name.session);
    report(&mut driver, name.peer, change);
}

/// Reports that a connection was opened or lost.
fn report(driver: &mut Driver, peer: MemberNumber, change: LinkChange) {
    for to in change.states {
        driver.on_link(peer, to);
    }
    if change.concerns_all {
        driver.tell_of_loss(peer);
    }
}

/// Reads messages in batches until the connection ends. Returns why it ended.
async fn read_on(shard: &LinksRef, name: Name, incoming: &mut Incoming, input: &mut BytesMut) -> String {
    let shared = Arc::clone(&shard.driver.borrow().shared);
    let mut frames = FrameParser::new(shard.borrow_mut().cluster_tag());
    let mut parsed = Vec::new();
    let (mut read, mut owed) = (input.len(), Duration::ZERO);
    loop {
        let mut crossed = Crossed::default();
        {
            let mut driver = shard.driver.borrow_mut();
            if !shard.borrow_mut().is_current(name.peer, name.shard, name.session) {
                return "replaced by a newer connection, or not needed any more".to_owned();
            }
            driver.begin();
            driver.metrics.peer_bytes_in.add(read as u64);
            if let Err(error) =
                handle_all(&mut driver, name.peer, &mut frames, input, &mut parsed, &mut crossed)
            {
                return error.to_string();
            }
        }
        wait_for_gates(&shared.gates, crossed).await;
        let pause = shard.driver.borrow().pause(SLOW_PEER_MS, read, &mut owed);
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
    driver: &mut Driver,
    peer: MemberNumber,
    frames: &mut FrameParser,
    input: &mut BytesMut,
    parsed: &mut Vec<Message>,
    crossed: &mut Crossed,
) -> Result<(), WireError> {
    let ended = loop {
        let before = input.len();
        let message = match frames.next(input) {
            Ok(Some(Frame::One(message))) => message,
            Ok(Some(Frame::Batch(batch))) => {
                driver.on_messages(peer, parsed.drain(..));
                match handle_batch(driver, peer, &batch, crossed) {
                    Ok(()) => continue,
                    Err(error) => break Err(error),
                }
            }
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        };
        driver.metrics.messages_in.one();
        match message.slot.map_or(0, |slot| driver.owner_of(slot)) {
            owner if owner == driver.id => {
                driver.prefetch_message(&message);
                parsed.push(message);
            }
            owner => driver.pass_message(owner, peer, message, before - input.len(), crossed),
        }
        if parsed.len() == EXPECTED_AT_ONCE {
            driver.on_messages(peer, parsed.drain(..));
        }
    };
    driver.on_messages(peer, parsed.drain(..));
    driver.note_peer_input();
    ended
}

/// Handles the messages of a batch in the same way.
fn handle_batch(
    driver: &mut Driver,
    peer: MemberNumber,
    batch: &Batch,
    crossed: &mut Crossed,
) -> Result<(), WireError> {
    let mut parsed = SmallVec::<[_; EXPECTED_AT_ONCE]>::new();
    for message in batch.messages() {
        let message = message?;
        driver.metrics.messages_in.one();
        let owner = driver.owner_of(message.slot);
        if owner != driver.id {
            driver.pass_message(owner, peer, message.to_message(), message.bytes(), crossed);
            continue;
        }
        if let Some((key, changes)) = message.looks_up() {
            driver.prefetch_key(message.slot, key, changes);
        }
        parsed.push(message);
        if parsed.len() == EXPECTED_AT_ONCE {
            driver.on_batch(peer, &parsed);
            parsed.clear();
        }
    }
    driver.on_batch(peer, &parsed);
    Ok(())
}
