//! A stranger's web page cannot use the keys of a server without a password.

use super::{FLAGS, LIMIT, access::add_user, login, send};
use crate::harness::{TestCluster, ok};
use clockwise_wire::resp::Reply;
use std::{
    io::{Read, Write},
    net::TcpStream,
};

const FOREIGN: &str = "Host: page.example:8001";
const BROWSER: &str = "User-Agent: Mozilla/5.0";

#[test]
fn the_http_port_refuses_foreign_pages_and_serves_programs() {
    let cluster = TestCluster::ready(1, &FLAGS);
    assert_eq!(cluster.call_when_able(0, &["SET", "k", "private"]), ok());
    for headers in [
        &[FOREIGN, BROWSER][..],
        &[FOREIGN, BROWSER, &login("default", "any")],
        &[FOREIGN, "Origin: http://page.example:8001"],
        &[FOREIGN, "Referer: http://page.example:8001/"],
        &[FOREIGN, "User-Agent: node", "Accept-Language: *"],
        &[FOREIGN, "Sec-Fetch-Mode: cors", "Sec-Fetch-Site: same-origin"],
        &["Origin: http://192.0.2.1"],
        &["Origin: null"],
        &["Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: image"],
    ] {
        for request in ["GET /v1/kv/k", "PUT /v1/kv/k", "DELETE /v1/kv/k", "GET /v1/keys/key?key=k"] {
            let answer = send(cluster.http(0), request, headers);
            assert_eq!(answer.json["code"], "host_not_allowed", "{request} {headers:?}");
        }
    }
    assert_eq!(cluster.call_when_able(0, &["GET", "k"]), Reply::Bulk("private".into()));
    for headers in [
        &[FOREIGN, "User-Agent: curl/8.0"][..],
        &[FOREIGN, "User-Agent: node", "Accept-Language: *", "Sec-Fetch-Mode: cors"],
        &[FOREIGN, "User-Agent: Mozilla/5.0 (Linux) PowerShell/7.4"],
        &[FOREIGN, BROWSER, &add_user(&cluster, "shop", &["~*", "+@all"])],
        &[BROWSER, "Origin: http://127.0.0.1:3000"],
        &[BROWSER, "Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document"],
    ] {
        assert_eq!(send(cluster.http(0), "GET /v1/kv/k", headers).status, 200, "{headers:?}");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_redis_port_runs_no_part_of_a_request_of_a_browser() {
    let cluster = TestCluster::ready(1, &FLAGS);
    for port in [cluster.plain(0), cluster.cluster(0)] {
        // The last one begins a TLS handshake, whose session ticket a page's own server has chosen.
        for start in ["POST / HTTP/1.1", "GET / HTTP/1.1", "SET /k HTTP/1.1", "\x16\x03\x01\x00\x0d"] {
            let mut stream = TcpStream::connect(port).unwrap();
            stream.set_read_timeout(Some(LIMIT)).unwrap();
            stream.write_all(format!("{start}\r\nSET k v\r\nQUIT\r\n").as_bytes()).unwrap();
            // The server may reset the connection.
            drop(stream.read_to_end(&mut Vec::new()));
            assert_eq!(cluster.call_when_able(0, &["EXISTS", "k", "/k"]), Reply::Integer(0), "{start:?}");
        }
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_list_of_names_holds_for_every_client_without_a_password() {
    let cluster =
        TestCluster::ready(1, &[&FLAGS[..], &["--http-allowed-hosts", "a.example, DB.example"]].concat());
    assert_eq!(cluster.call_when_able(0, &["SET", "k", "private"]), ok());
    let user = add_user(&cluster, "shop", &["~*", "+@all"]);
    for request in ["GET /v1/kv/k", "GET /v1/keys/key?key=k"] {
        for (headers, status) in [
            (&["Host: db.example:8001", BROWSER][..], 200),
            (&["Host: localhost"], 200),
            (&[FOREIGN, &user], 200),
            (&[FOREIGN], 403),
            (&["Host: db.example", "Origin: http://page.example"], 403),
        ] {
            assert_eq!(send(cluster.http(0), request, headers).status, status, "{request} {headers:?}");
        }
    }
}
