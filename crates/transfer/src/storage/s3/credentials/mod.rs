//! Finds the source of the access key. No service is asked unless a variable or a flag names it.

mod process;
mod services;
mod session;

use super::{
    http::{Endpoint, HttpClient},
    profile::{Profile, Variables},
    sign::AccessKey,
};
use crate::entry::now_ms;
use session::{Issuer, RenewedKey};
use std::path::Path;

const NONE: &str = "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    AWS_SHARED_CREDENTIALS_FILE, or AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN. On EC2, see --s3-instance-role";

pub(super) enum KeySource {
    Fixed(AccessKey),
    Renewed(RenewedKey),
}

impl KeySource {
    /// A key or a web identity that variables give. `sts_url` is the endpoint of STS unless a variable names one.
    pub(super) fn of_variables(
        variable: Variables<'_>,
        sts_url: String,
        ca_file: Option<&Path>,
    ) -> Result<Option<KeySource>, String> {
        let pair = |first: &str, second: &str| match (variable(first), variable(second)) {
            (Some(first), Some(second)) => Ok(Some((first, second))),
            (Some(_), None) => Err(format!("{first} is set, but {second} is not")),
            (None, _) => Ok(None),
        };
        if let Some((id, secret)) = pair("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")? {
            let key = AccessKey { id, secret, session_token: variable("AWS_SESSION_TOKEN") };
            return Ok(Some(KeySource::Fixed(key.checked()?)));
        }
        let Some((token_file, role)) = pair("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")? else {
            return Ok(None);
        };
        let url =
            variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL")).unwrap_or(sts_url);
        let endpoint =
            Endpoint::parse(&url).ok_or("AWS_ENDPOINT_URL_STS is no URL like https://HOST:PORT")?;
        let name = variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "clockwise-backup".to_owned());
        let sts = HttpClient::new(endpoint, ca_file)?;
        Ok(Some(KeySource::renewed(services::web_identity(sts, token_file.into(), &role, &name))))
    }

    /// The profile's key or program, else the role of the container or the instance.
    pub(super) fn of_machine(
        variable: Variables<'_>,
        profile: &Profile,
        instance_role: bool,
        ca_file: Option<&Path>,
    ) -> Result<KeySource, String> {
        let (file, part) = (profile.file.clone()?, |name| profile.word_beside("aws_access_key_id", name));
        if let (Some(id), Some(secret)) = (part("aws_access_key_id"), part("aws_secret_access_key")) {
            return AccessKey { id, secret, session_token: part("aws_session_token") }
                .checked()
                .map(KeySource::Fixed);
        }
        if let Some(line) = profile.line("credential_process") {
            return process::issuer(line).map(KeySource::renewed);
        }
        // The role of the machine must not replace the identity that a profile was meant to give.
        let identities = ["aws_access_key_id", "role_arn", "sso_session", "sso_start_url"];
        let is_meant = identities.iter().any(|name| profile.line(name).is_some())
            || profile.name != "default" && !profile.exists();
        if !is_meant {
            if let Some(issuer) = services::container(variable, ca_file)? {
                return Ok(KeySource::renewed(issuer));
            } else if instance_role {
                return services::instance(variable, ca_file).map(KeySource::renewed);
            } else if file.is_none() {
                return Err(NONE.to_owned());
            }
        }
        Err(format!(
            "{} has no section [{}] with aws_access_key_id and aws_secret_access_key, or with credential_process",
            file.as_deref().unwrap_or(Path::new("~/.aws/credentials")).display(),
            profile.name
        ))
    }

    fn renewed(issuer: Issuer) -> KeySource {
        KeySource::Renewed(RenewedKey::new(issuer))
    }

    /// A key that is valid for the next request.
    pub(super) fn key(&self) -> Result<AccessKey, String> {
        match self {
            KeySource::Fixed(key) => Ok(key.clone()),
            KeySource::Renewed(source) => source.key(&now_ms),
        }
    }
}
