//! Accepts connections from peers on shard 0, performs the handshake and passes each connection to its shard.

use super::{channel::Channel, handshake, refusal::Refusal};
use crate::{
    access::budgets::Refused,
    limits::{ACCEPT_PAUSE_MS, HANDSHAKE_MS, HANDSHAKES},
    state::Shared,
    state::queues::{Control, Handover, ShardMessage},
};
use std::{cell::Cell, net::SocketAddr, rc::Rc, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::spawn_local,
    time::{sleep, timeout},
};

/// Accepts until the thread ends.
pub(crate) async fn accept(shared: Arc<Shared>, listener: TcpListener) {
    let running = Rc::new(Cell::new(0));
    let handshakes = shared.files.share(HANDSHAKES);
    loop {
        match listener.accept().await {
            // Connections beyond the limit are dropped. Real peers dial again.
            Ok(_) if running.get() >= handshakes || shared.lifecycle.stopping() => {}
            Ok((stream, from)) => {
                running.set(running.get() + 1);
                let (shared, running) = (Arc::clone(&shared), Rc::clone(&running));
                spawn_local(async move {
                    authenticate(&shared, stream, from).await;
                    running.set(running.get() - 1);
                });
            }
            Err(error) => {
                shared.files.refused(Refused::Peer, &error);
                sleep(Duration::from_millis(ACCEPT_PAUSE_MS)).await;
            }
        }
    }
}

async fn authenticate(shared: &Arc<Shared>, stream: TcpStream, from: SocketAddr) {
    let attempt = async {
        let (channel, hello) = Channel::accept(shared, stream).await?;
        handshake::accept(channel, shared, hello).await
    };
    let proven = match timeout(Duration::from_millis(HANDSHAKE_MS), attempt).await {
        Ok(Ok(accepted)) => accepted,
        // Until `init` is done, members that already have the layout dial this server in vain.
        Ok(Err(Refusal::Awaited(member, by))) => return shared.own_address.awaited_as(member, by),
        Ok(Err(Refusal::Invited(record))) => {
            // If the control thread's queue is full, the members send the record again.
            shared.control.send(Control::Invited(record));
            return;
        }
        Ok(Err(Refusal::New(node, addresses))) => return shared.joining.waits(node, addresses),
        Ok(Err(Refusal::UseTls | Refusal::Linked)) => return,
        Ok(Err(_)) if shared.layout().is_none() => return,
        Ok(Err(Refusal::Outlived)) => return shared.outlived(),
        Ok(Err(why)) => return shared.refusals.log_once(from, &why.to_string()),
        Err(_) => return shared.refusals.log_once(from, "the handshake took too long"),
    };
    let hello = proven.hello;
    shared.learn(proven.peer, hello.addresses, hello.shards, None);
    let socket = match proven.transport.detach() {
        Ok(socket) => socket,
        Err(error) => return tracing::warn!(%error, "a peer's connection cannot be handed over"),
    };
    let handover = Handover {
        peer: proven.peer,
        shard: hello.shard,
        session: hello.session,
        socket,
        authentication: proven.authentication,
        input: proven.input,
    };
    if let Some(mailbox) = shared.mailboxes.get(usize::from(hello.to_shard)) {
        mailbox.post(ShardMessage::Link(Box::new(handover)));
    }
}
