//! Services that issue keys over HTTP: STS, the agents of EKS and ECS, and the metadata service of EC2.

use super::session::{Grant, Issuer};
use crate::storage::s3::{
    http::{Endpoint, Headers, HttpClient, Request},
    profile::{TEXT_BYTES, Variables, read},
    sign::encode,
    xml,
};
use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

const ECS_AGENT: &str = "169.254.170.2";
const EKS_AGENTS: [&str; 2] = ["169.254.170.23", "fd00:ec2::23"];
const EC2_METADATA: &str = "http://169.254.169.254";

/// Exchanges a web identity token at STS.
pub(super) fn web_identity(sts: HttpClient, token_file: PathBuf, role: &str, session_name: &str) -> Issuer {
    let (role, name) = (encode(role), encode(session_name));
    Box::new(move || {
        // Kubernetes replaces the file.
        let token = encode(read(&token_file)?.trim());
        let form = format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={role}&RoleSessionName={name}&WebIdentityToken={token}"
        );
        let headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
        let grant = ask(&sts, "POST", "/", &headers, &form).and_then(|body| {
            let document = xml::parse(&body);
            Grant::of_fields(&|name| {
                xml::find(document.as_ref()?.root(), name).map(|text| text.trim().to_owned())
            })
        });
        grant.map_err(|why| {
            format!("{} gave no session for the token in {}: {why}", sts.endpoint, token_file.display())
        })
    })
}

/// The agent of a container, if a variable names one.
pub(super) fn container(variable: Variables<'_>, ca_file: Option<&Path>) -> Result<Option<Issuer>, String> {
    let url = match (
        variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
        variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"),
    ) {
        (Some(path), _) => ecs_url(&path),
        (None, Some(url)) => url,
        (None, None) => return Ok(None),
    };
    let (endpoint, target) = agent_address(&url).ok_or(
        "the URI in AWS_CONTAINER_CREDENTIALS_* must have https://, or http:// with loopback or the agent of ECS or EKS",
    )?;
    let agent = HttpClient::with_proxy(endpoint, ca_file, None)?;
    let (token, token_file) =
        (variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"), variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"));
    let issue = move || {
        let token =
            token_file.as_ref().map(|file| read(Path::new(file))).transpose()?.or_else(|| token.clone());
        let headers = Vec::from_iter(token.map(|token| ("authorization", token.trim().to_owned())));
        Grant::of_json(&ask(&agent, "GET", &target, &headers, "")?)
    };
    Ok(Some(Box::new(move || {
        issue().map_err(|why| format!("the container's agent gave no credentials: {why}"))
    })))
}

/// The slash keeps the path from changing the host.
fn ecs_url(path: &str) -> String {
    format!("http://{ECS_AGENT}/{}", path.trim_start_matches('/'))
}

/// The server, and the path with its query. `None` also if the token and the key would cross a network in plain text.
fn agent_address(url: &str) -> Option<(Endpoint, String)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, target) = rest.split_once('/').unwrap_or((rest, ""));
    let endpoint = Endpoint::parse(&format!("{scheme}://{authority}"))?;
    let is_local = endpoint.host.parse::<IpAddr>().map_or(endpoint.host == "localhost", |address| {
        address.is_loopback()
            || EKS_AGENTS.iter().chain([&ECS_AGENT]).any(|agent| agent.parse() == Ok(address))
    });
    (endpoint.is_tls || is_local).then(|| (endpoint, format!("/{target}")))
}

/// The role of an EC2 instance, by version 2 of the metadata service.
pub(super) fn instance(variable: Variables<'_>, ca_file: Option<&Path>) -> Result<Issuer, String> {
    const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
    if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|text| text.eq_ignore_ascii_case("true")) {
        return Err("--s3-instance-role is given, but AWS_EC2_METADATA_DISABLED forbids it".to_owned());
    }
    let url = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let endpoint = Endpoint::parse(url.as_deref().unwrap_or(EC2_METADATA))
        .ok_or("AWS_EC2_METADATA_SERVICE_ENDPOINT is no URL like http://HOST:PORT")?;
    #[cfg(test)]
    assert_eq!(endpoint.host, "127.0.0.1", "tests ask only their own mocks");
    let service = HttpClient::with_proxy(endpoint, ca_file, None)?;
    let issue = move || {
        let line =
            |body: Vec<u8>| String::from_utf8_lossy(&body).lines().next().unwrap_or_default().to_owned();
        let lifetime = vec![("x-aws-ec2-metadata-token-ttl-seconds", "600".to_owned())];
        let token = vec![(
            "x-aws-ec2-metadata-token",
            line(ask(&service, "PUT", "/latest/api/token", &lifetime, "")?),
        )];
        let role = line(ask(&service, "GET", ROLES, &token, "")?);
        Grant::of_json(&ask(&service, "GET", &format!("{ROLES}{role}"), &token, "")?)
    };
    Ok(Box::new(move || issue().map_err(|why| format!("the metadata service gave no instance role: {why}"))))
}

/// The body of a successful answer.
fn ask(
    client: &HttpClient,
    method: &str,
    target: &str,
    headers: &Headers,
    body: &str,
) -> Result<Vec<u8>, String> {
    let path = format!("{}{target}", client.endpoint.path);
    let request = Request { method, path: &path, query: "", body: body.as_bytes(), most_bytes: TEXT_BYTES };
    let response = client.send(&request, &|| Ok(headers.clone()))?;
    match response.status {
        200 => Ok(response.body),
        status => Err(xml::refusal(status, &response.body).1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These functions only parse text.
    #[test]
    fn only_a_local_agent_may_lack_tls() {
        let parsed = |url: &str| agent_address(url).map(|(endpoint, target)| format!("{endpoint}{target}"));
        for good in [
            "http://169.254.170.23/v1/credentials",
            "http://[fd00:ec2:0::23]/v1",
            "http://127.0.0.2:81/a/?b=c",
            "http://localhost/",
            "https://agent.example/a",
        ] {
            assert_eq!(parsed(good).as_deref(), Some(good));
        }
        for bad in
            [EC2_METADATA, "http://192.0.2.1", "http://a.localhost", "http://127.0.0.1@a.example", "/v1"]
        {
            assert_eq!(parsed(bad), None, "{bad}");
        }
        assert_eq!(parsed(&ecs_url("/v2/a")).as_deref(), Some("http://169.254.170.2/v2/a"));
        assert_eq!(parsed(&ecs_url(".example")).as_deref(), Some("http://169.254.170.2/.example"));
    }
}
