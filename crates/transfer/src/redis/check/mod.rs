//! Says what a move from a Redis would leave behind. The source is only read.

mod findings;
mod survey;

pub use findings::{NamespaceNeed, SourceFinding, SourceFindings};

use super::{FollowWay, RedisSource, SourceBatch, changes::WatchedSource, session::SourceSession};
use crate::{Progress, Result, err, skipped::SkippedKey};
use serde::Serialize;
use std::{collections::BTreeMap, io};
use survey::SourceSurvey;

/// The result of a check.
#[derive(Default, Debug, Serialize)]
pub struct SourceCheck {
    /// Keys that a copy would write.
    pub keys: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// Bytes of the largest one.
    pub largest_bytes: u64,
    /// Their number for each type.
    pub types: BTreeMap<&'static str, u64>,
    /// Their number for each database.
    pub databases: BTreeMap<u8, u64>,
    /// The way that a follower would take. `None`: it would fail.
    pub follow: Option<FollowWay>,
    /// All the rest.
    #[serde(flatten)]
    pub findings: SourceFindings,
}

impl RedisSource {
    /// Reads all keys as a copy does, because only a value shows a long item or a field that expires. `skip` gets the keys that
    /// a copy would leave out.
    pub fn check(
        &self,
        progress: &Progress,
        mut skip: impl FnMut(SkippedKey) -> io::Result<()>,
    ) -> Result<SourceCheck> {
        let (mut check, mut printed) =
            (SourceCheck { findings: self.findings()?, ..SourceCheck::default() }, Ok(()));
        self.try_following(&mut check, progress);
        let mut session = SourceSession::new(self, progress);
        session.confirms_pages = false;
        session.read_all(&mut |batch: SourceBatch| {
            for entry in &batch.entries {
                let bytes = entry.bytes() as u64;
                check.keys += 1;
                check.bytes += bytes;
                check.largest_bytes = check.largest_bytes.max(bytes);
                entry
                    .siblings
                    .iter()
                    .for_each(|it| *check.types.entry(it.value.type_name()).or_default() += 1);
                *check.databases.entry(entry.key.database().number()).or_default() += 1;
                progress.add(1, bytes);
            }
            printed = batch.skipped.into_iter().try_for_each(&mut skip);
            printed.is_ok()
        })?;
        printed.map(|()| check).map_err(|error| err!(Local, "{error}"))
    }

    /// Only a subscription shows whether a service allows it.
    fn try_following(&self, check: &mut SourceCheck, progress: &Progress) {
        let watched = WatchedSource::start(self, progress);
        check.follow = watched.as_ref().ok().map(WatchedSource::way);
        let way = match check.follow {
            Some(FollowWay::Tracking) => "use client tracking",
            Some(FollowWay::Notifications) => "use keyspace notifications",
            Some(FollowWay::Scans) => "use repeated scans",
            None => "fail",
        };
        let why = watched.as_ref().map_or_else(|error| Some(&error.message[..]), |it| it.shortcoming());
        let message =
            format!("--follow would {way}{}", why.map(|why| format!(": {why}")).unwrap_or_default());
        check.findings.notes.push(SourceFinding { topic: "follow", message });
    }

    /// Warns of what a copy of the keys leaves behind, as far as the source tells.
    pub fn warn_of_leftovers(&self, progress: &Progress) {
        match self.findings() {
            Ok(SourceFindings { problems, notes, unchecked, .. }) => {
                let problems = problems.into_iter().filter(|it| it.topic != "rights");
                let users = notes.into_iter().filter(|it| it.topic == "users");
                let unchecked = unchecked.into_iter().filter(|it| matches!(it.topic, "users" | "functions"));
                problems.chain(users).for_each(|it| progress.warn(it.message));
                unchecked.for_each(|it| {
                    progress.warn(format!(
                        "{} are not copied, and the source may have some: {}",
                        it.topic, it.message
                    ))
                });
            }
            Err(error) => progress.warn(format!("functions, users and commands were not checked: {error}")),
        }
    }

    fn findings(&self) -> Result<SourceFindings> {
        SourceSurvey::of(self.topology.masters(), &self.credentials).map(|survey| SourceFindings::of(&survey))
    }
}
