//! The fallback to plain text and the refusal of release 0.1, with a mock that does the handshake of a release without TLS.

use super::{
    ALWAYS, RESERVE, encryption, page,
    relay::{read_step, write_step},
    start_new, wait_for_links, wait_for_log, wait_for_record,
};
use crate::harness::{SECRET, TestCluster, wait_until};
use clockwise_core::base::ids::NodeId;
use clockwise_wire::peer::{Handshake, Hello, LinkPurpose, NO_CLUSTER, PlainMark, Side, signed_bytes};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::{
    fs, io,
    net::{SocketAddr, TcpListener, TcpStream},
};

fn mac(side: Side, dialer: &Hello, acceptor: &Hello) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).unwrap();
    mac.chain_update(signed_bytes(side, dialer, acceptor)).finalize().into_bytes().into()
}

/// The hello of a running server, without a mark.
fn hello_of(server: SocketAddr) -> Hello {
    let ours = Hello {
        cluster: NO_CLUSTER,
        node: NodeId([1; 20]),
        member: None,
        shards: 1,
        shard: 0,
        to_shard: 0,
        purpose: LinkPurpose::Foreground,
        process: clockwise_core::membership::witness::Process { starts: 1, run: 1 },
        session: 0,
        nonce: [1; 32],
        addresses: Default::default(),
    };
    let mut stream = TcpStream::connect(server).unwrap();
    write_step(&mut stream, &Handshake::Hello(ours)).unwrap();
    let Handshake::Hello(theirs) = read_step(&mut stream).unwrap() else { panic!("no hello") };
    Hello { nonce: [2; 32], session: 1 << 63, ..theirs }
}

/// Accepts one connection, and answers its hello. TLS is no step of the handshake, so it is an error.
fn answer_hello(listener: &TcpListener, answer: &Handshake) -> io::Result<(TcpStream, Hello)> {
    let mut stream = listener.accept()?.0;
    let Handshake::Hello(theirs) = read_step(&mut stream)? else { panic!("no hello") };
    assert_eq!(theirs.mark(), Some(PlainMark::Fallback));
    write_step(&mut stream, answer)?;
    Ok((stream, theirs))
}

/// Accepts a link as release 0.2 does.
fn accept(listener: &TcpListener, ours: &Hello) -> io::Result<TcpStream> {
    let hello = Handshake::Hello(ours.clone());
    let (mut stream, theirs) = answer_hello(listener, &hello)?;
    let (_second, release_check) = answer_hello(listener, &hello)?;
    assert_eq!(release_check.cluster, NO_CLUSTER);
    assert_eq!(read_step(&mut stream)?, Handshake::Proof(mac(Side::Dialer, &theirs, ours)));
    write_step(&mut stream, &Handshake::Welcome(mac(Side::Acceptor, &theirs, ours)))?;
    Ok(stream)
}

/// Dials a server. The error is its refusal.
fn dial(server: SocketAddr, ours: &Hello) -> Result<TcpStream, String> {
    let mut stream = TcpStream::connect(server).unwrap();
    write_step(&mut stream, &Handshake::Hello(ours.clone())).unwrap();
    let theirs = match read_step(&mut stream).unwrap() {
        Handshake::Hello(theirs) => theirs,
        refusal => return Err(format!("{refusal:?}")),
    };
    write_step(&mut stream, &Handshake::Proof(mac(Side::Dialer, ours, &theirs))).unwrap();
    match read_step(&mut stream).unwrap() {
        Handshake::Welcome(proof) => assert_eq!(proof, mac(Side::Acceptor, ours, &theirs)),
        refusal => return Err(format!("{refusal:?}")),
    }
    Ok(stream)
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn an_older_server_gets_plain_links_until_all_are_upgraded() {
    let mut cluster = TestCluster::ready(2, &RESERVE);
    let old = hello_of(cluster.peer(1));
    (0..2).for_each(|server| cluster.stop(server));
    let listener = TcpListener::bind(cluster.peer(1)).unwrap();
    // The older server must get no proof of an extra secret, which it could not read.
    let extra = cluster.folder.path().join("extra");
    fs::write(&extra, "an extra secret of the cluster").unwrap();
    cluster.start(0, &[&ALWAYS[..], &["--cluster-secret-extra-file", extra.to_str().unwrap()]].concat());
    assert!(accept(&listener, &old).is_err(), "TLS comes first");
    let dialled = (0..10).find_map(|_| accept(&listener, &old).ok()).expect("plain text follows");
    wait_for_links(&cluster, 0, (0, 1));
    drop((dialled, listener));
    wait_for_links(&cluster, 0, (0, 0));
    // The server's own handshake holds its claim on the link for a moment. A real peer dials again too.
    let mut accepted = Err(String::new());
    wait_until("the claim has ended", || {
        accepted = dial(cluster.peer(0), &old);
        !accepted.as_ref().is_err_and(|refusal| refusal.contains("has dialled the same link"))
    });
    let accepted = accepted.unwrap();
    wait_for_links(&cluster, 0, (0, 1));
    let page = page(&cluster, 0);
    assert!(
        page.contains("s1: PLAIN TEXT on the links to s2") && page.contains("no proof from s2"),
        "{page}"
    );
    assert!(!encryption(&cluster, 0).required);
    drop(accepted);

    let listener = TcpListener::bind(cluster.ports.of(5)[3]).unwrap();
    let seed = listener.local_addr().unwrap().to_string();
    start_new(&mut cluster, &[&ALWAYS[..], &["--seeds", &seed]].concat());
    let first = read_step(&mut listener.accept().unwrap().0);
    assert!(first.is_err(), "{first:?}");
    // A fallback would end with another reason.
    wait_for_log(&cluster, 2, "if it runs an older version, upgrade it");

    cluster.start(1, &ALWAYS);
    wait_for_record(&cluster, 0);
    assert!(dial(cluster.peer(0), &old).unwrap_err().contains("takes encrypted links only"));
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_server_of_release_0_1_is_refused_in_both_directions() {
    const CAUSE: &str = "s2 runs release 0.1";
    let mut cluster = TestCluster::ready(2, &RESERVE);
    let wall_ms: u64 = 1_798_000_000_000;
    let old = Hello { session: wall_ms << 20, ..hello_of(cluster.peer(1)) };
    (0..2).for_each(|server| cluster.stop(server));
    let listener = TcpListener::bind(cluster.peer(1)).unwrap();
    cluster.start(0, &ALWAYS);

    let accept_as_0_1 = || -> io::Result<Handshake> {
        let (mut stream, _) = answer_hello(&listener, &Handshake::Hello(old.clone()))?;
        let _second = answer_hello(&listener, &Handshake::Refuse("the clusters differ".to_owned()))?;
        read_step(&mut stream)
    };
    let step = (0..10).find_map(|_| accept_as_0_1().ok()).expect("plain text follows TLS");
    assert!(matches!(&step, Handshake::Refuse(why) if why.contains(CAUSE)), "{step:?}");
    wait_for_log(&cluster, 0, CAUSE);

    assert!(dial(cluster.peer(0), &old).unwrap_err().contains(CAUSE));
    wait_for_log(&cluster, 0, "a peer's connection is refused");
    wait_for_links(&cluster, 0, (0, 0));
}
