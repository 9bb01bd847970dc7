//! The commands with which tools operate a cluster, such as `CW.STATUS`, `CW.CHANGE` and `CW.BACKUP`.

use super::reply::LocalReply;
use crate::{
    redis::session::Login,
    state::Shared,
    state::queues::{Control, LayoutRequester, ReplyTo, ShardMessage},
};
use clockwise_commands::{AdminCommand, LayoutCommand, ScaleCommand};
use clockwise_core::records::key::Database;

pub(crate) fn run(command: AdminCommand, login: &Login, shared: &Shared) -> LocalReply {
    let hides_clients =
        || login.user().check(&clockwise_wire::resp::Args::from_slices(&[b"client", b"list"])).is_err();
    match command {
        AdminCommand::Status => {
            let mut status = crate::reports::status::status(shared);
            login.keys().filter_errors(&mut status.metrics.traffic);
            LocalReply::json(&status)
        }
        AdminCommand::History => {
            let mut history = shared.history.view();
            if hides_clients() {
                history.flushes.iter_mut().for_each(|flush| flush.client = None);
            }
            LocalReply::json(&history)
        }
        AdminCommand::SafeToStop => ask_to_stop(),
        AdminCommand::Identify => LocalReply::json(&crate::reports::status::identify(shared)),
        AdminCommand::Policy => LocalReply::json(&crate::reports::status::policy(shared)),
        // Answered when the layout is durable and every shard has been informed.
        AdminCommand::Install(layout) => {
            ask_control(|to| Control::Layout { layout, asker: LayoutRequester::Client(to) })
        }
        AdminCommand::Layout(command) => change_layout(command, shared),
        AdminCommand::Scale(command) => scale(command, shared),
        AdminCommand::Backup { release } => ask_control(move |to| Control::Backup { release, to }),
        AdminCommand::BackupPolicy => policy_for_backup(login, shared),
        AdminCommand::BackupDone => ask_control(|to| Control::BackupDone { to }),
        AdminCommand::Verify { question } => super::key_reports::stored_values(question, login),
        AdminCommand::Meet { addresses } => {
            shared.book.add_given(&addresses);
            shared.store_addresses();
            LocalReply::ok()
        }
        AdminCommand::ForceComplete { slots } => {
            let slots: Option<std::sync::Arc<[_]>> = slots.map(Into::into);
            shared.mailboxes.broadcast(|| ShardMessage::ForceComplete(slots.clone()));
            LocalReply::ok()
        }
    }
}

/// `CW.STATUS SAFE-TO-STOP`: the reason why not as JSON, or null.
fn ask_to_stop() -> LocalReply {
    LocalReply::awaited(|shared, to| {
        let shared = std::sync::Arc::clone(shared);
        tokio::task::spawn_local(async move {
            let why = crate::reports::status::ask_to_stop(&shared).await.err();
            to.send(&shared.mailboxes, Ok(serde_json::json!(why).to_string()));
        });
        Ok(())
    })
}

/// `CW.CHANGE`: a proposal is answered when it has begun.
fn change_layout(command: LayoutCommand, shared: &Shared) -> LocalReply {
    match command {
        LayoutCommand::Status => LocalReply::json(&crate::reports::status::change(shared)),
        LayoutCommand::Pace { bytes_per_s } => {
            shared.copy_limit.set(bytes_per_s);
            shared.mailboxes.broadcast(|| ShardMessage::CopyLimit);
            // If the queue of the control thread is full, a restart lifts the limit.
            let _kept = shared.control.send(Control::CopyLimit);
            LocalReply::ok()
        }
        _ => ask_control(|to| Control::ChangeLayout(command, LayoutRequester::Client(to))),
    }
}

/// `CW.SCALE`: shows, pauses and resumes automatic scaling.
fn scale(command: ScaleCommand, shared: &Shared) -> LocalReply {
    if command == ScaleCommand::Status {
        let scaling = shared.scaling.status(&shared.clock);
        return LocalReply::json(&scaling);
    }
    shared.scaling.pause(command == ScaleCommand::Pause);
    // If the control queue is full, the pause does not survive a restart.
    let _kept = shared.control.send(Control::ScalePause);
    LocalReply::ok()
}

/// `CW.BACKUP POLICY`, the first step of a backup. Listings leave out what a user may not read, so a backup by a user with
/// fewer rights would lack keys without an error.
fn policy_for_backup(login: &Login, shared: &Shared) -> LocalReply {
    let rights = login.keys();
    if !rights.reads_all() || !Database::all().all(|database| rights.may_select(database)) {
        return LocalReply::error("NOPERM a backup needs the right to read all keys in all databases");
    }
    let policy = shared.policy.current();
    let mut json = serde_json::json!({ "users": policy.users, "settings": policy.settings });
    if !policy.namespaces.is_empty() {
        let mut namespaces = crate::reports::status::namespaces(shared);
        namespaces.retain(|it| it.staged_for.is_none());
        json["namespaces"] = serde_json::json!(namespaces);
    }
    LocalReply::json(&json)
}

/// Passes a command to the control thread, which answers later.
fn ask_control(step: impl FnOnce(ReplyTo) -> Control + 'static) -> LocalReply {
    let start = |shared: &std::sync::Arc<Shared>, to| {
        let is_sent = shared.control.send(step(to));
        if is_sent { Ok(()) } else { Err("ERR the server is stopping or busy".to_owned()) }
    };
    LocalReply::Later { is_barrier: false, start: Box::new(start) }
}
