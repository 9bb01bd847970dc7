//! One machine's clock is ten minutes ahead: its server leaves requests to the others and reports why, and its clients
//! notice nothing.

use super::{
    clocks::Clocks,
    harness::{TestCluster, eventually, finish, ok},
};
use bytes::Bytes;
use clockwise_wire::resp::Reply;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(20);

/// Sets the clock of the last of three servers wrong, and then right again.
pub fn check(cluster: &TestCluster, clocks: &Clocks) {
    let wrong = 2;
    assert_eq!(cluster.call(0, &["SET", "session", "alive", "EX", "300"]), ok());
    clocks.set(wrong, 600_000);
    let session = || cluster.call_when_able(wrong, &["GET", "session"]);
    let http = cluster.http(wrong).to_string();
    let ready = || clockwise_admin::client::is_ready(&http, PATIENCE).unwrap();
    eventually("the server finds itself wrong", PATIENCE, || {
        assert_eq!(session(), Reply::Bulk(Bytes::from_static(b"alive")), "{}", cluster.log(wrong));
        ready().is_err_and(|why| why.contains("clock"))
    });
    assert_eq!(cluster.metric(wrong, "clockwise_clock_state{state=\"wrong\"}"), 1.0);
    assert!((590.0..610.0).contains(&cluster.metric(0, "clockwise_clock_off_seconds{member=\"s3\"}")));
    assert!(cluster.log(wrong).contains("this machine's clock is wrong"), "{}", cluster.log(wrong));
    let status = finish(["status".to_owned(), "--server".to_owned(), cluster.cluster(0).to_string()]);
    assert!(status.out.contains("s3: CLOCK WRONG"), "{status:?}");

    let port = cluster.cluster(wrong).port();
    let is_named = |at| format!("{:?}", cluster.call(at, &["CLUSTER", "SLOTS"])).contains(&port.to_string());
    eventually("it leaves the routing map", PATIENCE, || !(0..3).any(is_named));
    cluster.serves();
    assert_eq!(cluster.call(wrong, &["SET", "short", "v", "PX", "1500"]), ok());
    assert!(matches!(cluster.call(0, &["PTTL", "short"]), Reply::Integer(rest) if rest <= 2_000));
    eventually("it expires", PATIENCE, || {
        (0..3).all(|at| cluster.call(at, &["GET", "short"]) == Reply::Null)
    });
    assert_eq!(session(), Reply::Bulk(Bytes::from_static(b"alive")));

    clocks.set(wrong, 0);
    eventually("it is back on duty", PATIENCE, || ready().is_ok() && (0..3).all(is_named));
}
