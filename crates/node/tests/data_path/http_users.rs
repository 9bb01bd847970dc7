//! Users over HTTP: logins, and the right that each route and method needs.

use super::{
    harness::{
        Client, Cluster,
        http::{Http, RawHttp, head},
        wait_until,
    },
    http::listen,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_core::shard::Durability;
use serde_json::Value as Json;
use std::net::SocketAddr;

const PASSWORD: &str = "startup";
const JSON: &str = "Accept: application/json\r\n";

/// Sends a request without a body. Returns the status and the body of the response.
fn send(http: &Http, line: &str, headers: &str) -> (u16, String) {
    let answer = http.send(line, &Vec::from_iter(headers.lines()), "");
    (answer.status, answer.body)
}

fn status(http: &Http, line: &str, headers: &str) -> u16 {
    send(http, line, headers).0
}

fn basic(pair: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(pair))
}

/// Gives the user `shop` the password `pw` and only these rights.
fn set_shop(admin: &mut Client, rules: &str) {
    assert_eq!(admin.text(&format!("ACL SETUSER shop reset on >pw {rules}")), "OK");
}

#[test]
fn requests_need_the_rights_of_their_commands() {
    let cluster = Cluster::start_with(&[1], |settings| {
        settings.password = Some(PASSWORD.to_owned());
        settings.durability = Durability::Periodic;
    });
    let (listener, address) = listen(&cluster.servers[0]);
    let mut admin = cluster.servers[0].plain_client();
    assert_eq!(admin.text(&format!("AUTH {PASSWORD}")), "OK");
    wait_until("the server takes writes", || admin.text("SET cart:1 secret") == "OK");
    every_route_and_method(&mut admin, address);
    keys_and_databases(&mut admin, address);
    logins(&mut admin, address);
    rights_that_end_before_the_value_arrives(&mut admin, address);
    guesses_are_throttled(&mut admin, address);
    listener.close();
}

fn every_route_and_method(admin: &mut Client, address: SocketAddr) {
    let (http, shop) = (Http::connect(address), basic("shop:pw"));
    let read = admin.say("CW.GET cart:1");
    let context = String::from_utf8_lossy(read.field(b"context").unwrap().as_bytes().unwrap());
    let context = format!("X-Clockwise-Context: {context}\r\n");
    let requests = [
        ("GET", "", "get"),
        ("HEAD", "", "get"),
        ("GET", JSON, "cw.get"),
        ("HEAD", JSON, "cw.get"),
        ("PUT", "", "set"),
        ("PUT", &context, "cw.set"),
        ("DELETE", "", "del"),
        ("DELETE", &context, "cw.del"),
    ];
    set_shop(admin, "-@all");
    for (method, headers, _) in requests {
        let (status, body) = send(&http, &format!("{method} /v1/kv/cart:1"), &format!("{shop}{headers}"));
        assert_eq!(status, 403, "{method} {headers}{body}");
        if method != "HEAD" {
            let error: Json = serde_json::from_str(&body).unwrap();
            assert!(error["code"] == "forbidden" && error["applied"] == "no", "{body}");
        }
    }
    for method in ["POST", "PATCH", "OPTIONS", "TRACE"] {
        assert_eq!(status(&http, &format!("{method} /v1/kv/cart:1"), &shop), 405);
    }
    assert_eq!(admin.text("GET cart:1"), "secret");
    for path in ["/health/live", "/health/ready", "/health/quorum", "/health/safe-to-stop", "/metrics"] {
        for headers in [&shop, "", &basic("shop:wrong")] {
            let (status, body) = send(&http, &format!("GET {path}"), headers);
            assert!([200, 503].contains(&status) && !body.contains("cart:1"), "{path}: {status} {body}");
        }
    }
    for (method, headers, command) in requests {
        let (line, headers) = (format!("{method} /v1/kv/cart:1"), format!("{shop}{headers}"));
        set_shop(admin, &format!("~* +@all -{command}"));
        assert_eq!(status(&http, &line, &headers), 403, "{line} without {command}");
        set_shop(admin, &format!("~* +{command}"));
        assert!([200, 204].contains(&status(&http, &line, &headers)), "{line} with {command}");
    }
}

fn keys_and_databases(admin: &mut Client, address: SocketAddr) {
    let (http, shop) = (Http::connect(address), basic("shop:pw"));
    set_shop(admin, "~cart:* %R~price:* %W~log:* +@read +@write +select|2");
    for value in ["one", "two"] {
        assert!(admin.say(&format!("CW.SET log:1 sibling-{value}")).field(b"context").is_some());
    }
    for (line, status) in [
        ("PUT /v1/kv/cart%3A2", 204),
        ("GET /v1/kv/cart:2?db=0", 200),
        ("GET /v1/kv/other", 403),
        ("GET /v1/kv/price:1", 404),
        ("PUT /v1/kv/price:1", 403),
        ("DELETE /v1/kv/price:1", 403),
        ("GET /v1/kv/log:1", 403),
        ("PUT /v1/kv/log:1", 204),
        ("DELETE /v1/kv/log:1", 204),
        ("PUT /v1/kv/cart:3?db=2", 204),
        ("GET /v1/kv/cart:3?db=2", 200),
        ("GET /v1/kv/other?db=2", 403),
        ("GET /v1/kv/cart:3?db=3", 403),
        ("PUT /v1/kv/cart:3?db=3", 403),
    ] {
        let (found, body) = send(&http, line, &shop);
        assert!(found == status && !body.contains("sibling-"), "{line}: {found} {body}");
    }
    let log = admin.text("ACL LOG 100");
    for entry in ["object other username shop", "object select username shop", "name=http"] {
        assert!(log.contains(entry), "{entry} is not in {log}");
    }
}

fn logins(admin: &mut Client, address: SocketAddr) {
    let http = Http::connect(address);
    let status = |headers: &str| status(&http, "GET /v1/kv/other", headers);
    for default in
        [basic(":startup"), basic("anyone:startup"), format!("Authorization: Bearer {PASSWORD}\r\n")]
    {
        assert_eq!(status(&default), 404, "{default}");
    }
    for wrong in ["", &basic("shop:startup"), &basic("anyone:pw"), "Authorization: Bearer pw\r\n"] {
        assert_eq!(status(wrong), 401, "{wrong}");
    }
    assert!(admin.text("ACL LOG 100").contains("object AUTH username shop"));
    for (change, expected) in [
        ("SETUSER shop ~other", 404),
        ("SETUSER shop off", 401),
        ("SETUSER shop on", 404),
        ("DELUSER shop", 401),
    ] {
        assert!(["OK", "1"].contains(&&*admin.text(&format!("ACL {change}"))), "{change}");
        assert_eq!(status(&basic("shop:pw")), expected, "{change}");
    }
}

fn rights_that_end_before_the_value_arrives(admin: &mut Client, address: SocketAddr) {
    set_shop(admin, "~* +set");
    let (mut http, shop) = (RawHttp::connect(address), basic("shop:pw"));
    http.write(&head("PUT /v1/kv/late", &format!("Content-Length: 1\r\nExpect: 100-continue\r\n{shop}")));
    assert_eq!(http.status(), 100);
    set_shop(admin, "-@all");
    http.write("v");
    assert_eq!((http.status(), admin.text("EXISTS late")), (403, "0".to_owned()));
}

/// Of many wrong passwords at a time, some are not compared at all.
fn guesses_are_throttled(admin: &mut Client, address: SocketAddr) {
    set_shop(admin, "~* +get");
    let mut guesses: Vec<RawHttp> = (0..60).map(|_| RawHttp::connect(address)).collect();
    for (number, http) in guesses.iter_mut().enumerate() {
        http.write(&head("GET /v1/kv/k", &basic(&format!("shop:{number}"))));
    }
    let mut statuses = guesses.iter_mut().rev().map(RawHttp::status);
    assert!(statuses.any(|status| status == 429));
}
