//! The web console for the node and its cluster: its static files and the endpoints that it needs in addition
//! to the API.

mod plain;

use std::net::IpAddr;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::Role;
use crate::access::{Caller, DEFAULT, check_password, forbidden};
use crate::api;
use crate::audit::AuditedAction;
use crate::backups::{bad_body, parsed};
use crate::guard::{self, Refused};
use crate::route::{Shared, json, unknown_path};

pub(crate) use plain::plain;

/// The content security policy. It blocks all external scripts and resources, whatever content a page
/// displays.
pub const CONSOLE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// How a request arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionOrigin {
    pub(crate) is_secure: bool,
    /// The client's address.
    pub(crate) from: IpAddr,
}

impl ConnectionOrigin {
    /// Checks that the console may be used. Without a password, only loopback clients are allowed, whatever
    /// address the node listens on.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_console(self, is_protected: bool) -> Result<(), Refused> {
        if is_protected || self.from.to_canonical().is_loopback() {
            return Ok(());
        }
        let message = "without a password, the console and its commands accept only local connections; start the node \
         with MNEMON_PASSWORD, or connect through ssh -L 7072:127.0.0.1:7072 HOST";
        Err(forbidden(message.to_owned()))
    }
}

fn page(kind: &'static str, text: impl Into<Body>) -> Response {
    let headers = [
        (CONTENT_TYPE, kind),
        (CACHE_CONTROL, "no-cache"),
        (CONTENT_SECURITY_POLICY, CONSOLE_POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
    ];
    (headers, text.into()).into_response()
}

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The console's files: name, content type and content.
const FILES: [(&str, &str, &str); 35] = [
    ("alarms.md", "text/plain; charset=utf-8", include_str!("console/alarms.md")),
    ("console.css", "text/css; charset=utf-8", include_str!("console/console.css")),
    ("console.js", SCRIPT, include_str!("console/console.js")),
    ("page.js", SCRIPT, include_str!("console/page.js")),
    ("overview.js", SCRIPT, include_str!("console/overview.js")),
    ("alarms.js", SCRIPT, include_str!("console/alarms.js")),
    ("lab.js", SCRIPT, include_str!("console/lab.js")),
    ("tables.js", SCRIPT, include_str!("console/tables.js")),
    ("placement.js", SCRIPT, include_str!("console/placement.js")),
    ("database.js", SCRIPT, include_str!("console/database.js")),
    ("metrics.css", "text/css; charset=utf-8", include_str!("console/metrics.css")),
    ("metrics.js", SCRIPT, include_str!("console/metrics.js")),
    ("chart.js", SCRIPT, include_str!("console/chart.js")),
    ("clients.js", SCRIPT, include_str!("console/clients.js")),
    ("servers.js", SCRIPT, include_str!("console/servers.js")),
    ("processes.js", SCRIPT, include_str!("console/processes.js")),
    ("backups.js", SCRIPT, include_str!("console/backups.js")),
    ("commands.js", SCRIPT, include_str!("console/commands.js")),
    ("guides.js", SCRIPT, include_str!("console/guides.js")),
    ("logs.js", SCRIPT, include_str!("console/logs.js")),
    ("dialog.js", SCRIPT, include_str!("console/dialog.js")),
    ("editor.js", SCRIPT, include_str!("console/editor.js")),
    ("versions.js", SCRIPT, include_str!("console/versions.js")),
    ("files.js", SCRIPT, include_str!("console/files.js")),
    ("health.js", SCRIPT, include_str!("console/health.js")),
    ("help.js", SCRIPT, include_str!("console/help.js")),
    ("nodes.js", SCRIPT, include_str!("console/nodes.js")),
    ("performance.js", SCRIPT, include_str!("console/performance.js")),
    ("records.js", SCRIPT, include_str!("console/records.js")),
    ("topology.js", SCRIPT, include_str!("console/topology.js")),
    ("trace.js", SCRIPT, include_str!("console/trace.js")),
    ("values.js", SCRIPT, include_str!("console/values.js")),
    ("audit.js", SCRIPT, include_str!("console/audit.js")),
    ("restore.js", SCRIPT, include_str!("console/restore.js")),
    ("signals.js", SCRIPT, include_str!("console/signals.js")),
];

const HTML: &str = "text/html; charset=utf-8";
const INDEX: &str = include_str!("console/index.html");

/// The content type and content of the console's page or one of its files, by request path.
#[must_use]
pub fn console_file(path: &str) -> Option<(&'static str, &'static str)> {
    if path == "/" {
        return Some((HTML, INDEX));
    }
    let name = path.strip_prefix("/console/")?;
    FILES.iter().find(|(known, ..)| *known == name).map(|(_, kind, text)| (*kind, *text))
}

/// `GET /`
pub(crate) async fn index(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
) -> Response {
    if let Err(refused) = via.check_console(shared.node.is_protected()) {
        return refused.into_response();
    }
    page(HTML, INDEX)
}

/// `GET /console/FILE`
pub(crate) async fn file(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    Path(name): Path<String>,
) -> Response {
    if let Err(refused) = via.check_console(shared.node.is_protected()) {
        return refused.into_response();
    }
    match console_file(&format!("/console/{name}")) {
        Some((kind, text)) => page(kind, text),
        None => unknown_path(),
    }
}

/// Whether the request is from the console, which shows its own login form. Other pages get the browser's
/// password prompt.
pub(crate) fn is_console_request(headers: &HeaderMap) -> bool {
    headers.contains_key("x-mnemon-console")
}

/// `POST /api/v1/login`
pub(crate) async fn login(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let login: api::Login = match parsed(&body) {
        Ok(login) => login,
        Err(cause) => return bad_body(&cause),
    };
    let user = if login.user.is_empty() { DEFAULT.to_owned() } else { login.user };
    let admitted = guard::check_origin(&headers)
        .and_then(|()| via.check_console(shared.node.is_protected()))
        .and_then(|()| check_password(&shared, via, &user, &login.password))
        .and_then(|()| Caller::of(&*shared.node, user));
    let caller = match admitted {
        Ok(caller) => caller,
        Err(refused) => return refused.into_response(),
    };
    let name = shared.node.name().to_owned();
    let cookie = shared.sessions.begin(&name, (caller.user.clone(), login.password), via.is_secure);
    let Some(cookie) = cookie else {
        let message = "cannot get random numbers from the operating system; check /dev/urandom";
        return Refused { status: StatusCode::INTERNAL_SERVER_ERROR, error: "ERR", message: message.into() }
            .into_response();
    };
    let entry = api::AuditEntry {
        time_ms: shared.node.catalog().now_ms(),
        user: caller.user,
        address: via.from.to_string(),
        what: "log in".to_owned(),
        result: "ok".to_owned(),
        ..api::AuditEntry::default()
    };
    shared.audit.record(entry).await;
    ([(SET_COOKIE, cookie)], json(StatusCode::OK, &api::LetGo { name })).into_response()
}

/// `POST /api/v1/logout`
pub(crate) async fn logout(State(shared): State<Shared>, headers: HeaderMap) -> Response {
    if let Err(refused) = guard::check_origin(&headers) {
        return refused.into_response();
    }
    let name = shared.node.name().to_owned();
    let cookie = shared.sessions.end(&name, &headers);
    ([(SET_COOKIE, cookie)], json(StatusCode::OK, &api::LetGo { name })).into_response()
}

/// `GET /api/v1/session`
pub(crate) async fn session(
    State(shared): State<Shared>,
    Extension(Caller { user, role }): Extension<Caller>,
) -> Response {
    json(StatusCode::OK, &api::Session { user, role, protected: shared.node.is_protected() })
}

/// `POST /api/v1/command`. Mutating commands require the admin role.
pub(crate) async fn command(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    if let Err(refused) = via.check_console(shared.node.is_protected()) {
        return refused.into_response();
    }
    let wanted: api::Command = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    if let Some(change) = shared.node.change_by(wanted.database, &wanted.words) {
        if let Err(refused) = caller.check_role(Role::Admin) {
            return refused.into_response();
        }
        audited.is(change);
    }
    match shared.node.command(&caller, wanted.database, wanted.words).await {
        Ok(answer) => json(StatusCode::OK, &api::CommandAnswer { answer }),
        Err(refused) => json(StatusCode::CONFLICT, &refused),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_password_the_console_is_for_this_machine() {
        let from = |address: &str| ConnectionOrigin { is_secure: false, from: address.parse().unwrap() };
        for local in ["127.0.0.1", "127.8.0.1", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(from(local).check_console(false), Ok(()), "{local}");
        }
        for other in ["10.0.0.1", "2001:db8::1", "::ffff:10.0.0.1", "0.0.0.0"] {
            assert!(from(other).check_console(false).is_err(), "{other}");
            assert_eq!(from(other).check_console(true), Ok(()), "{other}");
        }
    }
}
