//! The password of a request for a key: `Authorization: Basic`, with any user name, or `Authorization: Bearer`.

use super::Failure;
use crate::settings::Settings;
use axum::http::{HeaderMap, header};
use base64::{Engine, engine::general_purpose::STANDARD};

/// Refuses requests without the password, if there is one.
pub(super) fn check(settings: &Settings, headers: &HeaderMap) -> Result<(), Failure> {
    if settings.password.is_none() {
        return Ok(());
    }
    let Some(header) = headers.get(header::AUTHORIZATION) else {
        return Err(Failure::unauthorized(
            "this server wants a password: send `Authorization: Basic` or `Bearer`",
        ));
    };
    match given(header.as_bytes()) {
        Some(password) if settings.is_password(&password) => Ok(()),
        Some(_) => Err(Failure::unauthorized("the password is wrong")),
        None => Err(Failure::unauthorized(
            "`Authorization` is neither `Basic USER:PASSWORD` in base64 nor `Bearer PASSWORD`",
        )),
    }
}

fn given(header: &[u8]) -> Option<Vec<u8>> {
    let (scheme, rest) = header.split_at(header.iter().position(|byte| *byte == b' ')?);
    let rest = rest.trim_ascii();
    if scheme.eq_ignore_ascii_case(b"bearer") {
        return Some(rest.to_vec());
    }
    let pair = STANDARD.decode(rest).ok().filter(|_| scheme.eq_ignore_ascii_case(b"basic"))?;
    let user_ends = pair.iter().position(|byte| *byte == b':')?;
    Some(pair[user_ends + 1..].to_vec())
}

#[cfg(test)]
mod tests {
    use super::given;

    #[test]
    fn the_password_is_found_in_both_schemes() {
        assert_eq!(given(b"Bearer a b"), Some(b"a b".to_vec()));
        // `me:p:w` and `:pw`
        assert_eq!(given(b"basic bWU6cDp3"), Some(b"p:w".to_vec()));
        assert_eq!(given(b"Basic OnB3"), Some(b"pw".to_vec()));
        for other in [&b"pw"[..], b"Basic pw", b"Basic cHc=", b"Digest cHc6cHc=", b""] {
            assert_eq!(given(other), None, "{}", String::from_utf8_lossy(other));
        }
    }
}
