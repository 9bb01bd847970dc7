//! `CW.KEYS`: passes a report about keys to a thread of its own, which answers later.

use super::{
    access,
    connection::PendingWork,
    handler::{Counted, Handler},
    render::ReplyKind,
};
use crate::{
    key_reports::{KeyReports, ReportRefusal},
    shared::{ReplyTo, audit::AuditContext},
};
use bytes::Bytes;
use clockwise_commands::{Failure, KeyQuery, find};
use clockwise_core::request::Rejected;
use clockwise_policy::User;
use std::sync::Arc;

/// Gets the JSON of a report, or why there is none.
type Done = Box<dyn FnOnce(Result<String, String>) + Send>;

/// `CW.KEYS HOT`, `LARGEST`, `SIBLINGS` and `SEARCH`.
pub(super) fn report(handler: &mut Handler<'_>, query: KeyQuery) {
    let user = handler.client.session.login.user();
    if let Some(Err(denial)) = query.database.map(|it| user.check_database(it.to_string().as_bytes())) {
        let text = denial.error(user.name());
        let (select, now_ms) =
            (find(b"select").expect("the table has SELECT"), handler.driver.reading.now.mono_ms);
        access::record(
            handler.client,
            &handler.driver.shared,
            (select, &denial),
            AuditContext::TopLevel,
            now_ms,
        );
        return handler.reply(|writer| writer.error(&text));
    }
    begin(handler, |reports, user, done| reports.begin(query, user, |json| done(Ok(json))));
}

/// `CW.KEYS LOCAL`.
pub(super) fn local_report(handler: &mut Handler<'_>, question: Bytes) {
    begin(handler, |reports, user, done| reports.begin_local(question, user, done));
}

fn begin(
    handler: &mut Handler<'_>,
    start: impl FnOnce(KeyReports, Arc<User>, Done) -> Result<(), ReportRefusal>,
) {
    let seq = handler.begin_barrier(PendingWork::One(ReplyKind::Done));
    let to = ReplyTo { shard: handler.driver.id, connection: handler.connection, seq };
    let (shared, user) =
        (Arc::clone(&handler.driver.shared), Arc::clone(handler.client.session.login.user()));
    let reports = KeyReports::new(&shared);
    let why = match start(reports, user, Box::new(move |result| to.send(&shared, result))) {
        Ok(()) => return,
        Err(ReportRefusal::NotReady) => Rejected::NotReady,
        Err(ReportRefusal::Busy) => Rejected::Overloaded,
    };
    handler.finish_with(seq, Counted::No, |writer| writer.error(&Failure::Rejected(why).text()));
}
