//! Rewrites usage errors. The errors of clap echo what was typed, which may be a secret.

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};
use clockwise::settings::redis_advice;
use clockwise_admin::address::without_password;

/// Flags whose values are secrets.
const SECRETS: [&str; 2] = ["--password", "--cluster-secret"];
/// Prefixes of the flags with which other programs enable TLS.
const TLS: [&str; 4] = ["--tls", "--ssl", "--cacert", "--cert"];

/// The error to show in place of the parser's. `words`: the command line.
pub(super) fn explained(error: Error, words: &[String]) -> Error {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let typed = match error.kind() {
        ErrorKind::UnknownArgument => context(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => context(ContextKind::InvalidSubcommand),
        _ => context(ContextKind::InvalidValue),
    };
    let Some(typed) = typed else { return error };
    let unknown = error.kind() == ErrorKind::UnknownArgument;
    let is_server_flag = unknown
        && typed.starts_with("--")
        && words.get(1).is_some_and(|command| command == "start" || command == "dev");
    let text = if unknown && TLS.iter().any(|flag| typed.starts_with(flag)) {
        format!(
            "there is no {typed} here. For TLS, `start` takes --tls-cert-file and --tls-key-file, `dev` takes --tls, and the other \
             commands take rediss://, --cacert, --cert and --key\n"
        )
    } else if let Some(flag) = secret_with(typed, words)
        && unknown
    {
        format!("unexpected argument after {flag}: write {flag}='TEXT' with the quotes, or use {flag}-file\n")
    } else if let Some(advice) = redis_advice(typed)
        && is_server_flag
    {
        format!("unexpected argument '{typed}', a setting of Redis: {advice}\n")
    } else if without_password(typed) != typed {
        let text = error.render().to_string().replace(typed, &without_password(typed));
        text.trim_start_matches("error: ").to_owned()
    } else {
        return error;
    };
    Error::raw(error.kind(), text)
}

/// The flag whose secret `typed` may be part of. A shell splits an unquoted secret at spaces, and a secret that begins with
/// a dash looks like a flag.
fn secret_with(typed: &str, words: &[String]) -> Option<&'static str> {
    words.iter().enumerate().find_map(|(at, word)| {
        let flag = SECRETS.into_iter().find(|flag| word.split('=').next() == Some(flag))?;
        let own = usize::from(word == flag);
        let after = words[at + 1..].iter().enumerate();
        let mut parts = after.take_while(|(at, part)| *at < own || !part.starts_with('-'));
        parts.any(|(_, part)| part.starts_with(typed)).then_some(flag)
    })
}
