//! The client against a server of a few lines.

use super::{Client, is_ready, refused, to_json};
use crate::{Credentials, error::ErrorKind};
use serde_json::json;
use std::{
    io::{Read, Write},
    net::TcpListener,
    thread,
    time::Duration,
};

/// A server that answers each read with the next of these texts, and then hangs up.
fn server(answers: &'static [&'static str]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut input = [0; 4096];
        for answer in answers {
            if stream.read(&mut input).unwrap_or(0) == 0 {
                return;
            }
            stream.write_all(answer.as_bytes()).unwrap();
        }
    });
    address
}

/// Only a test that hangs waits so long.
const HANG: Duration = Duration::from_secs(60);

#[test]
fn answers_errors_and_json_are_told_apart() {
    let address = server(&[
        "%1\r\n+proto\r\n:3\r\n",
        "-ERR no\r\n",
        "$8\r\n{\"a\": 7}\r\n",
        "*2\r\n:1\r\n$1\r\n\u{7f}\r\n",
    ]);
    let mut client = Client::connect(&address, Some("secret"), HANG).unwrap();
    assert_eq!(client.call(&[b"X"]).unwrap_err().reply(), Some("ERR no"));
    assert_eq!(client.json::<serde_json::Value>(&[b"Y"]).unwrap(), json!({ "a": 7 }));
    assert_eq!(to_json(&client.call(&[b"Z"]).unwrap()), json!([1, "\u{7f}"]));
    let gone = client.call(&[b"Z"]).unwrap_err();
    assert_eq!(gone.kind, ErrorKind::Unavailable, "{gone}");
}

#[test]
fn a_server_that_refuses_the_proof_gets_no_password() {
    let address = server(&["-ERR unknown command 'CW.PROVE'\r\n", "%1\r\n+proto\r\n:3\r\n"]);
    let member = Credentials { secrets: vec![b"secret".to_vec()], ..Credentials::with_password(Some("pw")) };
    assert!(Client::open(&address, &member, HANG).unwrap_err().message.contains("no server of Clockwise"));
}

#[test]
fn a_health_check_passes_gives_its_reason_or_is_none() {
    let ask = |answer| is_ready(&server(answer), HANG).map_err(|error| error.to_string());
    assert_eq!(ask(&["HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"]), Ok(Ok(())));
    let loading = ask(&["HTTP/1.1 503 No\r\nContent-Length: 21\r\n\r\n{\"message\":\"loading\"}"]);
    assert_eq!(loading, Ok(Err("loading".to_owned())));
    assert!(ask(&["HTTP/1.1 404 No\r\nContent-Length: 0\r\n\r\n"]).unwrap_err().contains("404"));
    assert!(ask(&["-ERR unknown command\r\n"]).is_err());
}

#[test]
fn a_server_that_cannot_prove_the_secret_is_not_used() {
    const BLOCK: &str = "+0101010101010101010101010101010101010101010101010101010101010101\r\n";
    let member =
        Credentials { secrets: vec![b"secret".to_vec()], may_skip_tls: true, ..Credentials::default() };
    let refusal = Client::open(&server(&[BLOCK, BLOCK, "+OK\r\n"]), &member, HANG).unwrap_err();
    assert_eq!(refusal.kind, ErrorKind::WrongServer, "{refusal}");
}

#[test]
fn silence_ends_in_time() {
    let address = server(&["+OK\r\n", ""]);
    let mut client = Client::connect(&address, None, HANG).unwrap();
    client.set_patience(Duration::from_millis(100)).unwrap();
    assert!(client.call(&[b"X"]).is_err());
}

#[test]
fn errors_say_what_helps() {
    let refusal = |text: &str| refused(text.to_owned()).to_string();
    assert!(refusal("NOAUTH HELLO must be called").contains("--password-file"));
    assert_eq!(refusal("ERR syntax error"), "ERR syntax error");
    for (address, word) in [
        ("127.0.0.1", "HOST:PORT"),
        ("http://127.0.0.1:8001", "HOST:PORT"),
        (&server(&["HTTP/1.1 400 Bad Request\r\n"]), "HTTP port"),
        (&server(&[]), "port for other servers"),
    ] {
        let error = Client::connect(address, None, HANG).unwrap_err().to_string();
        assert!(error.contains(word), "{address}: {error}");
    }
}
