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

const GRANT: &str = r#"{"Version":1,"AccessKeyId":"role-id","SecretAccessKey":"s","Token":"t"}"#;
/// More than the buffers of a connection hold.
const LARGE_BYTES: usize = 8 << 20;

/// Answers one request on each connection; status 0 hangs up instead. Returns the URL, and later the requests.
fn serve(answers: &[(u16, &str)]) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answers: Vec<_> = answers.iter().map(|(status, body)| (*status, (*body).to_owned())).collect();
    let answer = move |(status, body): (u16, String)| {
        let (mut stream, mut request) = (BufReader::new(listener.accept().unwrap().0), String::new());
        while stream.read_line(&mut request).unwrap() > 2 {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        // A large upload is answered without being read.
        let length = length.filter(|length| *length < LARGE_BYTES as u64 || status == 200);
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
    open_with(location, &S3Options { endpoint: Some(url.to_owned()), ..S3Options::default() }, variables)
}

fn open_with(location: &str, options: &S3Options, variables: &[(&str, &str)]) -> Result<Bucket, String> {
    let variable =
        |name: &str| variables.iter().find(|(found, _)| *found == name).map(|(_, text)| (*text).to_owned());
    let bucket = Bucket::open(location, options, &variable)?;
    assert_eq!(bucket.route.borrow().client.endpoint.host, "127.0.0.1", "no request may leave this machine");
    Ok(bucket)
}

fn error(code: &str, message: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>")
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
    let second = format!(
        "<?xml version=\"1.0\"?>\n<ListBucketResult><IsTruncated>false</IsTruncated>{}</ListBucketResult>",
        object("p&#x26;/3/y")
    );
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
fn only_the_word_of_the_storage_ends_a_listing() {
    let object = "<Contents><Key>1/x</Key><LastModified>1970-01-01T00:00:02.000Z</LastModified><Size>7</Size></Contents>";
    let count = |pages: &[(usize, &str)]| {
        let pages = Vec::from_iter(pages.iter().map(|(objects, end)| {
            format!("<ListBucketResult>{}{end}</ListBucketResult>", object.repeat(*objects))
        }));
        let (url, _) = serve(&Vec::from_iter(pages.iter().map(|page| (200, &page[..]))));
        let mut count = 0;
        open("b", &url, &KEYS).unwrap().list(None, &mut |_| count += 1).ok().map(|()| count)
    };
    let (token, last) =
        ("<NextContinuationToken>t</NextContinuationToken>", "<IsTruncated>false</IsTruncated>");
    assert_eq!(count(&[(1_000, last)]), Some(1_000));
    assert_eq!(count(&[(1_000, token), (1, last)]), Some(1_001));
    assert_eq!(count(&[(0, &format!("<IsTruncated> True </IsTruncated>{token}")), (1, last)]), Some(1));
    assert_eq!(count(&[(1_000, "")]), None);
    assert_eq!(count(&[(1_000, "<IsTruncated>true</IsTruncated><NextContinuationToken/>")]), None);
}

#[test]
fn credentials_come_from_a_file_or_a_web_identity() {
    let session = "<R><AccessKeyId>session-id</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken></R>";
    let (url, requests) =
        serve(&[(204, ""), (400, &error("InvalidIdentityToken", "")), (200, session), (204, ""), (204, "")]);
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
        requests[4].contains("Credential=session-id/") && requests[4].contains("x-amz-security-token: t\r\n")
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
    let headers = sign::headers(&request, "127.0.0.1:9000", "eu-west-1", &key, 1_700_000_000_000, true);
    assert!(
        headers[4].1.ends_with("Signature=6e0d83c8b5469f8e7440c5fed78ea7a4cd72cdbaf2668de6609d447a54e691ff"),
        "{headers:?}"
    );
}

#[test]
fn a_first_answer_that_asks_to_slow_down_allows_all_retries() {
    let (url, _) = serve(&[(503, ""), (503, ""), (503, ""), (503, ""), (204, "")]);
    assert_eq!(open("b", &url, &KEYS).unwrap().delete("1", "x"), Ok(()));
}

#[test]
fn an_early_refusal_of_an_upload_shows_its_reason() {
    let (url, requests) =
        serve(&[(0, ""), (403, &error("QuotaExceeded", "Full")), (0, ""), (417, ""), (200, "")]);
    let (bucket, body) = (open("b", &url, &KEYS).unwrap(), vec![b'x'; LARGE_BYTES]);
    assert_eq!(
        bucket.put("1", "x", &body),
        Err("PUT s3://b/1/x failed: status 403 QuotaExceeded: Full".into())
    );
    assert_eq!(bucket.put("1", "x", &body), Ok(()));
    let asks = |request: &String| request[..request.len().min(2_000)].contains("expect: 100-continue");
    assert_eq!(Vec::from_iter(requests.join().unwrap().iter().map(asks)), [false, true, false, true, false]);
}

#[test]
fn checksums_can_be_left_out_until_the_bucket_requires_them() {
    let (unknown, required) = (error("X", "No x-amz-checksum-sha256"), error("X", "Content-MD5 is required"));
    let (url, requests) = serve(&[(400, &unknown), (200, ""), (400, &required), (200, ""), (200, "")]);
    assert!(open("b", &url, &KEYS).unwrap().put("1", "x", b"").unwrap_err().ends_with("=when_required"));
    let bucket =
        open("b", &url, &[KEYS[0], KEYS[1], ("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED")]).unwrap();
    (0..3).for_each(|_| bucket.put("1", "x", b"").unwrap());
    let sent =
        Vec::from_iter(requests.join().unwrap().iter().map(|request| request.contains("x-amz-checksum")));
    assert_eq!(sent, [true, false, false, true, true]);
}

#[test]
fn an_error_names_the_proxy_without_its_password() {
    let (url, _) = serve(&[(0, ""); 4]);
    let proxy = ureq::Proxy::new(&url.replace("//", "//me:hidden@")).ok();
    let client = HttpClient::with_proxy(http::Endpoint::parse(&url).unwrap(), None, proxy).unwrap();
    let request = Request { method: "GET", path: "/", query: "", body: &[], most_bytes: 0 };
    let why = client.send(&request, &|| Ok(Vec::new())).err().unwrap();
    assert!(why.contains(" through the proxy 127.0.0.1:") && !why.contains("hidden"), "{why}");
}

#[test]
fn a_profile_gives_endpoint_region_and_a_program_for_the_key() {
    let (url, requests) = serve(&[(204, ""), (301, ""), (204, ""), (204, ""), (204, "")]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let shared = format!("region = auto\ncredential_process = echo '{GRANT}'");
    let services =
        format!("[services own]\nsts =\n  endpoint_url = {url}/sts\ns3 =\n  endpoint_url = {url}/s3");
    fs::write(
        &file,
        format!(
            "[default]\nendpoint_url = {url}\n{shared}\n[profile p]\nservices = own\n{shared}\n{services}"
        ),
    )
    .unwrap();
    let config = ("AWS_CONFIG_FILE", file.path().to_str().unwrap());
    open_with("b", &S3Options::default(), &[config, ("AWS_PROFILE", "p")]).unwrap().delete("1", "x").unwrap();
    let elsewhere = open_with("b", &S3Options::default(), &[config]).unwrap();
    (0..2).for_each(|_| elsewhere.delete("1", "x").unwrap());
    open("b", &url, &[config, KEYS[0], KEYS[1]]).unwrap().delete("1", "x").unwrap();
    let requests = requests.join().unwrap();
    assert!(requests[0].starts_with("DELETE /s3/b/1/x ") && requests[0].contains("Credential=role-id/"));
    for (request, region) in requests.iter().zip(["auto", "auto", "us-east-1", "us-east-1", "us-east-1"]) {
        assert!(request.contains(&format!("/{region}/s3/aws4_request")), "{request}");
    }
}

#[test]
fn the_agent_of_a_container_gets_the_current_token() {
    let (url, requests) = serve(&[(401, ""), (200, GRANT), (204, ""), (204, "")]);
    let (file, agent) = (tempfile::NamedTempFile::new().unwrap(), format!("{url}/v1/credentials?a=b"));
    let agent = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", agent.as_str());
    let bucket =
        open("b", &url, &[agent, ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.path().to_str().unwrap())])
            .unwrap();
    fs::write(&file, "two\r\nlines: hidden").unwrap();
    assert!(!bucket.delete("1", "x").unwrap_err().contains("hidden"));
    fs::write(&file, "old").unwrap();
    assert!(bucket.delete("1", "x").unwrap_err().ends_with("agent gave no credentials: status 401"));
    fs::write(&file, "new\n").unwrap();
    (0..2).for_each(|_| bucket.delete("1", "x").unwrap());
    let requests = requests.join().unwrap();
    assert!(
        requests[1].starts_with("GET /v1/credentials?a=b ") && requests[1].contains("authorization: new\r\n")
    );
    assert!(
        requests[3].contains("Credential=role-id/") && requests[3].contains("x-amz-security-token: t\r\n")
    );
    assert!(open("b", &url, &[agent, ("AWS_PROFILE", "misspelt")]).err().unwrap().contains("[misspelt]"));
}

#[test]
fn the_instance_role_needs_its_flag() {
    let (url, requests) = serve(&[(200, "pass"), (200, "backup\n"), (200, GRANT), (204, "")]);
    let service = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str());
    assert!(open("b", &url, &[service]).err().unwrap().contains("there are no credentials"));
    let options = S3Options { endpoint: Some(url.clone()), instance_role: true, ..S3Options::default() };
    let disabled = open_with("b", &options, &[service, ("AWS_EC2_METADATA_DISABLED", "true")]);
    assert!(disabled.err().unwrap().contains("forbids"));
    open_with("b", &options, &[service]).unwrap().delete("1", "x").unwrap();
    let requests = requests.join().unwrap();
    assert!(requests[0].starts_with("PUT /latest/api/token ") && requests[0].contains("-ttl-seconds: "));
    assert!(requests[2].starts_with("GET /latest/meta-data/iam/security-credentials/backup "));
    assert!(
        requests[2].contains("x-aws-ec2-metadata-token: pass\r\n")
            && requests[3].contains("Credential=role-id/")
    );
}

#[test]
fn a_refused_retry_is_a_success_if_the_first_attempt_has_stored_the_object() {
    let (url, _) = serve(&[(503, ""), (403, ""), (200, "body"), (403, ""), (200, "else")]);
    let bucket = open("b", &url, &KEYS).unwrap();
    assert_eq!(bucket.put_new("1", "x", b"body"), Ok(()));
    assert!(bucket.put_new("1", "x", b"body").is_err());
}
