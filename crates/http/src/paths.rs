//! The routes: each path's handler, minimum role, and request and response types.
//!
//! Invariant: paths are served only from this list ([`list`]), so every path has an explicit access rule and
//! appears in the OpenAPI document.

mod list;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::handler::Handler;
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get, post};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use crate::Role;
use crate::access::{self, AccessRule};
use crate::api::BODY_BYTES_MAX;
use crate::guard;
use crate::route::{self, Shared};

pub(crate) use list::entries;

/// A path of the HTTP server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// `GET` (which includes `HEAD`) or `POST`.
    pub method: &'static str,
    /// The path. A segment in braces is a parameter.
    pub path: &'static str,
    /// The minimum role, or `None` for a public path.
    pub role: Option<Role>,
}

/// All paths that are served, with the roles that they need.
///
/// ```
/// let needs = |path| mnemon_http::routes().find(|route| route.path == path).and_then(|route| route.role);
/// assert_eq!(needs("/livez"), None);
/// assert_eq!(needs("/api/v1/leave"), Some(mnemon_http::Role::Admin));
/// ```
pub fn routes() -> impl Iterator<Item = Route> {
    entries().into_iter().map(|entry| entry.route)
}

/// A route with its handler and documentation.
pub(crate) struct Entry {
    pub(crate) route: Route,
    /// The action's name in the audit log. Empty if the route changes nothing or its handler supplies the
    /// name.
    audited: &'static str,
    serve: MethodRouter<Shared>,
    /// A one-sentence description.
    pub(crate) summary: &'static str,
    /// The query parameters and their descriptions.
    pub(crate) query: &'static [(&'static str, &'static str)],
    /// The type of the request body.
    pub(crate) request_body: Option<SchemaOf>,
    pub(crate) answers: ResponseType,
}

/// A function that generates the JSON schema of an API type.
pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// The type of a route's response.
pub(crate) enum ResponseType {
    /// Text with this media type.
    Text(&'static str),
    Json(SchemaOf),
}

impl Entry {
    fn new(
        method: &'static str,
        path: &'static str,
        role: Option<Role>,
        serve: MethodRouter<Shared>,
    ) -> Self {
        let answers = ResponseType::Text("text/plain");
        Self {
            route: Route { method, path, role },
            audited: "",
            serve,
            summary: "",
            query: &[],
            request_body: None,
            answers,
        }
    }

    fn with_summary(mut self, summary: &'static str) -> Self {
        self.summary = summary;
        self
    }

    fn query(mut self, query: &'static [(&'static str, &'static str)]) -> Self {
        self.query = query;
        self
    }

    fn request_body<T: JsonSchema>(mut self) -> Self {
        self.request_body = Some(|schemas| schemas.subschema_for::<T>());
        self
    }

    fn answers<T: JsonSchema>(mut self) -> Self {
        self.answers = ResponseType::Json(|schemas| schemas.subschema_for::<T>());
        self
    }

    fn answers_text(mut self, kind: &'static str) -> Self {
        self.answers = ResponseType::Text(kind);
        self
    }
}

/// A public `GET` route.
fn open<T: 'static>(path: &'static str, handler: impl Handler<T, Shared>) -> Entry {
    Entry::new("GET", path, None, get(handler))
}

/// A `GET` route that requires a role.
fn show<T: 'static>(path: &'static str, role: Role, handler: impl Handler<T, Shared>) -> Entry {
    Entry::new("GET", path, Some(role), get(handler))
}

/// A `POST` route.
fn act<T: 'static>(
    path: &'static str,
    role: impl Into<Option<Role>>,
    audited: &'static str,
    handler: impl Handler<T, Shared>,
) -> Entry {
    Entry { audited, ..Entry::new("POST", path, role.into(), post(handler)) }
}

/// Builds the router, with each path behind its access checks.
pub(crate) fn router(shared: Shared) -> Router {
    let served =
        entries().into_iter().fold(Router::new(), |router, Entry { route, audited, serve, query, .. }| {
            let serve = match route.role {
                Some(role) => {
                    let takes_node = query.iter().any(|(name, _)| *name == "node");
                    let gate =
                        AccessRule { shared: shared.clone(), role, path: route.path, audited, takes_node };
                    serve.route_layer(from_fn_with_state(gate, access::admit))
                }
                None if route.method == "POST" => {
                    serve.route_layer(from_fn_with_state(shared.clone(), access::take))
                }
                None => serve,
            };
            router.route(route.path, serve)
        });
    served
        .fallback(|| async { route::unknown_path() })
        .method_not_allowed_fallback(|| async { guard::BAD_METHOD.into_response() })
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn_with_state(shared.clone(), route::validate_request))
        .with_state(shared)
}
