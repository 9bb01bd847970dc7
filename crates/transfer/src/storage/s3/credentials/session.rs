//! Temporary keys, and their renewal.

use crate::{storage::s3::sign::AccessKey, utc};
use serde_json::Value;
use std::cell::RefCell;

/// A key is replaced after this time, or after half of its remaining time.
const RENEW_MS: u64 = 10 * 60_000;
/// The same after a renewal has failed.
const RETRY_MS: u64 = 60_000;

/// A key as its source has issued it.
#[derive(Clone)]
pub(super) struct Grant {
    key: AccessKey,
    expires_ms: u64,
}

impl Grant {
    /// All sources name the fields alike, except for the token.
    pub(super) fn of_fields(field: &dyn Fn(&str) -> Option<String>) -> Result<Grant, String> {
        let field = |name| field(name).filter(|text| !text.is_empty());
        let required = |name| field(name).ok_or_else(|| format!("the answer has no {name}"));
        let (id, secret) = (required("AccessKeyId")?, required("SecretAccessKey")?);
        let key = AccessKey { id, secret, session_token: field("SessionToken").or_else(|| field("Token")) };
        let expires_ms = field("Expiration").and_then(|time| utc::parse(&time).ok()).unwrap_or(u64::MAX);
        Ok(Grant { key: key.checked()?, expires_ms })
    }

    /// An error does not quote the answer, which may hold a secret.
    pub(super) fn of_json(answer: &[u8]) -> Result<Grant, String> {
        let json: Value = serde_json::from_slice(answer).map_err(|_| "the answer is not JSON")?;
        if json.get("Version").is_some_and(|version| version != 1) {
            return Err("the answer has another Version than 1".to_owned());
        }
        Grant::of_fields(&|name| json[name].as_str().map(str::to_owned))
    }
}

/// Asks a source for a new key.
pub(super) type Issuer = Box<dyn Fn() -> Result<Grant, String>>;

struct HeldGrant {
    grant: Grant,
    asked_ms: u64,
    keep_ms: u64,
}

/// The current key of a source.
pub(in crate::storage::s3) struct RenewedKey {
    issuer: Issuer,
    held: RefCell<Option<HeldGrant>>,
}

impl RenewedKey {
    pub(super) fn new(issuer: Issuer) -> RenewedKey {
        RenewedKey { issuer, held: RefCell::new(None) }
    }

    /// A failed renewal is an error only once the old key has expired.
    pub(super) fn key(&self, clock_ms: &dyn Fn() -> u64) -> Result<AccessKey, String> {
        let mut held = self.held.borrow_mut();
        if let Some(held) = held.as_ref().filter(|held| held.asked_ms.abs_diff(clock_ms()) < held.keep_ms) {
            return Ok(held.grant.key.clone());
        }
        let (issued, asked_ms) = ((self.issuer)(), clock_ms());
        let (grant, most_ms) = match (issued, held.take()) {
            (Ok(grant), _) => (grant, RENEW_MS),
            (Err(_), Some(old)) if asked_ms < old.grant.expires_ms => (old.grant, RETRY_MS),
            (Err(why), _) => return Err(why),
        };
        let keep_ms = most_ms.min(grant.expires_ms.saturating_sub(asked_ms) / 2);
        Ok(held.insert(HeldGrant { grant, asked_ms, keep_ms }).grant.key.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_renewed_in_time_and_outlasts_failed_renewals() {
        let grant = |id, time| {
            format!(r#"{{"AccessKeyId":"{id}","SecretAccessKey":"s","Expiration":"1970-01-01T{time}Z"}}"#)
        };
        let answers =
            [grant("a", "00:04:00"), grant("b", "01:00:00"), "down".into(), "down".into(), "{}".into()];
        let answers = RefCell::new(answers.into_iter());
        let next = move || {
            Grant::of_json(answers.borrow_mut().next().expect("it is not asked too often").as_bytes())
        };
        let source = RenewedKey::new(Box::new(next));
        let id_at = |minute: u64| source.key(&|| minute * 60_000).map(|key| key.id);
        for (minute, id) in [(0, "a"), (1, "a"), (3, "b"), (12, "b"), (13, "b"), (13, "b"), (59, "b")] {
            assert_eq!(id_at(minute).as_deref(), Ok(id), "minute {minute}");
        }
        assert_eq!(id_at(61), Err("the answer has no AccessKeyId".into()));
    }
}
