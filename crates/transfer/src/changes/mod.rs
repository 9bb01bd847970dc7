//! Consumes a change feed through `CW.CHANGES`, and passes its lines to a sink.

mod stream;

pub use stream::StreamSink;

use crate::{Cluster, Progress, Result, error::strange_reply, retry::Retry};
use bytes::Bytes;
use clockwise_admin::client::Client;
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

/// The changes that one read asks for.
const COUNT: &str = "16384";
/// Each acknowledgement is a write, so there is at most one in this time, ...
const ACKNOWLEDGE_EVERY: Duration = Duration::from_secs(1);
/// ... and without changes one in this.
const IDLE: Duration = Duration::from_secs(5);
/// A write is listed up to 100 ms after its acknowledgement.
const CAUGHT_UP_MARGIN: Duration = Duration::from_millis(100);

/// Takes the lines of a feed.
pub trait ChangeSink {
    /// Returns when the lines are safe, because the position is acknowledged afterwards.
    fn take(&mut self, lines: &[Bytes], position: &str) -> Result<()>;
}

/// What is read of a feed.
#[derive(Clone, Debug)]
pub struct Consumer {
    /// The feed.
    pub name: String,
    /// A position or `START`. `None`: the acknowledged position.
    pub from: Option<String>,
    /// A range such as `0-8191`. `None`: all.
    pub slots: Option<String>,
    /// Whether positions are acknowledged.
    pub acknowledges: bool,
    /// Whether to end when all writes from before the start are delivered.
    pub ends_when_caught_up: bool,
}

/// The reply to `CW.CHANGES READ`.
struct Batch {
    position: String,
    lines: Vec<Bytes>,
    lag: Duration,
}

impl Consumer {
    fn read(&self, client: &mut Client, block: Duration) -> Result<Batch> {
        let block = block.as_millis().to_string();
        let mut words = vec!["CW.CHANGES", "READ", &self.name, "COUNT", COUNT, "BLOCK", &block];
        words.extend(self.from.iter().flat_map(|from| ["FROM", from]));
        words.extend(self.slots.iter().flat_map(|slots| ["SLOTS", slots]));
        let reply = client.call_words(&words)?;
        let Some([Reply::Bulk(position), Reply::Array(lines), Reply::Integer(lag_ms)]) = reply.as_elements()
        else {
            return Err(strange_reply(client.address(), "CW.CHANGES"));
        };
        let line = |it: &Reply| if let Reply::Bulk(line) = it { Some(line.clone()) } else { None };
        Ok(Batch {
            position: String::from_utf8_lossy(position).into_owned(),
            lines: lines
                .iter()
                .map(line)
                .collect::<Option<_>>()
                .ok_or_else(|| strange_reply(client.address(), "CW.CHANGES"))?,
            lag: Duration::from_millis(lag_ms.unsigned_abs()),
        })
    }

    /// Delivers changes through any server that answers. Returns their number.
    pub fn run(mut self, cluster: &Cluster, progress: &Progress, sink: &mut dyn ChangeSink) -> Result<u64> {
        let (mut retry, mut client, began) = (Retry::new(cluster, progress), None, Instant::now());
        let (mut count, mut acknowledged) = (0, (0, began));
        loop {
            let wait = if count > acknowledged.0 { ACKNOWLEDGE_EVERY } else { IDLE };
            let block = if self.ends_when_caught_up {
                CAUGHT_UP_MARGIN
            } else {
                wait.saturating_sub(acknowledged.1.elapsed())
            };
            let asked = began.elapsed();
            let Batch { position, lines, lag } =
                retry.call_on(&mut client, |client| self.read(client, block))?;
            let is_done = self.ends_when_caught_up && asked >= lag + CAUGHT_UP_MARGIN;
            if !lines.is_empty() {
                sink.take(&lines, &position)?;
                count += lines.len() as u64;
            }
            if is_done || acknowledged.1.elapsed() >= wait {
                if self.acknowledges {
                    retry.call_on(&mut client, |client| {
                        client.call_words(&["CW.CHANGES", "ACK", &self.name, &position])
                    })?;
                }
                acknowledged = (count, Instant::now());
            }
            if is_done {
                return Ok(count);
            }
            self.from = Some(position);
        }
    }
}
