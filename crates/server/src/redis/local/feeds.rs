//! `CW.CHANGES`: edits and lists the feeds of the connection's keyspace, and reads or acknowledges one in a task of its own.

use super::reply::LocalReply;
use crate::{background::feeds::Feeds, redis::session::Session, reports::status, state::Shared};
use clockwise_commands::{FeedCommand, feed::FeedError};
use clockwise_policy::{FeedEdit, PolicyEdit};
use clockwise_wire::resp::Reply;
use std::sync::Arc;

pub(super) fn run(command: FeedCommand, session: &Session, shared: &Shared) -> LocalReply {
    let (namespace, user) = (session.database.namespace(), Arc::clone(session.login.user()));
    let edit = |edit| LocalReply::edit_policy(&session.login, PolicyEdit::Feed(edit));
    match command {
        FeedCommand::Add { name, pattern, keep_ms } => {
            edit(FeedEdit::Add { name: (namespace, name), pattern, keep_ms })
        }
        FeedCommand::Remove(name) => edit(FeedEdit::Remove((namespace, name))),
        FeedCommand::List => LocalReply::json(&status::feeds(shared, |it| it.namespace() == namespace)),
        FeedCommand::Read(name, query) => later(async move |feeds| {
            let read = feeds.read(&user, (namespace, &name), query).await?;
            let lines = Reply::Array(read.lines.into_iter().map(Reply::Bulk).collect());
            Ok(Reply::Array(vec![
                Reply::Bulk(read.position.into()),
                lines,
                Reply::Integer(read.lag_ms.cast_signed()),
            ]))
        }),
        FeedCommand::Acknowledge(name, position) => later(async move |feeds| {
            feeds.acknowledge(&user, (namespace, &name), position).await.map(|()| Reply::Simple("OK".into()))
        }),
    }
}

fn later(work: impl AsyncFnOnce(Feeds) -> Result<Reply, FeedError> + 'static) -> LocalReply {
    LocalReply::awaited(|shared, to| {
        let shared = Arc::clone(shared);
        tokio::task::spawn_local(async move {
            let reply = work(Feeds(Arc::clone(&shared))).await;
            to.send_reply(
                &shared.mailboxes,
                Ok(reply.unwrap_or_else(|error| Reply::Error(error.text().into()))),
            );
        });
        Ok(())
    })
}
