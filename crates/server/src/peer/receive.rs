//! Receives messages from a peer: a shard takes over an authenticated connection and reads from it until it ends.

use super::{
    LinksRef,
    delay::{Incoming, delay_from},
    links::LinkChange,
    trust::Trust,
};
use crate::{
    access::secrets::Authentication,
    driver::Driver,
    limits::{LARGE_BYTES, PEER_READ_BYTES, PEER_SPARE_BYTES, PREFETCH_KEYS, SLOW_PEER_MS},
    state::queues::{Crossed, Handover, wait_for_gates},
    system::transport::{Output, Transport},
};
use bytes::BytesMut;
use clockwise_core::{base::ids::MemberNumber, protocol::message::Message};
use clockwise_wire::{
    error::WireError,
    peer::{Batch, Frame, FrameParser, Reassembly, SecretProofs},
};
use smallvec::SmallVec;
use std::{io, sync::Arc, time::Duration};
use tokio::{task::spawn_local, time::sleep};

/// Names one connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkId {
    pub(super) peer: MemberNumber,
    /// The shard at the other end.
    pub(super) shard: u16,
    pub(super) session: u64,
}

/// Adopts a connection that shard 0 has accepted.
pub(crate) fn take_over(shard: &LinksRef, handover: Handover) {
    match handover.socket.attach() {
        Ok(transport) => {
            let link = LinkId { peer: handover.peer, shard: handover.shard, session: handover.session };
            adopt(shard, link, transport, handover.input, handover.authentication);
        }
        Err(error) => tracing::warn!(%error, peer = %handover.peer, "a peer's connection cannot be used"),
    }
}

/// Makes an authenticated connection a link, and starts the task that reads it.
pub(super) fn adopt(
    shard: &LinksRef,
    link: LinkId,
    transport: Transport,
    mut input: BytesMut,
    authentication: Authentication,
) {
    let mut driver = shard.driver.borrow_mut();
    driver.begin();
    let connected =
        shard.borrow_mut().connect(link.peer, link.shard, link.session, Output::new(transport.clone()));
    match connected {
        Ok(change) => {
            let encrypted = authentication.transcript.exporter.is_some();
            shard.borrow_mut().link(link.peer, link.shard).expect("it was just connected").trust =
                Some(Box::new(Trust::new(authentication)));
            report(&mut driver, link.peer, change);
            let delay = delay_from(&driver.shared, link.peer);
            let delay_ms = delay.map(|delay| delay.as_millis() as u64);
            tracing::info!(peer = %link.peer, local_shard = driver.id, remote_shard = link.shard, delay_ms, encrypted, "link up");
            drop(driver);
            let incoming = Incoming::new(transport, delay, &mut input);
            spawn_local(receive(shard.clone(), link, incoming, input));
        }
        Err(why) => {
            driver.shared.link_claims.release((link.peer, driver.id, link.shard), link.session);
            tracing::debug!(peer = %link.peer, why, "a peer's connection is not needed");
        }
    }
}

async fn receive(shard: LinksRef, link: LinkId, mut incoming: Incoming, mut input: BytesMut) {
    let why = read_messages(&shard, link, &mut incoming, &mut input).await;
    let mut driver = shard.driver.borrow_mut();
    driver.begin();
    if shard.borrow_mut().is_current(link.peer, link.shard, link.session) {
        tracing::info!(peer = %link.peer, local_shard = driver.id, remote_shard = link.shard, %why, "link down");
    }
    driver.shared.link_claims.release((link.peer, driver.id, link.shard), link.session);
    let change = shard.borrow_mut().disconnect(link.peer, link.shard, link.session);
    report(&mut driver, link.peer, change);
}

/// Reports that a connection was opened or lost.
fn report(driver: &mut Driver, peer: MemberNumber, change: LinkChange) {
    for to in change.states {
        driver.on_link(peer, to);
    }
    if change.concerns_all {
        driver.report_link_loss(peer);
    }
}

/// Reads messages in batches until the connection ends. Returns why it ended.
async fn read_messages(
    shard: &LinksRef,
    link: LinkId,
    incoming: &mut Incoming,
    input: &mut BytesMut,
) -> String {
    let shared = Arc::clone(&shard.driver.borrow().shared);
    let mut frames = (FrameParser::new(shard.borrow_mut().cluster_tag()), Reassembly::default());
    let mut parsed = Vec::new();
    let (mut read, mut owed) = (input.len(), Duration::ZERO);
    loop {
        let mut crossed = Crossed::default();
        {
            let mut driver = shard.driver.borrow_mut();
            if !shard.borrow_mut().is_current(link.peer, link.shard, link.session) {
                return "replaced by a newer connection, or not needed any more".to_owned();
            }
            driver.begin();
            driver.metrics.peer_bytes_in.add(read as u64);
            if let Err(error) =
                handle_all(&mut driver, shard, link, &mut frames, input, &mut parsed, &mut crossed)
            {
                return error.to_string();
            }
            // On a narrow link a long frame takes longer than a peer may be silent.
            if read > 0 && input.len() >= LARGE_BYTES {
                driver.on_fragment(link.peer);
            }
        }
        wait_for_gates(&shared.gates, crossed).await;
        let pause = shard.driver.borrow().backpressure_pause(SLOW_PEER_MS, read, &mut owed);
        // A pause for each fragment would hold up the pings behind them for seconds.
        if let Some(pause) = pause
            && !frames.1.is_open()
        {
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
    links: &LinksRef,
    LinkId { peer, shard, .. }: LinkId,
    (frames, fragments): &mut (FrameParser, Reassembly),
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
            Ok(Some(Frame::Proofs(proofs))) => {
                on_proofs(links, peer, shard, proofs);
                continue;
            }
            Ok(Some(Frame::Fragment(fragment))) => match fragments.push(&fragment, *frames) {
                Ok(None) => {
                    driver.on_fragment(peer);
                    continue;
                }
                Ok(Some((message, bytes))) => {
                    driver.on_messages(peer, parsed.drain(..));
                    driver.on_long_message(peer, message, bytes, crossed);
                    continue;
                }
                Err(error) => break Err(error),
            },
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
        if parsed.len() == PREFETCH_KEYS {
            driver.on_messages(peer, parsed.drain(..));
        }
    };
    driver.on_messages(peer, parsed.drain(..));
    driver.woken_by_peer = true;
    ended
}

#[cold]
fn on_proofs(links: &LinksRef, peer: MemberNumber, shard: u16, proofs: SecretProofs) {
    if let Some(trust) = links.borrow_mut().link(peer, shard).and_then(|link| link.trust.as_mut()) {
        trust.on_proofs(proofs);
    }
}

/// Like `handle_all`, for the messages of one batch frame.
fn handle_batch(
    driver: &mut Driver,
    peer: MemberNumber,
    batch: &Batch,
    crossed: &mut Crossed,
) -> Result<(), WireError> {
    let mut parsed = SmallVec::<_, PREFETCH_KEYS>::new();
    for message in batch.messages() {
        let message = message?;
        driver.metrics.messages_in.one();
        let owner = driver.owner_of(message.slot);
        if owner != driver.id {
            driver.pass_message(owner, peer, message.to_message(), message.bytes(), crossed);
            continue;
        }
        driver.prefetch_borrowed(&message);
        parsed.push(message);
        if parsed.len() == PREFETCH_KEYS {
            driver.on_batch(peer, &parsed);
            parsed.clear();
        }
    }
    driver.on_batch(peer, &parsed);
    Ok(())
}
