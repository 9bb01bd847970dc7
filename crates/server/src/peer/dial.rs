//! Dials peers: the server with the lower node id keeps every needed connection open.
//!
//! The other server dials too, but only when a connection has been missing for a while: it may itself have moved to an address
//! that nobody else knows. A restarted server dials soon after its start, because the others dial it rarely by then, and its
//! clients wait for a quorum. If both dial concurrently, [only one attempt succeeds](crate::state::cluster::link_claims). A later
//! connection replaces an earlier one if its session number is higher.
//!
//! The `PeerBook` says where to dial. If another member answers there, that member is dialled next at the
//! address where it was found.
//!
//! After a failure, the next attempt follows after 50 ms to 1 s with jitter, with no limit on the attempts. Each reason
//! for a failure is logged once.

use super::{
    LinksRef,
    channel::Channel,
    handshake::{self, Ends, Proven},
    links::LinkPlan,
    receive::{LinkId, adopt},
    refusal::Refusal,
};
use crate::state::queues::Control;
use crate::{
    limits::{
        DIAL_AFTER_START_MS, DIAL_BACK_MS, HANDSHAKE_MS, LINK_LEAVES_MS, REDIAL_FIRST_MS, REDIAL_LAST_MS,
    },
    state::Shared,
    state::cluster::{DialTarget, resolve},
};
use clockwise_core::base::ids::{Epoch, MemberNumber};
use clockwise_wire::peer::cluster_tag;
use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    net::TcpStream,
    sync::Notify,
    task::spawn_local,
    time::{sleep, timeout},
};

/// The number of different reasons that are logged for failures of one link.
const REASONS: usize = 16;
/// After a connection that lasted this long, the backoff starts from its shortest pause again.
const SETTLED: Duration = Duration::from_secs(5);

/// Adapts the links to the layout and the peers' numbers of shards: closes those that are no longer needed, dials those
/// that are missing.
pub(crate) fn follow(shard: &LinksRef) {
    let mut driver = shard.driver.borrow_mut();
    let shared = Arc::clone(&driver.shared);
    let Some(record) = shared.record() else { return };
    let others = record.everyone().into_iter().filter(|member| member.node != shared.node);
    let members: Vec<_> = others.map(|member| (member.number, shared.book.shards(member.number))).collect();
    let mut links = shard.borrow_mut();
    let LinkPlan { needed, changes, leaving, departing } =
        links.follow(cluster_tag(&record.layout().spec().cluster), &members);
    for (peer, change) in changes {
        driver.on_link(peer, change);
    }
    for peer in departing {
        let shard = shard.clone();
        spawn_local(async move {
            sleep(Duration::from_millis(LINK_LEAVES_MS)).await;
            let mut driver = shard.driver.borrow_mut();
            if let Some(down) = shard.borrow_mut().close_departing(peer) {
                driver.on_link(peer, down);
            }
        });
    }
    for (peer, remote_shard) in leaving {
        let shard = shard.clone();
        spawn_local(async move {
            sleep(Duration::from_millis(LINK_LEAVES_MS)).await;
            shard.borrow_mut().close_leaving(peer, remote_shard);
        });
    }
    for (peer, remote_shard) in needed {
        // A new member does not know the addresses of the others, so they dial it.
        let is_new = record.epoch() > Epoch(1) && shared.identity.starts_met(peer) == 0;
        let dials = is_new || record.member(peer).is_some_and(|member| shared.node < member.node);
        let Some(remote) = links.remote(peer, remote_shard) else { continue };
        if !std::mem::replace(&mut remote.dialing, true) {
            let changed = Rc::clone(&remote.changed);
            spawn_local(keep_connected(shard.clone(), (peer, remote_shard), dials, changed));
        }
    }
}

/// Keeps one connection open for as long as it is needed.
async fn keep_connected(
    shard: LinksRef,
    (peer, remote_shard): (MemberNumber, u16),
    dials: bool,
    changed: Rc<Notify>,
) {
    let shared = Arc::clone(&shard.driver.borrow().shared);
    let local_shard = shard.driver.borrow().id;
    let (mut attempt, mut pause_ms, mut logged) = (0, REDIAL_FIRST_MS, BTreeSet::new());
    // The side that should not dial first waits after every loss of the link, but only briefly after its own restart.
    let mut waits_first = !dials;
    let mut first_wait_ms =
        if shared.identity.start_state().starts > 1 { DIAL_AFTER_START_MS } else { DIAL_BACK_MS };
    loop {
        let is_needed =
            shard.borrow_mut().remote(peer, remote_shard).is_some_and(|p| Rc::ptr_eq(&p.changed, &changed));
        if !is_needed || shared.lifecycle.stopping() {
            return;
        }
        if shard.borrow_mut().is_connected(peer, remote_shard) {
            let since = Instant::now();
            changed.notified().await;
            attempt = 0;
            if since.elapsed() > SETTLED {
                pause_ms = REDIAL_FIRST_MS;
            }
            waits_first = !dials;
            continue;
        }
        if std::mem::take(&mut waits_first) {
            tokio::select! {
                () = sleep(jittered(first_wait_ms)) => {}
                () = changed.notified() => {}
            }
            first_wait_ms = DIAL_BACK_MS;
            continue;
        }
        attempt += 1;
        let is_linked = || shard.borrow_mut().is_connected(peer, remote_shard);
        match connect(&shared, peer, local_shard, remote_shard, attempt, &is_linked).await {
            Ok((session, Proven { transport, input, authentication, .. })) => {
                logged.clear();
                // The peer may send a request immediately, and to answer it this server must know the peer's number of
                // shards.
                follow(&shard);
                adopt(
                    &shard,
                    LinkId { peer, shard: remote_shard, session },
                    transport,
                    input,
                    authentication,
                );
            }
            Err(DialError { found: Some(other), .. }) => shard.borrow_mut().dial_now(other, 0),
            Err(_) if is_linked() => {}
            Err(DialError { why, .. }) => {
                if logged.len() < REASONS && !logged.contains(&why) {
                    tracing::info!(%peer, local_shard, remote_shard, %why, "no link yet; dialling goes on");
                    logged.insert(why);
                }
            }
        }
        if !shard.borrow_mut().is_connected(peer, remote_shard) {
            let pause = jittered(pause_ms);
            pause_ms = (pause_ms * 2).min(REDIAL_LAST_MS);
            tokio::select! {
                () = sleep(pause) => {}
                () = changed.notified() => {}
            }
        }
    }
}

/// A random time between half of the pause and all of it, so that two servers that lost each other do not always dial
/// at the same time.
fn jittered(pause_ms: u64) -> Duration {
    let mut random = [0; 2];
    // Without random bytes, the pauses are only less spread out.
    let _ = getrandom::fill(&mut random);
    Duration::from_millis(pause_ms / 2 + u64::from(u16::from_le_bytes(random)) % (pause_ms / 2 + 1))
}

/// Why there is no connection.
struct DialError {
    why: String,
    /// The member that answered instead.
    found: Option<MemberNumber>,
}

impl From<&str> for DialError {
    fn from(why: &str) -> DialError {
        DialError { why: why.to_owned(), found: None }
    }
}

async fn connect(
    shared: &Arc<Shared>,
    peer: MemberNumber,
    shard: u16,
    to_shard: u16,
    attempt: usize,
    is_linked: &dyn Fn() -> bool,
) -> Result<(u64, Proven), DialError> {
    let record = shared.record().ok_or("there is no layout")?;
    let DialTarget { address, at_home } =
        shared.book.dial_address(peer, attempt).ok_or("it is not a member")?;
    let session = shared.identity.next_session();
    let mut at = None;
    let attempt = async {
        let stream = TcpStream::connect(&resolve_rotated(&address, attempt).await?[..]).await?;
        at = Some(stream.peer_addr()?);
        let ends = Ends { peer, shard, to_shard, session, at_home };
        Channel::dial(shared, stream, async |channel| {
            handshake::dial(channel, shared, &record, ends, is_linked).await
        })
        .await
    };
    let refusal = match timeout(Duration::from_millis(HANDSHAKE_MS), attempt).await {
        Ok(Ok(proven)) => {
            shared.learn(peer, proven.hello.addresses.clone(), proven.hello.shards, Some(address));
            return Ok((session, proven));
        }
        Ok(Err(refusal)) => refusal,
        Err(_) => {
            Refusal::Io(io::Error::new(io::ErrorKind::TimedOut, format!("no answer in {HANDSHAKE_MS} ms")))
        }
    };
    shared.link_claims.release((peer, shard, to_shard), session);
    let mut found = None;
    match refusal {
        Refusal::Outlived => shared.outlived(),
        // If the queue is full, the next attempt to reach a member repeats the report.
        Refusal::Left => _ = shared.control.send(Control::Left(peer)),
        Refusal::Another(other) => {
            found = Some(other);
            let at = at.map_or_else(|| address.clone(), |at| at.to_string());
            shared.book.found(other, at);
        }
        _ => {}
    }
    let why = format!("{address}: {refusal}");
    if at_home && !is_linked() {
        let is_refused =
            matches!(&refusal, Refusal::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused);
        shared.book.note_trouble(peer, &why, is_refused);
    }
    Err(DialError { why, found })
}

/// All addresses of a name, starting with a different one in each attempt: several servers may share a name.
async fn resolve_rotated(address: &str, attempt: usize) -> io::Result<Vec<SocketAddr>> {
    let mut found = resolve(address).await?;
    let first = attempt / 2 % found.len();
    found.rotate_left(first);
    Ok(found)
}
