//! Where the requests for a bucket go.

use super::http::{Endpoint, HttpClient};
use std::net::IpAddr;

pub(super) const DEFAULT_REGION: &str = "us-east-1";

/// A server, and the region for which its requests are signed.
pub(super) struct BucketRoute {
    pub(super) client: HttpClient,
    pub(super) region: String,
}

/// Whether a bucket or a region can have this name.
pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// The partitions of AWS with a domain of their own, by the beginning of their regions' names.
const PARTITIONS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];

pub(super) fn aws_domain(region: &str) -> Result<String, String> {
    let partition = PARTITIONS.iter().find(|(prefix, _)| region.starts_with(prefix));
    match is_name(region) {
        true => Ok(format!("{region}.{}", partition.map_or("amazonaws.com", |(_, domain)| domain))),
        false => Err("--s3-region is no name of a region, such as eu-central-1".to_owned()),
    }
}

/// The URL of a bucket in the storage at `url`, or else at AWS.
pub(super) fn locate(
    bucket: &str,
    url: Option<&str>,
    region: &str,
    virtual_host: bool,
) -> Result<Endpoint, String> {
    let parse = |url: &str| Endpoint::parse(url).ok_or("--s3-endpoint is no URL like https://HOST:PORT");
    let storage = parse(url.unwrap_or(&format!("https://s3.{}", aws_domain(region)?)))?;
    // The certificate of AWS does not cover a host whose bucket has a dot.
    let is_in_host = if url.is_some() { virtual_host } else { !bucket.contains('.') };
    let url = format!("{storage}{}", storage.path);
    if is_in_host && storage.host.parse::<IpAddr>().is_ok() {
        return Err("--s3-virtual-host needs an endpoint with a host name".to_owned());
    }
    Ok(parse(&if is_in_host {
        url.replacen("://", &format!("://{bucket}."), 1)
    } else {
        format!("{url}/{bucket}")
    })?)
}

#[cfg(test)]
mod tests {
    use super::{aws_domain, locate};

    #[test]
    fn each_partition_has_its_domain() {
        for (region, domain) in [
            ("eu-west-1", "amazonaws.com"),
            ("us-gov-west-1", "amazonaws.com"),
            ("cn-north-1", "amazonaws.com.cn"),
            ("eusc-de-east-1", "amazonaws.eu"),
            ("us-isob-east-1", "sc2s.sgov.gov"),
        ] {
            assert_eq!(aws_domain(region), Ok(format!("{region}.{domain}")));
        }
    }

    #[test]
    fn the_bucket_is_in_the_host_or_in_the_path() {
        for (bucket, url, virtual_host, expected) in [
            ("b", None, false, "https://b.s3.r.amazonaws.com"),
            ("b.c", None, false, "https://s3.r.amazonaws.com/b.c"),
            ("b", Some("http://s.example:9000/x/"), false, "http://s.example:9000/x/b"),
            ("b", Some("http://s.example:9000/x/"), true, "http://b.s.example:9000/x"),
            ("b", Some("http://[::1]"), true, "--s3-virtual-host needs an endpoint with a host name"),
        ] {
            let found = locate(bucket, url, "r", virtual_host);
            assert_eq!(found.map_or_else(|why| why, |it| format!("{it}{}", it.path)), expected);
        }
    }
}
