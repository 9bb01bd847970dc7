//! Commands with one request that meet a collection in pages.
//!
//! A read that finds a root, and a change that is too large to be atomic, go on in a runner. Either keeps its place and its lane.

use crate::{
    driver::Driver,
    redis::{
        connection::{Connection, PendingRun, PendingWork},
        render::{ReplyKind, WholeDump, WholeVersions, dump, is_root, live_entry},
        session::environment,
    },
    shared::Seq,
    version_view::shown_root,
};
use clockwise_commands::{ChangeResult, DumpDetail, Runner};
use clockwise_core::{
    change::Entry,
    pages::ROOT_BIT,
    request::{FastOutcome, Outcome},
    version::{Record, Version},
};

/// Whether [`goes_on`] must see this outcome of the only request of a command.
#[inline]
pub(super) fn is_involved(kind: &ReplyKind, outcome: &Outcome, wall_ms: u64) -> bool {
    match (kind, outcome) {
        (ReplyKind::Change, Outcome::Changed(changed)) => ChangeResult::is_too_large(&changed.reply),
        (ReplyKind::Dump(_, DumpDetail::Values), Outcome::Read(read)) => {
            live_root(&read.record, wall_ms).is_some() && !dump::answers_root(&read.record, wall_ms)
        }
        (ReplyKind::Read(_), Outcome::Read(read)) => read.record.plain(wall_ms).is_some_and(is_root),
        (ReplyKind::Versions { any_type: true, .. }, Outcome::Read(read)) => {
            shown_root(&read.record, wall_ms).is_some()
        }
        _ => false,
    }
}

/// The root among the values of a key, even if a newer sibling hides it.
fn live_root(record: &Record, wall_ms: u64) -> Option<&Version> {
    record.versions.iter().find(|version| is_root(version) && !version.expired(wall_ms))
}

/// Hands the command at `seq` to a runner. Returns false if the command is to be answered with this outcome.
#[cold]
pub(super) fn goes_on(client: &mut Connection, driver: &Driver, seq: Seq, outcome: &Outcome) -> bool {
    let (env, wall_ms) = (environment(&client.session, driver), driver.reading.now.wall_ms);
    let pending = client.replies.get(seq).expect("the caller has seen the command");
    let key = pending.key.clone();
    let runner = match (&pending.work, outcome) {
        (PendingWork::One(ReplyKind::Dump(..)), Outcome::Read(read)) => {
            let dump = Box::new(WholeDump { key: key.clone(), record: read.record.clone(), wall_ms });
            let is_hidden = !read.record.plain(wall_ms).is_some_and(is_root);
            let hidden = live_root(&read.record, wall_ms).filter(|_| is_hidden).and_then(Version::entry);
            Some(Runner::of_whole_reply(key, hidden, dump, env))
        }
        (PendingWork::One(ReplyKind::Versions { .. }), Outcome::Read(read)) => {
            let versions = Box::new(WholeVersions {
                key: key.clone(),
                read: read.clone(),
                layout: driver.core().map(|core| core.layout().clone()),
                clock_threshold: driver.shared.settings.clock_threshold,
                wall_ms,
                protocol: client.session.protocol,
            });
            Some(Runner::of_whole_reply(key, None, versions, env))
        }
        (_, Outcome::Read(read)) => {
            return live_entry(&read.record, wall_ms)
                .is_some_and(|root| follows_root(client, driver, seq, root));
        }
        (_, Outcome::Changed(changed)) => Runner::after_too_large(&key, &changed.reply, env),
        _ => None,
    };
    runner.map(|runner| hand_over(client, seq, runner)).is_some()
}

/// The read at `seq` has found a collection on the fast path. Returns whether it goes on in a runner.
#[inline(never)]
pub(crate) fn follows_fast_root(
    client: &mut Connection,
    driver: &Driver,
    seq: Seq,
    outcome: &FastOutcome,
) -> bool {
    let first_byte = Record::glance(&outcome.record).and_then(|view| outcome.record.get(view.value?.start));
    first_byte.is_some_and(|byte| byte & ROOT_BIT != 0)
        && outcome.clone().into_entry().is_some_and(|root| follows_root(client, driver, seq, root))
}

fn follows_root(client: &mut Connection, driver: &Driver, seq: Seq, root: Entry) -> bool {
    let Some(pending) = client.replies.get(seq) else { return false };
    let read = match &pending.work {
        PendingWork::One(ReplyKind::Read(read)) if !read.reads_age() => (**read).clone(),
        _ => return false,
    };
    let env = environment(&client.session, driver);
    hand_over(client, seq, Runner::after_root(pending.key.clone(), read, root, env));
    true
}

fn hand_over(client: &mut Connection, seq: Seq, runner: Runner) {
    client.replies.charge(seq, runner.memory_bytes());
    let pending = client.replies.get_mut(seq).expect("the caller has seen the command");
    pending.work = PendingWork::Run;
    client
        .runs
        .start(seq, PendingRun::new(runner.watching(&client.session.watched), pending.metric.is_write()));
}
