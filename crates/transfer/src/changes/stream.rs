//! Adds the lines of a feed to a stream of a Redis or of a Clockwise cluster.

use super::ChangeSink;
use crate::{
    Cluster, Error, ErrorKind, Progress, Result, bail,
    foreign::{code_of, log_in},
    retry::Backoff,
};
use bytes::Bytes;
use clockwise_admin::{Credentials, client::Client};
use clockwise_wire::resp::encode_command;
use serde::Deserialize;
use std::{borrow::Cow, time::Duration};

const CONNECT: Duration = Duration::from_secs(10);
const ANSWER: Duration = Duration::from_secs(60);
/// The commands of one pipeline.
const PIPELINE: usize = 1_024;
/// Errors that pass by themselves.
const PASSING: [&str; 9] =
    ["MOVED", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "READONLY", "BUSY", "OVERLOADED", "UNKNOWN", "OOM"];

/// The name in a line, by which connectors choose a partition.
#[derive(Deserialize, Default)]
struct Named<'a> {
    #[serde(borrow, default, alias = "key_base64", alias = "owner", alias = "owner_base64")]
    key: Cow<'a, str>,
}

/// A stream that gets one entry for each change, with the fields `key` and `change`.
#[derive(Debug)]
pub struct StreamSink {
    address: String,
    /// The master of the stream's slot, if a Redis Cluster has named one.
    moved_to: Option<String>,
    credentials: Credentials,
    stream: String,
    /// `MAXLEN ~`.
    max_length: Option<u64>,
    /// The stream is in the keyspace of the feed.
    is_beside_feed: bool,
    client: Option<Client>,
    backoff: Backoff,
}

impl StreamSink {
    /// Logs in at the target. `source` has the feed.
    pub fn connect(
        (address, credentials): (&str, Credentials),
        (stream, max_length): (&str, Option<u64>),
        source: &Cluster,
        progress: &Progress,
    ) -> Result<StreamSink> {
        let mut sink = StreamSink {
            address: address.to_owned(),
            moved_to: None,
            credentials,
            stream: stream.to_owned(),
            max_length,
            is_beside_feed: false,
            client: None,
            backoff: Backoff::new(source.patience(), progress),
        };
        let client = sink.client.insert(sink.open().map_err(|error| error.context("the target"))?);
        sink.is_beside_feed =
            client.info_field("cluster_id").is_ok_and(|id| id.as_deref() == Some(source.id()))
                && client.namespace()?.as_deref() == source.namespace_name();
        Ok(sink)
    }

    fn open(&self) -> Result<Client> {
        let address = self.moved_to.as_ref().unwrap_or(&self.address);
        let mut client = Client::dial(address, self.credentials.tls.as_ref(), CONNECT)?.wait_up_to(ANSWER)?;
        log_in(&mut client, &self.credentials)?;
        if self.credentials.database != 0 {
            client.call_words(&["SELECT", &self.credentials.database.to_string()])?;
        }
        Ok(client)
    }

    fn send(&mut self, commands: &[u8], count: usize) -> Result<()> {
        let mut client = self.client.take().map_or_else(|| self.open(), Ok)?;
        client.send(commands)?;
        (0..count).try_for_each(|_| client.receive().map(drop))?;
        self.client = Some(client);
        Ok(())
    }

    fn after_failure(&mut self, error: Error) -> Result<()> {
        let moved = error.reply().filter(|_| code_of(&error) == "MOVED").and_then(|it| it.split(' ').nth(2));
        self.moved_to = moved.map(str::to_owned);
        let may_pass = error.kind == ErrorKind::Unavailable || PASSING.contains(&code_of(&error));
        if may_pass { self.backoff.failed(error) } else { Err(error) }
            .map_err(|error| error.context("the target"))
    }
}

impl ChangeSink for StreamSink {
    fn take(&mut self, lines: &[Bytes], _: &str) -> Result<()> {
        let max_length = self.max_length.map(|length| length.to_string());
        for lines in lines.chunks(PIPELINE) {
            let mut commands = Vec::new();
            for line in lines {
                let Named { key } = serde_json::from_slice(line).unwrap_or_default();
                if self.is_beside_feed && key == self.stream {
                    bail!(
                        Invalid,
                        "the feed includes the stream {key}, so each entry would cause another: give the stream a name outside the feed's pattern"
                    );
                }
                let mut words = vec![&b"XADD"[..], self.stream.as_bytes()];
                words.extend(max_length.iter().flat_map(|length| [&b"MAXLEN"[..], b"~", length.as_bytes()]));
                words.extend([&b"*"[..], b"key", key.as_bytes(), b"change", line]);
                encode_command(&mut commands, &words);
            }
            // All are sent again, so that the last entry of a key is its latest.
            while let Err(error) = self.send(&commands, lines.len()) {
                self.after_failure(error)?;
            }
            self.backoff.succeeded();
        }
        Ok(())
    }
}
