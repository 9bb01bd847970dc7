//! Who may use the read-only routes: the login, the right to the matching command, and the check of `Host`. Also which
//! requests need TLS.

use super::{
    KeyService, Served,
    connection::ConnectionState,
    keys::{self, Failure, Login},
    tls::Security,
    web_pages,
};
use crate::access::namespaces::may_list;
use axum::{
    extract::Request,
    http::{HeaderMap, StatusCode, Uri, header, request::Parts},
    response::{IntoResponse, Response},
};
use clockwise_core::{protocol::request::Level, records::key::Database};
use clockwise_policy::User;
use clockwise_wire::resp::Args;
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

/// The user of a request to a read-only route.
pub(super) struct Viewer<'a> {
    state: &'a ConnectionState,
    pub(super) login: Login<'a>,
}

impl<'a> Viewer<'a> {
    /// Logs in as a request for a key does, checks `Host`, and counts the connection as a client. Refuses the user of a namespace.
    pub(super) async fn of(served: &'a dyn Served, head: &'a Parts) -> Result<Viewer<'a>, Failure> {
        Viewer::of_keys(served, head).await?.outside_namespaces()
    }

    /// The level of the viewer's reads in a database.
    pub(super) fn read_level(&self, database: Database) -> Level {
        self.login.levels(database.namespace()).read
    }

    /// Like [`Viewer::of`] for any user. The route must show nothing outside of [`Login::namespace`].
    pub(super) async fn of_keys(served: &'a dyn Served, head: &'a Parts) -> Result<Viewer<'a>, Failure> {
        let service = served.keys().map_err(Failure::not_ready)?;
        Viewer::admit(head, Login::of(service, head).await?)
    }

    /// Like [`Viewer::of`], but judges by this server's copy of the users even if that may be outdated, as `CW.STATUS`
    /// does. The status is needed most when the server cannot reach the others.
    pub(super) async fn of_status(served: &'a dyn Served, head: &'a Parts) -> Result<Viewer<'a>, Failure> {
        Viewer::of_session(served, head).await?.outside_namespaces()
    }

    /// Like [`Viewer::of_status`] for any user.
    pub(super) async fn of_session(served: &'a dyn Served, head: &'a Parts) -> Result<Viewer<'a>, Failure> {
        let service = served.keys().map_err(Failure::not_ready)?;
        Viewer::admit(head, Login::under(service.known_policy(), service, head).await?)
    }

    /// Such a user may run `CLIENT LIST` or `SLOWLOG`, but a route would show all clients.
    fn outside_namespaces(self) -> Result<Viewer<'a>, Failure> {
        let why = "the user of a namespace may use only /v1/kv, /v1/keys, /v1/changes, /v1/namespaces and /v1/session";
        if self.user().namespace().is_none() { Ok(self) } else { Err(Failure::forbidden(why.to_owned())) }
    }

    fn admit(head: &'a Parts, login: Login<'a>) -> Result<Viewer<'a>, Failure> {
        let (service, state) = (login.keys, ConnectionState::of(head));
        // Not "without `Authorization`": a user without a password accepts any.
        if login.needs_no_password() {
            check_host(service, &head.headers)?;
            if let Some(why) = web_pages::foreign_page(&head.headers) {
                return Err(Failure::host_not_allowed(why));
            }
        }
        if !state.become_client(service) {
            return Err(Failure::too_many_clients());
        }
        Ok(Viewer { state, login })
    }

    pub(super) fn user(&self) -> &Arc<User> {
        self.login.user()
    }

    pub(super) fn service(&self) -> &'a dyn KeyService {
        self.login.keys
    }

    /// Whether the user may run the command with these words.
    pub(super) fn may(&self, words: &[&[u8]]) -> bool {
        self.user().check(&Args::from_slices(words)).is_ok()
    }

    /// Refuses and audits the request unless the user may run the command with these words.
    pub(super) fn require(&self, words: &[&[u8]]) -> Result<(), Failure> {
        self.user().check(&Args::from_slices(words)).map_err(|denial| {
            let command = String::from_utf8_lossy(words.first().copied().unwrap_or_default());
            self.login.refusal(&command, &denial)
        })
    }

    /// A response with JSON text, which counts as client memory until it is sent.
    pub(super) async fn counted(&self, json: String) -> Result<Response, Failure> {
        let guard = keys::reserve_memory(self.service(), self.state, json.len()).await?;
        Ok(keys::with_guard(guard, self.state, json_text(json)).await)
    }
}

/// Whether a request for the metrics, which needs no login, comes from a user who may list all namespaces.
pub(super) async fn may_list_namespaces(served: &dyn Served, head: &Parts) -> bool {
    let Ok(service) = served.keys() else { return false };
    Login::optional(service, head).await.is_some_and(|user| may_list(&user))
}

/// The answer to a request that lacks TLS or a client certificate, unless it is a health check.
pub(super) fn refuse_insecure(request: &Request) -> Option<Response> {
    let security = request.extensions().get::<Arc<Security>>()?;
    if request.uri().path().starts_with("/health/") {
        return None;
    }
    // The client needs another connection anyway, and this one holds a place of the health checks.
    Some(([(header::CONNECTION, "close")], security.refusal()?).into_response())
}

impl Security {
    fn refusal(&self) -> Option<Failure> {
        if !self.is_encrypted {
            self.plain_client.get_or_init(|| self.tls.count_plain_client());
            let refusal = || {
                Failure::rejected(
                    StatusCode::FORBIDDEN,
                    "tls_required",
                    "this port requires TLS: use https://",
                )
            };
            return self.tls.is_required().then(refusal);
        }
        (self.tls.requires_certificate() && !self.has_certificate).then(|| {
            Failure::rejected(
                StatusCode::FORBIDDEN,
                "client_certificate_required",
                "this port requires a TLS client certificate",
            )
        })
    }
}

/// The check of `Host` for files that need no login. A server that is reading its data has nothing to reveal yet.
pub(super) fn refuse_host(served: &dyn Served, headers: &HeaderMap) -> Option<Response> {
    let service =
        served.keys().ok().filter(|service| keys::is_open(*service, (Ipv4Addr::LOCALHOST, 0).into()))?;
    check_host(service, headers).err().map(IntoResponse::into_response)
}

fn check_host(service: &dyn KeyService, headers: &HeaderMap) -> Result<(), Failure> {
    let refusal = web_pages::foreign_host(headers, service.settings());
    refusal.map_or(Ok(()), |why| Err(Failure::host_not_allowed(why)))
}

/// The decoded parameters of a query, in which `+` is a space. Unknown and repeated ones are refused, so that a misspelt one is not ignored.
pub(super) fn parameters(
    uri: &Uri,
    known: &[&'static str],
) -> Result<BTreeMap<&'static str, Vec<u8>>, Failure> {
    let mut found = BTreeMap::new();
    for parameter in uri.query().unwrap_or_default().split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, text) = parameter.split_once('=').unwrap_or((parameter, ""));
        let name = known.iter().find(|known| **known == name).ok_or_else(|| {
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            Failure::bad_request(format!("`{name}` is not a parameter of this route; it takes {known}"))
        })?;
        let value = keys::decode(&text.replace('+', " ")).ok_or_else(|| {
            Failure::bad_request(format!(
                "a `%` in `{name}` must be followed by two hex digits: write `%25` for `%`"
            ))
        })?;
        if found.insert(*name, value).is_some() {
            return Err(Failure::bad_request(format!("`{name}` is there twice")));
        }
    }
    Ok(found)
}

/// A response in JSON that no cache keeps.
pub(super) fn json_text(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")], text).into_response()
}
