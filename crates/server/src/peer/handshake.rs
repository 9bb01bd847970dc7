//! The handshake on a new connection between servers: both sides identify themselves and prove that they know the
//! cluster's secret.
//!
//! It checks the protocol version and format (in `wire`), the cluster, that the other side is a member and not this
//! server itself, that the two shards need a link, and the proof. A side that refuses sends the reason. Nothing signed is sent
//! before the other side's hello has been checked.
//!
//! A server without a cluster takes part far enough to learn whether a cluster expects a member at its address. In that
//! case its data folder was lost, and it can tell the operator what to do. If a new layout has it as a member, it gets
//! the record of that layout. A server that has left the cluster is notified of that.
//!
//! A server without a cluster may also dial: it proves that it knows the secret, and waits to be added.

use super::{channel::Channel, pairs::Pairing, refusal::Refusal, signing::Signing};
use crate::{
    access::secrets::Authentication,
    state::Shared,
    state::cluster::{CLUSTERS_DIFFER, Judged, SECRETS_DIFFER, link_claims::LinkClaim},
    system::transport::Transport,
};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    limits::RECORDS_BYTES,
    membership::layout_log::LayoutRecord,
};
use clockwise_wire::peer::{Handshake, Hello, Invitation, NO_CLUSTER, NONCE_BYTES, Side};
use sha2::{Digest, Sha256};
use std::{fmt, io};

/// A peer that has proven its identity.
#[derive(Debug)]
pub(super) struct Proven {
    pub(super) peer: MemberNumber,
    pub(super) hello: Hello,
    /// Bytes that were read after the handshake.
    pub(super) input: BytesMut,
    pub(super) transport: Transport,
    pub(super) authentication: Authentication,
}

impl Proven {
    fn new(peer: MemberNumber, hello: Hello, signing: Signing, is_dialer: bool) -> Proven {
        let secret = signing.proven().expect("the peer's proof was checked").clone();
        let Signing { channel: Channel { transport, input, .. }, transcript, .. } = signing;
        Proven {
            peer,
            hello,
            input,
            transport,
            authentication: Authentication { transcript, is_dialer, secret },
        }
    }
}

/// The two ends of the link that is dialled.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) peer: MemberNumber,
    pub(super) shard: u16,
    pub(super) to_shard: u16,
    pub(super) session: u64,
    /// The dialled address is one where the peer was, or should be.
    pub(super) at_home: bool,
}

/// Runs the handshake on the side that dials. `is_linked`: whether the peer has dialled the same link meanwhile.
pub(super) async fn dial(
    mut channel: Channel,
    shared: &Shared,
    record: &LayoutRecord,
    Ends { peer, shard, to_shard, session, at_home }: Ends,
    is_linked: &dyn Fn() -> bool,
) -> Result<Proven, Refusal> {
    let ours = channel.greet(own_hello(shared, Some(record), shard, to_shard, session)?).await?;
    let theirs = channel.hello().await?;
    let mut signing = Signing::new(shared, channel, &ours, &theirs);
    if theirs.cluster == NO_CLUSTER {
        let is_new = record.member(peer).is_some_and(|member| member.node == theirs.node);
        // A member that was never met may still be waiting for the end of `init`.
        if is_new && shared.identity.starts_met(peer) == 0 && record.epoch() > Epoch(1) {
            invite(&mut signing, record).await?;
        } else if at_home && shared.identity.starts_met(peer) > 0 {
            signing.send(Side::Awaiting(peer), |mac| Handshake::Awaited(peer, mac)).await?;
        }
        return Err(Refusal::Vacant);
    }
    let member = check(shared, record, &theirs)?;
    if member != peer {
        signing.channel.refuse(format!("expected {peer} at this address")).await;
        return Err(Refusal::Another(member));
    }
    if (theirs.shard, theirs.to_shard) != (to_shard, shard) {
        return Err(signing.channel.refuse("the answer is for other shards".to_owned()).await);
    }
    match shared.identity.judge(peer, theirs.process) {
        Judged::Current if is_linked() || !claim(shared, peer, &theirs, true) => return Err(Refusal::Linked),
        Judged::Current => {}
        Judged::Outlived => return outlived(&signing, peer).await,
        Judged::Doubted => {
            signing.send(Side::Doubter, Handshake::Doubted).await?;
            return match signing.next().await? {
                Handshake::Welcome(proof) if signing.proves(Side::Acceptor, proof) => {
                    shared.identity.met(peer, theirs.process);
                    Err(Refusal::Ours(in_doubt(peer)))
                }
                other => Err(Refusal::unexpected(&other)),
            };
        }
    }
    signing.send(Side::Dialer, Handshake::Proof).await?;
    match signing.next().await? {
        Handshake::Welcome(proof) if signing.proves(Side::Acceptor, proof) => {
            shared.identity.met(peer, theirs.process);
            Ok(Proven::new(peer, theirs, signing, true))
        }
        Handshake::Outlived(proof) if signing.proves(Side::Witness, proof) => Err(Refusal::Outlived),
        Handshake::Doubted(proof) if signing.proves(Side::Doubter, proof) => {
            shared.identity.doubted();
            Err(Refusal::Theirs(in_doubt("this server")))
        }
        Handshake::Left(proof) if signing.proves(Side::Remaining, proof) => Err(Refusal::Left),
        Handshake::Welcome(_) => Err(Refusal::Ours("it does not know the cluster secret".to_owned())),
        other => Err(Refusal::unexpected(&other)),
    }
}

/// Whether no handshake in the other direction has come further. See [`link_claims`](crate::state::cluster::link_claims).
fn claim(shared: &Shared, peer: MemberNumber, theirs: &Hello, is_dialled: bool) -> bool {
    let claim = LinkClaim { is_dialled, process: theirs.process, session: theirs.session };
    shared.link_claims.claim((peer, theirs.to_shard, theirs.shard), claim, shared.clock.read().now.mono_ms)
}

/// Sends the record that makes a server a member.
async fn invite(signing: &mut Signing, record: &LayoutRecord) -> Result<(), Refusal> {
    let bytes = record.encode();
    let length =
        u32::try_from(bytes.len()).map_err(|_| Refusal::Ours("the record is too long".to_owned()))?;
    let invitation = Invitation { length, digest: Sha256::digest(&bytes).into() };
    signing.send(Side::Inviting(invitation), |mac| Handshake::Invited(invitation, mac)).await?;
    // The record holds the key of the cluster's tokens.
    match signing.next().await? {
        Handshake::Welcome(proof) if signing.proves(Side::Acceptor, proof) => {}
        other => return Err(Refusal::unexpected(&other)),
    }
    signing.channel.transport.write_all(&bytes).await?;
    Ok(())
}

/// Reads the record that makes this server a member.
async fn read_record(
    mut channel: Channel,
    Invitation { length, digest }: Invitation,
) -> Result<Bytes, Refusal> {
    let length = length as usize;
    if length > RECORDS_BYTES.real {
        return Err(Refusal::Ours("the record of the layout is too long".to_owned()));
    }
    while channel.input.len() < length {
        channel.read().await?;
    }
    let mut input = channel.input;
    input.truncate(length);
    match Sha256::digest(&input)[..] == digest {
        true => Ok(input.freeze()),
        false => Err(Refusal::Ours("the record of the layout is damaged".to_owned())),
    }
}

/// Runs the handshake on the side that accepts, after the dialer's hello.
pub(super) async fn accept(channel: Channel, shared: &Shared, theirs: Hello) -> Result<Proven, Refusal> {
    let Some(record) = shared.record() else {
        return accept_without_cluster(channel, shared, theirs).await;
    };
    if theirs.cluster == NO_CLUSTER {
        return accept_new(channel, shared, &record, theirs).await;
    }
    let (peer, former) = match check(shared, &record, &theirs)
        .and_then(|peer| check_shards(shared, &record, &theirs).map(|()| peer))
    {
        Ok(peer) => (peer, None),
        Err(why) => match former(shared, &record, &theirs) {
            // A removed member learns of its removal only after it has authenticated.
            Some((peer, former)) => (peer, Some(former)),
            None => return Err(channel.refuse(why.to_string()).await),
        },
    };
    let ours = channel
        .greet(own_hello(shared, Some(&record), theirs.to_shard, theirs.shard, theirs.session)?)
        .await?;
    let mut signing = Signing::new(shared, channel, &theirs, &ours);
    match signing.next().await? {
        Handshake::Proof(proof) if signing.proves(Side::Dialer, proof) => {}
        Handshake::Proof(_) => return Err(signing.channel.refuse(SECRETS_DIFFER.to_owned()).await),
        Handshake::Outlived(proof) if signing.proves(Side::Witness, proof) => {
            return Err(Refusal::Outlived);
        }
        Handshake::Doubted(proof) if signing.proves(Side::Doubter, proof) => {
            shared.identity.doubted();
            signing.send(Side::Acceptor, Handshake::Welcome).await?;
            return Err(Refusal::Theirs(in_doubt("this server")));
        }
        other => return Err(Refusal::unexpected(&other)),
    }
    match former {
        Some(Former::Left) => {
            signing.send(Side::Remaining, Handshake::Left).await?;
            return Err(Refusal::Ours(format!("{peer} has left the cluster")));
        }
        Some(Former::Replaced) => return outlived(&signing, peer).await,
        None => {}
    }
    match shared.identity.met(peer, theirs.process) {
        Judged::Current if claim(shared, peer, &theirs, false) => {}
        Judged::Current => {
            signing.channel.refuse("this server has dialled the same link".to_owned()).await;
            return Err(Refusal::Linked);
        }
        Judged::Outlived => return outlived(&signing, peer).await,
        Judged::Doubted => {
            signing.send(Side::Doubter, Handshake::Doubted).await?;
            return Err(Refusal::Ours(in_doubt(peer)));
        }
    }
    signing.send(Side::Acceptor, Handshake::Welcome).await?;
    Ok(Proven::new(peer, theirs, signing, false))
}

/// Runs the accepting side on a server that belongs to no cluster. There will be no link, but the server may learn that
/// a cluster expects a member at its address, or get an invitation.
async fn accept_without_cluster(channel: Channel, shared: &Shared, theirs: Hello) -> Result<Proven, Refusal> {
    let ours = channel.greet(own_hello(shared, None, 0, theirs.shard, theirs.session)?).await?;
    let mut signing = Signing::new(shared, channel, &theirs, &ours);
    match signing.next().await? {
        Handshake::Awaited(member, proof) if signing.proves(Side::Awaiting(member), proof) => {
            Err(Refusal::Awaited(member, theirs.addresses))
        }
        Handshake::Invited(invitation, proof) if signing.proves(Side::Inviting(invitation), proof) => {
            signing.send(Side::Acceptor, Handshake::Welcome).await?;
            Err(Refusal::Invited(read_record(signing.channel, invitation).await?))
        }
        other => Err(Refusal::unexpected(&other)),
    }
}

/// Tells a member that this server belongs to no cluster and waits to be added. Returns the member's hello.
pub(super) async fn ask_to_join(mut channel: Channel, shared: &Shared) -> Result<Hello, Refusal> {
    let ours = channel.greet(own_hello(shared, None, 0, 0, 0)?).await?;
    let theirs = channel.hello().await?;
    if theirs.cluster == NO_CLUSTER {
        return Err(Refusal::Vacant);
    }
    let mut signing = Signing::new(shared, channel, &ours, &theirs);
    signing.send(Side::Dialer, Handshake::Proof).await?;
    match signing.next().await? {
        Handshake::Welcome(proof) if signing.proves(Side::Acceptor, proof) => Ok(theirs),
        Handshake::Welcome(_) => Err(Refusal::Ours("it does not know the cluster secret".to_owned())),
        other => Err(Refusal::unexpected(&other)),
    }
}

/// Runs the accepting side when the dialling server waits to be added to this cluster. There will be no link.
async fn accept_new(
    channel: Channel,
    shared: &Shared,
    record: &LayoutRecord,
    theirs: Hello,
) -> Result<Proven, Refusal> {
    let ours = channel.greet(own_hello(shared, Some(record), 0, theirs.shard, theirs.session)?).await?;
    let mut signing = Signing::new(shared, channel, &theirs, &ours);
    match signing.next().await? {
        Handshake::Proof(proof) if signing.proves(Side::Dialer, proof) => {}
        Handshake::Proof(_) => return Err(signing.channel.refuse(SECRETS_DIFFER.to_owned()).await),
        other => return Err(Refusal::unexpected(&other)),
    }
    if record.by_node(theirs.node).is_some() {
        return Err(signing
            .channel
            .refuse("this server is a member, and gets the layout soon".to_owned())
            .await);
    }
    let place = |member: MemberNumber| shared.book.addresses(member).map(|addresses| addresses.peer);
    let mut members = record.everyone().into_iter().map(|member| member.number);
    if let Some(member) = members.find(|member| place(*member).as_ref() == Some(&theirs.addresses.peer)) {
        let why = format!("{member} was at this address: if its disk is lost, see `clockwise rejoin`");
        return Err(signing.channel.refuse(why).await);
    }
    signing.send(Side::Acceptor, Handshake::Welcome).await?;
    Err(Refusal::New(theirs.node, theirs.addresses))
}

fn own_hello(
    shared: &Shared,
    record: Option<&LayoutRecord>,
    shard: u16,
    to_shard: u16,
    session: u64,
) -> io::Result<Hello> {
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(Hello {
        cluster: record.map_or(NO_CLUSTER, |record| record.layout().spec().cluster),
        node: shared.node,
        member: record.and_then(|record| record.by_node(shared.node)).map(|member| member.number),
        shards: shared.shards,
        shard,
        to_shard,
        process: shared.identity.process(),
        session,
        nonce,
        addresses: shared.settings.advertise.clone(),
    })
}

/// Why a data folder no longer belongs to this cluster.
enum Former {
    /// Its server has left the cluster.
    Left,
    /// The folder was considered lost and was replaced, but has reappeared.
    Replaced,
}

/// Whether the other side has the data folder of a former member. Numbers are never given to another server.
fn former(shared: &Shared, record: &LayoutRecord, theirs: &Hello) -> Option<(MemberNumber, Former)> {
    let is_ours = theirs.cluster == record.layout().spec().cluster;
    let number = theirs.member.filter(|number| is_ours && *number <= record.highest_number())?;
    if record.by_node(theirs.node).is_some() {
        return None;
    }
    if record.member(number).is_none() {
        return Some((number, Former::Left));
    }
    // If this server does not know the newest record yet, the unknown node id may be that of the new folder.
    matches!(shared.identity.judge(number, theirs.process), Judged::Outlived)
        .then_some((number, Former::Replaced))
}

/// Checks that the other side is a member of this cluster, and returns its number.
fn check(shared: &Shared, record: &LayoutRecord, theirs: &Hello) -> Result<MemberNumber, Refusal> {
    let refuse = |why: String| Err(Refusal::Ours(why));
    if theirs.node == shared.node {
        return refuse(
            "this is the same node: a copied data folder, or an address that points back".to_owned(),
        );
    }
    if theirs.cluster != record.layout().spec().cluster {
        return refuse(CLUSTERS_DIFFER.to_owned());
    }
    let Some(member) = record.by_node(theirs.node) else {
        return refuse(format!("node {} is not a member of layout {}", theirs.node, record.epoch().0));
    };
    if theirs.member.is_some_and(|number| number != member.number) {
        return refuse(format!("node {} has another number in the other's layout", theirs.node));
    }
    Ok(member.number)
}

/// Checks that the two shards need a link.
fn check_shards(shared: &Shared, record: &LayoutRecord, theirs: &Hello) -> Result<(), Refusal> {
    let peers = record.everyone().iter().filter(|member| member.node != shared.node).count();
    let pairing = Pairing::between(shared.shards, theirs.shards, peers);
    if theirs.to_shard < shared.shards && pairing.needed(theirs.to_shard).contains(&theirs.shard) {
        return Ok(());
    }
    Err(Refusal::Ours(format!(
        "shard {} of {} and shard {} of {} need no link",
        theirs.shard, theirs.shards, theirs.to_shard, shared.shards
    )))
}

/// Tells the other side that its data folder is outdated and must not be used.
async fn outlived(signing: &Signing, peer: MemberNumber) -> Result<Proven, Refusal> {
    // The other side may have closed the connection already.
    let _ = signing.send(Side::Witness, Handshake::Outlived).await;
    Err(Refusal::Ours(format!(
        "a later process of {peer} was met before: its data folder is a copy, or was set back"
    )))
}

fn in_doubt(whose: impl fmt::Display) -> String {
    format!(
        "the data folder of {whose} is older than what its server has done since. If the whole cluster was restored from copies, it goes \
         on once the others run"
    )
}
