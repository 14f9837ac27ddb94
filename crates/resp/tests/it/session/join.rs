//! `T.JOIN`.

use mnemon_resp::Settings;

use super::{Client, Node};

const SALES: &str = "T.JOIN orders AS o JOIN users AS u ON o.user=u.id";

fn shop() -> (Node, Client) {
    let node = Node::with(Settings {
        password: Some("secret".to_owned()),
        users: vec!["ada:pw:r:orders".parse().unwrap()],
        ..Settings::default()
    });
    let mut client = node.client();
    client.set_up(&[
        "AUTH secret",
        "T.CREATE users ATTRS id,name",
        "T.CREATE orders ATTRS id,user,total",
        r#"T.WRITE users '[1,"Ada"]'"#,
        "T.WRITE orders [1,1,30]",
        "T.WRITE orders [2,1,0.5]",
        "T.WRITE orders [3,1,null]",
        "T.WRITE orders [4,9,7]",
    ]);
    (node, client)
}

#[test]
fn a_join_returns_json_objects_and_its_aggregates_skip_null() {
    let (_node, mut client) = shop();
    assert_eq!(
        client.strings(&format!("{SALES} ORDER o.id LIMIT 1")),
        [r#"{"o.id":1,"o.user":1,"o.total":30,"u.id":1,"u.name":"Ada"}"#]
    );
    assert_eq!(
        client.strings(&format!("{SALES} SELECT count(*),count(o.total),avg(o.total) READ snapshot")),
        [r#"{"count(*)":3,"count(o.total)":2,"avg(o.total)":15.25}"#]
    );
}

#[test]
fn invalid_joins_are_rejected() {
    let (_node, mut client) = shop();
    let too_many = ["JOIN users"; 7].join(" ");
    for clauses in [
        "LIMIT",
        "LIMIT -1",
        "LIMIT 1 LIMIT 1",
        "GROUP u.id",
        "READ dirty",
        "WHERE {",
        "AS o",
        "JOIN users",
        "ON u.id",
        "ON u.id=u.name",
        "ON u.id=x.id",
        "SELECT u.id,",
        "SELECT u.age",
        "SELECT median(u.id)",
        "SELECT sum(u.name)",
        "SELECT count(*) ORDER u.id",
        "ORDER count(*)",
        too_many.as_str(),
    ] {
        let reply = client.say(&format!("{SALES} {clauses}"));
        assert!(reply.starts_with("-BADQUERY "), "{clauses}: {reply}");
    }
    assert!(client.say("T.JOIN users JOIN missing").starts_with("-NOTABLE "));
    assert!(client.say("T.JOIN db0 LIMIT 1").starts_with("-ERR "));
}

#[test]
fn a_join_needs_permission_to_read_every_table() {
    let (_node, mut client) = shop();
    client.set_up(&["AUTH ada pw"]);
    assert_eq!(client.strings("T.JOIN orders SELECT count(*)"), [r#"{"count(*)":4}"#]);
    for command in [SALES, "T.JOIN users JOIN orders", "T.EXPLAIN orders join users"] {
        assert!(client.say(command).starts_with("-NOPERM "), "{command}");
    }
}
