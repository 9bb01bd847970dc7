//! `import --from`: copies a running Redis, and names each key that is skipped as soon as it is found.

use super::{Import, summary};
use crate::{
    cli::transfer_flags::INCOMPLETE,
    flags::read_secret_file,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::{Credentials, address::ServerList};
use clockwise_tls::client::Connector;
use clockwise_transfer::{
    Writer,
    redis::{RedisSource, SkippedKey, SourceSelection},
    writer::WriteOptions,
};
use std::{io, path::PathBuf, process::ExitCode, time::Instant};

const REDIS_PORT: u16 = 6379;
/// The variable for the password of the source. It has no flag, because others on a machine can see flags.
const PASSWORD_VARIABLE: &str = "CLOCKWISE_FROM_PASSWORD";

/// The Redis to copy, and how to log in there.
#[derive(Args)]
#[command(next_help_heading = "Copying a Redis")]
pub(super) struct SourceFlags {
    /// Redis or Valkey to copy, as redis[s]://HOST:PORT. A path such as /3 selects one database
    #[arg(long, value_name = "URL")]
    pub(super) from: Option<String>,
    /// User at the source
    #[arg(long, value_name = "NAME", requires = "from")]
    from_user: Option<String>,
    /// File with the password of the source [default: the URL, else CLOCKWISE_FROM_PASSWORD]
    #[arg(long, value_name = "FILE", requires = "from")]
    from_password_file: Option<PathBuf>,
    /// Certificates of the CAs of the source, as PEM [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "from")]
    from_cacert: Option<PathBuf>,
    /// Client certificate for the source, as PEM
    #[arg(long, value_name = "FILE", requires = "from")]
    from_cert: Option<PathBuf>,
    /// Private key of --from-cert, as PEM [default: the file of --from-cert]
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

impl SourceFlags {
    /// The login for the source. That of the cluster is never sent there.
    fn credentials(&self, url: &ServerList) -> CommandResult<Credentials> {
        let password = match &self.from_password_file {
            Some(file) => Some(read_secret_file("--from-password-file", file)?),
            None => url.password.clone().or_else(|| std::env::var(PASSWORD_VARIABLE).ok()),
        };
        let (user, password) =
            (self.from_user.clone().or(url.user.clone()), password.filter(|it| !it.is_empty()));
        if user.is_some() && password.is_none() {
            return Err("a user of the source needs a password: give --from-password-file FILE".into());
        }
        let identity = self.from_cert.as_deref().map(|cert| (cert, self.from_key.as_deref().unwrap_or(cert)));
        let has_tls = url.tls == Some(true) || self.from_cacert.is_some() || identity.is_some();
        let tls = has_tls.then(|| Connector::new(self.from_cacert.as_deref(), identity)).transpose()?;
        Ok(Credentials { user, password, tls, ..Credentials::default() })
    }
}

/// Parses the URL of one server, whose port may be left out. The error does not show the URL.
fn parse_url(url: &str) -> Result<ServerList, &'static str> {
    let host_start = url.rfind('@').map(|at| at + 1).or(url.find("://").map(|at| at + 3)).unwrap_or(0);
    let (head, path) = url.split_at(url[host_start..].find('/').map_or(url.len(), |at| host_start + at));
    let parsed = ServerList::parse(url).or_else(|_| ServerList::parse(&format!("{head}:{REDIS_PORT}{path}")));
    parsed.ok().filter(|list| list.servers.len() == 1).ok_or(
        "--from takes one server as redis[s]://HOST:PORT, optionally with USER:PASSWORD@ before the host and a database from /0 to /15",
    )
}

/// Prints skipped keys. As JSON they are the first field of the result, so that none is kept in memory.
struct SkipReport {
    json: bool,
    count: u64,
}

impl SkipReport {
    const JSON_START: &str = "{\"skipped_keys\":[";

    fn add(&mut self, key: &SkippedKey) -> io::Result<()> {
        self.count += 1;
        if !self.json {
            return out::line(format!("Skipped {key}"));
        }
        let mut text = Vec::from(if self.count == 1 { SkipReport::JSON_START } else { "," });
        text.push(b'\n');
        key.write_json(&mut text)?;
        out::raw(&text)
    }

    /// Ends the JSON object with the fields of `rest`.
    fn close_json(&self, mut rest: serde_json::Value) -> io::Result<()> {
        rest["skipped"] = self.count.into();
        let start = if self.count == 0 { SkipReport::JSON_START } else { "\n" };
        out::line(format!("{start}],{}", &rest.to_string()[1..]))
    }
}

pub(super) fn import(flags: &Import, url: &str) -> CommandResult {
    let (began, url) = (Instant::now(), parse_url(url)?);
    if flags
        .keyspace
        .server()
        .database
        .is_some_and(|database| Some(database) != url.database && database != 0)
    {
        return Err("keys keep their database in a copy: leave the database out of --server".into());
    }
    let selection = SourceSelection { database: url.database.map(u32::from), pattern: flags.pattern() };
    let source = RedisSource::connect(&url.servers[0], flags.source.credentials(&url)?, selection)?;
    let cluster = flags.transfer.cluster(&flags.keyspace.server())?;
    let line = flags.transfer.show_progress();
    let progress = line.progress();
    progress.begin("copying");
    let mut writer =
        Writer::new(&cluster, WriteOptions { pace: flags.transfer.pace(), progress: progress.clone() })?;
    let mut report = SkipReport { json: flags.json, count: 0 };
    let copied = source.copy(&mut writer, &progress, |key| line.suspend(|| report.add(&key)));
    let written = copied.and_then(|()| writer.finish());
    drop(line);
    if let Err(error) = &written
        && flags.json
        && report.count > 0
    {
        report.close_json(serde_json::json!({ "error": error.message }))?;
    }
    match (summary(written?, &progress, began), report.count) {
        ((json, _), _) if flags.json => report.close_json(json)?,
        ((_, text), 0) => out::line(text)?,
        ((_, text), count) => {
            out::line(format!("{text} Skipped {}, named above.", out::counted(count, "key")))?
        }
    }
    Ok(if report.count == 0 { ExitCode::SUCCESS } else { ExitCode::from(INCOMPLETE) })
}

#[cfg(test)]
mod tests {
    use super::parse_url;

    #[test]
    fn the_port_of_the_source_may_be_left_out() {
        for (url, server, database) in [
            ("redis://cache", "cache:6379", None),
            ("cache:1", "cache:1", None),
            ("rediss://a:p/w@[::1]/3", "[::1]:6379", Some(3)),
        ] {
            let list = parse_url(url).unwrap();
            assert_eq!((&list.servers[0][..], list.database), (server, database));
        }
        for wrong in ["", "s3://bucket", "redis://a:1,b:2", "redis://a:1/16", "redis://a:x"] {
            assert!(parse_url(wrong).is_err(), "{wrong}");
        }
    }
}
