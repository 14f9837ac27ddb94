//! Authentication and role checks for every path that is not public.
//!
//! A request authenticates with a browser session or a password. If no password is set, every caller is
//! `default`.

mod backup_rights;
mod table_rights;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::Role;
use crate::api::{AuditEntry, BODY_BYTES_MAX, Failure};
use crate::audit::{AuditedAction, Pending};
use crate::console::{self, ConnectionOrigin};
use crate::guard::{self, Refused};
use crate::monitored_node::MonitoredNode;
use crate::route::Shared;
use crate::show::decoded;
use crate::throttle::WAIT_MAX;
use crate::upload;
pub(crate) use backup_rights::JobOwners;
pub(crate) use table_rights::TableRights;

/// The user assumed when no name is given.
pub(crate) const DEFAULT: &str = "default";

/// The authenticated user of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The user's name.
    pub user: String,
    /// The user's role.
    pub role: Role,
}

impl Caller {
    /// Looks up the user's role.
    ///
    /// # Errors
    /// 403 if the user has no role.
    pub(crate) fn of(node: &dyn MonitoredNode, user: String) -> Result<Self, Refused> {
        match node.role(&user) {
            Some(role) => Ok(Self { user, role }),
            None => Err(forbidden(format!(
                "user {user} has no role on this node and cannot use HTTP or the console; start the \
                 node with --role {user}=viewer, operator or admin"
            ))),
        }
    }

    /// Checks that the caller has at least the role `needed`.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_role(&self, needed: Role) -> Result<(), Refused> {
        if self.role >= needed {
            return Ok(());
        }
        let Self { user, role } = self;
        Err(forbidden(format!(
            "this request requires the role {needed}, but {user} has the role {role}; start the node with --role {user}={needed}"
        )))
    }

    /// Checks that the user may read the records of a table.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_read(&self, node: &dyn MonitoredNode, table: &str) -> Result<(), Refused> {
        if node.may_read(&self.user, table) { Ok(()) } else { Err(self.permission_error("read", table)) }
    }

    /// Checks that the user may write the records of a table.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_write(&self, node: &dyn MonitoredNode, table: &str) -> Result<(), Refused> {
        if node.may_write(&self.user, table) { Ok(()) } else { Err(self.permission_error("write", table)) }
    }

    pub(crate) fn permission_error(&self, what: &str, table: &str) -> Refused {
        let user = &self.user;
        forbidden(format!("user {user} may not {what} the table {table:?}; permissions are set with --user"))
    }
}

pub(crate) fn forbidden(message: String) -> Refused {
    Refused { status: StatusCode::FORBIDDEN, error: "NOPERM", message: message.into() }
}

/// The access rule of a path.
#[derive(Clone)]
pub(crate) struct AccessRule {
    pub(crate) shared: Shared,
    /// The minimum role.
    pub(crate) role: Role,
    pub(crate) path: &'static str,
    /// The name of the action in the audit log.
    pub(crate) audited: &'static str,
    /// Whether the handler reads the query parameter `node`.
    pub(crate) takes_node: bool,
}

/// Middleware that authorises a request and audits changes. The body of an unauthorised request is not read.
pub(crate) async fn admit(
    State(gate): State<AccessRule>,
    Extension(via): Extension<ConnectionOrigin>,
    mut request: Request,
    next: Next,
) -> Response {
    let shared = gate.shared;
    let admitted = identify(&shared, via, request.method(), request.headers())
        .and_then(|caller| caller.check_role(gate.role).map(|()| caller));
    let caller = match admitted {
        Ok(caller) => caller,
        Err(refused) => {
            let mut response = refused.into_response();
            // Omit the challenge so that the browser does not show its password prompt over the console's
            // login form. The browser opens the live stream itself, so that request lacks the console's
            // header and is recognised by its path.
            if console::is_console_request(request.headers()) || gate.path == "/api/v1/live" {
                response.headers_mut().remove(WWW_AUTHENTICATE);
            }
            return response;
        }
    };
    let is_change = *request.method() == Method::POST;
    let audited = AuditedAction::new(audit_action_text(gate.audited, gate.path, request.uri().path()));
    let entry = AuditEntry {
        time_ms: shared.node.catalog().now_ms(),
        user: caller.user.clone(),
        address: via.from.to_string(),
        ..AuditEntry::default()
    };
    request.extensions_mut().insert(caller);
    request.extensions_mut().insert(audited.clone());
    if !is_change {
        return take(State(shared), request, next).await;
    }
    if let Some(other) =
        target_node(request.uri().query()).filter(|name| !gate.takes_node && name != shared.node.name())
    {
        let message =
            format!("this path does not take the parameter node; send the request to {other} itself");
        return Refused { status: StatusCode::BAD_REQUEST, error: "BADQUERY", message: message.into() }
            .into_response();
    }
    let pending = Pending::new(shared.audit.clone(), entry, audited);
    let (response, result) = audit_result(take(State(shared.clone()), request, next).await).await;
    pending.end(result, shared.node.backups()).await;
    response
}

/// The value of the query parameter `node`, unless it is empty.
pub(crate) fn target_node(query: Option<&str>) -> Option<String> {
    let name =
        query?.split('&').find_map(|pair| pair.strip_prefix("node=").filter(|name| !name.is_empty()))?;
    Some(decoded(name).unwrap_or_else(|| name.to_owned()))
}

/// Describes a request for the audit log: the action `audited`, followed by the value of the path's first
/// parameter, if it has one.
fn audit_action_text(audited: &str, path: &str, asked: &str) -> String {
    let mut parts = path.split('/').zip(asked.split('/'));
    match parts.find(|(part, _)| part.starts_with('{')) {
        Some((_, name)) if !audited.is_empty() => format!("{audited} {}", decoded(name).unwrap_or_default()),
        _ => audited.to_owned(),
    }
}

/// Extracts the audit result from a response. Error bodies are short enough to buffer.
async fn audit_result(response: Response) -> (Response, String) {
    if response.status().as_u16() < 400 {
        return (response, "ok".to_owned());
    }
    let (head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await.unwrap_or_default();
    let failure = serde_json::from_slice::<Failure>(&body);
    let word = failure.map_or_else(|_| head.status.as_str().to_owned(), |failure| failure.error);
    (Response::from_parts(head, Body::from(body)), word)
}

/// Middleware for every request, authenticated or not: reads the body and enforces the response deadline.
pub(crate) async fn take(State(shared): State<Shared>, request: Request, next: Next) -> Response {
    if guard::is_streamed(&request) {
        return next.run(request).await;
    }
    if let Err(refused) = guard::check_content(&request) {
        return refused.into_response();
    }
    let request = if *request.method() == Method::POST {
        match upload::receive(request, BODY_BYTES_MAX, shared.body_within).await {
            Ok(request) => request,
            Err(refused) => return refused.into_response(),
        }
    } else {
        request
    };
    tokio::time::timeout(shared.answer_within, next.run(request)).await.unwrap_or_else(|_| {
        let message = "the request timed out because the node is overloaded; retry later";
        Refused { status: StatusCode::SERVICE_UNAVAILABLE, error: "OVERLOADED", message: message.into() }
            .into_response()
    })
}

/// Authenticates a request.
///
/// # Errors
/// - 401 if a password is set and the request does not have the right one.
/// - 403 for a user without a role, a cross-origin request, or a remote console while no password is set.
/// - 429 after too many wrong passwords.
fn identify(
    shared: &Shared,
    via: ConnectionOrigin,
    method: &Method,
    headers: &HeaderMap,
) -> Result<Caller, Refused> {
    let node = &*shared.node;
    let is_change = *method == Method::POST;
    if is_change {
        guard::check_origin(headers)?;
    }
    if !node.is_protected() {
        guard::check_host(&shared.hosts, headers)?;
        if console::is_console_request(headers) {
            via.check_console(false)?;
        }
        return Caller::of(node, DEFAULT.to_owned());
    }
    // Browsers send `Origin` with every POST. A POST without it is not from a browser, so it must
    // authenticate with a password instead of a session cookie.
    if (!is_change || guard::has_origin(headers))
        && let Some(user) =
            shared.sessions.user(node.name(), headers, |user, password| node.admits(user, password))
    {
        return Caller::of(node, user);
    }
    let Some((user, password)) = guard::credentials(headers) else {
        let message =
            "authentication is required; send the password as a bearer token, or use basic authentication";
        return Err(no_auth(message));
    };
    check_password(shared, via, &user, &password)?;
    Caller::of(node, user)
}

/// Checks the user's password.
///
/// # Errors
/// 401, or 429 after too many wrong passwords.
pub(crate) fn check_password(
    shared: &Shared,
    via: ConnectionOrigin,
    user: &str,
    password: &str,
) -> Result<(), Refused> {
    match shared.throttle.check(user, via.from, || shared.node.admits(user, password)) {
        Some(true) => Ok(()),
        Some(false) => Err(no_auth("wrong user name or password")),
        None => {
            let message = format!(
                "too many wrong passwords for this user from this address; retry in {} seconds",
                WAIT_MAX.as_secs()
            );
            Err(Refused { status: StatusCode::TOO_MANY_REQUESTS, error: "TOOMANY", message: message.into() })
        }
    }
}

fn no_auth(message: &'static str) -> Refused {
    Refused { status: StatusCode::UNAUTHORIZED, error: "NOAUTH", message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audited_action_has_the_name_in_its_path() {
        let path = "/api/v1/backups/{name}/verify";
        assert_eq!(audit_action_text("verify", path, "/api/v1/backups/a%20b/verify"), "verify a b");
        assert_eq!(audit_action_text("verify", path, "/api/v1/backups/%ff/verify"), "verify ");
        assert_eq!(audit_action_text("leave", "/api/v1/leave", "/api/v1/leave"), "leave");
        assert_eq!(audit_action_text("", "/api/v1/tables/{name}", "/api/v1/tables/t"), "");
    }
}
