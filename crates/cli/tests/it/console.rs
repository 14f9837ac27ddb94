//! The console as a browser uses it: its files, login, and what its pages may do.

use serde_json::{Value, json};

use crate::cluster::{Cluster, ask};
use crate::data::place;
use crate::http::{raw_request, request};
use crate::process::{Running, binary, binary_on, finished, wait_until};

fn start(name: &str, password: Option<&str>) -> Running {
    let data = place(name);
    let mut command = binary_on(&data);
    command.args(["--http", "127.0.0.1:0", "--name", "n1"]);
    if let Some(password) = password {
        command.env("MNEMON_PASSWORD", password);
    }
    Running::start(&mut command)
}

#[test]
fn a_browser_session_cannot_be_used_by_other_origins() {
    let node = start("console-login", Some("s3cret"));
    let asking = vec!["x-mnemon-console: 1".to_owned()];
    let refused = request(&node, "GET /api/v1/status", &asking, "");
    assert!(refused.starts_with("HTTP/1.1 401") && !refused.contains("www-authenticate"), "{refused}");
    let login = |password: &str| {
        let body = json!({ "user": "default", "password": password }).to_string();
        request(&node, "POST /api/v1/login", &asking, &body)
    };
    assert!(login("wrong").starts_with("HTTP/1.1 401"));
    let answer = login("s3cret");
    let cookie = answer.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a session");
    assert!(cookie.starts_with("mnemon-n1=") && cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
    let cookie = format!("cookie: {}", cookie.split(';').next().expect("a name and a value"));
    let status = request(&node, "GET /api/v1/status", std::slice::from_ref(&cookie), "");
    assert!(status.starts_with("HTTP/1.1 200") && status.contains("\"protected\":true"), "{status}");

    let set = r#"{"database":2,"words":["SET","k","<b>"]}"#;
    let run = |origin: &str, body: &str| {
        request(&node, "POST /api/v1/command", &[cookie.clone(), format!("origin: {origin}")], body)
    };
    assert!(run("http://evil.example", set).starts_with("HTTP/1.1 403"));
    assert!(run(&node.http(), set).ends_with(r#"{"answer":"OK"}"#));
    let get = r#"{"database":2,"words":["GET","k"]}"#;
    assert!(run(&node.http(), get).ends_with(r#"{"answer":"<b>"}"#));
    let refused = run(&node.http(), r#"{"words":["INCR"]}"#);
    assert!(refused.starts_with("HTTP/1.1 409") && refused.contains("wrong number"), "{refused}");
    let refused = run(&node.http(), r#"{"words":["SUBSCRIBE","c"]}"#);
    assert!(refused.contains("needs a dedicated connection"), "{refused}");

    request(&node, "POST /api/v1/logout", std::slice::from_ref(&cookie), "{}");
    assert!(request(&node, "GET /api/v1/status", &[cookie], "").starts_with("HTTP/1.1 401"));
}

#[test]
fn the_console_serves_all_its_assets_itself() {
    let node = start("console-page", None);
    let page = request(&node, "GET /", &[], "");
    assert!(page.contains("content-security-policy: default-src 'none'; script-src 'self'"), "{page}");
    assert!(!page.contains("://"), "it loads something from elsewhere");
    let mut files: Vec<String> = Vec::new();
    let mut texts = vec![page];
    while let Some(text) = texts.pop() {
        let named = text.split(['"', '\'']).filter(|part| part.ends_with(".js") || part.ends_with(".css"));
        for name in named.map(|part| part.rsplit('/').next().unwrap_or(part).to_owned()) {
            if !files.contains(&name) && name != "types.js" {
                let file = request(&node, &format!("GET /console/{name}"), &[], "");
                assert!(file.starts_with("HTTP/1.1 200"), "{name}: {file}");
                files.push(name);
                texts.push(file);
            }
        }
    }
    assert_eq!(files.len(), 34, "{files:?}");
    assert!(request(&node, "GET /console/index.html", &[], "").starts_with("HTTP/1.1 404"));
}

/// The request that the page sends to draw a chart of one series.
fn history(node: &Running, query: &str) -> Value {
    let answer = request(node, &format!("GET /api/v1/metrics/history?from=-600000&series={query}"), &[], "");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    assert!(head.starts_with("HTTP/1.1 200"), "{answer}");
    serde_json::from_str(body).expect("JSON")
}

fn values(history: &Value) -> &[Value] {
    history["series"][0]["values"].as_array().expect("a list")
}

#[test]
fn a_chart_has_live_values_and_those_from_before_a_restart() {
    let data = place("console-metrics");
    let start = || Running::start(binary_on(&data).args(["--http", "127.0.0.1:0", "--name", "n1"]));
    let node = start();
    let mut client = node.connect();
    let is_busy = |value: &Value| value.as_f64().is_some_and(|rate| rate > 0.0);
    wait_until(|| {
        client.ask("SET k v", "+OK\r\n");
        values(&history(&node, "commands")).iter().any(is_busy)
    });
    // Wait until the last partial minute is long enough to be recorded.
    let uptime = || history(&node, "clients")["now_ms"].as_u64().expect("a time");
    let began_ms = uptime();
    wait_until(|| uptime() > began_ms + 1_100);
    node.signal("TERM");
    let (status, log) = node.end();
    assert_eq!(status.code(), Some(0), "{log}");

    let node = start();
    wait_until(|| values(&history(&node, "commands")).contains(&Value::Null));
    let history = history(&node, "commands");
    let gap = values(&history).iter().position(Value::is_null).expect("the restart");
    assert!(values(&history)[..gap].iter().any(is_busy), "{history}");
}

#[test]
fn any_node_reports_the_metrics_of_other_nodes() {
    let mut cluster = Cluster::found("console-metrics-of-others", &[]);
    let other = cluster.join();
    let asked = cluster.node(0);
    wait_until(|| values(&history(asked, "processes&node=n2")).iter().any(Value::is_number));
    assert_eq!(history(asked, "replication_lag&node=n2")["node"], "n2");
    let refused = request(asked, "GET /api/v1/metrics/history?series=x&node=n2", &[], "");
    assert!(refused.starts_with("HTTP/1.1 404") && refused.contains("there is no series"), "{refused}");
    let refused = request(asked, "GET /api/v1/metrics/series?node=n7", &[], "");
    assert!(refused.starts_with("HTTP/1.1 404") && refused.contains("n1, n2"), "{refused}");
    cluster.kill(other);
    let refused = request(cluster.node(0), "GET /api/v1/metrics/series?node=n2", &[], "");
    assert!(refused.starts_with("HTTP/1.1 409") && refused.contains("n2 does not answer"), "{refused}");
}

#[test]
fn login_without_a_password_rejects_other_origins() {
    let node = start("console-open", None);
    // DNS rebinding: a page whose domain resolves to this machine sends the same headers as the node's own page.
    let port = node.http().rsplit(':').next().expect("a port").to_owned();
    let from = |path: &str, lines: &str, body: &str| {
        let head = format!("host: evil.example:{port}\r\norigin: http://evil.example:{port}\r\n{lines}");
        raw_request(&node, path, &head, body)
    };
    let answer = from("POST /api/v1/login", "", r#"{"user":"default","password":""}"#);
    let cookie = answer.lines().find_map(|line| line.strip_prefix("set-cookie: ")).unwrap_or_default();
    let cookie = format!("cookie: {}\r\n", cookie.split(';').next().unwrap_or_default());
    for (path, body) in [("GET /api/v1/status", ""), ("POST /api/v1/command", r#"{"words":["PING"]}"#)] {
        let refused = from(path, &cookie, body);
        assert!(refused.starts_with("HTTP/1.1 403"), "{path}: {refused}");
    }
}

#[test]
fn users_do_what_their_role_and_their_rights_allow_and_the_audit_outlives_a_restart() {
    let data = place("console-roles");
    let start = || {
        let mut command = binary_on(&data);
        command.args(["--http", "127.0.0.1:0", "--role", "vera=viewer", "--role", "ada=admin"]);
        command
            .env("MNEMON_PASSWORD", "s3cret")
            .env("MNEMON_USER", "vera:v:r:orders;ada:a:rw:orders;bob:b:rw:*");
        Running::start(&mut command)
    };
    let node = start();
    let login = |user: &str, password: &str| {
        let body = json!({ "user": user, "password": password }).to_string();
        let answer = request(&node, "POST /api/v1/login", &[], &body);
        let cookie = answer.lines().find_map(|line| line.strip_prefix("set-cookie: "))?;
        Some(format!("cookie: {}", cookie.split(';').next()?))
    };
    assert_eq!(login("bob", "b"), None, "he has no role");
    let [default, vera, ada] = [("default", "s3cret"), ("vera", "v"), ("ada", "a")]
        .map(|(user, password)| login(user, password).expect("a session"));
    let run = |who: &String, words: &[&str]| {
        let lines = [who.clone(), format!("origin: {}", node.http())];
        let body = json!({ "words": words }).to_string();
        let answer = request(&node, "POST /api/v1/command", &lines, &body);
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        (head[9..12].to_owned(), body.to_owned())
    };
    for table in ["orders", "stock"] {
        assert_eq!(run(&default, &["T.CREATE", table]).0, "200");
    }
    let write = |who, table| run(who, &["T.WRITE", table, r#"{"key":"hidden","val":1}"#]).0;
    assert_eq!([write(&ada, "orders"), write(&ada, "stock"), write(&vera, "orders")], ["200", "409", "403"]);
    let read = |who, table| run(who, &["T.MATCH", table, "{}"]).0;
    assert_eq!([read(&vera, "orders"), read(&vera, "stock"), read(&ada, "stock")], ["200", "409", "409"]);
    // An admin can administer, but cannot gain another user's rights or see records of other tables.
    assert_eq!(run(&ada, &["CONFIG", "SET", "slowlog-max-len", "10"]).0, "200");
    for words in [&["CONFIG", "SET", "requirepass", "x"][..], &["SLOWLOG", "GET"], &["ACL", "LIST"]] {
        let refused = run(&ada, words);
        assert!(refused.0 == "409" && refused.1.contains("NOPERM"), "{words:?}: {refused:?}");
    }
    assert_eq!(run(&vera, &["CONFIG", "SET", "slowlog-max-len", "10"]).0, "403");
    assert_eq!(run(&vera, &["EVAL_RO", "return 1", "0"]).0, "403", "scripts may publish");

    let audit = |node: &Running| {
        let mut ctl = binary();
        ctl.args(["ctl", "audit", "--connect", &node.http()]).env("MNEMON_PASSWORD", "s3cret");
        String::from_utf8(finished(&mut ctl).stdout).expect("it is text")
    };
    let before = audit(&node);
    for (user, what) in [("ada", "T.WRITE orders"), ("default", "T.CREATE stock"), ("ada", "CONFIG SET")] {
        assert!(before.lines().any(|line| line.contains(user) && line.contains(what)), "{what}: {before}");
    }
    assert!(!before.contains("hidden") && !before.contains("T.MATCH"), "{before}");
    drop(node);
    assert_eq!(audit(&start()), before);
}

#[test]
fn a_restore_needs_rights_on_its_source_and_its_target() {
    let data = place("console-restore-rights");
    let mut command = binary_on(&data);
    command.args(["--http", "127.0.0.1:0", "--role", "ada=admin"]);
    let node = Running::start(
        command.env("MNEMON_PASSWORD", "s3cret").env("MNEMON_USER", "ada:a:rw:orders*:r:prices"),
    );
    let [default, ada] = ["Bearer s3cret", "Basic YWRhOmE="].map(|user| [format!("authorization: {user}")]);
    let get = |user: &[String], path: &str| request(&node, &format!("GET /api/v1/{path}"), user, "");
    // Returns the refusal, or the job after its end.
    let run = |user: &[String], path: &str, body: Value| {
        let answer = request(&node, &format!("POST /api/v1/{path}"), user, &body.to_string());
        let started: Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
        let Some(id) = started["id"].as_u64() else { return answer };
        let states = std::iter::repeat_with(|| get(user, &format!("jobs/{id}?wait")));
        states.take(20).find(|job| !job.contains("\"running\"")).expect("the job ends")
    };
    let mut client = node.connect();
    for line in ["AUTH s3cret", "T.WAIT 30000 db0", "T.CREATE orders", "T.CREATE prices", "T.CREATE salaries"]
    {
        client.ask(line, "+OK\r\n");
    }
    run(&default, "backups", json!({ "name": "all" }));
    run(&default, "backups", json!({ "name": "own", "tables": ["orders"] }));
    run(&default, "backups", json!({ "name": "payroll", "tables": ["salaries"] }));
    let only = |table: &str| json!({ "plan": { "default": "skip", "tables": { table: "clear" } } });
    for (path, body) in [
        ("all/restore-as", json!({ "table": "salaries", "name": "orders2" })),
        ("all/restore-as", json!({ "table": "orders", "name": "public" })),
        ("all/restore", json!({})),
        ("all/restore", json!({ "at_next_start": true })),
        ("all/restore", only("prices")),
        ("all/plan", only("salaries")),
        ("all/delete", json!({})),
    ] {
        let refused = run(&ada, &format!("backups/{path}"), body);
        assert!(refused.contains("NOPERM"), "{path}: {refused}");
    }
    for (path, body) in [
        ("all/restore-as", json!({ "table": "prices", "name": "orders2" })),
        ("all/restore", only("orders")),
        ("own/restore", json!({})),
        ("all/plan", json!({})),
        ("all/verify", json!({})),
    ] {
        let job = run(&ada, &format!("backups/{path}"), body);
        assert!(
            job.contains("\"done\"") && job.contains("orders") && !job.contains("salaries"),
            "{path}: {job}"
        );
    }
    let listed = get(&ada, "backups");
    assert!(
        listed.contains("orders") && !listed.contains("salaries") && !listed.contains("payroll"),
        "{listed}"
    );
    assert!(get(&ada, "jobs/1").contains("NOJOB"));
}

#[test]
fn any_node_shows_the_log_lines_of_all_and_names_those_it_cannot_ask() {
    let mut cluster = Cluster::found("console-logs", &[]);
    let other = cluster.join();
    let logs = |node: &Running, words: &[&str]| {
        let ctl = finished(binary().args(["ctl", "logs", "--connect", &node.http()]).args(words));
        let text = |bytes| String::from_utf8(bytes).expect("it is text");
        (text(ctl.stdout), text(ctl.stderr))
    };
    let started = ["--text", "Node Started", "--level", "info"];
    let (lines, missing) = logs(cluster.node(0), &started);
    let nodes: Vec<&str> = lines.lines().filter_map(|line| line.split_whitespace().nth(3)).collect();
    assert_eq!((nodes, missing.as_str()), (vec!["n1", "n2"], ""), "{lines}");
    assert!(logs(cluster.node(0), &["--node", "n2"]).0.lines().all(|line| line.contains(" n2 ")));
    cluster.kill(other);
    let (lines, missing) = logs(cluster.node(0), &started);
    assert!(lines.lines().count() == 1 && missing.contains("cannot get the log of n2"), "{lines}{missing}");
}

/// The JSON response of the API, whatever its status.
pub(crate) fn api(node: &Running, method: &str, path: &str, body: &str) -> Value {
    let answer = request(node, &format!("{method} /api/v1/{path}"), &[], body);
    serde_json::from_str(answer.split_once("\r\n\r\n").expect("a head and a body").1).expect("JSON")
}

pub(crate) fn list(node: &Running, path: &str, field: &str) -> Vec<Value> {
    api(node, "GET", path, "")[field].as_array().cloned().unwrap_or_default()
}

pub(crate) fn is_audited(node: &Running, what: &str, result: &str) -> bool {
    list(node, "audit", "entries").iter().any(|entry| entry["what"] == what && entry["result"] == result)
}

/// Three nodes that have run these commands.
fn three_nodes(name: &str, commands: &[&str]) -> Cluster {
    let mut cluster = Cluster::found(name, crate::cluster::LOCAL);
    cluster.join();
    cluster.join();
    wait_until(|| list(cluster.node(0), "nodes", "nodes").iter().all(|node| node["role"] != "follower"));
    for command in commands {
        ask::<()>(&mut cluster.client(0), &command.split(' ').collect::<Vec<_>>()).expect(command);
    }
    cluster
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_audit_of_a_node_is_read_on_the_others_while_it_is_down() {
    let mut cluster = three_nodes("console-audit", &[]);
    let entries = |node: &Running| list(node, "audit", "entries");
    for repeats in 0..2 {
        api(cluster.node(2), "POST", "command", r#"{"words":["SET","k","v"]}"#);
        for at in [0, 1] {
            wait_until(|| entries(cluster.node(at)).iter().any(|entry| entry["repeats"] == repeats));
        }
    }
    let written = entries(cluster.node(2));
    assert!(written.len() == 1 && written[0]["node"] == "n3", "{written:?}");
    (0..3).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[0, 1]);
    assert_eq!(entries(cluster.node(0)), written);
    let late = cluster.join();
    wait_until(|| entries(cluster.node(late)) == written);
}

#[test]
fn any_node_shows_the_tables_versions_and_links_of_the_whole_cluster() {
    let commands = [
        "T.CREATE far COPIES n2",
        "T.CREATE all COPIES all",
        "T.CREATE part PARTITIONS 4 COPIES 2",
        "T.PLACE db1 PARTITIONS 4 COPIES 2 CONSISTENCY eventual",
    ];
    let mut cluster = three_nodes("console-tables", &commands);
    let mut client = cluster.client(0);
    ask::<()>(&mut client, &["SELECT", "1"]).unwrap();
    for key in 0..20 {
        ask::<()>(&mut client, &["SET", &key.to_string(), "v"]).unwrap();
        for table in ["far", "all", "part"] {
            ask::<()>(&mut client, &["T.WRITE", table, &json!({ "key": key, "val": 1 }).to_string()])
                .unwrap();
        }
    }
    ask::<()>(&mut cluster.client(2), &["SET", "k", "v"]).unwrap();
    let node = cluster.node(0);
    let expected = json!([
        ["all", 20, false],
        ["db0", 1, true],
        ["db1", 20, false],
        ["far", 20, false],
        ["part", 20, false]
    ]);
    wait_until(|| {
        let filled = list(node, "cluster/tables", "tables").into_iter().filter(|of| of["rows"] != 0);
        filled.map(|of| json!([of["name"], of["rows"], of["is_foreign"]])).collect::<Value>() == expected
    });
    // The node's own list has only the replicas and partitions that it stores.
    let own = list(node, "tables", "tables");
    let own: Vec<&str> = own.iter().filter_map(|of| of["name"].as_str()).collect();
    assert!(own.contains(&"all") && own.iter().any(|name| name.starts_with("part~")), "{own:?}");
    assert!(!own.contains(&"far") && !own.contains(&"part"), "{own:?}");
    // `ctl tables` lists whole tables, but no partitions and no local tables of other nodes.
    wait_until(|| {
        let listed = finished(binary().args(["ctl", "tables", "-o", "json", "--connect", &node.http()]));
        let listed: Vec<Value> = serde_json::from_slice(&listed.stdout).unwrap();
        let filled = listed.into_iter().filter(|of| of["rows"] != 0);
        filled.map(|of| json!([of["name"], of["rows"]])).collect::<Value>()
            == json!([["all", 20], ["db1", 20], ["far", 20], ["part", 20]])
    });
    assert_eq!(api(node, "GET", "tables/part", "")["rows"], 20);
    let far = json!({ "name": "far", "leader": "n2", "replicas": [{ "node": "n2", "rows": 20 }] });
    assert_eq!(list(node, "cluster/tables/far", "placement"), [far]);
    for table in ["part", "db1"] {
        assert_eq!(list(node, &format!("cluster/tables/{table}"), "placement").len(), 4, "{table}");
    }

    cluster.kill(1);
    let node = cluster.node(0);
    let report = |name: &str| json!([name, env!("CARGO_PKG_VERSION"), ["n2"], []]);
    let summary = |of: &Value| json!([of["name"], of["version"], of["unreachable"], of["changes"]]);
    wait_until(|| list(node, "cluster", "nodes").iter().map(summary).eq([report("n1"), report("n3")]));
    let tables = list(node, "cluster/tables", "tables");
    assert!(tables.iter().any(|of| of["name"] == "far" && of["is_complete"] == false), "{tables:?}");
    assert_eq!(api(node, "GET", "cluster/tables/far", "")["is_partial"], true);
    assert!(request(node, "GET /console/plain", &[], "").contains("at least 0"));
    assert_eq!(
        list(node, "cluster/tables/far", "placement")[0]["replicas"],
        json!([{ "node": "n2", "rows": null }])
    );
}

#[test]
fn any_node_moves_copies_and_drains_nodes_and_the_audit_has_the_results() {
    let cluster =
        three_nodes("console-moves", &["T.CREATE far COPIES n2", r#"T.WRITE far {"key":1,"val":1}"#]);
    let node = cluster.node(0);
    for (path, body, what, result) in [
        ("nodes/n9/remove", "{}", "remove n9", "NONODE"),
        ("nodes/n2/remove", "{}", "remove n2", "LASTCOPY"),
        ("tables/far/cancel-change?node=n2", "{}", "cancel the change of far", "NOCHANGE"),
        ("tables/far/copies", r#"{"from":"n2","to":"n3"}"#, "move the copy of far from n2 to n3", "ok"),
        ("tables/far/copies", r#"{"to":"n1"}"#, "add a copy of far on n1", "ok"),
        ("nodes/n2/remove", "{}", "remove n2", "ok"),
    ] {
        let answer = api(node, "POST", path, body);
        assert!(answer["ended"].is_boolean() || answer["error"] == result, "{what}: {answer}");
        wait_until(|| is_audited(node, what, result));
    }
    ask::<()>(&mut cluster.client(0), &["T.COPY", "DROP", "far", "n1"]).unwrap();
    api(node, "POST", "nodes/n1/remove", "{}");
    let last = cluster.node(2);
    wait_until(|| list(last, "nodes", "nodes").len() == 1);
    assert!(is_audited(last, "remove n1", "started"));
    assert_eq!(api(last, "GET", "cluster/tables/far", "")["rows"], 1);
}

#[test]
fn a_node_is_not_drained_if_no_majority_would_be_up_without_it() {
    let mut cluster = three_nodes("console-drain-quorum", &["T.CREATE all COPIES all"]);
    cluster.kill(2);
    wait_until(|| list(cluster.node(1), "nodes", "nodes")[2]["state"] != "up");
    let refused = api(cluster.node(0), "POST", "nodes/n2/remove", "{}");
    assert!(refused["message"].as_str().is_some_and(|text| text.contains("First start n3")), "{refused}");
    wait_until(|| ask::<()>(&mut cluster.client(0), &["T.WRITE", "all", "[1,1]"]).is_ok());
}

#[test]
fn three_copies_in_a_cluster_of_five_have_one_node_to_spare() {
    let mut cluster = three_nodes("console-spare", &["T.CREATE three COPIES n1,n2,n3"]);
    cluster.join();
    cluster.join();
    wait_until(|| list(cluster.node(0), "nodes", "nodes").iter().all(|node| node["role"] != "follower"));
    let check = |cluster: &Cluster, status, text: &str| {
        let output = finished(binary().args(["check", "quorum", "--connect", &cluster.node(0).http()]));
        output.status.code() == Some(status) && String::from_utf8_lossy(&output.stdout).contains(text)
    };
    wait_until(|| check(&cluster, 0, "three can tolerate the failure of 1 of their nodes"));
    cluster.kill(2);
    wait_until(|| check(&cluster, 1, "n1, n2 must not fail"));
    cluster.kill(1);
    wait_until(|| check(&cluster, 1, "three cannot be used"));
    let is_critical = |alarm: &Value| alarm["name"] == "node_down" && alarm["severity"] == "critical";
    wait_until(|| list(cluster.node(0), "alarms", "alarms").iter().any(is_critical));
}

#[test]
fn each_family_of_commands_and_each_limit_has_series() {
    let node = start("console-families", None);
    let mut client = node.connect();
    wait_until(|| {
        client.ask("HGET h f", "$-1\r\n");
        values(&history(&node, "commands:hash")).iter().any(|rate| rate.as_f64() > Some(0.0))
    });
    assert!(values(&history(&node, "latency_p99:hash")).iter().any(Value::is_number));
    let series = list(&node, "metrics/series", "series");
    let names = series.iter().filter_map(|of| of["name"].as_str());
    for name in names.filter(|name| name.starts_with("commands:") || name.starts_with("refused:")) {
        assert!(values(&history(&node, name)).iter().any(Value::is_number), "{name}");
    }
}
