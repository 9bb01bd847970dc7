//! `CW.KEYS` and `CW.VERIFY`: passes a report about keys to a thread of its own, which answers later.

use super::reply::LocalReply;
use crate::{
    access::audit::AuditContext,
    driver::Driver,
    redis::{
        connection::{Connection, access},
        session::Login,
    },
    reports::keys::KeyReports,
};
use bytes::Bytes;
use clockwise_commands::{Failure, KeyQuery, find};
use clockwise_core::protocol::request::Rejected;
use clockwise_policy::User;
use std::sync::Arc;

/// Gets the JSON of a report, or why there is none.
type Done = Box<dyn FnOnce(Result<String, String>) + Send>;

/// `CW.KEYS HOT`, `LARGEST`, `SIBLINGS` and `SEARCH`.
pub(crate) fn report(mut query: KeyQuery, client: &Connection, driver: &Driver) -> LocalReply {
    query.namespace = client.session.database.namespace();
    let user = client.session.login.user();
    if let Some(Err(denial)) = query.database.map(|it| user.check_database(it.to_string().as_bytes())) {
        let text = denial.error(user.name());
        let (select, now_ms) = (find(b"select").expect("the table has SELECT"), driver.reading.now.mono_ms);
        access::record(client, &driver.shared, (select, &denial), AuditContext::TopLevel, now_ms);
        return LocalReply::error(text);
    }
    begin(user, |reports, user, done| reports.begin(query, None, user, |json| done(Ok(json))))
}

/// `CW.KEYS LOCAL`.
pub(crate) fn local_report(question: Bytes, login: &Login) -> LocalReply {
    begin(login.user(), |reports, user, done| reports.begin_local(question, user, done))
}

/// `CW.VERIFY`.
pub(super) fn stored_values(question: Bytes, login: &Login) -> LocalReply {
    begin(login.user(), |reports, _, done| reports.begin_stored_values(question, done))
}

fn begin(
    user: &Arc<User>,
    start: impl FnOnce(KeyReports, Arc<User>, Done) -> Result<(), Rejected> + 'static,
) -> LocalReply {
    let user = Arc::clone(user);
    LocalReply::awaited(|shared, to| {
        let (reports, shared) = (KeyReports::new(shared), Arc::clone(shared));
        start(reports, user, Box::new(move |result| to.send(&shared.mailboxes, result)))
            .map_err(|why| Failure::Rejected(why).text())
    })
}
