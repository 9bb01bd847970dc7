//! Rights for channels.

use super::{connect, converse, info, next, start};
use crate::harness::{Client, Cluster, text};

const REFUSED: &str = "NOPERM No permissions to access a channel";

fn log_in(cluster: &Cluster, server: usize, user: &str) -> Client {
    let mut client = connect(cluster, server);
    assert_eq!(client.text(&format!("AUTH {user} any")), "OK");
    client
}

#[test]
fn a_user_needs_the_right_to_a_channel_everywhere() {
    let cluster = start(&[2]);
    let mut admin = connect(&cluster, 0);
    // The first user may run every command on every key, and so skips all other checks.
    for (user, keys) in [("wide", "~*"), ("narrow", "~k")] {
        assert_eq!(admin.text(&format!("ACL SETUSER {user} on nopass +@all {keys} &news:* &chat")), "OK");
        let mut client = log_in(&cluster, 0, user);
        let refused =
            ["PUBLISH other m", "SPUBLISH k m", "SUBSCRIBE chat other", "SSUBSCRIBE k", "PSUBSCRIBE news:1*"];
        converse(&mut client, &refused, &[REFUSED; 5]);
        converse(
            &mut client,
            &["PUBLISH news:1 m", "SPUBLISH chat m", "UNSUBSCRIBE other"],
            &["0", "0", "unsubscribe other 0"],
        );
        let aborted = "EXECABORT Transaction discarded because of previous errors.";
        converse(&mut client, &["MULTI", "PUBLISH other m", "EXEC"], &["OK", REFUSED, aborted]);
        for keys in [&[&b"0"[..]][..], &[b"1", b"k"]] {
            let mut publish = |channel: &[u8]| {
                text(
                    &client.call(
                        &[&[&b"EVAL"[..], b"return redis.call('publish', ARGV[1], 'm')"], keys, &[channel]]
                            .concat(),
                    ),
                )
            };
            assert_eq!(publish(b"chat"), "0");
            assert!(
                publish(b"other")
                    .starts_with("ERR ACL failure in script: No permissions to access a channel")
            );
        }
        assert!(
            admin
                .text("ACL LOG 1")
                .contains(&format!("reason channel context lua object other username {user}"))
        );
        assert!(client.text("ACL LOG 1").contains("object (redacted)"));
        converse(&mut client, &["MULTI", "PUBLISH chat m"], &["OK", "QUEUED"]);
        assert_eq!(admin.text(&format!("ACL SETUSER {user} resetchannels &news:*")), "OK");
        assert!(client.text("EXEC").starts_with("NOPERM ACLs rules changed"));
        converse(&mut client, &["PSUBSCRIBE news:*"], &["psubscribe news:* 1"]);
    }
    assert_eq!(info(&mut admin, "acl_access_denied_channel"), "18");
    assert_eq!(
        admin.text("ACL DRYRUN wide PUBLISH a m"),
        "User wide has no permissions to access the 'a' channel"
    );
    converse(&mut admin, &["SUBSCRIBE secret news:1"], &["subscribe secret 1", "subscribe news:1 2"]);
    assert_eq!(log_in(&cluster, 0, "wide").text("PUBSUB CHANNELS"), "news:1");
}

#[test]
fn a_subscriber_that_loses_its_right_is_closed_at_every_server() {
    let cluster = start(&[1, 2, 1]);
    let mut admin = connect(&cluster, 0);
    assert_eq!(admin.text("ACL SETUSER app on nopass +@pubsub +hello &a* &b"), "OK");
    assert_eq!(admin.text("ACL SETUSER none on nopass +@all"), "OK");
    let commands = [(0, "SUBSCRIBE a1"), (1, "SUBSCRIBE b"), (1, "PSUBSCRIBE a*"), (2, "SSUBSCRIBE b")];
    let [mut stays, mut lost @ ..] = commands.map(|(server, command)| {
        let mut client = log_in(&cluster, server, "app");
        assert!(client.text(command).ends_with(" 1"));
        client
    });
    assert_eq!(admin.text("ACL SETUSER app resetchannels &a1"), "OK");
    assert_eq!(admin.text("PUBLISH a1 m"), "1");
    lost.iter_mut().for_each(|client| assert_eq!(client.try_reply(), None));
    assert_eq!(next(&mut stays), "message a1 m");

    admin.say("HELLO 3");
    converse(&mut admin, &["SUBSCRIBE c", "AUTH none any"], &["> subscribe c 1", "OK"]);
    assert_eq!(admin.try_reply(), None, "subscriptions do not outlast the rights of their user");
}
