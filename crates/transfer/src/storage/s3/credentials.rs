//! Finds the access key: in variables, by a web identity token, or in a credentials file. No metadata service is asked.

use super::{
    http::{Endpoint, HttpClient, Request},
    sign::{AccessKey, encode},
    xml,
};
use crate::entry::now_ms;
use std::{
    cell::RefCell,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// The longest credentials file, token, or answer of STS.
const TEXT_BYTES: u64 = 1024 * 1024;
/// A session is replaced after this time. The shortest one lasts 15 minutes.
const SESSION_MS: u64 = 10 * 60_000;
const NONE: &str = "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    AWS_SHARED_CREDENTIALS_FILE, or AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN";

/// Reads a variable of the environment. An empty variable counts as none.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) enum KeySource {
    Fixed(AccessKey),
    WebIdentity(Box<WebIdentity>),
}

pub(super) struct WebIdentity {
    sts: HttpClient,
    token_file: PathBuf,
    role: String,
    session_name: String,
    /// The key, and when it was asked for.
    session: RefCell<Option<(AccessKey, u64)>>,
}

impl KeySource {
    /// `sts_url` is the endpoint of STS unless a variable names one.
    pub(super) fn find(
        variable: Variables<'_>,
        sts_url: String,
        ca_file: Option<&Path>,
    ) -> Result<KeySource, String> {
        let pair = |first: &str, second: &str| match (variable(first), variable(second)) {
            (Some(first), Some(second)) => Ok(Some((first, second))),
            (Some(_), None) => Err(format!("{first} is set, but {second} is not")),
            (None, _) => Ok(None),
        };
        if let Some((id, secret)) = pair("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")? {
            return checked(AccessKey { id, secret, session_token: variable("AWS_SESSION_TOKEN") })
                .map(KeySource::Fixed);
        }
        if let Some((token_file, role)) = pair("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")? {
            let url =
                variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL")).unwrap_or(sts_url);
            let endpoint =
                Endpoint::parse(&url).ok_or("AWS_ENDPOINT_URL_STS is no URL like https://HOST:PORT")?;
            return Ok(KeySource::WebIdentity(Box::new(WebIdentity {
                sts: HttpClient::new(endpoint, ca_file)?,
                token_file: token_file.into(),
                role,
                session_name: variable("AWS_ROLE_SESSION_NAME")
                    .unwrap_or_else(|| "clockwise-backup".to_owned()),
                session: RefCell::new(None),
            })));
        }
        let at_home =
            || Some(Path::new(&variable("HOME")?).join(".aws/credentials")).filter(|path| path.exists());
        let path = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(at_home).ok_or(NONE)?;
        let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        let key = of_profile(&read(&path)?, &profile).ok_or_else(|| {
            format!(
                "{} has no section [{profile}] with aws_access_key_id and aws_secret_access_key",
                path.display()
            )
        })?;
        checked(key).map(KeySource::Fixed)
    }

    /// A key that is valid for the next request.
    pub(super) fn key(&self) -> Result<AccessKey, String> {
        let identity = match self {
            KeySource::Fixed(key) => return Ok(key.clone()),
            KeySource::WebIdentity(identity) => identity,
        };
        let now_ms = now_ms();
        let session = match identity.session.take() {
            Some(session) if session.1.abs_diff(now_ms) < SESSION_MS => session,
            _ => (identity.assume_role()?, now_ms),
        };
        identity.session.replace(Some(session.clone()));
        Ok(session.0)
    }
}

impl WebIdentity {
    /// Reads the token each time, because Kubernetes replaces the file.
    fn assume_role(&self) -> Result<AccessKey, String> {
        let token = read(&self.token_file)?;
        let form = format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}&WebIdentityToken={}",
            encode(&self.role),
            encode(&self.session_name),
            encode(token.trim())
        );
        let path = format!("{}/", self.sts.endpoint.path);
        let request =
            Request { method: "POST", path: &path, query: "", body: form.as_bytes(), most_bytes: TEXT_BYTES };
        let headers = || Ok(vec![("content-type", "application/x-www-form-urlencoded".to_owned())]);
        let response = self.sts.send(&request, &headers)?;
        let elements = xml::elements(&response.body).unwrap_or_default();
        let field = |name| xml::find(&elements, name).map(|text| text.trim().to_owned());
        match (response.status, field("AccessKeyId"), field("SecretAccessKey")) {
            (200, Some(id), Some(secret)) => {
                checked(AccessKey { id, secret, session_token: field("SessionToken") })
            }
            (status, ..) => Err(format!(
                "{} gave no session for the token in {}: {}",
                self.sts.endpoint,
                self.token_file.display(),
                xml::refusal(status, &response.body).1
            )),
        }
    }
}

/// Id and token go into headers.
fn checked(key: AccessKey) -> Result<AccessKey, String> {
    let is_plain = key
        .session_token
        .iter()
        .chain([&key.id])
        .all(|text| text.bytes().all(|byte| byte.is_ascii_graphic()));
    match is_plain {
        true => Ok(key),
        false => {
            Err("the access key id or the session token for S3 has a space or a special character".to_owned())
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(TEXT_BYTES).read_to_string(&mut text));
    read.map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

fn of_profile(file: &str, profile: &str) -> Option<AccessKey> {
    let is_start = |line: &str| {
        let name = line.strip_prefix('[').and_then(|rest| rest.split_once(']')).map(|(name, _)| name.trim());
        name.is_some_and(|name| name.strip_prefix("profile ").unwrap_or(name) == profile)
    };
    let section = file.lines().map(str::trim).skip_while(|line| !is_start(line)).skip(1);
    let fields: Vec<_> =
        section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('=')).collect();
    let field = |name: &str| {
        let (_, value) = fields.iter().find(|(found, _)| found.trim().eq_ignore_ascii_case(name))?;
        // A comment may follow.
        Some(value.split_whitespace().next()?.trim_matches('"').to_owned())
    };
    let (id, secret) = (field("aws_access_key_id")?, field("aws_secret_access_key")?);
    Some(AccessKey { id, secret, session_token: field("aws_session_token") })
}
