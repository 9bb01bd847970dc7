//! What the servers tell of flushes. Keys that are gone prove none, because workers consume jobs and caches evict.

use crate::{Cluster, ReplyError, Result, entry::now_ms, foreign::field};
use clockwise_admin::{
    client::Client,
    view::{FlushView, HistoryView},
};
use std::{cell::Cell, collections::HashMap, thread, time::Duration};

/// Servers exchange the counters of a namespace once a second.
const EXCHANGE: Duration = Duration::from_millis(1_500);

/// What one server tells.
#[derive(PartialEq, Debug)]
enum FlushRecord {
    Listed(Vec<FlushView>),
    /// The counters in `INFO`, for a user who may not run `CW.STATUS`. They name no database.
    Counted(Vec<Option<String>>),
    /// The counters lack the flushes in the scripts of a namespace.
    Partial,
}

/// Whether written keys were flushed.
pub(crate) enum FlushVerdict {
    Flushed(FlushView),
    NotFlushed,
    /// Only the keys can tell.
    Unknown,
}

/// The records at the start of a transfer.
#[derive(Debug)]
pub(crate) struct FlushRecords {
    cluster: Cluster,
    has_namespaces: bool,
    /// Each further refusal would add a line to the audit log.
    may_list: Cell<bool>,
    /// By the cluster's clock.
    pub(crate) began_ms: u64,
    earlier: HashMap<String, FlushRecord>,
}

impl FlushRecords {
    /// `has_namespaces`: the transfer writes to one.
    pub(crate) fn read(cluster: &Cluster, has_namespaces: bool) -> FlushRecords {
        let records = FlushRecords {
            cluster: cluster.outside(),
            has_namespaces,
            may_list: Cell::new(!cluster.is_confined()),
            began_ms: now_ms().saturating_add_signed(cluster.clock_offset_ms()),
            earlier: HashMap::new(),
        };
        FlushRecords { earlier: records.cluster.ask_each(|client| records.ask(client)), ..records }
    }

    fn ask(&self, client: &mut Client) -> Result<FlushRecord> {
        if self.may_list.get() {
            match client.json::<HistoryView>(&[b"CW.STATUS", b"HISTORY"]) {
                Err(error) if error.is(ReplyError::NoPermission) => self.may_list.set(false),
                history => return Ok(FlushRecord::Listed(history?.flushes)),
            }
        }
        let info = client.text(&["INFO", "commandstats", "stats", "server"])?;
        if self.has_namespaces && field(&info, "clockwise_flushes").is_none() {
            return Ok(FlushRecord::Partial);
        }
        let names = ["cmdstat_flushall", "cmdstat_flushdb", "clockwise_flushes", "process_id"];
        Ok(FlushRecord::Counted(names.map(|name| field(&info, name).map(str::to_owned)).into()))
    }

    /// Judges the flushes since the start.
    pub(crate) fn verdict(&self, hits_written_keys: impl Fn(&FlushView) -> bool) -> FlushVerdict {
        if self.cluster.is_confined() {
            thread::sleep(EXCHANGE);
        }
        let (answers, map) = (self.cluster.ask_each(|client| self.ask(client)), self.cluster.map());
        // Each server has the counters of a whole namespace.
        let mut is_complete = match map.servers() {
            [] => self.cluster.is_confined() && !answers.is_empty(),
            all => all.iter().chain(self.earlier.keys()).all(|it| answers.contains_key(it)),
        };
        for (server, record) in &answers {
            let earlier = self.earlier.get(server);
            let FlushRecord::Listed(all) = record else {
                is_complete &= *record != FlushRecord::Partial && earlier == Some(record);
                continue;
            };
            let is_new = |flush: &FlushView| match earlier {
                Some(FlushRecord::Listed(earlier)) => !earlier.contains(flush),
                _ => flush.time_ms >= self.began_ms,
            };
            if let Some(flush) = all.iter().find(|it| is_new(it) && hits_written_keys(it)) {
                return FlushVerdict::Flushed(flush.clone());
            }
        }
        if is_complete { FlushVerdict::NotFlushed } else { FlushVerdict::Unknown }
    }
}
