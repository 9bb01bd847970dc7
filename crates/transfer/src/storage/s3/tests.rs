//! The S3 client against scripted servers on loopback. The tests of the program use a real S3 server.
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

use super::*;
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    thread::{self, JoinHandle},
};

const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "dummy-id"), ("AWS_SECRET_ACCESS_KEY", "dummy-secret\n")];

/// Answers one request on each connection; status 0 hangs up instead. Returns the URL, and later the requests.
fn serve(answers: &[(u16, &str)]) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answers: Vec<_> = answers.iter().map(|(status, body)| (*status, (*body).to_owned())).collect();
    let answer = move |(status, body): (u16, String)| {
        let (mut stream, mut request) = (BufReader::new(listener.accept().unwrap().0), String::new());
        while stream.read_line(&mut request).unwrap() > 2 {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request).unwrap();
        if status != 0 {
            let head =
                format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
            stream.get_mut().write_all((head + &body).as_bytes()).unwrap();
        }
        request
    };
    (url, thread::spawn(move || answers.into_iter().map(answer).collect()))
}

fn open(location: &str, url: &str, variables: &[(&str, &str)]) -> Result<Bucket, String> {
    let variable =
        |name: &str| variables.iter().find(|(found, _)| *found == name).map(|(_, text)| (*text).to_owned());
    Bucket::open(location, &S3Options { endpoint: Some(url.to_owned()), ..S3Options::default() }, &variable)
}

#[test]
fn a_request_is_repeated_after_a_temporary_failure_but_not_after_a_refusal() {
    let denied = "<Error><Code>AccessDenied</Code><Message>No &amp; never.</Message></Error>";
    let no_bucket = "<Error><Code>NoSuchBucket</Code></Error>";
    let (url, requests) = serve(&[(503, ""), (0, ""), (200, ""), (403, denied), (404, ""), (404, no_bucket)]);
    let bucket = open("b//a ü/", &url, &KEYS).unwrap();
    assert_eq!(bucket.put("1", "x", b"body"), Ok(()));
    let error = bucket.put("1", "x", b"body").unwrap_err();
    assert!(
        error.starts_with("PUT s3://b/a ü/1/x failed: status 403 AccessDenied: No & never. The cred"),
        "{error}"
    );
    assert_eq!(bucket.get("1", "x", 9), Ok(None));
    assert!(bucket.get("1", "x", 9).unwrap_err().contains("Create the bucket"));
    for request in &requests.join().unwrap()[..4] {
        assert!(
            request.starts_with("PUT /b/a%20%C3%BC/1/x HTTP/1.1") && request.ends_with("\r\n\r\nbody"),
            "{request}"
        );
        assert!(!request.contains("dummy-secret"));
    }
}

#[test]
fn a_listing_follows_its_pages_and_skips_deeper_objects() {
    let object = |key| {
        format!(
            "<Contents><Key>{key}</Key><LastModified>1970-01-01T00:00:02.000Z</LastModified><Size>7</Size></Contents>"
        )
    };
    let more = "<IsTruncated>true</IsTruncated><NextContinuationToken>a/b=</NextContinuationToken>";
    let first = format!(
        "<ListBucketResult>{more}{}{}</ListBucketResult>",
        object("p&amp;/1/x"),
        object("p&#38;/eu/2/x")
    );
    let second =
        format!("<?xml version=\"1.0\"?>\n<ListBucketResult>{}</ListBucketResult>", object("p&#x26;/3/y"));
    let (url, requests) =
        serve(&[(200, &first), (200, &second), (200, "<html></html>"), (200, &first), (200, &first)]);
    let (bucket, mut found) = (open("b/p&", &url, &KEYS).unwrap(), Vec::new());
    bucket.list(None, &mut |object| found.push(object)).unwrap();
    let listed = |group: &str, file: &str| Listed {
        group: group.into(),
        file: file.into(),
        bytes: 7,
        modified_ms: 2_000,
    };
    assert_eq!(found, [listed("1", "x"), listed("3", "y")]);
    for _ in ["a web page", "a listing that never ends"] {
        assert!(bucket.list(None, &mut drop).unwrap_err().contains("no listing of S3"));
    }
    assert!(
        requests.join().unwrap()[1]
            .starts_with("GET /b?continuation-token=a%2Fb%3D&list-type=2&prefix=p%26%2F ")
    );
}

#[test]
fn credentials_come_from_a_file_or_a_web_identity() {
    let session = "<R><AccessKeyId>session-id</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken></R>";
    let (url, requests) = serve(&[(204, ""), (200, session), (204, ""), (204, "")]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("file");
    let file = path.to_str().unwrap();
    let ini = "\u{feff}[other]\r\naws_access_key_id=no\r\n\r\n[ prod ]\r\n# x\r\naws_access_key_id = file-id ; y\r\naws_secret_access_key=s\r\n";
    fs::write(file, ini).unwrap();
    let from_file =
        |profile| open("b", &url, &[("AWS_SHARED_CREDENTIALS_FILE", file), ("AWS_PROFILE", profile)]);
    assert!(from_file("other").err().unwrap().contains("has no section [other] with"));
    from_file("prod").unwrap().delete("1", "x").unwrap();

    fs::write(file, "a+token\n").unwrap();
    let identity =
        [("AWS_WEB_IDENTITY_TOKEN_FILE", file), ("AWS_ROLE_ARN", "arn:role"), ("AWS_ENDPOINT_URL_STS", &url)];
    let bucket = open("b", &url, &identity).unwrap();
    bucket.delete("1", "x").and_then(|()| bucket.delete("1", "y")).unwrap();
    let requests = requests.join().unwrap();
    assert!(requests[0].contains("Credential=file-id/"));
    assert!(
        requests[1]
            .ends_with("RoleArn=arn%3Arole&RoleSessionName=clockwise-backup&WebIdentityToken=a%2Btoken")
    );
    assert!(
        requests[3].contains("Credential=session-id/") && requests[3].contains("x-amz-security-token: t\r\n")
    );

    for (location, variables, why) in [
        ("b", &[][..], "there are no credentials"),
        ("b", &KEYS[..1], "AWS_SECRET_ACCESS_KEY is not"),
        ("b", &[("AWS_ACCESS_KEY_ID", "a\r\nb: c"), KEYS[1]], "special character"),
        ("id:secret@b/p", &KEYS, "expected s3://BUCKET/PREFIX"),
        ("b/../p", &KEYS, "expected s3://BUCKET/PREFIX"),
    ] {
        let error = open(location, &url, variables).err().unwrap();
        assert!(error.contains(why), "{error}");
    }
}

/// botocore computes the same signature for this request.
#[test]
fn the_signature_is_that_of_another_implementation() {
    let key =
        sign::AccessKey { id: "id".into(), secret: "secret".into(), session_token: Some("token".into()) };
    let request =
        Request { method: "PUT", path: "/b/a%20b/x", query: "a=%2F&b=2", body: b"body", most_bytes: 0 };
    let headers = sign::headers(&request, "127.0.0.1:9000", "eu-west-1", &key, 1_700_000_000_000);
    assert!(
        headers[4].1.ends_with("Signature=6e0d83c8b5469f8e7440c5fed78ea7a4cd72cdbaf2668de6609d447a54e691ff"),
        "{headers:?}"
    );
}
