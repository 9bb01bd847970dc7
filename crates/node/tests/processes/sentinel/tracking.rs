//! Redirected invalidations when another server crashes.

use super::{agreed, app_port, sentinels, words};
use crate::harness::{Client, add_namespace, wait_until};

#[test]
#[ignore = "long: waits for a failover"]
fn a_gap_keeps_a_listener_or_closes_the_connection_that_redirects_to_it() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    let master = agreed(&cluster, &[0, 1, 2]);
    let home = app_port(&cluster, (master + 1) % 3);
    let redirected = || {
        let [mut listener, mut reader] = [home; 2].map(Client::connect);
        assert_eq!(reader.text(&format!("CLIENT TRACKING ON REDIRECT {}", listener.text("CLIENT ID"))), "OK");
        listener.say("SUBSCRIBE __redis__:invalidate");
        (listener, reader)
    };
    let ((mut listener, mut reader), (mut subscriber, mut its_reader)) = (redirected(), redirected());
    subscriber.say("SUBSCRIBE news");
    let mut writer = Client::connect(home);
    assert_eq!(writer.text("PUBLISH news x"), "1");
    cluster.kill(master);

    while subscriber.try_reply().is_some() {}
    assert_eq!(words(&listener.reply()), "message __redis__:invalidate (nil)");
    wait_until("invalidations name their key again", || {
        reader.say("GET k");
        writer.say("INCR k");
        words(&listener.reply()) == "message __redis__:invalidate k"
    });
    assert_eq!(its_reader.try_reply(), None);
}
