//! Signature Version 4 for requests to S3. The signature covers the body, so the server refuses a damaged upload.

use super::http::{Headers, Request};
use crate::utc;
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_admin::hex::hex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};

/// What a signature wants encoded: all but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The keys of an account or a session.
#[derive(Clone)]
pub(super) struct AccessKey {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) session_token: Option<String>,
}

impl AccessKey {
    /// Id and token go into headers.
    pub(super) fn checked(self) -> Result<AccessKey, String> {
        let is_plain = |text: &String| text.bytes().all(|byte| byte.is_ascii_graphic());
        if self.session_token.iter().chain([&self.id]).all(is_plain) {
            return Ok(self);
        }
        Err("the access key id or the session token for S3 has a space or a special character".to_owned())
    }
}

pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// The headers that authenticate a request.
pub(super) fn headers(
    request: &Request<'_>,
    host: &str,
    region: &str,
    key: &AccessKey,
    now_ms: u64,
    with_checksum: bool,
) -> Headers {
    let hash = digest::digest(&digest::SHA256, request.body);
    let (time, payload) = (utc::format_compact(now_ms), hex(hash.as_ref()));
    // The names must be in order. A bucket with Object Lock refuses an upload without a checksum.
    let checksum =
        (with_checksum && request.method == "PUT").then(|| ("x-amz-checksum-sha256", STANDARD.encode(hash)));
    let mut headers = Vec::from_iter(checksum);
    headers.extend([("x-amz-content-sha256", payload.clone()), ("x-amz-date", time.clone())]);
    headers.extend(key.session_token.clone().map(|token| ("x-amz-security-token", token)));
    let (mut names, mut lines) = ("host".to_owned(), format!("host:{host}\n"));
    for (name, value) in &headers {
        names += &format!(";{name}");
        lines += &format!("{name}:{value}\n");
    }
    let canonical = [request.method, request.path, request.query, &lines, &names, &payload].join("\n");
    let scope = [&time[..8], region, "s3", "aws4_request"];
    let signed = format!(
        "AWS4-HMAC-SHA256\n{time}\n{}\n{}",
        scope.join("/"),
        hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref())
    );
    // Each part of the scope derives the next key, and the last key signs.
    let signature =
        scope.into_iter().chain([&*signed]).fold(format!("AWS4{}", key.secret).into_bytes(), |key, text| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        });
    let credential = format!("{}/{}", key.id, scope.join("/"));
    let fields = format!("Credential={credential}, SignedHeaders={names}, Signature={}", hex(&signature));
    headers.push(("authorization", format!("AWS4-HMAC-SHA256 {fields}")));
    headers
}
