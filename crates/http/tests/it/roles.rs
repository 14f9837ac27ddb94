//! Access control: roles, table permissions, password throttling and the audit log.

use std::path::PathBuf;

use mnemon_http::api::{Audit, Failure, Session, Table, Tables};
use mnemon_http::{HttpConfig, Role, routes};
use mnemon_table::schema::Schema;

use crate::stand_in::{Answer, MockNode, TestServer};

/// The role that each path requires. Add every new path here, after deciding who may access it.
const EXPECTED: &str = "
    GET /livez -
    GET /readyz -
    GET /healthz -
    GET /metrics viewer
    GET /api/v1/openapi.json viewer
    GET /api/v1/status viewer
    GET /api/v1/clients viewer
    GET /api/v1/audit viewer
    GET /api/v1/metrics/series viewer
    GET /api/v1/metrics/history viewer
    GET / -
    GET /console/plain viewer
    GET /console/{file} -
    POST /api/v1/login -
    POST /api/v1/logout -
    GET /api/v1/session viewer
    GET /api/v1/live viewer
    POST /api/v1/command viewer
    GET /api/v1/fetch viewer
    GET /api/v1/tables viewer
    GET /api/v1/tables/{name} viewer
    GET /api/v1/tables/{name}/records viewer
    GET /api/v1/tables/{name}/export viewer
    POST /api/v1/tables/{name}/import admin
    POST /api/v1/tables/{name}/cancel-change operator
    GET /api/v1/changes viewer
    POST /api/v1/tables/{name}/copies admin
    GET /api/v1/cluster/tables viewer
    GET /api/v1/cluster/tables/{name} viewer
    GET /api/v1/servers viewer
    GET /api/v1/servers/{name} viewer
    POST /api/v1/servers/{name}/retry operator
    POST /api/v1/servers/{name}/discard admin
    GET /api/v1/backups viewer
    POST /api/v1/backups operator
    POST /api/v1/past-backups operator
    POST /api/v1/backups/{name}/verify operator
    POST /api/v1/backups/{name}/restore admin
    POST /api/v1/backups/{name}/restore-as admin
    POST /api/v1/backups/{name}/plan operator
    GET /api/v1/backups/{name}/file admin
    POST /api/v1/backups/{name}/upload admin
    POST /api/v1/backups/{name}/finish-upload admin
    POST /api/v1/backups/{name}/delete admin
    POST /api/v1/cancel-restore operator
    GET /api/v1/jobs/{id} viewer
    GET /api/v1/nodes viewer
    POST /api/v1/nodes/{name}/forget admin
    POST /api/v1/nodes/{name}/remove admin
    GET /api/v1/cluster viewer
    POST /api/v1/default-copies admin
    POST /api/v1/leave admin
    POST /api/v1/start-leave admin
    GET /api/v1/rolling-restart viewer
    POST /api/v1/rolling-restart/{name} operator
    GET /api/v1/placement viewer
    GET /api/v1/recovery viewer
    POST /api/v1/recover admin
    POST /api/v1/cut-off admin
    GET /api/v1/splits viewer
    GET /api/v1/logs viewer
    GET /api/v1/alarms viewer
    GET /api/v1/alarms/history viewer
    POST /api/v1/alarms/acknowledge operator
    POST /api/v1/alarms/clear operator
    GET /api/v1/tree viewer
    GET /api/v1/processes viewer
    GET /api/v1/processes/{pid} viewer
    POST /api/v1/processes/{pid}/end operator
    GET /api/v1/performance viewer
    GET /api/v1/big-keys operator
    POST /api/v1/trace admin
    POST /api/v1/log-level admin
    GET /api/v1/crashes viewer";

fn site(config: HttpConfig) -> TestServer {
    let (site, node) = TestServer::start(config, MockNode { password: Some("default"), ..MockNode::new() });
    for name in ["orders", "stock"] {
        let schema = Schema::builder(name).build().unwrap();
        site.runtime.block_on(node.catalog.admin().create(schema)).unwrap();
    }
    site
}

fn read<T: serde::de::DeserializeOwned>(answer: &Answer) -> T {
    serde_json::from_str(&answer.body).unwrap_or_else(|cause| panic!("{cause}: {answer:?}"))
}

#[test]
fn every_path_refuses_users_without_its_role() {
    let site = site(HttpConfig::default());
    let mut known = Vec::new();
    for route in routes() {
        let needed = route.role.map_or("-", Role::as_str);
        known.push(format!("{} {} {needed}", route.method, route.path));
        let path = route
            .path
            .replace("{name}", "orders")
            .replace("{id}", "1")
            .replace("{file}", "page.js")
            .replace("{pid}", "1");
        let status = |user| site.ask(route.method, &path, user, "").status;
        let Some(needed) = route.role else {
            // These paths are public, but logging in requires the right password.
            assert_eq!(status(None), if path.ends_with("login") { 401 } else { 200 }, "{path}");
            continue;
        };
        assert_eq!(status(None), 401, "{path}");
        let refused = site.ask(route.method, &path, Some("nobody"), "");
        assert!(
            refused.status == 403 && refused.body.contains("--role nobody=viewer"),
            "{path}: {refused:?}"
        );
        for (user, role) in [("vera", Role::Viewer), ("otto", Role::Operator), ("ada", Role::Admin)] {
            let answer = site.ask(route.method, &path, Some(user), "");
            let is_refused = [401, 403, 429].contains(&answer.status);
            assert_eq!(is_refused, role < needed, "{} {path} as {user}: {answer:?}", route.method);
            if is_refused {
                let failure: Failure = read(&answer);
                assert!(failure.error == "NOPERM" && failure.message.contains(&format!("{user}={needed}")));
            }
        }
        assert_ne!(status(Some("default")), 403, "{path}");
    }
    let expected: Vec<&str> = EXPECTED.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    assert_eq!(known, expected);
}

#[test]
fn the_work_of_servers_needs_the_rights_on_their_tables() {
    let site = site(HttpConfig::default());
    for (method, action) in [("GET", ""), ("POST", "/retry"), ("POST", "/discard")] {
        let status =
            |name| site.ask(method, &format!("/api/v1/servers/{name}{action}"), Some("ada"), "").status;
        assert_eq!((status("salaries"), status("orders")), (403, 404), "{action}");
    }
}

#[test]
fn table_permissions_apply_to_every_record_endpoint() {
    let site = site(HttpConfig::default());
    let names = |user| {
        let listed: Tables = read(&site.ask("GET", "/api/v1/tables", Some(user), ""));
        listed.tables.into_iter().map(|table| table.name).collect::<Vec<_>>()
    };
    assert_eq!(
        (names("default"), names("vera")),
        (vec!["orders".to_owned(), "stock".to_owned()], vec!["orders".to_owned()])
    );
    for (method, path) in [("GET", ""), ("GET", "/export"), ("POST", "/import")] {
        let status =
            |table| site.ask(method, &format!("/api/v1/tables/{table}{path}"), Some("ada"), "").status;
        assert_eq!((status("orders"), status("stock")), (200, 403), "{method} {path}");
        assert_eq!(status("absent"), 403, "it does not reveal which tables exist");
    }
    let cancel = |table| site.ask("POST", &format!("/api/v1/tables/{table}/cancel-change"), Some("otto"), "");
    assert!(cancel("orders").body.contains("NOCHANGE") && cancel("stock").status == 403);
    let writable = |user| read::<Table>(&site.ask("GET", "/api/v1/tables/orders", Some(user), "")).writable;
    assert!(writable("ada") && !writable("otto"));
    let session: Session = read(&site.ask("GET", "/api/v1/session", Some("otto"), ""));
    assert_eq!(session, Session { user: "otto".to_owned(), role: Role::Operator, protected: true });
}

#[test]
fn password_throttling_affects_only_the_guessing_client() {
    let site = site(HttpConfig::default());
    let login = |user: &str, password: &str| {
        let body = serde_json::json!({ "user": user, "password": password }).to_string();
        site.ask("POST", "/api/v1/login", None, &body)
    };
    let statuses: Vec<u16> = (0..6).map(|_| login("ada", "wrong").status).collect();
    assert_eq!(statuses, [401, 401, 401, 401, 401, 429]);
    let refused = login("ada", "ada");
    assert!(refused.status == 429 && refused.head.contains("retry-after: 4"), "{refused:?}");
    assert_eq!(site.ask("GET", "/api/v1/status", Some("ada"), "").status, 429, "it is the same password");
    assert_eq!(login("otto", "otto").status, 200);
    let refused = login("nobody", "nobody");
    assert!(refused.status == 403 && !refused.head.contains("set-cookie"), "{refused:?}");
}

#[test]
fn cross_origin_changes_are_rejected_even_with_credentials() {
    let site = site(HttpConfig::default());
    let post = |origin: &str| {
        let head = format!("host: {}\r\nconnection: close\r\ncontent-type: application/json\r\n", site.addr);
        let login = "authorization: Bearer default\r\n";
        site.raw(&format!("POST /api/v1/leave HTTP/1.1\r\n{head}{login}origin: {origin}\r\n\r\n"))
    };
    // A same-origin request passes the check, and then fails with 409 because the mock node is not in a
    // cluster.
    assert_eq!(post(&format!("http://{}", site.addr)).status, 409);
    for origin in ["http://evil.example", "null", "http://127.0.0.1:1"] {
        let refused = post(origin);
        assert!(refused.status == 403 && refused.body.contains("BADORIGIN"), "{origin}: {refused:?}");
    }
}

/// A file that is removed when the test ends.
struct Kept(PathBuf);

impl Drop for Kept {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

#[test]
fn audit_entries_name_user_and_action_and_survive_a_restart() {
    let file = Kept(std::env::temp_dir().join(format!("mnemon-http-audit-{}.jsonl", std::process::id())));
    let start = || site(HttpConfig { audit: Some(file.0.clone()), ..HttpConfig::default() });
    let noted = |site: &TestServer| -> Vec<[String; 4]> {
        let audit: Audit = read(&site.ask("GET", "/api/v1/audit", Some("vera"), ""));
        let words =
            audit.entries.into_iter().map(|entry| [entry.user, entry.address, entry.what, entry.result]);
        words.collect()
    };
    let expected = [
        ["ada", "127.0.0.1", "import into orders", "ok"],
        ["default", "127.0.0.1", "leave the cluster", "NOCLUSTER"],
        ["default", "127.0.0.1", "cancel the change of a b", "NOCHANGE"],
    ];
    let first = start();
    let secret = r#"{"key":1,"val":"s3cret"}"#;
    assert_eq!(first.ask("POST", "/api/v1/tables/orders/import", Some("ada"), secret).status, 200);
    first.ask("POST", "/api/v1/leave", Some("default"), "");
    first.ask("POST", "/api/v1/leave", Some("vera"), "");
    first.ask("POST", "/api/v1/tables/a%20b/cancel-change", Some("default"), "");
    first.ask("GET", "/api/v1/tables", Some("ada"), "");
    assert_eq!(noted(&first), expected);
    assert!(!std::fs::read_to_string(&file.0).unwrap().contains("s3cret"));
    let TestServer { runtime, server, .. } = first;
    runtime.block_on(server.shutdown());
    assert_eq!(noted(&start()), expected);
}

#[test]
fn the_tables_of_the_cluster_come_in_pages_and_only_to_users_who_may_read_them() {
    let site = site(HttpConfig::default());
    let list = |user, query: &str| {
        let page: Tables = read(&site.ask("GET", &format!("/api/v1/cluster/tables{query}"), Some(user), ""));
        (page.tables.into_iter().map(|table| table.name).collect::<Vec<_>>().join(" "), page.next)
    };
    assert_eq!(list("vera", ""), ("orders".to_owned(), None));
    assert_eq!(list("default", "?limit=1"), ("orders".to_owned(), Some("orders".to_owned())));
    assert_eq!(list("default", "?limit=1&after=orders"), ("stock".to_owned(), None));
    assert_eq!(site.ask("GET", "/api/v1/cluster/tables/stock", Some("vera"), "").status, 403);
}

#[test]
fn logs_metrics_and_the_audit_show_nothing_of_other_tables() {
    let history = Some(std::sync::Arc::new(mnemon_http::History::open(None)));
    let node = MockNode { password: Some("default"), are_users_unlimited: false, history, ..MockNode::new() };
    let (site, node) = TestServer::start(HttpConfig::default(), node);
    for (table, user) in [("orders", "ada"), ("stock", "default")] {
        site.runtime.block_on(node.catalog.admin().create(Schema::builder(table).build().unwrap())).unwrap();
        let path = format!("/api/v1/tables/{table}/import");
        assert_eq!(site.ask("POST", &path, Some(user), r#"{"key":1,"val":2}"#).status, 200);
    }
    for path in ["/metrics", "/api/v1/audit", "/api/v1/metrics/series", "/console/plain"] {
        let [all, limited] = ["default", "ada"].map(|user| site.ask("GET", path, Some(user), "").body);
        assert!(
            all.contains("stock") && limited.contains("orders") && !limited.contains("stock"),
            "{path}: {all}"
        );
    }
    for path in ["logs", "crashes", "metrics/history?series=table_rows%3Astock"] {
        let status = |user| site.ask("GET", &format!("/api/v1/{path}"), Some(user), "").status;
        assert_eq!((status("default"), status("ada")), (200, 403), "{path}");
    }
}
