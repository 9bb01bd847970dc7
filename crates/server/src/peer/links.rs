//! The links of one shard: which link a message takes, and whether a member is reachable.
//!
//! A member is up when all links to it that this shard needs are connected. Session numbers only grow: a newer
//! connection replaces an older one, never the other way round. When the other members change, a connection may no
//! longer be needed. It is then *leaving*: it takes no new messages, but the messages in flight on it still arrive.

use super::{
    Unsent,
    link::{Encoded, Link},
    pairs::{Form, Pairing},
};
use crate::{
    driver::DriverRef,
    limits::LARGE_WRITES_BYTES,
    system::transport::{Output, WriteResult},
};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::message::{Body, Message},
    shard::LinkState,
};
use clockwise_wire::peer::batchable;
use std::{
    cell::{RefCell, RefMut},
    collections::BTreeSet,
    rc::Rc,
};
use tokio::sync::Notify;

/// The state of the link to one remote shard.
#[derive(Debug, Default)]
pub(super) struct RemoteShard {
    link: Option<Link>,
    /// No longer needed, and closed soon.
    leaving: bool,
    /// A task keeps the connection open.
    pub(super) dialing: bool,
    /// Notified when the connection is lost or no longer needed, and when it is a good time to dial.
    pub(super) changed: Rc<Notify>,
}

#[derive(Debug, Default)]
struct Peer {
    /// Which links the two servers have, once this peer's number of shards is known.
    pairing: Option<Pairing>,
    /// The links that are needed and those that are leaving, by remote shard.
    remote_shards: SmallMap<u16, RemoteShard>,
    up: bool,
}

/// What changes because of a new layout.
#[derive(Debug, Default)]
pub(super) struct LinkPlan {
    /// The remote shards that need a link.
    pub(super) needed: Vec<(MemberNumber, u16)>,
    /// Members whose state changed.
    pub(super) changes: Vec<(MemberNumber, LinkState)>,
    /// Connections that are leaving from now on.
    pub(super) leaving: Vec<(MemberNumber, u16)>,
    /// Members that have just left the cluster.
    pub(super) departing: Vec<MemberNumber>,
}

/// What changes because a connection was opened or lost.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct LinkChange {
    /// The member's new states, in order.
    pub(super) states: Vec<LinkState>,
    /// Other shards of this server may have waited for messages on the lost connection.
    pub(super) concerns_all: bool,
}

/// The links of a shard, as its tasks share them, with the driver that handles the received messages.
#[derive(Clone)]
pub(crate) struct LinksRef {
    pub(super) driver: DriverRef,
    links: Rc<RefCell<Links>>,
}

impl LinksRef {
    pub(crate) fn new(driver: &DriverRef) -> LinksRef {
        let links = Links::new(driver.borrow().id, driver.borrow().shared.shards);
        LinksRef { driver: Rc::clone(driver), links: Rc::new(RefCell::new(links)) }
    }

    pub(crate) fn borrow_mut(&self) -> RefMut<'_, Links> {
        self.links.borrow_mut()
    }
}

/// The connections of one shard to all peers.
#[derive(Debug, Default)]
pub(crate) struct Links {
    shard: u16,
    shards: u16,
    cluster_tag: u64,
    peers: SmallMap<MemberNumber, Peer>,
    /// The peers that have left the cluster.
    departing: BTreeSet<MemberNumber>,
    /// The message that is being sent, so that it is encoded only once.
    frame: Encoded,
    /// False if no link has large frames. Then a flush need not visit all links.
    may_have_large: bool,
}

impl Links {
    pub(crate) fn new(shard: u16, shards: u16) -> Links {
        Links { shard, shards, ..Links::default() }
    }

    /// The part of the cluster's id that every frame carries.
    pub(super) fn cluster_tag(&self) -> u64 {
        self.cluster_tag
    }

    /// Adapts the links to the members of a layout, given with their numbers of shards as far as they are known.
    pub(super) fn follow(&mut self, cluster_tag: u64, members: &[(MemberNumber, Option<u16>)]) -> LinkPlan {
        self.cluster_tag = cluster_tag;
        let gone = |number: &MemberNumber| members.iter().all(|(member, _)| member != number);
        let mut plan = LinkPlan::default();
        // A member that has left may still answer requests in flight.
        self.departing.retain(gone);
        let departs = self.peers.keys().copied().filter(gone).filter(|it| !self.departing.contains(it));
        plan.departing = departs.collect();
        self.departing.extend(&plan.departing);
        for &(number, shards) in members {
            let peer = self.peers.entry(number).or_default();
            let pairing = shards.map(|shards| Pairing::between(self.shards, shards, members.len()));
            // Shard 0 always has a link to the peer's shard 0. Its handshake reveals the peer's number of shards.
            let remote_shards = match pairing {
                Some(pairing) => pairing.needed(self.shard),
                None if self.shard == 0 => vec![0],
                None => Vec::new(),
            };
            let before = std::mem::replace(&mut peer.pairing, pairing);
            if before.is_some_and(|before| Some(before.theirs()) == shards) {
                plan.leaving
                    .extend(peer.mark_leaving(&remote_shards).into_iter().map(|shard| (number, shard)));
            } else if peer.keep_only(&remote_shards) && std::mem::take(&mut peer.up) {
                plan.changes.push((number, LinkState::Down));
            }
            peer.mark_needed(&remote_shards);
            plan.needed.extend(remote_shards.into_iter().map(|shard| (number, shard)));
            plan.changes.extend(peer.update_state().map(|state| (number, state)));
        }
        plan
    }

    /// Closes all links to a member that has left, unless it is a member again.
    pub(super) fn close_departing(&mut self, peer: MemberNumber) -> Option<LinkState> {
        if !self.departing.remove(&peer) {
            return None;
        }
        self.peers.remove(&peer)?.keep_only(&[]);
        Some(LinkState::Down)
    }

    /// The state of the link to a remote shard, if that link is needed.
    pub(super) fn remote(&mut self, peer: MemberNumber, shard: u16) -> Option<&mut RemoteShard> {
        self.peers.get_mut(&peer)?.remote_shards.get_mut(&shard).filter(|remote| !remote.leaving)
    }

    /// Dials a peer without a pause, because it was found at some address.
    pub(super) fn dial_now(&self, peer: MemberNumber, shard: u16) {
        let remote = self.peers.get(&peer).and_then(|peer| peer.remote_shards.get(&shard));
        if let Some(remote) = remote.filter(|remote| remote.link.is_none()) {
            remote.changed.notify_one();
        }
    }

    /// Closes a connection that has been leaving for long enough, unless it is needed again.
    pub(super) fn close_leaving(&mut self, peer: MemberNumber, shard: u16) {
        let Some(found) = self.peers.get_mut(&peer) else { return };
        if found.remote_shards.get(&shard).is_some_and(|remote| remote.leaving)
            && let Some(mut remote) = found.remote_shards.remove(&shard)
        {
            remote.close();
        }
    }

    /// Whether there is a connection.
    pub(super) fn is_connected(&self, peer: MemberNumber, shard: u16) -> bool {
        self.find(peer, shard).is_some()
    }

    /// Whether this session is the link's current connection.
    pub(super) fn is_current(&self, peer: MemberNumber, shard: u16, session: u64) -> bool {
        self.find(peer, shard).is_some_and(|link| link.session == session)
    }

    fn find(&self, peer: MemberNumber, shard: u16) -> Option<&Link> {
        self.peers.get(&peer)?.remote_shards.get(&shard)?.link.as_ref()
    }

    /// Adopts a new connection, unless it is not needed or a newer one exists. A connection that is replaced is
    /// reported as lost first.
    pub(super) fn connect(
        &mut self,
        peer: MemberNumber,
        shard: u16,
        session: u64,
        output: Output,
    ) -> Result<LinkChange, &'static str> {
        let found = self.peers.get_mut(&peer).ok_or("it is not a member")?;
        let remote = found.remote_shards.get_mut(&shard).filter(|remote| !remote.leaving);
        let remote = remote.ok_or("these shards need no link")?;
        if remote.link.as_ref().is_some_and(|link| link.session >= session) {
            return Err("a newer connection is there");
        }
        let mut change = LinkChange::default();
        if let Some(mut old) = remote.link.replace(Link::new(output, session)) {
            old.output().shut_down();
            change = found.lost();
        }
        change.states.extend(found.update_state());
        Ok(change)
    }

    /// Forgets a connection that ended.
    pub(super) fn disconnect(&mut self, peer: MemberNumber, shard: u16, session: u64) -> LinkChange {
        let Some(found) = self.peers.get_mut(&peer) else { return LinkChange::default() };
        let Some(remote) = found.remote_shards.get_mut(&shard) else { return LinkChange::default() };
        if remote.link.as_ref().is_none_or(|link| link.session != session) {
            return LinkChange::default();
        }
        remote.link = None;
        remote.changed.notify_one();
        if remote.leaving {
            found.remote_shards.remove(&shard);
        }
        let mut change = found.lost();
        change.states.extend(found.update_state());
        change
    }

    /// The connection to a remote shard.
    pub(super) fn link(&mut self, peer: MemberNumber, shard: u16) -> Option<&mut Link> {
        self.peers.get_mut(&peer)?.remote_shards.get_mut(&shard)?.link.as_mut()
    }

    /// All connections, each with its peer and remote shard.
    pub(super) fn connected(&mut self) -> impl Iterator<Item = (MemberNumber, u16, &mut Link)> {
        self.peers.iter_mut().flat_map(|(&number, peer)| {
            let remote_shards = peer.remote_shards.iter_mut();
            remote_shards.filter_map(move |(&shard, remote)| Some((number, shard, remote.link.as_mut()?)))
        })
    }

    /// The output of a link.
    pub(crate) fn output(&mut self, peer: MemberNumber, shard: u16) -> Option<&mut Output> {
        self.link(peer, shard).map(Link::output)
    }

    /// See [`Link::framed_output`].
    pub(crate) fn framed_output(&self, peer: MemberNumber, shard: u16) -> Option<&Output> {
        self.find(peer, shard).map(Link::framed_output)
    }

    /// Writes the output of a connected link: see [`Link::write`].
    pub(crate) fn write(&mut self, peer: MemberNumber, shard: u16) -> (WriteResult, usize) {
        self.link(peer, shard).expect("the caller has seen its output").write()
    }

    /// Appends a message to the link of each receiver. Adds links that were empty to `dirty`, and receivers whose link
    /// is down or full to `failed`.
    pub(crate) fn send(
        &mut self,
        to: &[MemberNumber],
        message: &Message,
        dirty: &mut Vec<(MemberNumber, u16)>,
        failed: &mut Vec<(MemberNumber, Message, Unsent)>,
    ) {
        for &peer in to {
            if let Err(why) = self.append(peer, message, dirty) {
                failed.push((peer, message.clone(), why));
            }
        }
        self.frame.clear();
    }

    /// Appends a message to the right link to a peer.
    fn append(
        &mut self,
        peer: MemberNumber,
        message: &Message,
        dirty: &mut Vec<(MemberNumber, u16)>,
    ) -> Result<(), Unsent> {
        let found = self.peers.get_mut(&peer).ok_or(Unsent::Missing)?;
        let pairing = found.pairing.ok_or(Unsent::Missing)?;
        let mut append = |shard| {
            let remote = found.remote_shards.get_mut(&shard);
            let link = remote.and_then(|remote| remote.link.as_mut()).ok_or(Unsent::Missing)?;
            match batchable(message) {
                Some(batched) => link.push(&batched, message.is_answer(), self.cluster_tag)?,
                None if matches!(message.body, Body::PubSub(_)) => {
                    link.append_pubsub(self.frame.fill(message, self.cluster_tag)?)?
                }
                None => {
                    link.append(
                        self.frame.fill(message, self.cluster_tag)?,
                        message.is_answer(),
                        self.cluster_tag,
                    )?;
                    self.may_have_large |= link.large.bytes() > 0;
                }
            }
            if link.mark() {
                dirty.push((peer, shard));
            }
            Ok(())
        };
        match append(pairing.route(self.shard, message.slot)) {
            // The peer passes the message on to the right shard.
            Err(Unsent::Missing) => append(pairing.detour(self.shard, message.slot)),
            tried => tried,
        }
    }

    /// The peers with a link that is congested with large frames.
    #[inline]
    pub(crate) fn congested(&mut self) -> Vec<MemberNumber> {
        self.may_have_large =
            self.may_have_large && self.connected().any(|(_, _, link)| link.large.bytes() > 0);
        if !self.may_have_large {
            return Vec::new();
        }
        let congested = self.connected().filter(|(_, _, link)| link.large.bytes() >= LARGE_WRITES_BYTES);
        congested.map(|(peer, ..)| peer).collect()
    }

    /// Whether all needed links to a member are connected.
    pub(crate) fn is_up(&self, peer: MemberNumber) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.up)
    }

    /// The members to which all needed links are connected.
    pub(crate) fn up(&self) -> Vec<MemberNumber> {
        self.peers.iter().filter(|(_, peer)| peer.up).map(|(&number, _)| number).collect()
    }

    /// The number of connected links, including those that are leaving, and the number of needed links.
    pub(crate) fn count(&self) -> (u64, u64) {
        let remote_shards = || self.peers.values().flat_map(|peer| peer.remote_shards.values());
        let up = remote_shards().filter(|remote| remote.link.is_some()).count();
        let needed = remote_shards().filter(|remote| !remote.leaving).count();
        (up as u64, needed as u64)
    }
}

impl RemoteShard {
    /// Closes the connection and ends the task that dials it.
    fn close(&mut self) {
        if let Some(mut link) = self.link.take() {
            link.output().shut_down();
        }
        self.changed.notify_one();
    }
}

impl Peer {
    /// Marks these links as needed.
    fn mark_needed(&mut self, needed: &[u16]) {
        for &shard in needed {
            self.remote_shards.entry(shard).or_default().leaving = false;
        }
    }

    /// Closes the links that are not needed. Returns true if one of them was connected.
    fn keep_only(&mut self, needed: &[u16]) -> bool {
        let mut closed = false;
        self.remote_shards.retain(|shard, remote| {
            let keep = needed.contains(shard);
            if !keep {
                closed |= remote.link.is_some();
                remote.close();
            }
            keep
        });
        closed
    }

    /// Like [`Peer::keep_only`], but connections stay open for the messages in flight. Returns the remote shards whose
    /// links this call marks as leaving.
    fn mark_leaving(&mut self, needed: &[u16]) -> Vec<u16> {
        let mut leaving = Vec::new();
        self.remote_shards.retain(|&shard, remote| {
            if needed.contains(&shard) || remote.leaving {
                return true;
            }
            // Ends the task that dials. If the link is needed again, a new task is started.
            std::mem::take(&mut remote.changed).notify_one();
            (remote.leaving, remote.dialing) = (true, false);
            if remote.link.is_some() {
                leaving.push(shard);
            }
            remote.link.is_some()
        });
        leaving
    }

    /// A connection is lost. All requests that wait for an answer on it must be notified, including those of other shards.
    fn lost(&mut self) -> LinkChange {
        let was_up = std::mem::take(&mut self.up);
        LinkChange {
            states: if was_up { vec![LinkState::Down] } else { Vec::new() },
            concerns_all: self.pairing.is_some_and(|pairing| pairing.form() == Form::EachServer),
        }
    }

    /// The new state, if it changed.
    fn update_state(&mut self) -> Option<LinkState> {
        let needed = || self.remote_shards.values().filter(|remote| !remote.leaving);
        let up = self.pairing.is_some()
            && needed().next().is_some()
            && needed().all(|remote| remote.link.is_some());
        if up == self.up {
            return None;
        }
        self.up = up;
        Some(if up { LinkState::Up } else { LinkState::Down })
    }
}

#[cfg(test)]
mod tests;
