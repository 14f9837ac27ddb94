//! Joins whose records span many pages, on the nodes that have them and on one that does not.

use std::rc::Rc;

use mnemon_resp::protocol::Reply;

use super::steps::{OBSERVER, retry};
use crate::client::{Client, text};
use crate::cluster::Cluster;

const INVOICES: usize = 300;
const BODY_BYTES: usize = 2_000;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE shops ATTRS id,name COPIES all").await;
    retry(cluster, "T.WRITE shops [1,1]").await;
    let mut client = Client::new(cluster, OBSERVER, None);
    for placement in ["COPIES n2,n3 STORAGE ram", "PARTITIONS 20 COPIES 2 STORAGE ram", "COPIES n2 KIND bag"]
    {
        retry(cluster, &format!("T.CREATE invoices ATTRS id,shop,total,body INDEX shop,total {placement}"))
            .await;
        let write =
            |id: usize| format!(r#"T.WRITE invoices [{id},{},{id},"{}"]"#, id % 2, "x".repeat(BODY_BYTES));
        let written = client.pipeline(&Vec::from_iter((0..INVOICES).map(write))).await;
        assert!(written.iter().all(Result::is_ok), "{written:?}");
        for (join, count) in [
            ("shops AS s JOIN invoices AS i ON s.id=i.shop", INVOICES / 2),
            (r#"invoices AS i WHERE {"total":{"<":9}} JOIN shops AS s ON s.id=i.shop"#, 4),
            ("invoices AS i JOIN invoices AS j ON i.total=j.id", INVOICES),
        ] {
            for (node, option) in
                [(OBSERVER, ""), (1, ""), (OBSERVER, " READ snapshot"), (1, " READ snapshot")]
            {
                let command = format!("T.JOIN {join} SELECT count(*){option}");
                let reply = Client::new(cluster, node, None).call(&command).await;
                let Ok(Reply::Array(rows)) = reply else { panic!("{placement}: {command}: {reply:?}") };
                assert_eq!(
                    text(&rows[0]),
                    Some(format!(r#"{{"count(*)":{count}}}"#)),
                    "{placement}: {command}"
                );
            }
        }
        check_plans(cluster, placement).await;
        retry(cluster, "T.DROP invoices").await;
    }
}

/// The queries that the planner answers without a scan.
async fn check_plans(cluster: &Rc<Cluster>, placement: &str) {
    let sales = "AS i JOIN shops AS s ON s.id=i.shop";
    for (clauses, expected) in [
        ("SELECT count(*)".to_owned(), r#"{"count(*)":300}"#),
        (format!("{sales} SELECT min(i.total),max(i.total)"), r#"{"min(i.total)":1,"max(i.total)":299}"#),
        (format!("{sales} SELECT i.id ORDER i.total LIMIT 3"), r#"{"i.id":1}{"i.id":3}{"i.id":5}"#),
        (format!(r#"{sales} WHERE {{"id":1}} SELECT count(*)"#), r#"{"count(*)":150}"#),
        (
            r#"WHERE {"$or":[{"total":2},{"id":4},{"shop":1}]} SELECT count(*)"#.to_owned(),
            r#"{"count(*)":152}"#,
        ),
    ] {
        for node in [OBSERVER, 1] {
            let reply = Client::new(cluster, node, None).call(&format!("T.JOIN invoices {clauses}")).await;
            let Ok(Reply::Array(rows)) = reply else { panic!("{placement}: {clauses}: {reply:?}") };
            assert_eq!(rows.iter().filter_map(text).collect::<String>(), expected, "{placement}: {clauses}");
        }
    }
}
