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

use super::pairs::Pairing;
use crate::{
    shared::{Judged, SECRETS_DIFFER, Shared},
    transport::Transport,
};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    ids::{Epoch, MemberNumber, NodeId},
    layout::Addresses,
    layout_log::LayoutRecord,
    limits::RECORDS_BYTES,
};
use clockwise_wire::peer::{
    Handshake, HandshakeParser, Hello, Invitation, LinkPurpose, MAC_BYTES, NO_CLUSTER, NONCE_BYTES, Side,
    encode_handshake, signed_bytes,
};
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use std::{fmt, io};
use subtle::ConstantTimeEq;

/// Why there is no link.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The connection failed, or there was no answer.
    Io(io::Error),
    /// This side refuses.
    Ours(String),
    /// The other side refuses.
    Theirs(String),
    /// The other side has met a later process of this server, so this data folder is an outdated copy.
    Outlived,
    /// A different member than the expected one answers at this address.
    Another(MemberNumber),
    /// The other side belongs to no cluster.
    Vacant,
    /// This server belongs to no cluster, but a cluster expects a member at its address.
    Awaited(MemberNumber, Addresses),
    /// This server belonged to no cluster, and this record has it as a member.
    Invited(Bytes),
    /// This server has left the cluster.
    Left,
    /// The other side belongs to no cluster, and waits to be added to this one.
    New(NodeId, Addresses),
}

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Refusal {
        Refusal::Io(error)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Io(error) => write!(f, "{error}"),
            Refusal::Ours(why) => f.write_str(why),
            Refusal::Theirs(why) => write!(f, "the other side says: {why}"),
            Refusal::Outlived => f.write_str("the other side has met a later process of this server"),
            Refusal::Another(member) => write!(f, "{member} is at this address"),
            Refusal::Vacant => f.write_str("the server there belongs to no cluster"),
            Refusal::Invited(_) => f.write_str("this server is a new member"),
            Refusal::Left => f.write_str("this server has left the cluster"),
            Refusal::New(..) => f.write_str("it belongs to no cluster yet"),
            Refusal::Awaited(member, _) => {
                write!(f, "this server belongs to no cluster, but {member} is missed here")
            }
        }
    }
}

/// A peer that has proven its identity.
#[derive(Debug)]
pub(super) struct Proven {
    pub(super) peer: MemberNumber,
    pub(super) hello: Hello,
    /// Bytes that were read after the handshake.
    pub(super) input: BytesMut,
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

/// Runs the handshake on the side that dials.
pub(super) async fn dial(
    transport: &Transport,
    shared: &Shared,
    record: &LayoutRecord,
    Ends { peer, shard, to_shard, session, at_home }: Ends,
) -> Result<Proven, Refusal> {
    let mut input = BytesMut::new();
    let ours = own_hello(shared, Some(record), shard, to_shard, session)?;
    send(transport, &Handshake::Hello(ours.clone())).await?;
    let theirs = match next(transport, &mut input).await? {
        Handshake::Hello(hello) => hello,
        other => return Err(unexpected(&other)),
    };
    if theirs.cluster == NO_CLUSTER {
        let is_new = record.member(peer).is_some_and(|member| member.node == theirs.node);
        // A member that was never met may still be waiting for the end of `init`.
        if is_new && shared.identity.starts_met(peer) == 0 && record.epoch() > Epoch(1) {
            invite(transport, shared, record, (&ours, &theirs)).await?;
        } else if at_home && shared.identity.starts_met(peer) > 0 {
            let proof = mac(shared, Side::Awaiting(peer), &ours, &theirs);
            send(transport, &Handshake::Awaited(peer, proof)).await?;
        }
        return Err(Refusal::Vacant);
    }
    let member = check(shared, record, &theirs)?;
    if member != peer {
        // The other side may have closed the connection already.
        let _ = send(transport, &Handshake::Refuse(format!("expected {peer} at this address"))).await;
        return Err(Refusal::Another(member));
    }
    if (theirs.shard, theirs.to_shard) != (to_shard, shard) {
        return refuse(transport, "the answer is for other shards".to_owned()).await;
    }
    match shared.identity.judge(peer, theirs.process) {
        Judged::Current => {}
        Judged::Outlived => return outlived(transport, shared, &ours, &theirs, peer).await,
        Judged::Doubted => {
            send(transport, &Handshake::Doubted(mac(shared, Side::Doubter, &ours, &theirs))).await?;
            return match next(transport, &mut input).await? {
                Handshake::Welcome(proof)
                    if matches(&proof, &mac(shared, Side::Acceptor, &ours, &theirs)) =>
                {
                    shared.identity.met(peer, theirs.process);
                    Err(Refusal::Ours(in_doubt(peer)))
                }
                other => Err(unexpected(&other)),
            };
        }
    }
    send(transport, &Handshake::Proof(mac(shared, Side::Dialer, &ours, &theirs))).await?;
    match next(transport, &mut input).await? {
        Handshake::Welcome(proof) if matches(&proof, &mac(shared, Side::Acceptor, &ours, &theirs)) => {
            shared.identity.met(peer, theirs.process);
            Ok(Proven { peer, hello: theirs, input })
        }
        Handshake::Outlived(proof) if matches(&proof, &mac(shared, Side::Witness, &ours, &theirs)) => {
            Err(Refusal::Outlived)
        }
        Handshake::Doubted(proof) if matches(&proof, &mac(shared, Side::Doubter, &ours, &theirs)) => {
            shared.identity.doubted();
            Err(Refusal::Theirs(in_doubt("this server")))
        }
        Handshake::Left(proof) if matches(&proof, &mac(shared, Side::Remaining, &ours, &theirs)) => {
            Err(Refusal::Left)
        }
        Handshake::Welcome(_) => Err(Refusal::Ours("it does not know the cluster secret".to_owned())),
        other => Err(unexpected(&other)),
    }
}

/// Sends the record that makes a server a member.
async fn invite(
    transport: &Transport,
    shared: &Shared,
    record: &LayoutRecord,
    (ours, theirs): (&Hello, &Hello),
) -> Result<(), Refusal> {
    let bytes = record.encode();
    let length =
        u32::try_from(bytes.len()).map_err(|_| Refusal::Ours("the record is too long".to_owned()))?;
    let invitation = Invitation { length, digest: Sha256::digest(&bytes).into() };
    let proof = mac(shared, Side::Inviting(invitation), ours, theirs);
    send(transport, &Handshake::Invited(invitation, proof)).await?;
    transport.write_all(&bytes).await?;
    Ok(())
}

/// Reads the record that makes this server a member.
async fn read_record(
    transport: &Transport,
    mut input: BytesMut,
    Invitation { length, digest }: Invitation,
) -> Result<Bytes, Refusal> {
    let length = length as usize;
    if length > RECORDS_BYTES {
        return Err(Refusal::Ours("the record of the layout is too long".to_owned()));
    }
    while input.len() < length {
        if transport.read(&mut input).await? == 0 {
            return Err(Refusal::Io(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    input.truncate(length);
    match Sha256::digest(&input)[..] == digest {
        true => Ok(input.freeze()),
        false => Err(Refusal::Ours("the record of the layout is damaged".to_owned())),
    }
}

/// Runs the handshake on the side that accepts.
pub(super) async fn accept(transport: &Transport, shared: &Shared) -> Result<Proven, Refusal> {
    let mut input = BytesMut::new();
    let theirs = match next(transport, &mut input).await? {
        Handshake::Hello(hello) => hello,
        other => return Err(unexpected(&other)),
    };
    let Some(record) = shared.record() else {
        return accept_without_cluster(transport, shared, input, theirs).await;
    };
    if theirs.cluster == NO_CLUSTER {
        return accept_new(transport, shared, &record, input, theirs).await;
    }
    let (peer, former) = match check(shared, &record, &theirs)
        .and_then(|peer| check_shards(shared, &record, &theirs).map(|()| peer))
    {
        Ok(peer) => (peer, None),
        Err(why) => match former(shared, &record, &theirs) {
            // A removed member learns of its removal only after it has authenticated.
            Some((peer, former)) => (peer, Some(former)),
            None => return refuse(transport, why.to_string()).await,
        },
    };
    let ours = own_hello(shared, Some(&record), theirs.to_shard, theirs.shard, theirs.session)?;
    send(transport, &Handshake::Hello(ours.clone())).await?;
    match next(transport, &mut input).await? {
        Handshake::Proof(proof) if matches(&proof, &mac(shared, Side::Dialer, &theirs, &ours)) => {}
        Handshake::Proof(_) => return refuse(transport, SECRETS_DIFFER.to_owned()).await,
        Handshake::Outlived(proof) if matches(&proof, &mac(shared, Side::Witness, &theirs, &ours)) => {
            return Err(Refusal::Outlived);
        }
        Handshake::Doubted(proof) if matches(&proof, &mac(shared, Side::Doubter, &theirs, &ours)) => {
            shared.identity.doubted();
            send(transport, &Handshake::Welcome(mac(shared, Side::Acceptor, &theirs, &ours))).await?;
            return Err(Refusal::Theirs(in_doubt("this server")));
        }
        other => return Err(unexpected(&other)),
    }
    match former {
        Some(Former::Left) => {
            send(transport, &Handshake::Left(mac(shared, Side::Remaining, &theirs, &ours))).await?;
            return Err(Refusal::Ours(format!("{peer} has left the cluster")));
        }
        Some(Former::Replaced) => return outlived(transport, shared, &theirs, &ours, peer).await,
        None => {}
    }
    match shared.identity.met(peer, theirs.process) {
        Judged::Current => {}
        Judged::Outlived => return outlived(transport, shared, &theirs, &ours, peer).await,
        Judged::Doubted => {
            send(transport, &Handshake::Doubted(mac(shared, Side::Doubter, &theirs, &ours))).await?;
            return Err(Refusal::Ours(in_doubt(peer)));
        }
    }
    send(transport, &Handshake::Welcome(mac(shared, Side::Acceptor, &theirs, &ours))).await?;
    Ok(Proven { peer, hello: theirs, input })
}

/// Runs the accepting side on a server that belongs to no cluster. There will be no link, but the server may learn that
/// a cluster expects a member at its address, or get an invitation.
async fn accept_without_cluster(
    transport: &Transport,
    shared: &Shared,
    mut input: BytesMut,
    theirs: Hello,
) -> Result<Proven, Refusal> {
    let ours = own_hello(shared, None, 0, theirs.shard, theirs.session)?;
    send(transport, &Handshake::Hello(ours.clone())).await?;
    match next(transport, &mut input).await? {
        Handshake::Awaited(member, proof)
            if matches(&proof, &mac(shared, Side::Awaiting(member), &theirs, &ours)) =>
        {
            Err(Refusal::Awaited(member, theirs.addresses))
        }
        Handshake::Invited(invitation, proof)
            if matches(&proof, &mac(shared, Side::Inviting(invitation), &theirs, &ours)) =>
        {
            Err(Refusal::Invited(read_record(transport, input, invitation).await?))
        }
        other => Err(unexpected(&other)),
    }
}

/// Tells a member that this server belongs to no cluster and waits to be added. Returns the member's hello.
pub(super) async fn ask_to_join(transport: &Transport, shared: &Shared) -> Result<Hello, Refusal> {
    let mut input = BytesMut::new();
    let ours = own_hello(shared, None, 0, 0, 0)?;
    send(transport, &Handshake::Hello(ours.clone())).await?;
    let theirs = match next(transport, &mut input).await? {
        Handshake::Hello(hello) if hello.cluster == NO_CLUSTER => return Err(Refusal::Vacant),
        Handshake::Hello(hello) => hello,
        other => return Err(unexpected(&other)),
    };
    send(transport, &Handshake::Proof(mac(shared, Side::Dialer, &ours, &theirs))).await?;
    match next(transport, &mut input).await? {
        Handshake::Welcome(proof) if matches(&proof, &mac(shared, Side::Acceptor, &ours, &theirs)) => {
            Ok(theirs)
        }
        Handshake::Welcome(_) => Err(Refusal::Ours("it does not know the cluster secret".to_owned())),
        other => Err(unexpected(&other)),
    }
}

/// Runs the accepting side when the dialling server waits to be added to this cluster. There will be no link.
async fn accept_new(
    transport: &Transport,
    shared: &Shared,
    record: &LayoutRecord,
    mut input: BytesMut,
    theirs: Hello,
) -> Result<Proven, Refusal> {
    let ours = own_hello(shared, Some(record), 0, theirs.shard, theirs.session)?;
    send(transport, &Handshake::Hello(ours.clone())).await?;
    match next(transport, &mut input).await? {
        Handshake::Proof(proof) if matches(&proof, &mac(shared, Side::Dialer, &theirs, &ours)) => {}
        Handshake::Proof(_) => return refuse(transport, SECRETS_DIFFER.to_owned()).await,
        other => return Err(unexpected(&other)),
    }
    if record.by_node(theirs.node).is_some() {
        return refuse(transport, "this server is a member, and gets the layout soon".to_owned()).await;
    }
    let place = |member: MemberNumber| shared.book.addresses(member).map(|addresses| addresses.peer);
    let mut members = record.everyone().into_iter().map(|member| member.number);
    if let Some(member) = members.find(|member| place(*member).as_ref() == Some(&theirs.addresses.peer)) {
        let why = format!("{member} was at this address: if its disk is lost, see `clockwise rejoin`");
        return refuse(transport, why).await;
    }
    send(transport, &Handshake::Welcome(mac(shared, Side::Acceptor, &theirs, &ours))).await?;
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
        purpose: LinkPurpose::Foreground,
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
        return refuse("the clusters differ".to_owned());
    }
    let Some(member) = record.by_node(theirs.node) else {
        return refuse(format!("node {} is not a member of layout {}", theirs.node, record.epoch().0));
    };
    if theirs.member.is_some_and(|number| number != member.number) {
        return refuse(format!("node {} has another number in the other's layout", theirs.node));
    }
    if theirs.purpose != LinkPurpose::Foreground {
        return refuse("bulk links are not served yet".to_owned());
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

fn mac(shared: &Shared, side: Side, dialer: &Hello, acceptor: &Hello) -> [u8; MAC_BYTES] {
    let mut mac = Hmac::<Sha256>::new_from_slice(&shared.settings.cluster_secret)
        .expect("HMAC takes keys of any length");
    mac.update(&signed_bytes(side, dialer, acceptor));
    mac.finalize().into_bytes().into()
}

fn matches(proof: &[u8; MAC_BYTES], expected: &[u8; MAC_BYTES]) -> bool {
    proof.ct_eq(expected).into()
}

/// Tells the other side that its data folder is outdated and must not be used.
async fn outlived(
    transport: &Transport,
    shared: &Shared,
    dialer: &Hello,
    acceptor: &Hello,
    peer: MemberNumber,
) -> Result<Proven, Refusal> {
    // The other side may have closed the connection already.
    let _ = send(transport, &Handshake::Outlived(mac(shared, Side::Witness, dialer, acceptor))).await;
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

fn unexpected(step: &Handshake) -> Refusal {
    match step {
        Handshake::Refuse(why) => Refusal::Theirs(why.clone()),
        _ => Refusal::Ours("the steps of the handshake came in a wrong order".to_owned()),
    }
}

async fn refuse(transport: &Transport, why: String) -> Result<Proven, Refusal> {
    // The other side may have closed the connection already.
    let _ = send(transport, &Handshake::Refuse(why.clone())).await;
    Err(Refusal::Ours(why))
}

async fn send(transport: &Transport, step: &Handshake) -> Result<(), Refusal> {
    let mut bytes = Vec::new();
    encode_handshake(step, &mut bytes)
        .map_err(|_| Refusal::Ours("the advertised addresses are too long".to_owned()))?;
    transport.write_all(&bytes).await?;
    Ok(())
}

async fn next(transport: &Transport, input: &mut BytesMut) -> Result<Handshake, Refusal> {
    let mut parser = HandshakeParser;
    loop {
        match parser.next(input) {
            Ok(Some(step)) => return Ok(step),
            Ok(None) => {}
            Err(error) => return Err(Refusal::Ours(error.to_string())),
        }
        input.reserve(1024);
        if transport.read(input).await? == 0 {
            return Err(Refusal::Io(io::ErrorKind::UnexpectedEof.into()));
        }
    }
}
