//! Objects in a bucket of S3-compatible storage: `PutObject`, `GetObject`, `ListObjectsV2` and `DeleteObject`.

mod credentials;
mod http;
mod no_proxy;
mod profile;
mod route;
mod sign;
mod xml;

#[cfg(test)]
mod tests;

use super::{Listed, Storage};
use crate::{entry::now_ms, paging::NextPage, utc};
use credentials::KeySource;
use http::{HttpClient, Request, Response};
use profile::{Profile, Variables};
use route::{BucketRoute, DEFAULT_REGION, aws_domain, is_name, locate};
use sign::encode;
use std::{
    cell::{Cell, RefCell},
    fmt,
    path::PathBuf,
};

/// The longest page of a listing. A page has at most 1,000 objects.
const PAGE_BYTES: u64 = 8 * 1024 * 1024;

/// How to reach S3. What is not given comes from the usual `AWS_*` variables.
#[derive(Clone, Debug, Default)]
pub struct S3Options {
    /// The URL of storage other than that of AWS.
    pub endpoint: Option<String>,
    /// The region of the bucket.
    pub region: Option<String>,
    /// Certificates of the CAs to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
    /// The endpoint wants the bucket in the host name.
    pub virtual_host: bool,
    /// Without other credentials, ask the metadata service of EC2.
    pub instance_role: bool,
}

pub(super) struct Bucket {
    route: RefCell<BucketRoute>,
    /// The default region, until the first answer. The region of a profile need not be that of the bucket.
    fallback: Cell<Option<BucketRoute>>,
    keys: KeySource,
    sends_checksums: Cell<bool>,
    name: String,
    /// The path of the bucket at the endpoint: empty if the host names the bucket.
    path: String,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl Bucket {
    /// `location` is `bucket/prefix`.
    pub(super) fn open(
        location: &str,
        options: &S3Options,
        variable: Variables<'_>,
    ) -> Result<Bucket, String> {
        let variable =
            &|name: &str| variable(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
        let given = |flag: &Option<String>, names: [&str; 2]| {
            flag.clone().filter(|text| !text.is_empty()).or_else(|| names.into_iter().find_map(variable))
        };
        let (name, prefix) = location.split_once('/').unwrap_or((location, ""));
        let parts = || prefix.split('/').filter(|part| !part.is_empty());
        if !is_name(name) || parts().chain([name]).any(|part| matches!(part, "." | "..")) {
            return Err("expected s3://BUCKET/PREFIX. The host goes into --s3-endpoint, and credentials into AWS_* variables".into());
        }
        let ca_file = options.ca_file.clone().or_else(|| variable("AWS_CA_BUNDLE").map(PathBuf::from));
        let (ca_file, profile) = (ca_file.as_deref(), Profile::read(variable));
        let given_region = given(&options.region, ["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = given_region.as_deref().unwrap_or(DEFAULT_REGION);
        let keys =
            KeySource::of_variables(variable, format!("https://sts.{}", aws_domain(region)?), ca_file)?;
        // A profile may describe other storage than the one for which the variables have a key.
        let uses_profile = keys.is_none();
        let configured = |name: &str| if uses_profile { profile.word(name) } else { None };
        let url = given(&options.endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])
            .or_else(|| ["s3.endpoint_url", "endpoint_url"].into_iter().find_map(configured));
        let route = |region: &str| -> Result<BucketRoute, String> {
            let endpoint = locate(name, url.as_deref(), region, options.virtual_host)?;
            Ok(BucketRoute { client: HttpClient::new(endpoint, ca_file)?, region: region.to_owned() })
        };
        let (route, fallback) = match configured("region")
            .filter(|own| given_region.is_none() && own != region && is_name(own))
        {
            Some(own) => (route(&own)?, Some(route(region)?)),
            None => (route(region)?, None),
        };
        let checksums = variable("AWS_REQUEST_CHECKSUM_CALCULATION")
            .or_else(|| configured("request_checksum_calculation"));
        Ok(Bucket {
            keys: keys.map_or_else(
                || KeySource::of_machine(variable, &profile, options.instance_role, ca_file),
                Ok,
            )?,
            path: route.client.endpoint.path.clone(),
            route: route.into(),
            fallback: fallback.into(),
            sends_checksums: checksums.is_none_or(|when| !when.eq_ignore_ascii_case("when_required")).into(),
            name: name.to_owned(),
            prefix: parts().map(|part| format!("{part}/")).collect(),
        })
    }

    fn send(&self, request: &Request<'_>) -> Result<Response, String> {
        let mut response = self.send_to(&self.route.borrow(), request)?;
        let is_refused = |response: &Response| matches!(response.status, 301 | 307 | 400 | 403);
        if let Some(fallback) = self.fallback.take()
            && is_refused(&response)
            && let Some(second) = self.send_to(&fallback, request).ok().filter(|second| !is_refused(second))
        {
            self.route.replace(fallback);
            response = second;
        }
        // A bucket with Object Lock requires a checksum, and names the oldest kind.
        let wants_checksum = response.status == 400
            && xml::refusal(400, &response.body).1.to_ascii_lowercase().contains("content-md5");
        if wants_checksum && !self.sends_checksums.replace(true) {
            return self.send_to(&self.route.borrow(), request);
        }
        Ok(response)
    }

    fn send_to(&self, route: &BucketRoute, request: &Request<'_>) -> Result<Response, String> {
        let (host, checksum) = (&route.client.endpoint.authority, self.sends_checksums.get());
        route.client.send(request, &|| {
            Ok(sign::headers(request, host, &route.region, &self.keys.key()?, now_ms(), checksum))
        })
    }

    /// A request about one object. `None`: there is no such object.
    fn call(
        &self,
        method: &str,
        [group, file]: [&str; 2],
        body: &[u8],
        most_bytes: u64,
    ) -> Result<Option<Vec<u8>>, String> {
        let response = self.request(method, [group, file], body, most_bytes)?;
        match response.status {
            200..300 => Ok(Some(response.body)),
            404 if method != "PUT" && xml::refusal(404, &response.body).0 != "NoSuchBucket" => Ok(None),
            _ => Err(self.failure(method, [group, file], &self.refusal(&response))),
        }
    }

    fn request(
        &self,
        method: &str,
        [group, file]: [&str; 2],
        body: &[u8],
        most_bytes: u64,
    ) -> Result<Response, String> {
        let key = format!("{}{group}/{file}", self.prefix);
        let path = format!("{}/{}", self.path, key.split('/').map(encode).collect::<Vec<_>>().join("/"));
        self.send(&Request { method, path: &path, query: "", body, most_bytes })
            .map_err(|why| self.failure(method, [group, file], &why))
    }

    fn failure(&self, method: &str, [group, file]: [&str; 2], why: &str) -> String {
        format!("{method} s3://{}/{}{group}/{file} failed: {why}", self.name, self.prefix)
    }

    fn refusal(&self, response: &Response) -> String {
        let (code, shown) = xml::refusal(response.status, &response.body);
        let advice = match (code.as_str(), response.status) {
            ("NoSuchBucket", _) => "Create the bucket first".to_owned(),
            ("RequestTimeTooSkewed", _) => "Set the clock of this machine".to_owned(),
            ("AuthorizationHeaderMalformed", _) | (_, 301 | 307) => {
                format!(
                    "The bucket may be in another region than {}: see --s3-region and --s3-endpoint",
                    self.route.borrow().region
                )
            }
            (_, 400 | 501)
                if self.sends_checksums.get() && shown.to_ascii_lowercase().contains("checksum") =>
            {
                "If the storage knows no checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required"
                    .to_owned()
            }
            _ if code.contains("Quota") => return shown,
            ("SecondLevelDomainForbidden" | "PathStyleDomainForbidden" | "VirtualHostDomainRequired", _) => {
                "Add --s3-virtual-host".to_owned()
            }
            ("AccessDenied", _) => {
                "The credentials need the rights to put, get, list and delete objects there".to_owned()
            }
            (_, 401 | 403) => "Check the credentials".to_owned(),
            ("", 400..=499) => "This may be no S3 server: see --s3-endpoint".to_owned(),
            _ => return shown,
        };
        format!("{shown}. {advice}")
    }

    /// Visits one page of a listing.
    fn list_page(
        &self,
        prefix: &str,
        token: Option<&str>,
        visit: &mut dyn FnMut(Listed),
    ) -> Result<NextPage<String>, String> {
        const STRANGE: &str = "the answer is no listing of S3: see --s3-endpoint";
        let after = token.map(|token| format!("continuation-token={}&", encode(token))).unwrap_or_default();
        let query = format!("{after}list-type=2&prefix={}", encode(prefix));
        let path = if self.path.is_empty() { "/" } else { &self.path };
        let response =
            self.send(&Request { method: "GET", path, query: &query, body: &[], most_bytes: PAGE_BYTES })?;
        if response.status != 200 {
            return Err(self.refusal(&response));
        }
        let document = xml::parse(&response.body).ok_or(STRANGE)?;
        let listing = document.descendants().find(|it| it.has_tag_name("ListBucketResult")).ok_or(STRANGE)?;
        for fields in listing.children().filter(|it| it.has_tag_name("Contents")) {
            let name =
                xml::find(fields, "Key").and_then(|key| key.strip_prefix(&self.prefix)?.split_once('/'));
            let Some((group, file)) = name.filter(|(_, file)| !file.is_empty() && !file.contains('/')) else {
                continue;
            };
            let bytes = xml::find(fields, "Size").and_then(|size| size.parse().ok()).ok_or(STRANGE)?;
            let modified_ms =
                xml::find(fields, "LastModified").and_then(|time| utc::parse(time).ok()).ok_or(STRANGE)?;
            visit(Listed { group: group.to_owned(), file: file.to_owned(), bytes, modified_ms });
        }
        // With a part of the listing, a restore would take an older backup for the newest.
        let is_truncated = xml::find(listing, "IsTruncated").map(|it| it.trim().to_ascii_lowercase());
        match (is_truncated.as_deref(), xml::find(listing, "NextContinuationToken")) {
            (Some("false" | "0"), _) => Ok(NextPage::Complete),
            (_, Some(next)) if !next.is_empty() && Some(next) != token => Ok(NextPage::At(next.to_owned())),
            _ => Err(format!("a page says neither that it is the last nor which is the next, so {STRANGE}")),
        }
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("s3://{}/{}", self.name, self.prefix).trim_end_matches('/'))
    }
}

impl Storage for Bucket {
    fn put(&self, group: &str, file: &str, bytes: &[u8]) -> Result<(), String> {
        self.call("PUT", [group, file], bytes, 0).map(drop)
    }

    /// A write-once bucket refuses the retry of a request whose answer was lost.
    fn put_new(&self, group: &str, file: &str, bytes: &[u8]) -> Result<(), String> {
        let response = self.request("PUT", [group, file], bytes, 0)?;
        match response.status {
            200..300 => Ok(()),
            400..500 if self.has(group, file, bytes) == Ok(true) => Ok(()),
            _ => Err(self.failure("PUT", [group, file], &self.refusal(&response))),
        }
    }

    fn get(&self, group: &str, file: &str, most_bytes: u64) -> Result<Option<Vec<u8>>, String> {
        self.call("GET", [group, file], &[], most_bytes)
    }

    fn list(&self, group: Option<&str>, visit: &mut dyn FnMut(Listed)) -> Result<(), String> {
        let prefix = group.map_or_else(|| self.prefix.clone(), |group| format!("{}{group}/", self.prefix));
        let mut token = None;
        loop {
            let page = self.list_page(&prefix, token.as_deref(), visit);
            match page.map_err(|why| format!("{self} cannot be listed: {why}"))? {
                NextPage::At(next) => token = Some(next),
                NextPage::Complete => return Ok(()),
            }
        }
    }

    fn delete(&self, group: &str, file: &str) -> Result<(), String> {
        self.call("DELETE", [group, file], &[], 0).map(drop)
    }
}
