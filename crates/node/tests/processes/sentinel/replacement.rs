//! `restore --replace` while Sentinel clients and HTTP clients use the namespace.

use super::{agreed, app_port, named, sentinel_port, sentinels, words};
use crate::harness::{
    Client, add_namespace, finish,
    http::{Http, RawHttp, head},
    text, wait_until,
};

const GET: &str = "GET /v1/kv/k?namespace=app";

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn clients_of_all_kinds_go_on_after_their_namespace_is_replaced() {
    let cluster = sentinels(3, &["--timeout-ms", "15000"]);
    let (folder, server) = (cluster.folder.path().join("backups"), cluster.cluster(0).to_string());
    let succeed = |words: &[&str]| {
        finish([words, &[folder.to_str().unwrap(), "--server", &server]].concat()).assert_ok();
    };
    let [mut app, mut other] = ["app", "other"].map(|name| add_namespace(cluster.plain(0), name));
    assert_eq!([app.text("SET k good"), app.text("RPUSH jobs saved")], ["OK", "1"]);
    succeed(&["backup", "--to"]);
    assert_eq!(
        [app.text("SET k bad"), app.text("LPOP jobs"), other.text("SET k own")],
        ["OK", "saved", "OK"]
    );

    let old = agreed(&cluster, &[0, 1, 2]);
    let connect = |server| Client::connect(app_port(&cluster, server));
    let mut events = Client::connect(sentinel_port(&cluster, 0));
    events.say("SUBSCRIBE +switch-master");
    let mut clients = Vec::new();
    for server in 0..3 {
        let [mut blocked, mut reading, mut subscribed, mut watching] = [server; 4].map(connect);
        blocked.send(&["BLPOP jobs 0".to_owned()]);
        reading.send(&["XREAD BLOCK 0 STREAMS log $".to_owned()]);
        subscribed.say("SUBSCRIBE news");
        assert_eq!(["WATCH k", "MULTI", "SET k late"].map(|it| watching.text(it)), ["OK", "OK", "QUEUED"]);
        clients.extend([blocked, reading, subscribed, watching]);
    }
    wait_until("the clients are blocked", || app.text("INFO clients").contains("blocked_clients:6"));
    let kept_alive = [0, 1, 2].map(|server| Http::connect(cluster.http(server)));
    let values = || kept_alive.each_ref().map(|it| it.send(GET, &[], "").body);
    assert_eq!(values(), ["bad"; 3]);
    let mut upload = RawHttp::connect(cluster.http(0));
    upload.write(&head("PUT /v1/kv/k?namespace=app", "Content-Length: 4\r\nExpect: 100-continue\r\n"));
    assert_eq!(upload.status(), 100);

    succeed(&["restore", "--namespace", "app", "--replace", "--from"]);
    upload.write("late");
    assert_eq!(upload.status(), 503);
    clients.iter_mut().for_each(|client| assert_eq!(client.try_reply(), None));
    assert_eq!(values(), ["good"; 3]);
    assert_eq!(other.text("GET k"), "own");

    wait_until("the Sentinels know of the switch", || {
        (0..3).all(|server| !super::ask(&cluster, server, "SENTINEL masters").contains(".restore-"))
    });
    let new = agreed(&cluster, &[0, 1, 2]);
    assert_eq!(named(&cluster, 0, "mymaster"), Some(app_port(&cluster, new)));
    if new != old {
        while !words(&events.reply()).contains("+switch-master app ") {}
    }
    let [mut worker, mut subscribed, mut producer] = [new, (new + 1) % 3, new].map(connect);
    assert_eq!(worker.text("BLPOP jobs 0"), "jobs saved");
    worker.send(&["BLPOP jobs 0".to_owned()]);
    subscribed.say("SUBSCRIBE news");
    producer.say("RPUSH jobs next");
    producer.say("PUBLISH news again");
    assert_eq!([text(&worker.reply()), words(&subscribed.reply())], ["jobs next", "message news again"]);
}
